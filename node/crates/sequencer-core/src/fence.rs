//! The fence: a site that has stood still asks its stores before it acts. Meanwhile, another site may have restored its log and replaced it.
//!
//! 1. In a cluster with stores, the leader appends `fenced` after [`SILENCE_NS`] without a leader. A new leader reads that silence in the log. A leader whose
//!    process or host was suspended reads it on its clocks. An idle leader appends ticks, so that its successor finds no silence.
//! 2. Behind that record, the leader admits no message, output, tick, role or cursor, and answers no query. Messages of an administrator's lease pass, so that
//!    members can be repaired.
//! 3. A program reads all stores, and reports that none names a replacement. Only a recent report about the newest fence lifts it.
//! 4. A healthy cluster needs a moment for that, so requests first wait. They are refused only after [`PATIENCE_NS`].
//! 5. Copies, drills and closed clusters get no fence, and a restored cluster begins without one. Until its archiver names a store, its hold without a
//!    name stands for the stores of the restore.
//! 6. A site that runs on is closed by its archiver. In case that is down, a replica that finds a finished replacement in a store sends `fenced` itself.
//!
//! Invariant: in a cluster with stores, each prefix of the log that reaches beyond a silence contains its fence. A new leader's first frame therefore keeps
//! the time from before the silence. So no crash or election loses a fence.

use sequencer_wire::{ClusterVersion, FenceReport, Record};

use crate::admission::Ruling;
use crate::core::Core;
use crate::event::Now;
use crate::refusal::Refusal;
use crate::reply::Outcome;

/// Time without a leader after which a site counts as having stood still, in ns. A replacement of a dead cluster waits at least as long.
pub const SILENCE_NS: u64 = 10_000_000_000;
/// Time for which a leader lets requests wait at a fence, in ns. It reads nothing from their connections meanwhile, so this must end.
const PATIENCE_NS: u64 = 5_000_000_000;

/// What a leader knows about its own pauses.
#[derive(Debug, Default)]
pub(crate) struct Wakefulness {
    /// Readings of its clocks when it last ran. The monotonic clock stops while a host is suspended, and the wall clock may be set back.
    monotonic_ns: u64,
    wall_ns: u64,
    /// A silence has ended, and the log lacks its fence.
    is_fence_due: bool,
}

impl Core {
    /// Whether a silence puts up a fence.
    pub(crate) fn is_guarded(&self) -> bool {
        let retention = self.ledger.retention();
        let has_stores_of_restore = retention.archived.is_some() && !retention.restores.is_empty();
        self.ledger.version() >= ClusterVersion::FENCE
            && (!retention.stores.is_empty() || has_stores_of_restore)
            && !retention.are_gateways_off()
    }

    /// Whether a leadership that begins now follows a silence. A clock that is far behind the log cannot rule that out.
    pub(crate) fn follows_silence(&self) -> bool {
        let silent_ns = self.clock.last_ns().saturating_sub(self.last_frame_ns);
        let has_begun = self.ledger.retention().restores.last().is_none_or(|it| it.is_recorded);
        silent_ns.max(self.clock.ahead_ns()) >= SILENCE_NS && has_begun && self.is_guarded()
    }

    /// Begins to watch for pauses of a new leader.
    pub(crate) fn wake(&mut self, is_fence_due: bool, now: Now) {
        let Now { monotonic_ns, wall_ns } = now;
        self.leadership.wakefulness = Wakefulness { monotonic_ns, wall_ns, is_fence_due };
        // Without room, the next heartbeat or request tries again.
        let _ = self.fence_silence(now);
    }

    /// Appends the fence if a silence has ended. A leader calls this before it appends or answers anything, and does neither after an error.
    #[inline]
    pub(crate) fn fence_silence(&mut self, now: Now) -> Result<(), Refusal> {
        let last = &mut self.leadership.wakefulness;
        let paused_ns =
            now.monotonic_ns.saturating_sub(last.monotonic_ns).max(now.wall_ns.saturating_sub(last.wall_ns));
        (last.monotonic_ns, last.wall_ns) = (now.monotonic_ns, now.wall_ns);
        if paused_ns >= SILENCE_NS || last.is_fence_due { self.append_fence(now) } else { Ok(()) }
    }

    #[cold]
    fn append_fence(&mut self, now: Now) -> Result<(), Refusal> {
        self.leadership.wakefulness.is_fence_due = self.is_guarded();
        if self.leadership.wakefulness.is_fence_due {
            self.append_record(0, &Record::Fenced, false, now)?;
            self.leadership.wakefulness.is_fence_due = false;
        }
        Ok(())
    }

    /// Whether the cluster is fenced, and requests still wait for the report.
    pub(crate) fn awaits_stores(&self) -> bool {
        self.ledger.fence().is_some_and(|fence| {
            self.clock.last_ns() < fence.time_ns.max(self.leadership.started_ns).saturating_add(PATIENCE_NS)
        })
    }

    /// Whether another site may have a newer state: this one is closed, or fenced for longer than a moment.
    pub fn is_shut(&self) -> bool {
        self.ledger.retention().is_replaced() || (self.ledger.fence().is_some() && !self.awaits_stores())
    }

    /// Whether readers and gateways must not act.
    pub fn is_inactive(&self) -> bool {
        self.ledger.retention().are_gateways_off() || self.is_shut()
    }

    /// Checks that there is no fence, before a request that may wait.
    #[inline]
    pub(crate) fn check_unfenced(&self) -> Result<(), Refusal> {
        match self.ledger.fence() {
            None => Ok(()),
            Some(_) if self.awaits_stores() => Err(Refusal::NotReady { term: self.term }),
            Some(_) => Err(Refusal::SiteFenced),
        }
    }

    /// Checks that no other site may have a newer state, before a query outside of the log. A node that does not lead has nothing to check.
    ///
    /// # Errors
    /// [`Refusal`]: the cluster is fenced or closed.
    pub fn check_current(&mut self, now: Now) -> Result<(), Refusal> {
        if !self.admits() {
            return Ok(());
        }
        self.fence_silence(now)?;
        self.check_not_replaced()?;
        self.ledger.fence().map_or(Ok(()), |_| Err(Refusal::SiteFenced))
    }

    /// Admits the fence of a program that has found a replacement in a store.
    pub(crate) fn admit_fence(&mut self, now: Now) -> Ruling {
        if self.ledger.fence().is_some() || !self.is_guarded() {
            return Ok(Outcome::AlreadyAdmitted { last: 0 });
        }
        self.append_record(0, &Record::Fenced, false, now)
    }

    pub(crate) fn admit_fence_report(&mut self, report: FenceReport<'_>, now: Now) -> Ruling {
        let Some(fence) = self.ledger.fence() else { return Ok(Outcome::AlreadyAdmitted { last: 0 }) };
        let now_ns = self.clock.stamp(now);
        if report.fence != fence.position || now_ns.abs_diff(report.asked_ns) >= SILENCE_NS {
            return Err(Refusal::ReportOutdated);
        }
        let outcome = self.append_record(0, &Record::FenceLifted(report), false, now)?;
        // The keep-alives of a session may have waited behind its message.
        self.ledger.sessions.hear_all(now_ns);
        Ok(outcome)
    }
}
