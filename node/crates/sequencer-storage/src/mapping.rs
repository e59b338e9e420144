//! Small writes through a shared mapping of a file. They reach the same page cache as `pwrite`, without a system call.
//!
//! If the disk fails under a mapped page, the kernel ends the process with SIGBUS. For the log this is a crash in the middle of a write. A lack of space must
//! never have that effect, so a file is mapped only if its blocks are reserved, and if its file system overwrites them in place.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::sync::atomic::{Ordering, fence};

use memmap2::{Advice, MmapRaw};

/// A whole file, mapped for writing. Unmapping takes milliseconds, so the thread for files drops it.
#[derive(Debug)]
pub(crate) struct Mapping(MmapRaw);

impl Mapping {
    /// Maps a file; `None` if that is not safe or not possible.
    pub(crate) fn of(file: &File) -> Option<Self> {
        let metadata = file.metadata().ok()?;
        if !sequencer_platform::overwrites_in_place(file) || metadata.blocks() * 512 < metadata.len() {
            return None;
        }
        let map = MmapRaw::map_raw(file).ok()?;
        // Otherwise a page fault reads megabytes ahead.
        map.advise(Advice::Random).ok()?;
        Some(Self(map))
    }

    /// Copies bytes into the file, in any order, but before all bytes of later calls.
    pub(crate) fn store(&mut self, offset: usize, bytes: &[u8]) {
        assert!(
            offset <= self.0.len() && bytes.len() <= self.0.len() - offset,
            "a write lies within its file"
        );
        // SAFETY: the range lies within the mapping. No reference into the mapping exists, so `bytes` does not overlap it.
        unsafe {
            std::ptr::copy_nonoverlapping(bytes.as_ptr(), self.0.as_mut_ptr().add(offset), bytes.len())
        };
        fence(Ordering::Release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_without_reserved_blocks_is_not_mapped() {
        let file = tempfile::tempfile().expect("a file");
        file.set_len(1 << 20).expect("it grows");
        assert!(Mapping::of(&file).is_none());
    }
}
