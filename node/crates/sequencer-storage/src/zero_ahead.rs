//! Writing zeros ahead of the log's end while its synced batches are small.
//!
//! The blocks of a new segment are reserved, but marked as unwritten. A sync that writes such a block must also make the removal of that mark durable, which
//! costs a write of the inode, or a commit of the journal. One write of zeros pays that cost once for many batches. In a reused segment, it spares an append
//! the read of a page that has left the page cache.
//!
//! Invariant: only pages that lie wholly behind the end of the log are written. No frame verifies there, so recovery does not depend on these zeros.

use sequencer_wire::Position;

use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::Log;
use crate::truncate::write_zeros;

/// Size of a page, and of a block of common file systems, in bytes.
pub(crate) const PAGE_BYTES: u64 = 4 << 10;
/// Distance between two writes of zeros, in pages. More pages make the one sync that covers them slower, and the others no faster.
const STRIDE_PAGES: u64 = 32;
/// Offset between the strides of nodes with consecutive ids, in pages. Their slower syncs then cover different batches, and a majority need not wait for one.
const STAGGER_PAGES: u64 = 11;
/// Largest batch that counts as small, in bytes. For larger ones, writing each block twice costs as much as it saves.
const SMALL_BYTES_MAX: u64 = 16 << 10;
/// Number of consecutive small batches before zeros are written, so that neither an idle log nor a gap in a heavy load causes any.
const SMALL_BATCHES_MIN: u64 = 8;

/// See the module's description.
#[derive(Debug, Default)]
pub(crate) struct ZeroAhead {
    /// Number of consecutive small batches.
    small_batches: u64,
    /// End of the zeros that were written last.
    end: Position,
}

impl<D: Disk> Log<D> {
    /// Counts the batch whose sync is about to start, and writes the next zeros if it has passed the previous ones.
    pub(crate) fn zero_ahead(&mut self) -> Result<(), StorageError> {
        assert!(!self.untrusted_tail, "bytes that are kept because of damage are never overwritten");
        let is_small = self.end.0 - self.durable.0 <= SMALL_BYTES_MAX;
        self.zeros.small_batches = if is_small { self.zeros.small_batches + 1 } else { 0 };
        if self.zeros.small_batches < SMALL_BATCHES_MIN || self.end <= self.zeros.end {
            return Ok(());
        }
        let segment = self.opened(self.segments.len() - 1)?;
        let first_page = segment.offset(self.end).div_ceil(PAGE_BYTES);
        let shift = u64::from(self.options.node.0) * STAGGER_PAGES;
        let end_page = (first_page + shift).next_multiple_of(STRIDE_PAGES) - shift;
        let [from, to] = [first_page, end_page].map(|page| {
            self.end.advanced(page * PAGE_BYTES - segment.offset(self.end)).min(segment.room_end)
        });
        write_zeros(&mut self.disk, &segment, from, to)?;
        self.zeros.end = to;
        Ok(())
    }
}
