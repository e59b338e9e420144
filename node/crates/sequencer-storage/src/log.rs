//! The log of one node: its state, and the code that its operations share.
//!
//! Invariants:
//! 1. `durable <= end`, and `end` is the end of a whole frame.
//! 2. At most one asynchronous sync runs. It covers everything up to `running.end`, and `durable` advances there only after the sync has finished without an
//!    error.
//! 3. The newest watermark slot satisfies synced <= acknowledged <= intent, on the disk and in memory.
//! 4. Behind `end` no frame in the last segment verifies: the space holds zeros, or content from before the segment was reused. No segment follows the last
//!    one. Both may be violated while `untrusted_tail` is set; the next append or truncation then restores them before it writes.
//! 5. After a disk error the log writes nothing more.
//! 6. Files with writes that no successful sync has covered stay open; see `open_files`.

use std::collections::VecDeque;
use std::ops::Range;

use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{ClusterVersion, HardState, LogEnd, Position, Term, TermTable};

use crate::append::AppendPlan;
use crate::append::SPARES_READY;
use crate::background_saves::{Saved, Saving};
use crate::disk::{Disk, SyncId};
use crate::error::StorageError;
use crate::hard_state::{HardStateFile, Stored};
use crate::identity::Identity;
use crate::log_start::LogStart;
use crate::options::{Durability, Options};
use crate::sector;
use crate::segment::{FRAMES_AT, Segment};
use crate::slot_file::SlotFile;
use crate::snapshot::SnapshotFile;
use crate::verification::Unverified;
use crate::watermark::Watermark;
use crate::zero_ahead::ZeroAhead;

/// Extra space required for a snapshot, in bytes: for its header, and for the file system.
const SNAPSHOT_SLACK_BYTES: u64 = 4 << 10;

/// Room for frames in a segment of `segment_bytes`, and so the size of the largest frame, in bytes.
pub const fn frame_room(segment_bytes: u64) -> u64 {
    segment_bytes.saturating_sub(FRAMES_AT)
}

/// The log of one node, on its own disk.
pub struct Log<D: Disk> {
    pub(crate) disk: D,
    pub(crate) options: Options,
    pub(crate) identity: Identity,
    pub(crate) hard_state: HardStateFile<D::File>,
    /// Ascending; appends go to the last segment. Empty only while `untrusted_tail` is set and the log is empty.
    pub(crate) segments: Vec<Segment<D::File>>,
    /// Bases of the segments that stay open although all their writes are synced, the latest one last.
    pub(crate) kept_open: VecDeque<Position>,
    /// A successful sync has covered all writes of this process before this position.
    pub(crate) synced_to: Position,
    /// Names of the segment files behind an untrusted tail, ascending.
    pub(crate) beyond: Vec<String>,
    pub(crate) spares: Vec<(String, D::File)>,
    pub(crate) spare_number: u64,
    pub(crate) terms: TermTable,
    pub(crate) end: Position,
    pub(crate) durable: Position,
    /// Newest slot written.
    pub(crate) watermark: Watermark,
    /// Start of the log.
    pub(crate) log_start: SlotFile<D::File, LogStart>,
    /// The saved snapshots, oldest first.
    pub(crate) snapshots: Vec<SnapshotFile<D::File>>,
    /// The commit position, as far as it is known.
    pub(crate) committed: Position,
    /// End of the last membership frame.
    pub(crate) members_end: Position,
    /// Index of the oldest segment with writes that no running or finished sync covers.
    pub(crate) first_unsynced: usize,
    /// See [`Log::defer_syncs`].
    pub(crate) deferred_from: Position,
    /// Name of the spare that is being created.
    pub(crate) making_spare: Option<String>,
    /// Directory changes exist that no running or finished sync covers.
    pub(crate) names_unsynced: bool,
    pub(crate) saving: Option<Saving>,
    /// A completed save that [`Log::poll_saved`] has not returned yet.
    pub(crate) saved: Option<Saved>,
    pub(crate) running: Option<RunningSync>,
    pub(crate) untrusted_tail: bool,
    /// The part of the log that was neither read at opening nor verified since.
    pub(crate) unverified: Option<Unverified>,
    /// A part of the log is being verified.
    pub(crate) is_checking: bool,
    /// Position of known damage.
    pub(crate) damaged: Option<Position>,
    /// Bytes that were found in the page cache after an unclean stop with memory durability. A failed sync may have left them marked as written, so a clean
    /// stop writes them again. Empty if there are none.
    pub(crate) suspect: Range<Position>,
    /// See [`Log::note_hold`].
    pub(crate) held_from: Position,
    pub(crate) zeros: ZeroAhead,
    pub(crate) poisoned: bool,
    /// Reused for its memory.
    pub(crate) plan: AppendPlan,
    /// Reused for its memory; empty between calls.
    pub(crate) sync_files: Vec<D::File>,
}

/// Free space on the disk.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Space {
    /// Free bytes of the file system, and the spares that trims have left. Those that are always kept ready do not count: each is replaced when it is used.
    pub free_bytes: u64,
    /// The free bytes are below the reserve.
    pub is_low: bool,
}

/// The running asynchronous sync.
#[derive(Copy, Clone, Debug)]
pub(crate) struct RunningSync {
    pub(crate) id: SyncId,
    /// End of the log that becomes durable; `None` when only full segments are synced.
    pub(crate) end: Option<Position>,
    /// The sync covers all writes before this position.
    pub(crate) covers: Position,
}

impl<D: Disk> Log<D> {
    /// Durations of the recent syncs.
    pub fn sync_times(&self) -> crate::SyncTimes {
        self.disk.sync_times()
    }

    /// End of the log, where the next frame is appended.
    pub fn end(&self) -> Position {
        self.end
    }

    /// Term and position of the log's end.
    pub fn log_end(&self) -> LogEnd {
        LogEnd { term: self.terms.last_term(), position: self.end }
    }

    /// First position of the log.
    pub fn start(&self) -> Position {
        self.log_start.newest.start
    }

    /// Records that everything before `position` is committed. The next watermark slot stores the position, so that a later opening can rely on it.
    pub fn note_commit(&mut self, position: Position) {
        self.committed = self.committed.max(position);
    }

    /// Returns the free space on the disk.
    ///
    /// # Errors
    /// `Disk`: the log is poisoned.
    pub fn space(&mut self) -> Result<Space, StorageError> {
        self.guarded(|log| {
            let spares = log.spares.len().saturating_sub(SPARES_READY) as u64 * log.options.segment_bytes;
            let free_bytes = log.disk.free_bytes()?.saturating_add(spares);
            Ok(Space { free_bytes, is_low: free_bytes < log.options.reserve_bytes })
        })
    }

    /// Whether an empty segment is ready, so that an append that needs one has room.
    pub fn has_spare(&self) -> bool {
        !self.spares.is_empty()
    }

    /// Whether there is room now to replace the log by a snapshot of this size.
    ///
    /// # Errors
    /// `Disk`: the log is poisoned.
    pub fn can_install(&mut self, bytes: u64) -> Result<bool, StorageError> {
        self.guarded(|log| {
            let needed = bytes.saturating_add(SNAPSHOT_SLACK_BYTES);
            Ok(log.has_spare() && log.disk.free_bytes()? >= needed)
        })
    }

    /// Terms of the log and their start positions.
    pub fn terms(&self) -> &TermTable {
        &self.terms
    }

    /// UUID of this copy of the data, assigned when it was formatted.
    pub fn data_uuid(&self) -> [u8; 16] {
        self.identity.data_uuid
    }

    /// The hard state as last saved.
    pub fn hard_state(&self) -> HardState {
        self.hard_state.newest.state
    }

    /// Saves the hard state; durable when this returns.
    ///
    /// # Errors
    /// `Disk`: the hard state may or may not be saved, and the log is poisoned.
    ///
    /// # Panics
    /// When the term decreases. Only a bug could cause this, and it could lead to two votes in one term.
    pub fn save_hard_state(&mut self, state: &HardState) -> Result<(), StorageError> {
        assert!(state.term >= self.hard_state.newest.state.term, "the term of the hard state decreases");
        let mut state = *state;
        if mutations::is_active(Bug::VoteTwiceAfterRestart) {
            state.vote = None;
        }
        self.guarded(|log| log.store_hard_state(state, false))
    }

    /// Cluster version that a release must support to open this log.
    pub fn required_version(&self) -> ClusterVersion {
        self.hard_state.newest.version
    }

    /// Raises the required version for good; durable when this returns.
    ///
    /// # Errors
    /// `Disk`: the log is poisoned.
    pub fn require_version(&mut self, version: ClusterVersion) -> Result<(), StorageError> {
        if version <= self.required_version() {
            return Ok(());
        }
        let next = Stored { version, ..self.hard_state.newest.clone() };
        self.guarded(|log| log.hard_state.save(&mut log.disk, next))
    }

    pub(crate) fn store_hard_state(
        &mut self,
        state: HardState,
        clean_stop: bool,
    ) -> Result<(), StorageError> {
        let memory_run = self.options.durability == Durability::Memory;
        self.store(state, clean_stop, memory_run)
    }

    pub(crate) fn store(
        &mut self,
        state: HardState,
        clean_stop: bool,
        memory_run: bool,
    ) -> Result<(), StorageError> {
        let (boot_id, damaged, version) = (self.options.boot_id, self.damaged, self.required_version());
        let next = Stored { sequence: 0, state, clean_stop, memory_run, boot_id, damaged, version };
        self.hard_state.save(&mut self.disk, next)
    }

    /// Keeps some empty segments ready, so that an append seldom has to wait for a file. Call it regularly: each call collects the segment that was created
    /// since the last call, and starts the next one. It also verifies, one part at a time, the part of the log that was not read at opening.
    ///
    /// # Errors
    /// `Full`, `NoDescriptor`: no segment could be created; retry later. `DamagedFrame`, `Corruption`: the log is damaged. It stays usable, but its owner
    /// should stop and open it again; the opening determines which bytes are lost.
    pub fn maintain(&mut self) -> Result<(), StorageError> {
        self.guarded(|log| {
            log.take_finished()?;
            if log.options.durability == Durability::Memory {
                log.sync_closed_segments()?;
            }
            log.verify_some()?;
            log.prepare_spare()
        })
    }

    /// Syncs everything, records a clean stop, and returns the disk.
    ///
    /// # Errors
    /// `Disk` or `Poisoned`: the stop is not clean, and the next opening recovers as after a crash.
    pub fn close(mut self) -> Result<D, StorageError> {
        self.guarded(Self::settle)?;
        Ok(self.disk)
    }

    fn settle(&mut self) -> Result<(), StorageError> {
        self.wait_running()?;
        self.end_saving()?;
        if self.making_spare.take().is_some() {
            // The spare is no longer needed. If it was created, the next opening removes it.
            drop(self.disk.wait_create());
        }
        // An untrusted tail is left unchanged: its watermark must still show which bytes may have been acknowledged.
        if !self.untrusted_tail {
            let is_suspect = !self.suspect.is_empty();
            if is_suspect {
                self.rewrite(self.suspect.start, self.suspect.end.min(self.end))?;
                self.suspect = self.end..self.end;
            }
            self.sync_unsynced()?;
            let end = self.log_end();
            if is_suspect || self.watermark.synced != end.position || self.watermark.intent != end {
                let last = self.segments.len() - 1;
                self.write_watermark(last, end.position, end)?;
                let last = self.opened(last)?;
                self.disk.sync(&last.file)?;
            }
            self.durable = self.end;
        }
        self.store_hard_state(self.hard_state.newest.state, true)
    }

    /// Runs an operation unless the log is poisoned, and poisons it when the disk fails.
    pub(crate) fn guarded<T>(
        &mut self,
        operation: impl FnOnce(&mut Self) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        if self.poisoned {
            return Err(StorageError::Poisoned);
        }
        let outcome = operation(self);
        if matches!(outcome, Err(StorageError::Disk(_))) {
            self.poisoned = true;
        }
        outcome
    }

    /// Writes the next watermark slot into segment `index`; the caller syncs it.
    pub(crate) fn write_watermark(
        &mut self,
        index: usize,
        synced: Position,
        intent: LogEnd,
    ) -> Result<(), StorageError> {
        assert!(synced <= intent.position, "a watermark must not exceed the intended position");
        let next = Watermark {
            sequence: self.watermark.sequence + 1,
            synced,
            intent,
            committed: self.committed.min(intent.position),
            members_end: self.members_end.min(intent.position),
            on_disk: if self.suspect.is_empty() { self.synced_to } else { self.suspect.start }
                .min(intent.position),
        };
        let segment = self.opened(index)?;
        let (file, offset) = (&segment.file, next.offset());
        match self.options.durability {
            Durability::Fsync => self.disk.write_at(file, offset, &sector::encode_pair(&next))?,
            Durability::Memory if mutations::is_active(Bug::MixCopies) => {
                self.disk.store_at(file, offset, &sector::encode_pair(&next))?;
            }
            Durability::Memory => {
                // Invariant: one copy is complete before the other one changes, so a crash damages at most one.
                let copy = sector::encode(&next);
                self.disk.store_at(file, offset, &copy)?;
                self.disk.store_at(file, offset + copy.len() as u64, &copy)?;
            }
        }
        self.watermark = next;
        Ok(())
    }

    /// Room for frames in an empty segment, in bytes.
    pub(crate) fn room(&self) -> u64 {
        frame_room(self.options.segment_bytes)
    }

    /// Term of the byte before `position`.
    pub(crate) fn term_before(&self, position: Position) -> Term {
        self.terms.term_before(position)
    }

    /// Index of the last segment after a truncation at `position`.
    pub(crate) fn segment_ending_at(&self, position: Position) -> usize {
        self.segments.partition_point(|segment| segment.base < position).saturating_sub(1)
    }
}
