//! Switches that typed records decide: exactly one decision, an export that has all answers behind it, and the base.

use std::collections::BTreeSet;

use sequencer_wire::{ExportPurpose, Frame, Position, Record};

use super::switches::Switches;
use crate::checker::Verdict;

const DECIDED_ONCE: &str = "22. a switch ends with exactly one of converted and void";
const ANSWERED_ONCE: &str = "23. the old epoch answers nothing that the export does not include";

/// A switch without a decision.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Undecided {
    pub(crate) at: Position,
    pub(crate) version: u64,
    pub(crate) exported: Option<Position>,
}

/// The typed records of one service so far.
#[derive(Debug, Clone, Default)]
pub(crate) struct Conversion {
    pub(crate) undecided: Option<Undecided>,
    /// Positions of the requests for a base.
    pub(crate) base_requests: BTreeSet<Position>,
    pub(super) base: Option<Position>,
}

impl Conversion {
    /// Checks a record. `last` is the sequence and the cause of the last output in the current epoch.
    pub(super) fn on_record(
        &mut self,
        record: &Record<'_>,
        at: Position,
        switches: &mut Switches,
        last: (u64, Position),
    ) -> Verdict {
        let pending = self.undecided;
        let broken =
            |rule| Err((rule, format!("{record:?} at {at}, with {pending:?} and the output {last:?}")));
        let undecided = |request| pending.filter(|switch| switch.at == request);
        match *record {
            Record::Switch(_) if self.undecided.is_some() => return broken(DECIDED_ONCE),
            Record::Switch(switch) => {
                switches.reserve(switch.seen + 1, at)?;
                self.undecided = Some(Undecided { at, version: switch.version, exported: None });
            }
            Record::ExportWanted(wanted) if wanted.purpose == ExportPurpose::Base => {
                self.base_requests.insert(at);
            }
            Record::Exported(exported) if self.base_requests.remove(&exported.request) => {
                self.base = Some(exported.position);
            }
            Record::Exported(exported) => {
                let has_all = exported.k == last.0 && (last.0 == 0 || last.1 < exported.position);
                match undecided(exported.request) {
                    Some(switch)
                        if has_all && switch.exported.is_none() && exported.position <= switch.at =>
                    {
                        self.undecided = Some(Undecided { exported: Some(exported.position), ..switch });
                    }
                    _ => return broken(ANSWERED_ONCE),
                }
            }
            Record::Converted(converted) => match undecided(converted.request) {
                Some(switch) if switch.exported == Some(converted.start) => {
                    switches.convert(converted.epoch, switch.version, converted.start)?;
                    (self.undecided, self.base) = (None, Some(converted.start));
                }
                _ => return broken(DECIDED_ONCE),
            },
            Record::Void(void) if undecided(void.request).is_none() => return broken(DECIDED_ONCE),
            Record::Void(_) => self.undecided = None,
            _ => {}
        }
        Ok(())
    }

    /// Checks an output of the current epoch.
    pub(super) fn on_output(&self, frame: &Frame<'_>) -> Verdict {
        match self.undecided {
            Some(switch) if switch.exported.is_some() || frame.fields.cause >= switch.at => Err((
                ANSWERED_ONCE,
                format!("{} is answered at {} during {switch:?}", frame.fields.cause, frame.at),
            )),
            _ => Ok(()),
        }
    }
}
