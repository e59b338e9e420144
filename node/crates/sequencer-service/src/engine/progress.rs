//! Progress of a replica, with a digest of its whole state.
//!
//! The digest requires encoding the whole state, which can take seconds. So the owner of the engine may copy the process, and compute it in the copy: see
//! [`Copying`]. The engine then applies the log further, and compares the digest with the log when it arrives.
//!
//! Invariant: a digest counts the same whether it was computed at once or arrived later. In both cases it is compared with all progress frames of the service
//! for its position, and reported if it is newer than all reported progress.

use super::Engine;
use crate::epochs::NOWHERE;
use crate::frame_header::Head;
use crate::program::Program;
use crate::replica_state::{Progress, Purpose};

/// Log time between two regular digests while there are inputs, unless they take long.
const PERIOD_S: u64 = 30;
const PERIOD_NS: u64 = PERIOD_S * 1_000_000_000;

/// Where a digest is computed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Side {
    /// In this process, which waits for it.
    Here,
    /// In a copy of this process; this is the original, which gets the digest later.
    Original,
    /// In this process, which is such a copy.
    Copy,
    /// Nowhere: another copy is still running.
    Omitted,
}

/// Copies the process in which an engine runs, so that replicas need not wait for digests.
pub trait Copying: Send + Sync {
    /// Returns whether a regular digest is computed. It begins a period of `period_s` seconds, the longest of 30, 60, 120, ... that begins there; 0 if it is
    /// due by the size of the log. So replicas that want only the digests of long periods still meet all others.
    fn wants(&mut self, _period_s: u64) -> bool {
        true
    }

    /// Called before the digest at a position is computed; copies the process if that is worth it.
    fn begin(&mut self, position: u64) -> Side;

    /// Receives a digest that was computed here or in a copy; `None` if the state cannot be encoded. Ends a copy.
    fn end(&mut self, digest: Option<u64>);
}

/// Ends the process when it is dropped, also by a panic: a copy must never continue as a second replica.
struct EndOfCopy;

impl Drop for EndOfCopy {
    fn drop(&mut self) {
        std::process::abort();
    }
}

impl<P: Program> Engine<P> {
    /// Returns the progress of this replica, if it is worth a frame.
    ///
    /// With `now`, the progress is measured at the current position instead of the newest regular one, for a silent log; this encodes the whole state.
    /// Returns `None` if there is nothing new: the progress has been reported or read in the log, another version is active, or the engine has stopped or
    /// diverged. With `now`, this is also the result if a copy computes the digest. If the progress is worth a frame, a later call returns it.
    ///
    /// # Errors
    /// The state cannot be encoded.
    pub fn progress(&mut self, now: bool) -> Result<Option<Progress>, P::Fault> {
        if self.is_stopped || !self.is_in_charge() || self.state.divergence.is_some() {
            return Ok(None);
        }
        let found = if now { self.measure_aside(self.position, Purpose::Silence)? } else { self.taken };
        let Some(found) = found.filter(|found| found.epoch == self.epoch()) else { return Ok(None) };
        if !self.is_news(found, now) {
            return Ok(None);
        }
        if now {
            self.state.remember(found);
        }
        self.told = Some(found);
        Ok(Some(found))
    }

    /// Returns whether progress is newer than all reported one. After a silence, it must also differ, or a handler must have run since.
    fn is_news(&self, found: Progress, after_silence: bool) -> bool {
        !self.told.iter().chain(&self.state.progress_seen).any(|known| {
            // A progress frame makes the log longer, which alone is not worth another one. But if a handler has sent nothing, its caller waits for one.
            let is_same =
                (known.k, known.digest) == (found.k, found.digest) && self.acting.at < known.applied;
            known.epoch == found.epoch && (known.applied >= found.applied || after_silence && is_same)
        })
    }

    /// Lets copies of the process compute the digests of regular progress and after a silence.
    pub fn copy_with(&mut self, copying: Box<dyn Copying>) {
        self.copying = Some(copying);
    }

    /// Notes that a digest for a marker at `position` follows. Returns the progress without its digest; `None` as for [`Self::measure`].
    pub fn expect_mark(&mut self) -> Option<Progress> {
        if self.is_stopped { None } else { self.expect(self.position, Purpose::Marker) }
    }

    /// Receives the digest that a copy has computed at a position; `None` if it has failed. Returns the progress if it was expected. For a marker, the caller
    /// must report it if this version is active, as after [`Self::mark`].
    pub fn arrived(&mut self, applied: u64, digest: Option<u64>) -> Option<Progress> {
        let (found, purpose) = self.state.arrive(applied, digest)?;
        if purpose == Purpose::Silence && !self.is_news(found, true) {
            return Some(found);
        }
        self.state.remember(found);
        if purpose == Purpose::Marker {
            self.told = self.told.filter(|told| told.applied > applied).or(Some(found));
        } else if self.taken.is_none_or(|taken| taken.applied < applied) {
            self.taken = Some(found);
        }
        Some(found)
    }

    fn expect(&mut self, at: u64, purpose: Purpose) -> Option<Progress> {
        let epoch = self.state.epochs.current()?;
        let progress = Progress { epoch: epoch.number, applied: at, k: epoch.outputs(), digest: 0 };
        self.state.expect(progress, purpose);
        Some(progress)
    }

    /// Computes the digest at a position, or notes that it follows, and returns `None`.
    fn measure_aside(&mut self, at: u64, purpose: Purpose) -> Result<Option<Progress>, P::Fault> {
        let Some(mut copying) = self.copying.take() else { return self.measure_at(at) };
        let side = copying.begin(at);
        if matches!(side, Side::Original | Side::Omitted) {
            self.copying = Some(copying);
            if side == Side::Original {
                self.expect(at, purpose);
            }
            return Ok(None);
        }
        let _end = (side == Side::Copy).then(|| EndOfCopy);
        let found = self.measure_at(at);
        copying.end(found.as_ref().ok().and_then(|found| found.as_ref()).map(|found| found.digest));
        self.copying = Some(copying);
        found
    }

    /// Computes the digest of the whole state at `position`, which requires encoding it. Returns `None` before the registration and after a stop.
    ///
    /// # Errors
    /// As for [`Self::progress`].
    pub fn measure(&mut self) -> Result<Option<Progress>, P::Fault> {
        if self.is_stopped { Ok(None) } else { self.measure_at(self.position) }
    }

    /// Computes the digest at `position`, where the log requests one; replicas of one version get equal digests. If this version is active, the caller must
    /// report the digest as progress, even if nothing has changed. The engine compares it with the progress that other replicas report.
    ///
    /// # Errors
    /// As for [`Self::progress`].
    pub fn mark(&mut self) -> Result<Option<Progress>, P::Fault> {
        let found = self.measure()?;
        if let (Some(found), true) = (found, self.computes()) {
            self.told = Some(found);
            self.state.remember(found);
        }
        Ok(found)
    }

    pub(super) fn mark_after(&self, at: u64) -> u64 {
        let every = self.settings.progress_bytes;
        at.checked_div(every).map_or(NOWHERE, |past| (past + 1).saturating_mul(every))
    }

    /// Makes a digest due if a frame is the first of its period. Snapshots contain time and mark, so all replicas choose the same input.
    /// A history may span years, so it has digests only by its size.
    #[inline]
    pub(super) fn watch_clock(&mut self, head: &Head<'_>) {
        if head.time_ns > self.time_ns
            && head.time_ns / PERIOD_NS > self.time_ns / PERIOD_NS
            && self.settings.progress_bytes > 0
            && self.is_registered()
            && self.history_end(head.at).is_none()
        {
            let doublings = ((head.time_ns / PERIOD_NS) ^ (self.time_ns / PERIOD_NS)).ilog2();
            self.period_s = self.period_s.max(PERIOD_S << doublings);
            self.mark = self.mark.min(head.at);
            self.alarm = self.alarm.min(head.at);
        }
    }

    pub(super) fn take_mark(&mut self, at: u64) -> Result<(), P::Fault> {
        self.mark = self.mark_after(at);
        let period_s = std::mem::take(&mut self.period_s);
        if self.computes()
            && self.copying.as_mut().is_none_or(|copying| copying.wants(period_s))
            && let Some(taken) = self.measure_aside(at, Purpose::Regular)?
        {
            self.taken = Some(taken);
            self.state.remember(taken);
        }
        Ok(())
    }

    fn measure_at(&mut self, at: u64) -> Result<Option<Progress>, P::Fault> {
        let epochs = &self.state.epochs;
        let Some((epoch, k)) = epochs.current().map(|epoch| (epoch.number, epoch.outputs())) else {
            return Ok(None);
        };
        let digest = self.program.digest(epoch, k, &epochs.known)?;
        Ok(Some(Progress { epoch, applied: at, k, digest }))
    }
}
