//! Admission rules for outputs of services: order, duplicates, epoch, cause, and the number of matching replicas.

use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{Body, EndSequence, FrameKind, LogEnd, Position, SchemaOwner, Term};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::abandonment::check_writer;
use super::strict::check_knows_skips;
use super::{Head, Ruling};
use crate::core::Core;
use crate::event::Now;
use crate::leadership::VOTES_AHEAD_MAX;
use crate::ledger::{ServiceState, output_digest};
use crate::refusal::Refusal;
use crate::reply::Outcome;
use crate::request::{Output, OutputEnd, Progress};

/// One replica's copy of an output, for comparison with the copies of other replicas.
#[derive(Debug, Clone, Copy)]
struct Claimed<'a> {
    service: u32,
    epoch: u32,
    k: u64,
    replica: u32,
    head: &'a Head,
    payload: &'a [u8],
}

impl Core {
    /// Invariant: the log has all frames from which an output was computed, in front of it. So whatever removes one of them removes the output too.
    ///
    /// Two logs with the same term at a position are equal up to there. That is checked before repeats: an output of another history repeats nothing.
    pub(super) fn admit_output_ahead(&mut self, output: &Output<'_>, basis: LogEnd, now: Now) -> Ruling {
        if basis.term == Term::NONE {
            return self.admit_output(output, self.commit, basis.position, now);
        }
        let end = basis.position.min(self.log.end());
        if self.log_end_at(end) != basis && !mutations::is_active(Bug::AdmitReplacedCause) {
            return Err(Refusal::BasisReplaced { term: basis.term, end: basis.position });
        }
        // Votes outlast this request, so they count only for committed causes.
        let is_voted = self.ledger.services.get(&output.service).is_some_and(|state| state.agree > 1);
        self.admit_output(output, if is_voted { self.commit } else { end }, end, now)
    }

    /// Admits an output whose cause must lie before `known`. Its sender obeys all skips in front of `basis`.
    pub(super) fn admit_output(
        &mut self,
        output: &Output<'_>,
        known: Position,
        basis: Position,
        now: Now,
    ) -> Ruling {
        let service = output.service;
        let state = self.ledger.services.get(&service).ok_or(Refusal::UnknownService { service })?;
        let digest = output_digest(output.cause, output.schema_id, output.schema_version, output.payload);
        if let Some(repeat) = check_order(state, service, output.epoch, output.k)? {
            self.check_repeat(state, output, digest)?;
            return Ok(repeat);
        }
        // A version that was passed over may still end its epoch without an output.
        check_writer(state, service, output.replica, state.is_abandoned() || state.is_passed_over())?;
        check_cause(state, output, known)?;
        check_knows_skips(state, service, output.cause, basis)?;
        let needed = state.agree;
        let is_early = output.k > state.last_k + 1;
        let owned = self.check_schema(output.schema_id, output.schema_version, SchemaOwner::Service(service));
        // A service that cannot use a released schema must learn that before it registers it.
        if !matches!(owned, Err(Refusal::NotOwner { .. })) {
            self.check_one_sender(service, output.schema_id, output.cause)?;
        }
        owned?;
        self.check_room(output.payload.len(), true)?;
        self.check_open()?;
        let head = Head {
            kind: FrameKind::Output,
            source_id: service,
            sequence: output.k,
            epoch: output.epoch,
            cause: output.cause,
            schema_id: output.schema_id,
            schema_version: output.schema_version,
        };
        let Output { epoch, k, replica, payload, .. } = *output;
        if needed > 1 {
            let claimed = Claimed { service, epoch, k, replica, head: &head, payload };
            let votes = self.count_votes(&claimed, is_early);
            if votes < needed || is_early {
                return Ok(Outcome::Voted { votes, needed });
            }
        }
        let (at, timestamp_ns) = self.append(&head, payload, now);
        self.ledger.record_output(service, k, output.schema_id, output.cause, at, digest);
        if needed > 1 {
            self.admit_kept(service, now);
        }
        Ok(Outcome::Admitted { at, timestamp_ns })
    }

    /// Invariant: a replica that has lost the race for an output with another result adds nothing behind it.
    ///
    /// It would give an input a second answer before it reads the first one. A refusal drops all that it sends until it begins again, with the same output.
    #[inline]
    fn check_repeat(&self, state: &ServiceState, output: &Output<'_>, digest: u64) -> Result<(), Refusal> {
        let Output { service, epoch, k, .. } = *output;
        let last = (k == state.last_k && state.last_digest != 0).then_some(state.last_digest);
        match last.or_else(|| self.ledger.recent_outputs.digest(service, epoch, k)) {
            Some(logged) if logged != digest => Err(Refusal::OutputDiffers { service, epoch, k }),
            _ => Ok(()),
        }
    }

    /// Invariant: no input has outputs of one schema from two services, however often the schema changes its owner.
    ///
    /// The new owner may have started, or stopped, before the previous one sent its last output. It cannot know of that output.
    #[inline]
    fn check_one_sender(&self, sender: u32, schema: u16, cause: Position) -> Result<(), Refusal> {
        match self.ledger.schemas.answered(schema) {
            (service, last) if service != sender && service != 0 && cause <= last => {
                Err(Refusal::AlreadyAnswered { schema, cause, service, last })
            }
            _ => Ok(()),
        }
    }

    /// Admits buffered outputs that follow the one just admitted, as far as enough replicas agree on them.
    fn admit_kept(&mut self, service: u32, now: Now) {
        while let Some(state) = self.ledger.services.get(&service) {
            let (epoch, k, needed) = (state.current.epoch, state.last_k + 1, state.agree);
            let (end_at, until) = (state.current_until(), state.outputs_until());
            let Some(kept) = self.leadership.take_agreed(service, epoch, k, needed) else { return };
            let cause = kept.head.cause;
            // A switch may have been appended since the output was sent. Without room, the replicas send it again.
            let is_due = match kept.head.kind {
                FrameKind::OutputEnd => end_at == Some(cause),
                _ => until.is_none_or(|until| cause < until),
            };
            let is_due = is_due && self.check_one_sender(service, kept.head.schema_id, cause).is_ok();
            if !is_due || self.check_room(kept.payload.len(), true).is_err() {
                return;
            }
            if kept.head.kind == FrameKind::OutputEnd {
                let ended = self.append_control(&kept.head, &Body::OutputEnd, true, now);
                if ended.is_err() {
                    return;
                }
            } else {
                let (at, _) = self.append(&kept.head, &kept.payload, now);
                let Head { schema_id, schema_version, .. } = kept.head;
                let digest = output_digest(cause, schema_id, schema_version, &kept.payload);
                self.ledger.record_output(service, k, schema_id, cause, at, digest);
            }
        }
    }

    pub(super) fn admit_output_end(&mut self, end: &OutputEnd, now: Now) -> Ruling {
        let OutputEnd { service, epoch, k, at, replica } = *end;
        if let EndSequence::TakeOver | EndSequence::TakeOverIfReported = EndSequence::read(k) {
            return self.admit_abandonment(end, now);
        }
        let state = self.ledger.services.get(&service).ok_or(Refusal::UnknownService { service })?;
        if let Some(repeat) = check_order(state, service, epoch, k)? {
            return Ok(repeat);
        }
        check_writer(state, service, replica, state.is_abandoned())?;
        if state.current_until() != Some(at) {
            return Err(Refusal::NoSwitch { service, epoch: epoch + 1 });
        }
        check_committed(at, self.commit)?;
        let needed = state.agree;
        let is_early = k > state.last_k + 1;
        let head = Head { sequence: k, epoch, cause: at, ..Head::of(FrameKind::OutputEnd, service) };
        self.check_room(0, true)?;
        self.check_open()?;
        if needed > 1 {
            let claimed = Claimed { service, epoch, k, replica, head: &head, payload: &[] };
            let votes = self.count_votes(&claimed, is_early);
            if votes < needed || is_early {
                return Ok(Outcome::Voted { votes, needed });
            }
        }
        self.append_control(&head, &Body::OutputEnd, true, now)
    }

    /// Counts the replicas that have sent an equal output. An output that arrives early is buffered until those before it are admitted.
    fn count_votes(&mut self, claimed: &Claimed<'_>, is_early: bool) -> u16 {
        let Claimed { service, epoch, k, replica, head, payload } = *claimed;
        let salt =
            [head.kind as u64, head.cause.0, u64::from(head.schema_id), u64::from(head.schema_version)];
        let seed = salt.iter().fold(0, |seed, part| xxh3_64_with_seed(&part.to_le_bytes(), seed));
        let hash = xxh3_64_with_seed(payload, seed);
        let next = self.ledger.services.get(&service).map_or(1, |state| state.last_k + 1);
        let votes = self.leadership.vote(service, epoch, k, next, replica, hash);
        if is_early {
            self.leadership.keep(hash, head, payload);
        }
        votes
    }

    pub(super) fn admit_progress(&mut self, progress: &Progress, now: Now) -> Ruling {
        let Progress { service, epoch, applied, k, digest } = *progress;
        let state = self.ledger.services.get(&service).ok_or(Refusal::UnknownService { service })?;
        check_epoch(state, service, epoch)?;
        let last = state.progress;
        // Later progress follows, so none is refused for a skip.
        if (last.epoch == epoch && applied <= last.applied) || state.may_lack_skip(applied) {
            return Ok(Outcome::AlreadyAdmitted { last: last.applied.0 });
        }
        let until = state.pending.map(|pending| pending.exported.unwrap_or(pending.at));
        if until.is_some_and(|until| applied > until) {
            return Err(Refusal::CauseOutside {
                service,
                epoch,
                cause: applied,
                from: state.current.at,
                until,
            });
        }
        check_committed(Position(applied.0.saturating_sub(1)), self.commit)?;
        self.check_open()?;
        let head = Head { sequence: k, epoch, cause: applied, ..Head::of(FrameKind::Progress, service) };
        self.append_control(&head, &Body::Progress(sequencer_wire::Progress { digest }), true, now)
    }
}

/// Checks that the epoch is the current one.
pub(super) fn check_epoch(state: &ServiceState, service: u32, epoch: u32) -> Result<(), Refusal> {
    let current = state.current.epoch;
    if epoch < current {
        return Err(Refusal::EpochOver { service, found: epoch, current });
    }
    if epoch > current {
        return Err(Refusal::EpochNotOpen { service, found: epoch, current });
    }
    Ok(())
}

/// Checks that output `k` is the next one. Returns an outcome if it is a repeat.
fn check_order(state: &ServiceState, service: u32, epoch: u32, k: u64) -> Result<Option<Outcome>, Refusal> {
    if mutations::is_active(Bug::AdmitBeforeEnd) && state.switches.iter().any(|switch| switch.epoch == epoch)
    {
        return Ok(None);
    }
    // A replica that lags behind sends outputs of an ended epoch. The log already holds them, so they are dropped like repeats.
    check_epoch(state, service, epoch)?;
    if k <= state.last_k {
        return Ok(Some(Outcome::AlreadyAdmitted { last: state.last_k }));
    }
    let expected = state.last_k + 1;
    let may_wait = state.agree > 1 && k - expected < VOTES_AHEAD_MAX;
    if k > expected && !may_wait && !mutations::is_active(Bug::AdmitOutputGap) {
        return Err(Refusal::OutputGap { service, epoch, found: k, expected });
    }
    Ok(None)
}

fn check_cause(state: &ServiceState, output: &Output<'_>, committed: Position) -> Result<(), Refusal> {
    let Output { service, epoch, cause, .. } = *output;
    if mutations::is_active(Bug::AdmitBeforeEnd) && epoch != state.current.epoch {
        return Ok(());
    }
    let (from, until) = (state.current.at, state.outputs_until());
    let is_too_late =
        until.is_some_and(|until| cause >= until) && !mutations::is_active(Bug::AdmitCauseAfterSwitch);
    if cause < from || is_too_late {
        return Err(Refusal::CauseOutside { service, epoch, cause, from, until });
    }
    if cause < state.last_cause {
        return Err(Refusal::CauseBackward { cause, last: state.last_cause });
    }
    check_committed(cause, committed)
}

/// Checks that the frame at `position` is committed.
pub(super) fn check_committed(position: Position, committed: Position) -> Result<(), Refusal> {
    if position < committed { Ok(()) } else { Err(Refusal::NotCommitted { position, committed }) }
}
