//! Background saves: a snapshot of the core, or a new start of the log. One save runs at a time; appends continue meanwhile.
//!
//! 1. The save starts. Nothing in memory changes.
//! 2. Once the save is durable, and not before, it takes effect: the snapshot is listed, or the segments and snapshots below the new start are removed.
//!
//! Invariant: no file is removed or reused because of a record that is not durable.
//!
//! A segment below the start becomes a spare if it has the configured size: its pages and blocks are already allocated. Its old frames belong to positions
//! below the start, so they verify nowhere else, and its old watermark slots are older than the newest slot. If a power loss undoes the renaming, the file
//! has a name below the start, or the name of a spare; recovery ignores both.

use sequencer_wire::Position;
use sequencer_wire::mutations::{self, Bug};

use crate::disk::{Disk, Save};
use crate::error::StorageError;
use crate::log::Log;
use crate::log_start::LogStart;
use crate::segment::{Segment, spare_name};
use crate::snapshot::{SnapshotFile, SnapshotInfo};

/// Largest number of empty segments kept after a trim. Appends use them before the next trim; more would only take room from other files.
const SPARES_MAX: usize = 8;

/// A completed save.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Saved {
    /// A snapshot of the core.
    Snapshot(SnapshotInfo),
    /// A new start of the log.
    Start(Position),
}

/// The save in progress.
pub(crate) enum Saving {
    Snapshot(SnapshotInfo),
    /// A new start of the log, and the position of the snapshot that is its base.
    Start {
        next: LogStart,
        base: Position,
    },
}

impl<D: Disk> Log<D> {
    /// Whether a save is in progress, or complete and not yet returned by [`Log::poll_saved`]. Until then no other save can start.
    pub fn is_saving(&self) -> bool {
        self.saving.is_some() || self.saved.is_some()
    }

    /// Returns a completed save, without blocking.
    ///
    /// # Errors
    /// `Full`: the save failed, and nothing has changed. `Disk`: the log is poisoned.
    pub fn poll_saved(&mut self) -> Result<Option<Saved>, StorageError> {
        self.guarded(|log| {
            if log.saved.is_some() || log.saving.is_none() {
                return Ok(log.saved.take());
            }
            let finished = log.disk.finished_save();
            log.take_saved(finished)
        })
    }

    /// Waits for the save in progress, if there is one.
    pub(crate) fn wait_saved(&mut self) -> Result<Option<Saved>, StorageError> {
        if self.saving.is_none() {
            return Ok(None);
        }
        let finished = self.disk.wait_save();
        self.take_saved(finished)
    }

    /// Like `wait_saved`, for operations that cannot run during a save. The next [`Log::poll_saved`] returns the completed save. A save that failed for lack
    /// of room is ignored, because it does not affect the next operation.
    pub(crate) fn end_saving(&mut self) -> Result<(), StorageError> {
        match self.wait_saved() {
            Ok(saved) => {
                self.saved = saved.or(self.saved.take());
                Ok(())
            }
            Err(StorageError::Full { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    pub(crate) fn start_saving(&mut self, saving: Saving, save: Save<D::File>) -> Result<(), StorageError> {
        assert!(self.saving.is_none(), "only one file is saved at a time");
        self.disk.start_save(save)?;
        self.saving = Some(saving);
        Ok(())
    }

    fn take_saved(
        &mut self,
        finished: Result<Option<D::File>, crate::disk::DiskError>,
    ) -> Result<Option<Saved>, StorageError> {
        let file = match finished {
            Ok(Some(file)) => file,
            Ok(None) => return Ok(None),
            Err(error) => {
                self.saving = None;
                return Err(error.into());
            }
        };
        match self.saving.take().expect("the finished save was started here") {
            Saving::Snapshot(info) => {
                self.snapshots.push(SnapshotFile { info, file });
                self.thin_snapshots()?;
                Ok(Some(Saved::Snapshot(info)))
            }
            Saving::Start { next, base } => {
                let start = next.start;
                self.log_start.newest = next;
                self.drop_below(start, base)?;
                Ok(Some(Saved::Start(start)))
            }
        }
    }

    /// Removes or reuses the files below the start, which is durable.
    fn drop_below(&mut self, start: Position, base: Position) -> Result<(), StorageError> {
        let gone = self.segments.partition_point(|segment| segment.base < start);
        if gone > 0 {
            let is_low = self.disk.free_bytes()? < self.options.reserve_bytes;
            let segments: Vec<Segment<D::File>> = self.segments.drain(..gone).collect();
            for segment in segments {
                self.use_again(segment, is_low)?;
            }
            self.first_unsynced = self.first_unsynced.saturating_sub(gone);
            self.names_unsynced = true;
        }
        let older = self.snapshots.partition_point(|snapshot| snapshot.info.end.position < base);
        for _ in 0..older {
            self.remove_snapshot(0)?;
        }
        Ok(())
    }

    fn use_again(&mut self, segment: Segment<D::File>, is_low: bool) -> Result<(), StorageError> {
        let file = match segment.file {
            _ if is_low || self.spares.len() >= SPARES_MAX => None,
            Some(file) => Some(file),
            // If no descriptor is left to open the file, it is removed to free its space.
            None => self.disk.open(&segment.name).ok(),
        };
        let wanted = self.options.segment_bytes;
        let Some(file) = file.filter(|file| self.disk.size(file) == Ok(wanted)) else {
            return Ok(self.disk.remove(&segment.name)?);
        };
        let name = spare_name(self.spare_number);
        self.spare_number += 1;
        self.disk.rename(&segment.name, &name)?;
        // It goes before new spares, whose pages are not allocated yet.
        self.spares.insert(0, (name, file));
        Ok(())
    }

    /// Fault injection for `ReuseBeforeDurable`: removes the files below a start that is not durable yet.
    pub(crate) fn drop_early(&mut self, start: Position, base: Position) -> Result<(), StorageError> {
        if mutations::is_active(Bug::ReuseBeforeDurable) {
            self.drop_below(start, base)?;
        }
        Ok(())
    }
}
