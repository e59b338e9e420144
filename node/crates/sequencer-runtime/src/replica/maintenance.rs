//! Rare work between messages: spare segments, old segments and the core's snapshots.

use std::ops::Range;

use sequencer_core::Now;
use sequencer_storage::{Disk, Saved, StorageError};
use sequencer_wire::Position;

use super::{Replica, SNAPSHOT_RETRY_NS};
use crate::error::ReplicaError;
use crate::host::Host;

/// With memory durability, a full segment is synced after one to two times this delay, in ns. While the disk is busy, appends wait for the journal of the
/// file system; a log that is trimmed within this time keeps the disk idle.
const SYNC_DELAY_NS: u64 = 5_000_000_000;

impl<D: Disk> Replica<D> {
    /// Work for idle moments: prepares the next segment, takes and saves snapshots of the core, trims the log, verifies parts that were not read at the
    /// start, checks the free space of the disk, and writes frames that had no room before. Returns false when there is no room for a segment or a snapshot;
    /// an operator should then be alerted.
    ///
    /// # Errors
    /// [`ReplicaError`] when this replica's disk failed, or the log is damaged.
    pub fn maintain(&mut self, now: Now, host: &mut impl Host) -> Result<bool, ReplicaError> {
        if self.failed {
            return Err(ReplicaError::Failed);
        }
        let outcome = self.maintain_log(now);
        let has_room = match outcome {
            Err(error) if error.is_temporary() => {
                self.snapshot_at_ns = now.monotonic_ns + SNAPSHOT_RETRY_NS;
                self.core.note_space(true);
                false
            }
            outcome => self.or_fail(outcome, now, host).map(|()| true)?,
        };
        let is_late = !self.late_reads.is_empty();
        self.reads.append(&mut self.late_reads);
        let resumes = self.is_full && self.log.has_spare();
        if resumes {
            self.is_full = false;
            self.core.resume_writes(&mut self.effects);
        }
        if is_late || resumes {
            self.carry_out(&[], now, host)?;
        }
        Ok(has_room)
    }

    /// Free space of the disk.
    ///
    /// # Errors
    /// [`ReplicaError`] when this replica's disk failed.
    pub fn space(&mut self) -> Result<sequencer_storage::Space, ReplicaError> {
        Ok(self.log.space()?)
    }

    /// Whether frames wait for room on the disk: until there is room, nothing becomes durable here.
    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// Part of the log that has not been read since the start; `None` when the whole log is verified.
    pub fn unverified(&self) -> Option<Range<Position>> {
        self.log.unverified()
    }

    fn maintain_log(&mut self, now: Now) -> Result<(), StorageError> {
        self.note_saved()?;
        let space = self.log.space()?;
        self.core.note_space(space.is_low || self.is_full);
        if !self.log.is_saving() {
            self.start_saving(now)?;
        }
        let (old_end, due_ns) = self.next_sync;
        if now.monotonic_ns >= due_ns {
            self.log.defer_syncs(old_end);
            self.next_sync = (self.log.end(), now.monotonic_ns + SYNC_DELAY_NS);
        }
        self.log.maintain()
    }

    /// Reports a finished snapshot or trim to the core.
    pub(super) fn note_saved(&mut self) -> Result<(), StorageError> {
        match self.log.poll_saved()? {
            Some(Saved::Snapshot(info)) => self.core.note_snapshot(info.end.position),
            Some(Saved::Start(start)) => self.core.note_log_start(start),
            None => {}
        }
        Ok(())
    }

    /// Starts to save a snapshot of the core, or the new start of a trimmed log. Only one of them runs at a time.
    fn start_saving(&mut self, now: Now) -> Result<(), StorageError> {
        let status = self.core.status();
        if now.monotonic_ns >= self.snapshot_at_ns
            && status.end.position.0.saturating_sub(status.snapshot.0) >= self.snapshot_every_bytes
        {
            self.core.take_snapshot();
        }
        // Trim first, because it frees space for the snapshot.
        let floor = self.core.trim_floor();
        if floor > self.log.start() && self.log.start_trim(floor)? {
            return Ok(());
        }
        if let Some((end, bytes)) = self.core.ready_snapshot() {
            self.log.note_hold(self.core.oldest_hold().map_or(Position::START, |(position, _)| position));
            self.log.start_snapshot(end, &bytes)?;
        }
        Ok(())
    }
}
