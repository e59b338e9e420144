//! Admission rules for exports of a service's state: `export_wanted`, `export_part` and `exported`.
//!
//! 1. A `switch` or an `export_wanted` record requests an export. Every active replica may answer.
//! 2. Parts of one sender enter the log, without gaps. Another sender may begin again at offset 0 after the first has fallen silent, or after an election.
//! 3. One `exported` record ends the request. For a switch it fixes where the new epoch begins; for a base it moves the retention hold. All replicas
//!    then depend on this state, so as many of them must send an equal record as must agree on an output.
//!
//! Invariant: before an `exported` record with the place `log`, the parts of its request since the last offset 0 are one whole export of its sender.
//! Invariant: the state that a switch exports has all outputs and all progress of the old epoch behind it, and the old epoch gets no more. So each input is
//! answered in exactly one epoch.

use sequencer_wire::{
    ExportPart, ExportPlace, ExportPurpose, ExportWanted, Exported, Position, Record, SwitchMethod, Void,
    VoidReason,
};
use xxhash_rust::xxh3::xxh3_64;

use super::Ruling;
use super::conversion::{check_no_switch, check_not_pending, repeat_decision};
use super::outputs::{check_committed, check_epoch};
use super::sessions::check_range;
use crate::core::Core;
use crate::event::Now;
use crate::leadership::{Answering, ExportSender};
use crate::ledger::ServiceState;
use crate::refusal::Refusal;
use crate::reply::Outcome;

/// Largest export in the log, in bytes. Every member stores it, and every reader receives it.
const LOG_EXPORT_BYTES_MAX: u64 = 64 << 20;
/// Time in which an unanswered request stands for equal ones, in ns. Each replica of a canary asks.
const MERGE_NS: u64 = 10_000_000_000;
/// Silence after which another replica may send an export, in ns.
const SILENCE_NS: u64 = 2_000_000_000;

impl Core {
    pub(super) fn admit_export_request(&mut self, service: u32, wanted: ExportWanted, now: Now) -> Ruling {
        let now_ns = self.clock.stamp(now);
        let state = self.known_service(service)?;
        check_not_pending(state, service)?;
        let is_sent = |at| {
            self.leadership.switches.sender(service, at).is_some_and(|it| now_ns < it.heard_ns + SILENCE_NS)
        };
        let equal = state.versions.requests.iter().rfind(|known| {
            (known.purpose, known.version) == (wanted.purpose, wanted.version)
                && !known.is_answered
                && (now_ns < known.time_ns + MERGE_NS || is_sent(known.at))
        });
        match equal {
            Some(known) => Ok(Outcome::Repeat { first: known.at }),
            None => self.append_record(service, &Record::ExportWanted(wanted), false, now),
        }
    }

    pub(super) fn admit_export_part(&mut self, service: u32, part: &ExportPart<'_>, now: Now) -> Ruling {
        let ExportPart { request, replica, hash, offset, data } = *part;
        let now_ns = self.clock.stamp(now);
        let state = self.known_service(service)?;
        if let Some(repeat) = check_request(state, service, request, replica)? {
            return Ok(repeat);
        }
        let end = offset.saturating_add(data.len() as u64);
        check_range("size of an export in the log", end, 1, LOG_EXPORT_BYTES_MAX)?;
        let expected = self.sent_bytes(service, request, (replica, hash), now_ns)?;
        if end <= expected {
            return Ok(Outcome::AlreadyAdmitted { last: expected });
        }
        if offset != expected {
            return Err(Refusal::ExportGap { service, request, found: offset, expected });
        }
        let admitted = self.append_record(service, &Record::ExportPart(*part), true, now)?;
        let sender = ExportSender { replica, hash, sent_bytes: end, heard_ns: now_ns };
        self.answering(service, request).sender = Some(sender);
        Ok(admitted)
    }

    /// Returns how much of this sender's export the log has, unless another replica is sending.
    fn sent_bytes(
        &self,
        service: u32,
        request: Position,
        (replica, hash): (u32, u64),
        now_ns: u64,
    ) -> Result<u64, Refusal> {
        match self.leadership.switches.sender(service, request) {
            Some(sender) if (sender.replica, sender.hash) == (replica, hash) => Ok(sender.sent_bytes),
            Some(sender) if now_ns < sender.heard_ns + SILENCE_NS => {
                Err(Refusal::ExportTaken { service, request, replica: sender.replica })
            }
            _ => Ok(0),
        }
    }

    pub(super) fn admit_exported(&mut self, service: u32, exported: &Exported<'_>, now: Now) -> Ruling {
        let Exported { request, replica, problem, .. } = *exported;
        let now_ns = self.clock.stamp(now);
        let state = self.known_service(service)?;
        if let Some(repeat) = check_request(state, service, request, replica)? {
            return Ok(repeat);
        }
        check_epoch(state, service, exported.epoch)?;
        let switch = state.pending_switch().filter(|(pending, _)| pending.at == request);
        if !problem.0.is_empty() {
            return match switch {
                Some(_) => self.append_void(
                    service,
                    &Void { request, reason: VoidReason::Failed, text: problem },
                    now,
                ),
                None => self.append_record(service, &Record::Exported(*exported), false, now),
            };
        }
        check_committed(Position(exported.position.0.saturating_sub(1)), self.commit)?;
        let is_base =
            state.versions.requests.iter().any(|it| it.at == request && it.purpose == ExportPurpose::Base);
        let fault = match switch {
            Some((_, entry)) if entry.method == SwitchMethod::Transfer => {
                fault_of_start(state, exported).or_else(|| fault_of_switch(state, exported))
            }
            Some(_) => fault_of_switch(state, exported),
            None if is_base => {
                // A replica that starts from the base would not read the frame that announces the switch.
                check_no_switch(state, service)?;
                let is_unsure = state.may_lack_skip(exported.position);
                fault_of_start(state, exported).or(is_unsure.then_some("a skip lies behind the state"))
            }
            None => None,
        };
        if let Some(problem) = fault {
            return Err(Refusal::WrongExport { service, request, problem });
        }
        let needed = if switch.is_some() || is_base { state.agree } else { 1 };
        let mut exported = *exported;
        if exported.place == ExportPlace::Log {
            exported.replica = self.whole_export(service, &exported, now_ns)?;
        }
        let content = Exported { replica: 0, seconds_ns: 0, ..exported };
        let vote = xxh3_64(&Record::Exported(content).encode().body);
        let votes = self.answering(service, request).exported.add(replica, vote);
        if votes < needed {
            return Ok(Outcome::Voted { votes, needed });
        }
        self.append_record(service, &Record::Exported(exported), false, now)
    }

    /// Returns the replica whose parts in the log are all of this export.
    fn whole_export(&self, service: u32, exported: &Exported<'_>, now_ns: u64) -> Result<u32, Refusal> {
        let Exported { request, replica, hash, size, .. } = *exported;
        let sender = self.leadership.switches.sender(service, request);
        if let Some(sender) = sender.filter(|sender| (sender.hash, sender.sent_bytes) == (hash, size)) {
            return Ok(sender.replica);
        }
        let expected = self.sent_bytes(service, request, (replica, hash), now_ns)?;
        Err(Refusal::ExportGap { service, request, found: size, expected })
    }

    /// The leader's memory of the answers to an open request.
    pub(super) fn answering(&mut self, service: u32, request: Position) -> &mut Answering {
        let state = self.ledger.service(service).expect("the caller has found the service");
        self.leadership.switches.answering(service, state, request)
    }
}

/// Checks that a request waits for an export from this replica. Returns an outcome if it has one already.
fn check_request(
    state: &ServiceState,
    service: u32,
    request: Position,
    replica: u32,
) -> Result<Option<Outcome>, Refusal> {
    match state.is_answered(request) {
        None => repeat_decision(state, service, request, |_| false).map(Some),
        Some(true) => Ok(Some(Outcome::AlreadyAdmitted { last: request.0 })),
        Some(false) if state.diverged().any(|known| known == replica) => {
            Err(Refusal::WrongExport { service, request, problem: "this replica differs from the log" })
        }
        Some(false) => Ok(None),
    }
}

/// Says why replicas without state could not start from this export, after the log before it is gone.
fn fault_of_start(state: &ServiceState, exported: &Exported<'_>) -> Option<&'static str> {
    let position = exported.position.min(exported.request);
    if exported.place == ExportPlace::None {
        Some("the state must be in the log or in a store")
    } else if position < state.current.at || state.versions.base.is_some_and(|base| position < base.position)
    {
        Some("the state is older than the epoch or the base of the service")
    } else {
        None
    }
}

/// Says why the next epoch could not begin at this export.
fn fault_of_switch(state: &ServiceState, exported: &Exported<'_>) -> Option<&'static str> {
    let Exported { request, epoch, position, k, .. } = *exported;
    if position > request || position < state.current.at {
        Some("the state is not from between the start of the epoch and the switch")
    } else if k != state.last_k {
        Some("its last output is not the last one in the log")
    } else if k > 0 && state.last_cause >= position {
        Some("the log has an answer to an input that the state does not include")
    } else if state.progress.epoch == epoch && state.progress.applied > position {
        Some("another replica has applied more of the log")
    } else {
        None
    }
}
