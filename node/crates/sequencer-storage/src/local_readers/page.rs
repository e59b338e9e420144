//! Shared memory with the bounds of a log. It belongs to no file on a disk, so a store never waits for a file system.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicU64, Ordering, fence};

use memmap2::{MmapOptions, MmapRaw};
use rustix::fs::{MemfdFlags, SealFlags, fcntl_add_seals, fstat, ftruncate, memfd_create};

const BYTES: usize = 64;

/// The numbers in the page, in order; each has 64 bits.
#[derive(Clone, Copy)]
pub(super) enum Field {
    /// Random number that identifies the node's process.
    Token,
    /// Device and inode of the log's directory. In another container, the same path may name another directory.
    Device,
    Inode,
    Start,
    End,
}

pub(super) struct Page(MmapRaw);

impl Page {
    /// Creates a page, and a descriptor through which it can only be read.
    pub(super) fn create() -> io::Result<(Self, OwnedFd)> {
        let memory = memfd_create("sequencer-log", MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING)?;
        ftruncate(&memory, BYTES as u64)?;
        let map = MmapRaw::map_raw(&memory)?;
        fcntl_add_seals(
            &memory,
            SealFlags::SHRINK | SealFlags::GROW | SealFlags::FUTURE_WRITE | SealFlags::SEAL,
        )?;
        Ok((Self(map), memory))
    }

    pub(super) fn open(memory: &OwnedFd) -> io::Result<Self> {
        if fstat(memory)?.st_size < BYTES as i64 {
            return Err(io::ErrorKind::InvalidData.into());
        }
        MmapOptions::new().len(BYTES).map_raw_read_only(memory).map(Self)
    }

    /// Only the creator of the page may call this.
    pub(super) fn store(&self, field: Field, value: u64) {
        self.cell(field).store(value, Ordering::Release);
    }

    pub(super) fn load(&self, field: Field) -> u64 {
        // Rust allows only relaxed loads from read-only memory.
        let value = self.cell(field).load(Ordering::Relaxed);
        fence(Ordering::Acquire);
        value
    }

    fn cell(&self, field: Field) -> &AtomicU64 {
        // SAFETY: the mapping is aligned, contains all fields and cannot shrink. Every process accesses it only with atomic operations.
        unsafe { &*self.0.as_ptr().cast::<AtomicU64>().add(field as usize) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_sees_stores_and_cannot_change_the_page() {
        let (page, memory) = Page::create().expect("a page");
        let reader = Page::open(&memory).expect("it can be read");
        page.store(Field::End, 72);
        assert_eq!(reader.load(Field::End), 72);
        assert!(MmapRaw::map_raw(&memory).is_err());
        assert!(rustix::io::write(&memory, &[1]).is_err());
        assert!(ftruncate(&memory, 0).is_err());
    }
}
