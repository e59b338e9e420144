//! Admission rules of epochs: which rules one gets, and what a skip means in a strict one. See `docs/internals/strict-epochs.md`.
//!
//! 1. An epoch gets the newest rules that the cluster's version and all replicas that begin it have. The frame that begins it names them.
//! 2. In a strict epoch, the leader refuses a skip once an output, a progress frame or the base covers its input.
//! 3. A replica may have handled the input before the skip was written. So the leader admits outputs with causes in front of the skip's frame only from
//!    replicas that name it in their basis, and neither progress nor a base from there.
//!
//! Invariant: nothing in the log was computed from an input that a strict epoch skips.

use sequencer_wire::{Body, ClusterVersion, FrameKind, LogVersion, Position, Rules};

use super::conversion::check_not_pending;
use super::outputs::check_committed;
use super::{Head, Ruling};
use crate::core::Core;
use crate::event::Now;
use crate::ledger::ServiceState;
use crate::refusal::Refusal;
use crate::reply::Outcome;

/// A connected replica, and the newest cluster version that its build supports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaBuild {
    /// Its service.
    pub service: u32,
    /// Its version, as [`LogVersion`] encodes it; `None` for the sender of the next request, whose version that request names.
    pub version: Option<u64>,
    /// Cluster version from its handshake.
    pub supported: ClusterVersion,
}

impl Core {
    /// Records the builds of the connected replicas. Call it before each request that may begin an epoch.
    pub fn note_builds(&mut self, builds: Vec<ReplicaBuild>) {
        self.leadership.builds = builds;
    }

    /// Returns the header of a frame that begins an epoch of a version, with the number of its rules.
    ///
    /// A version without connected replicas keeps the rules of the current epoch.
    pub(super) fn beginning(&self, head: Head, version: u64) -> Head {
        let runs_it = |known: u64| LogVersion::runner_of(known) == LogVersion::runner_of(version);
        let builds = self.leadership.builds.iter();
        let builds = builds.filter(|it| it.service == head.source_id && it.version.is_none_or(runs_it));
        let supported = match builds.map(|it| it.supported).min() {
            Some(oldest) => Rules::newest_of(oldest),
            None => self.ledger.service(head.source_id).map_or(Rules::Lenient, ServiceState::rules),
        };
        Head { schema_version: supported.min(Rules::newest_of(self.ledger.version())).number(), ..head }
    }

    /// Admits the skip of the message at a position, or of one firing of a timer there.
    pub(super) fn admit_skip(&mut self, service: u32, position: Position, timer: u64, now: Now) -> Ruling {
        let state = self.known_service(service)?;
        let is_final = state.is_strict_at(position);
        let is_repeat = if is_final {
            state.versions.final_skips.contains(&(position, timer))
        } else {
            state.skips.contains(&position)
        };
        if is_repeat {
            return Ok(Outcome::AlreadyAdmitted { last: position.0 });
        }
        check_not_pending(state, service)?;
        check_committed(position, self.commit)?;
        if is_final && state.has_passed(position) {
            return Err(Refusal::SkipTooLate { service, position });
        }
        let sequence = if is_final { timer } else { 0 };
        let head = Head { cause: position, sequence, ..Head::of(FrameKind::Skip, service) };
        let admitted = self.append_control(&head, &Body::Skip, false, now)?;
        if is_final {
            self.leadership.forget_votes(service);
        }
        Ok(admitted)
    }
}

/// Checks that the sender of an output has read the log up to the newest skip, if that lies behind the output's cause.
#[inline]
pub(super) fn check_knows_skips(
    state: &ServiceState,
    service: u32,
    cause: Position,
    basis: Position,
) -> Result<(), Refusal> {
    let at = state.skipped_at;
    if state.may_lack_skip(cause.max(basis)) { Err(Refusal::SkipUnknown { service, at }) } else { Ok(()) }
}
