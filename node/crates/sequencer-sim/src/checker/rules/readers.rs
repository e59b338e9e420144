//! Readers: who may move a cursor, and which part of the log each one needs.

use std::collections::BTreeMap;

use sequencer_wire::{Frame, OrderKind, Position, ReaderCursor, ReaderOrder};

use crate::checker::Verdict;

#[derive(Debug, Clone, Default)]
struct Reader {
    cursor: Position,
    rewind: Position,
    reads_archive: bool,
    is_retired: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Readers(BTreeMap<u32, Reader>);

impl Readers {
    /// `active` has the session and the epoch of the role, if an instance may be active.
    pub(super) fn on_cursor(
        &mut self,
        frame: &Frame<'_>,
        report: &ReaderCursor<'_>,
        active: Option<(u32, u32)>,
    ) -> Verdict {
        let reader = self.0.entry(frame.fields.source_id).or_default();
        let broken =
            |rule| Err((rule, format!("{report:?} at {}; active: {active:?}, {reader:?}", frame.at)));
        if active != Some((report.session, report.role_epoch)) {
            return broken("only the active instance of a reader moves its cursor");
        }
        if report.rewind != reader.rewind {
            return broken("a reader that has not seen a rewind moves no cursor");
        }
        if report.cursor > frame.at {
            return broken("a cursor lies within the log");
        }
        (reader.cursor, reader.reads_archive) = (report.cursor, report.reads_archive == 1);
        reader.is_retired = false;
        Ok(())
    }

    pub(super) fn on_order(&mut self, frame: &Frame<'_>, order: &ReaderOrder<'_>, is_held: bool) -> Verdict {
        let (group, at) = (frame.fields.source_id, frame.at);
        match (order.kind, self.0.get_mut(&group)) {
            (OrderKind::Expect, None) => {
                self.0.insert(group, Reader { cursor: at, ..Reader::default() });
            }
            (OrderKind::Rewind, Some(reader)) => (reader.cursor, reader.rewind) = (order.position, at),
            (OrderKind::Delete, Some(_)) if !is_held => {
                self.0.remove(&group);
            }
            (OrderKind::Retire, Some(reader)) if !is_held => reader.is_retired = true,
            (OrderKind::Skip | OrderKind::Retry, Some(_)) => {}
            (_, reader) => {
                let details =
                    format!("{order:?} at {at} for {reader:?}; an instance has the role: {is_held}");
                return Err(("an order fits the state of its reader", details));
            }
        }
        Ok(())
    }

    /// Checks a new trim floor. While there is an archive, it has whatever a reader of archived log needs.
    pub(super) fn on_floor(&self, frame: &Frame<'_>, floor: Position, is_archived: bool) -> Verdict {
        match self
            .0
            .values()
            .find(|it| it.cursor < floor && !it.is_retired && !(it.reads_archive && is_archived))
        {
            Some(reader) => Err((
                "a trim removes nothing that a reader needs",
                format!("to {floor} at {}, {reader:?}", frame.at),
            )),
            None => Ok(()),
        }
    }
}
