//! Making the log durable, with one sync per batch.
//!
//! 1. When a sync up to `end` starts, a watermark slot is written into the last segment. It holds the position up to which earlier syncs made the log
//!    durable, and `end` as the intent.
//! 2. One asynchronous sync covers the directory (if names changed), then older segments with new bytes in order, and the last segment with the slot.
//! 3. `durable` advances to `end` only when this sync has finished. So no byte past the intent on the disk is ever acknowledged, and every byte that the slot
//!    reports as synced is durable.
//!
//! Bytes appended while a sync runs form the next batch.

use sequencer_wire::Position;
use sequencer_wire::mutations::{self, Bug};

use crate::disk::{Disk, SyncId};
use crate::error::StorageError;
use crate::log::{Log, RunningSync};
use crate::options::Durability;

/// Limits for full segments whose sync is deferred: their files stay open, and a clean stop or a truncation must sync them.
const DEFERRED_MAX: u64 = 12;
const DEFERRED_BYTES_MAX: u64 = 768 << 20;

impl<D: Disk> Log<D> {
    /// End of the durable part of the log. With `Fsync` this part survives a power loss, with `Memory` only the end of the process.
    pub fn durable(&self) -> Position {
        if mutations::is_active(Bug::AckBeforeDurable) { self.end } else { self.durable }
    }

    /// With `Fsync`, starts a sync of everything appended. Returns false if a sync is running or nothing is new. With `Memory`, there is nothing to do.
    ///
    /// # Errors
    /// `Disk`: the log is poisoned.
    pub fn start_sync(&mut self) -> Result<bool, StorageError> {
        self.guarded(|log| {
            log.take_finished()?;
            log.start_batch()
        })
    }

    /// Processes a finished sync, without blocking, and returns `durable()`.
    ///
    /// # Errors
    /// `Disk` when a sync failed: the log is poisoned.
    pub fn poll_sync(&mut self) -> Result<Position, StorageError> {
        self.guarded(|log| {
            log.take_finished()?;
            Ok(log.durable())
        })
    }

    /// Blocks until everything appended is durable, and returns `durable()`.
    ///
    /// # Errors
    /// `Disk`: the log is poisoned.
    pub fn wait_durable(&mut self) -> Result<Position, StorageError> {
        self.guarded(|log| {
            while log.durable < log.end {
                log.wait_running()?;
                log.start_batch()?;
            }
            Ok(log.durable())
        })
    }

    fn start_batch(&mut self) -> Result<bool, StorageError> {
        if self.options.durability == Durability::Memory || self.running.is_some() || self.durable == self.end
        {
            return Ok(false);
        }
        self.zero_ahead()?;
        let (last, end) = (self.segments.len() - 1, self.log_end());
        self.write_watermark(last, self.durable, end)?;
        self.start_sync_of(last + 1, Some(end.position))?;
        Ok(true)
    }

    /// With memory durability, lets full segments that end behind `from` wait for their sync. Those that are trimmed meanwhile need none.
    ///
    /// Invariant: no acknowledgement depends on these syncs. After a restart of the host, the log opens only if a clean stop has synced all of it.
    pub fn defer_syncs(&mut self, from: Position) {
        self.deferred_from = from;
    }

    /// With memory durability, syncs full segments in the background, one sync at a time.
    pub(crate) fn sync_closed_segments(&mut self) -> Result<(), StorageError> {
        let closed = self.segments.len().saturating_sub(1);
        let old = self.segments[..closed].partition_point(|segment| segment.end <= self.deferred_from);
        let deferred_max = DEFERRED_MAX.min(DEFERRED_BYTES_MAX / self.options.segment_bytes);
        let due = old.max(closed.saturating_sub(deferred_max as usize));
        if self.running.is_none() && self.first_unsynced < due {
            self.start_sync_of(due, None)?;
        }
        Ok(())
    }

    /// Starts a sync of the unsynced segments before index `upto`.
    fn start_sync_of(&mut self, upto: usize, end: Option<Position>) -> Result<(), StorageError> {
        let mut files = std::mem::take(&mut self.sync_files);
        let unsynced = &self.segments[self.first_unsynced..upto];
        files.extend(
            unsynced.iter().map(|segment| segment.file.clone().expect("an unsynced segment stays open")),
        );
        let covers = unsynced.last().map_or(self.synced_to, |segment| segment.end);
        let started = self.disk.start_sync(&files, self.names_unsynced);
        files.clear();
        self.sync_files = files;
        self.running = Some(RunningSync { id: started?, end, covers });
        self.names_unsynced = false;
        // The last segment gets further appends, so it always counts as unsynced.
        let last = self.segments.len() - 1;
        self.first_unsynced =
            if mutations::is_active(Bug::ForgetDeferredSyncs) { last } else { upto.min(last) };
        Ok(())
    }

    /// Processes a finished sync, if there is one.
    pub(crate) fn take_finished(&mut self) -> Result<(), StorageError> {
        if self.running.is_some()
            && let Some(id) = self.disk.finished_sync()?
        {
            self.finish(id);
        }
        Ok(())
    }

    /// Waits for the running sync, if there is one.
    pub(crate) fn wait_running(&mut self) -> Result<(), StorageError> {
        while self.running.is_some() {
            match self.disk.wait_sync()? {
                Some(id) => self.finish(id),
                None => self.running = None,
            }
        }
        Ok(())
    }

    fn finish(&mut self, id: SyncId) {
        if let Some(running) = self.running.take_if(|running| running.id == id) {
            self.durable = running.end.map_or(self.durable, |end| self.durable.max(end));
            self.note_synced(running.covers);
        }
    }

    /// Syncs everything that no earlier sync covers, and blocks until it is durable. No other sync may be running.
    pub(crate) fn sync_unsynced(&mut self) -> Result<(), StorageError> {
        if self.names_unsynced {
            self.disk.sync_dir()?;
            self.names_unsynced = false;
        }
        for index in self.first_unsynced..self.segments.len() {
            let segment = self.opened(index)?;
            self.disk.sync(&segment.file)?;
        }
        self.first_unsynced = self.segments.len().saturating_sub(1);
        self.note_synced(self.end);
        Ok(())
    }
}
