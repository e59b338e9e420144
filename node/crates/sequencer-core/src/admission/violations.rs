//! Admission rules for the reports on invariants. `sequencer.service._violations` halts the replicas.
//!
//! Invariant: an epoch has at most one report that halts and is not accepted, and no other report follows it in that epoch before its acceptance. So each
//! halt has one frame, and one frame ends it.

use sequencer_wire::{InvariantsChecked, Record, Rules, ViolationAccepted};

use super::Ruling;
use super::conversion::check_no_switch;
use super::outputs::{check_committed, check_epoch};
use crate::core::Core;
use crate::event::Now;
use crate::ledger::violations::names;
use crate::reply::Outcome;

impl Core {
    /// Every replica reports its results, at positions of its own. Only a newer one with other violations is news.
    pub(super) fn admit_check(&mut self, service: u32, check: &InvariantsChecked<'_>, now: Now) -> Ruling {
        let state = self.known_service(service)?;
        check_epoch(state, service, check.epoch)?;
        check_committed(check.position, self.commit.advanced(1))?;
        let known = state.versions.invariants.as_ref();
        let halts = names(check.violated.0).any(|name| !known.is_some_and(|it| it.accepts(name)));
        let is_stale = known.is_some_and(|it| it.epoch == check.epoch && check.position < it.position);
        let is_news = halts || check.violated.0 != known.map_or("", |it| &*it.violated);
        if state.rules() < Rules::Exact || state.halting_report().is_some() || is_stale || !is_news {
            return Ok(Outcome::AlreadyAdmitted { last: known.map_or(0, |it| it.at.0) });
        }
        check_no_switch(state, service)?;
        let record = Record::InvariantsChecked(InvariantsChecked { halts: halts.into(), ..*check });
        self.append_record(service, &record, false, now)
    }

    /// A switch may have exported the state in front of the report already, so the replicas must not go on meanwhile.
    pub(super) fn admit_acceptance(&mut self, service: u32, consent: ViolationAccepted, now: Now) -> Ruling {
        let state = self.known_service(service)?;
        if state.halting_report().is_none_or(|it| it.at != consent.report) {
            return Ok(Outcome::AlreadyAdmitted { last: consent.report.0 });
        }
        check_no_switch(state, service)?;
        self.check_not_replaced()?;
        self.append_record(service, &Record::ViolationAccepted(consent), false, now)
    }
}
