//! Admission rules for switches that the log decides: `switch`, and then `converted` or `void`.
//!
//! 1. A `switch` record at S uses up an epoch number. For a rollback, the leader first lowers the schemas of clients to the versions that the older code reads.
//! 2. The old replicas send the outputs of the inputs before S, and export their state (`exports`). A halted version exports in front of the halting input.
//!    For a repair, the new replicas export the state that they have computed again. The rules for that export are the same.
//! 3. The new replicas convert the state, and vote with its digest. Enough equal votes give `converted`, and the new epoch begins at the position of the export.
//! 4. Different digests, a failure, a cancellation or the deadline give `void`. The old epoch continues, and the leader raises the schemas again.
//!
//! Invariant: the log has exactly one of `converted` and `void` for each switch, unless the switch is still pending.
//! Invariant: while a switch is pending, the service has no other switch and no skip, and no output or progress passes S. So both decisions remain possible.
//!
//! Votes are in the leader's memory; a new leader counts again. If an election truncates some of the frames that the leader appends for one request, the rest
//! is safe: schemas stay lower than necessary until a replica registers them again, and a record that describes a missing `promote` frame has no effect.

use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{
    Body, ClusterVersion, Converted, FrameKind, LogVersion, Position, Record, Schema, SchemaLimit,
    SchemaOwner, StartState, SwitchKind, SwitchMethod, SwitchRecord, Text, Void, VoidReason,
};

use super::sessions::check_range;
use super::{Head, Ruling};
use crate::core::Core;
use crate::event::Now;
use crate::ledger::{ServiceState, SwitchOutcome, goes_back};
use crate::refusal::Refusal;
use crate::reply::Outcome;

/// Largest number of votes that a switch can require.
const VOTES_MAX: u64 = 64;
/// Bounds of a switch's timeout, in ns: a millisecond and a day.
const TIMEOUT_NS: (u64, u64) = (1_000_000, 86_400_000_000_000);
/// Largest number of schemas that a rollback lowers at once; their registrations must fit into the smallest window of uncommitted bytes.
const LOWERED_MAX: u64 = 256;

impl Core {
    /// Invariant: a repeated request changes nothing, because the newest epoch is no longer the one that it names.
    pub(super) fn admit_switch(&mut self, service: u32, switch: &SwitchRecord<'_>, now: Now) -> Ruling {
        check_switch(self.known_service(service)?, service, switch, self.ledger.version())?;
        self.check_not_replaced()?;
        let is_rollback = goes_back(switch.kind, switch.version, switch.continues);
        let limit = |limit: SchemaLimit| {
            let newest = self.schema_of_clients(limit.id).map(|(_, newest)| newest);
            let lowered_from = newest.filter(|newest| is_rollback && *newest > limit.version).unwrap_or(0);
            SchemaLimit { lowered_from, ..limit }
        };
        let limits: Vec<_> = SchemaLimit::read_all(switch.schemas).map(limit).collect();
        let lowered = || limits.iter().filter(|limit| limit.lowered_from > 0);
        check_range("number of lowered schemas", lowered().count() as u64, 0, LOWERED_MAX)?;
        let schemas = SchemaLimit::encode_all(&limits);
        let record = Record::Switch(SwitchRecord { schemas: &schemas, ..*switch });
        // With a full log, the old version could not send its last outputs.
        self.check_room_for(record.encode().body.len(), lowered().count() + 1, true)?;
        for limit in lowered() {
            self.register_for_clients(limit.id, limit.version, now)?;
        }
        let admitted = self.append_record(service, &record, false, now)?;
        match switch.method {
            SwitchMethod::Transfer | SwitchMethod::InProcess => {}
            SwitchMethod::FrameContinued => {
                self.promote(service, switch.version, Position(0), StartState::Continued, now)?;
            }
            SwitchMethod::FrameRecomputed => {
                self.promote(service, switch.version, Position(0), StartState::Recomputed, now)?;
            }
        }
        Ok(admitted)
    }

    /// Owner and newest version of a schema that belongs to clients. Only these are lowered: a service could not send its outputs any more.
    fn schema_of_clients(&self, id: u16) -> Option<(SchemaOwner, u16)> {
        self.ledger.schemas.get(id).filter(|(owner, _)| matches!(owner, SchemaOwner::Class(_)))
    }

    fn register_for_clients(&mut self, id: u16, version: u16, now: Now) -> Ruling {
        let (owner, _) = self.schema_of_clients(id).expect("the caller has found the schema");
        let head = Head::of(FrameKind::SchemaRegistration, 0);
        self.append_control(&head, &Body::Schema(Schema { id, version, owner }), false, now)
    }

    /// Refuses a version of a schema of clients that the target of a pending rollback does not read.
    pub(super) fn check_schema_limits(&self, schema: &Schema) -> Result<(), Refusal> {
        let is_exceeded = |limit: &SchemaLimit| limit.id == schema.id && limit.version < schema.version;
        let mut limiting = self.ledger.services().filter(|(_, state)| {
            matches!(schema.owner, SchemaOwner::Class(_)) && state.versions.limits.iter().any(is_exceeded)
        });
        limiting.try_for_each(|(service, state)| check_no_switch(state, service))
    }

    pub(super) fn admit_converted(
        &mut self,
        service: u32,
        replica: u32,
        converted: &Converted,
        now: Now,
    ) -> Ruling {
        let request = converted.request;
        let state = self.known_service(service)?;
        let Some((pending, entry)) = state.pending_switch().filter(|(pending, _)| pending.at == request)
        else {
            return repeat_decision(state, service, request, |it| {
                matches!(it, SwitchOutcome::Converted { .. })
            });
        };
        let wrong = |problem| Err(Refusal::WrongExport { service, request, problem });
        if pending.exported != Some(converted.start) {
            return wrong("the log has no export at the position where the new epoch would begin");
        }
        if (entry.epoch, entry.version) != (converted.epoch, converted.version) {
            return wrong("the switch is to another epoch or version");
        }
        let (needed, deadline_ns) = (pending.votes, pending.deadline_ns);
        if self.clock.stamp(now) >= deadline_ns {
            return self.void_late_switch(service, now);
        }
        let votes = &mut self.answering(service, request).converted;
        if votes.has_other_than(converted.digest) {
            let text = Text("replicas of the new version converted the same state with different results");
            return self.append_void(service, &Void { request, reason: VoidReason::Differs, text }, now);
        }
        let votes = votes.add(replica, converted.digest);
        if votes < needed {
            return Ok(Outcome::Voted { votes, needed });
        }
        self.append_record(service, &Record::Converted(*converted), false, now)
    }

    pub(super) fn admit_void(&mut self, service: u32, void: &Void<'_>, now: Now) -> Ruling {
        let state = self.known_service(service)?;
        if state.pending.is_none_or(|pending| pending.at != void.request)
            && !mutations::is_active(Bug::DecideTwice)
        {
            return repeat_decision(state, service, void.request, |it| {
                matches!(it, SwitchOutcome::Void { .. })
            });
        }
        self.append_void(service, void, now)
    }

    /// Ends the pending switch of a service, and raises the schemas that it has lowered.
    pub(super) fn append_void(&mut self, service: u32, void: &Void<'_>, now: Now) -> Ruling {
        let limits = self.known_service(service)?.versions.limits.clone();
        let lowered = || limits.iter().filter(|limit| limit.lowered_from > 0);
        let record = Record::Void(*void);
        self.check_room_for(record.encode().body.len(), lowered().count(), false)?;
        let admitted = self.append_record(service, &record, false, now)?;
        for &SchemaLimit { id, lowered_from: version, .. } in lowered() {
            // Meanwhile the schema may have got another owner, or the rollback of another service may need it low.
            if let Some((owner, newest)) = self.schema_of_clients(id)
                && newest < version
                && self.check_schema_limits(&Schema { id, version, owner }).is_ok()
            {
                self.register_for_clients(id, version, now)?;
            }
        }
        Ok(admitted)
    }

    /// Makes the switches void whose deadline has passed.
    pub(crate) fn void_late_switches(&mut self, now: Now) {
        let now_ns = self.clock.stamp(now);
        let is_late =
            |state: &ServiceState| state.pending.is_some_and(|pending| pending.deadline_ns <= now_ns);
        let late: Vec<u32> = self.ledger.services().filter(|(_, it)| is_late(it)).map(|(id, _)| id).collect();
        for service in late {
            // Without room, the next heartbeat tries again.
            let _ = self.void_late_switch(service, now);
        }
    }

    fn void_late_switch(&mut self, service: u32, now: Now) -> Ruling {
        let pending = self.known_service(service)?.pending.expect("the caller has found the switch");
        let text = Text(match pending.exported {
            _ if pending.deadline_ns == 0 => "the cluster was restored to a point inside this switch",
            None => "no replica of the active version exported its state in time",
            Some(_) => "too few replicas of the new version converted the state in time",
        });
        self.append_void(service, &Void { request: pending.at, reason: VoidReason::Deadline, text }, now)
    }
}

fn check_switch(
    state: &ServiceState,
    service: u32,
    switch: &SwitchRecord<'_>,
    cluster: ClusterVersion,
) -> Result<(), Refusal> {
    // Only a transfer makes a base, and only replicas of this cluster version take one from their own version.
    let may_repeat = cluster >= ClusterVersion::REPAIRS && switch.method == SwitchMethod::Transfer;
    if !(may_repeat && switch.kind == SwitchKind::Repair) {
        check_range("kind of the switch", switch.kind as u64, 0, SwitchKind::Rollback as u64)?;
    }
    if state.newest_epoch != switch.seen {
        return Err(Refusal::EpochChanged { service, seen: switch.seen, newest: state.newest_epoch });
    }
    check_no_switch(state, service)?;
    let active = LogVersion::read(state.current.version).code;
    check_range("the continued version", switch.continues, active, active)?;
    if switch.method.is_frame() {
        return Ok(());
    }
    check_range("votes", switch.votes.into(), 1, VOTES_MAX)?;
    check_range("timeout in ns", switch.timeout_ns, TIMEOUT_NS.0, TIMEOUT_NS.1)?;
    if switch.version == state.current.version && !(may_repeat && switch.kind != SwitchKind::Rollback) {
        return Err(Refusal::VersionActive { service, version: active });
    }
    Ok(())
}

/// Checks that no switch of any method is under way.
pub(super) fn check_no_switch(state: &ServiceState, service: u32) -> Result<(), Refusal> {
    let next = state.announced().last();
    next.map_or(Ok(()), |next| Err(Refusal::SwitchPending { service, epoch: next.epoch, at: next.at }))
}

/// Checks that no switch waits for `converted` or `void`.
pub(super) fn check_not_pending(state: &ServiceState, service: u32) -> Result<(), Refusal> {
    state.pending.map_or(Ok(()), |_| check_no_switch(state, service))
}

/// Answers a record for a switch that is not pending: it repeats the decision, or comes too late.
pub(super) fn repeat_decision(
    state: &ServiceState,
    service: u32,
    request: Position,
    is_repeat: impl Fn(&SwitchOutcome) -> bool,
) -> Ruling {
    match state.versions.history.iter().find(|entry| entry.at == request && !entry.method.is_frame()) {
        Some(entry) if is_repeat(&entry.outcome) => Ok(Outcome::AlreadyAdmitted { last: entry.epoch.into() }),
        Some(entry) => Err(Refusal::SwitchDecided { service, request, outcome: entry.outcome.name() }),
        None => Err(Refusal::NoRequest { service, request }),
    }
}
