//! Truncating the log, and clearing the space behind its end after a crash.
//!
//! 1. A watermark slot with the new end is written into the segment that will be the last one, and synced together with everything before the new end. Its
//!    sequence is the highest of all, so from now on the removed bytes no longer count as acknowledged.
//! 2. The removed bytes in that segment are overwritten with zeros.
//! 3. Later segments are removed, the highest first, so that a crash leaves no gap between segments.
//! 4. Segment and directory are synced. Only then does the log end at the new position.
//!
//! After a crash between any two steps, recovery finds a clean log that ends at the new end or behind it.
//! Invariant: when a truncation has returned, no removed byte can be read again. So a frame written later at the same position and in the same term is never
//! followed by stale frames that verify.

use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{ALIGNMENT, LogEnd, Position};

use crate::disk::{Disk, SECTOR_BYTES};
use crate::error::StorageError;
use crate::log::Log;
use crate::log_start::LogStart;
use crate::segment::{Opened, Segment, SegmentHeader, segment_name};

/// Unit of clearing and copying, in bytes.
const BLOCK_BYTES: usize = 64 << 10;
static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

impl<D: Disk> Log<D> {
    /// Truncates the log at `to`, which is the end of a frame or the start of the log. The truncation, and the rest of the log, are durable when this
    /// returns.
    ///
    /// # Errors
    /// `BelowStart`, `PastEnd`: nothing changed. `Disk`: the log is poisoned, and ends at or past `to` when it is opened again.
    ///
    /// # Panics
    /// When `to` is not a multiple of 8, which only a bug could cause.
    pub fn cut(&mut self, to: Position) -> Result<(), StorageError> {
        self.guarded(|log| {
            assert!(
                to.0.is_multiple_of(ALIGNMENT as u64),
                "the log cannot be truncated at {to}, where no frame can end"
            );
            if to < log.start() {
                return Err(StorageError::BelowStart { from: to, start: log.start() });
            }
            if to > log.end {
                return Err(StorageError::PastEnd { from: to, end: log.end });
            }
            if to == log.end && !log.untrusted_tail {
                return Ok(());
            }
            // Without the seed of the frame checksums, only the zeros would prevent stale frames from verifying. `GhostFrames` removes both.
            if mutations::is_active(Bug::SkipCutInvalidation) || mutations::is_active(Bug::GhostFrames) {
                return log.forget_from(to);
            }
            log.truncate(to).map(|_| ())
        })
    }

    /// Carries out the steps in the module's description. Returns the number of bytes cleared.
    pub(crate) fn truncate(&mut self, to: Position) -> Result<u64, StorageError> {
        self.wait_running()?;
        self.end_saving()?;
        if self.segments.is_empty() {
            self.make_first_segment()?;
        }
        let keep = self.segment_ending_at(to);
        let segment = self.opened_to_write(keep)?;
        let intent = LogEnd { term: self.term_before(to), position: to };
        self.write_watermark(keep, self.durable.min(to), intent)?;
        if self.names_unsynced {
            self.disk.sync_dir()?;
            self.names_unsynced = false;
        }
        for index in self.first_unsynced.min(keep)..=keep {
            let unsynced = self.opened(index)?;
            self.disk.sync(&unsynced.file)?;
        }

        let cleared = if self.untrusted_tail {
            clear(&mut self.disk, &segment, to)?
        } else {
            let end = self.segments[keep].end;
            write_zeros(&mut self.disk, &segment, to, end)?;
            end.0 - to.0
        };
        let removes = !self.beyond.is_empty() || self.segments.len() > keep + 1;
        while let Some(name) = self.beyond.pop() {
            self.disk.remove(&name)?;
        }
        while self.segments.len() > keep + 1
            && let Some(Segment { name, file, .. }) = self.segments.pop()
        {
            drop(file);
            self.disk.remove(&name)?;
        }
        self.disk.sync(&segment.file)?;
        if removes {
            self.disk.sync_dir()?;
        }

        self.shorten(keep, to);
        self.durable = to;
        self.untrusted_tail = false;
        self.note_synced(to);
        self.forget_damage(to)?;
        Ok(cleared)
    }

    fn shorten(&mut self, keep: usize, to: Position) {
        self.segments[keep].end = to;
        self.members_end = self.members_end.min(to);
        self.committed = self.committed.min(to);
        self.terms.cut(to);
        self.end = to;
        self.synced_to = self.synced_to.min(to);
        self.suspect.start = self.suspect.start.min(to);
        if self.unverified.as_ref().is_some_and(|unverified| to < unverified.end()) {
            // Only damage moves the end back this far, and in that case the opening has read the remaining part.
            self.unverified = None;
        }
        self.first_unsynced = keep;
    }

    /// Fault injection for `SkipCutInvalidation`: shortens the log in memory, but leaves the removed bytes on the disk.
    fn forget_from(&mut self, to: Position) -> Result<(), StorageError> {
        self.wait_running()?;
        self.end_saving()?;
        if self.segments.is_empty() {
            self.make_first_segment()?;
        }
        let keep = self.segment_ending_at(to);
        self.opened_to_write(keep)?;
        for name in self.beyond.drain(..).rev() {
            self.disk.remove(&name)?;
        }
        for segment in self.segments.drain(keep + 1..).rev() {
            self.disk.remove(&segment.name)?;
        }
        self.first_unsynced = self.first_unsynced.min(keep);
        let first_unsynced = self.first_unsynced;
        self.shorten(keep, to);
        self.first_unsynced = first_unsynced;
        self.durable = self.durable.min(to);
        self.untrusted_tail = false;
        Ok(())
    }

    /// Creates a new first segment if that segment is missing or has a damaged header. Its frames are lost; a claim in the hard state records them.
    fn make_first_segment(&mut self) -> Result<(), StorageError> {
        let LogStart { start: base, term_before, .. } = self.log_start.newest;
        let header = SegmentHeader { cluster: self.options.cluster, base, term_before };
        let name = segment_name(base);
        let segment = if self.beyond.first() == Some(&name) {
            let file = self.disk.open(&name)?;
            let file_bytes = self.disk.size(&file)?;
            let segment = Segment::new(file.clone(), base, file_bytes);
            // The frames behind a damaged header may be intact. They are cleared first: behind a valid header they would be readable again.
            clear(&mut self.disk, &Opened { file: file.clone(), base, room_end: segment.room_end }, base)?;
            self.disk.sync(&file)?;
            header.write(&mut self.disk, &file)?;
            self.disk.sync(&file)?;
            self.beyond.remove(0);
            segment
        } else {
            self.make_spares(1)?;
            let segment = self.new_segment(base, term_before)?;
            if let Some(file) = &segment.file {
                self.disk.sync(file)?;
            }
            self.disk.sync_dir()?;
            segment
        };
        self.segments.push(segment);
        self.first_unsynced = 0;
        Ok(())
    }

    /// Whether the last segment holds only zeros behind the end of the log.
    pub(crate) fn tail_is_zero(&mut self) -> Result<bool, StorageError> {
        let Some(last) = self.segments.len().checked_sub(1) else { return Ok(false) };
        let segment = self.opened(last)?;
        let mut zero = true;
        blocks(&mut self.disk, &segment, self.end, segment.room_end, |_, _, block| {
            zero &= is_zero(block);
            Ok(())
        })?;
        Ok(zero)
    }

    /// Writes the bytes `from..to` once more, unchanged, and syncs them together with the headers of their segments. A failed sync may have dropped any
    /// sector of such a segment, and the page cache does not show which.
    pub(crate) fn rewrite(&mut self, from: Position, to: Position) -> Result<(), StorageError> {
        for index in 0..self.segments.len() {
            let Segment { base, end, .. } = self.segments[index];
            if end < from || base > to {
                continue;
            }
            let segment = self.opened(index)?;
            let mut header = [0; SECTOR_BYTES];
            self.disk.read_at(&segment.file, 0, &mut header)?;
            self.disk.write_at(&segment.file, 0, &header)?;
            blocks(&mut self.disk, &segment, from.max(base), to.min(end), |disk, at, block| {
                disk.write_at(&segment.file, segment.offset(at), block)
            })?;
            self.disk.sync(&segment.file)?;
        }
        Ok(())
    }
}

/// Overwrites all non-zero blocks from `from` to the end of the segment's file with zeros.
fn clear<D: Disk>(disk: &mut D, segment: &Opened<D::File>, from: Position) -> Result<u64, StorageError> {
    let mut cleared = 0;
    blocks(disk, segment, from, segment.room_end, |disk, at, block| {
        if is_zero(block) {
            return Ok(());
        }
        cleared += block.len() as u64;
        disk.write_at(&segment.file, segment.offset(at), &ZEROS[..block.len()])
    })?;
    Ok(cleared)
}

pub(crate) fn write_zeros<D: Disk>(
    disk: &mut D,
    segment: &Opened<D::File>,
    from: Position,
    to: Position,
) -> Result<(), StorageError> {
    let mut at = from;
    while at < to {
        let length = (to.0 - at.0).min(BLOCK_BYTES as u64);
        disk.write_at(&segment.file, segment.offset(at), &ZEROS[..length as usize])?;
        at = at.advanced(length);
    }
    Ok(())
}

/// Reads `from..to` of a segment block by block. Blocks are aligned in the file.
fn blocks<D: Disk>(
    disk: &mut D,
    segment: &Opened<D::File>,
    from: Position,
    to: Position,
    mut visit: impl FnMut(&mut D, Position, &[u8]) -> Result<(), crate::disk::DiskError>,
) -> Result<(), StorageError> {
    let mut buffer = vec![0; BLOCK_BYTES.min((to.0.saturating_sub(from.0)) as usize)];
    let mut at = from;
    while at < to {
        let offset = segment.offset(at);
        let block_end = (offset / BLOCK_BYTES as u64 + 1) * BLOCK_BYTES as u64;
        let length = (to.0 - at.0).min(block_end - offset).min(buffer.len() as u64) as usize;
        disk.read_at(&segment.file, offset, &mut buffer[..length])?;
        visit(disk, at, &buffer[..length])?;
        at = at.advanced(length as u64);
    }
    Ok(())
}

fn is_zero(bytes: &[u8]) -> bool {
    let (chunks, rest) = bytes.as_chunks::<64>();
    chunks.iter().all(|chunk| chunk.iter().fold(0, |any, byte| any | byte) == 0)
        && rest.iter().all(|byte| *byte == 0)
}
