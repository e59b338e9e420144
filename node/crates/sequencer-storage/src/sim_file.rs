//! One file of the simulated disk: the content of the page cache, the content on the disk, and the sector writes in between.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use crate::disk::SECTOR_BYTES;
use crate::splitmix::SplitMix64;
use crate::zero_ahead::PAGE_BYTES;

type Sector = [u8; SECTOR_BYTES];

/// Largest number of unsynced versions of one sector. More versions would not reveal more faults, and would grow without bound in a file that is rewritten
/// and never synced.
const VERSIONS_MAX: usize = 8;

/// Invariant: `cached` and `synced` differ only in the sectors named by `unsynced` and `forgotten`.
#[derive(Clone, Debug)]
pub(crate) struct SimFile {
    /// Content that reads see.
    cached: Vec<u8>,
    /// Content that survives a power loss.
    synced: Vec<u8>,
    /// Unsynced contents of each sector, oldest first, each with the number of its write.
    unsynced: BTreeMap<usize, Vec<(u64, Sector)>>,
    /// Sectors that a failed sync dropped. The page cache shows them, but they never reached the disk, and no later sync writes them.
    forgotten: BTreeSet<usize>,
    /// Unsynced writes in this range were made through descriptors that are closed now.
    orphaned: Range<u64>,
    /// One past the highest byte ever written, except by writes of zeros; random bit flips stay below it.
    written: usize,
    /// Number of pages up to the highest one ever written.
    pages: usize,
}

impl SimFile {
    pub(crate) fn new(bytes: usize) -> Self {
        Self {
            cached: vec![0; bytes],
            synced: vec![0; bytes],
            unsynced: BTreeMap::new(),
            forgotten: BTreeSet::new(),
            orphaned: 0..0,
            written: 0,
            pages: 0,
        }
    }

    pub(crate) fn size(&self) -> usize {
        self.cached.len()
    }

    pub(crate) fn written(&self) -> usize {
        self.written
    }

    pub(crate) fn cached(&self) -> &[u8] {
        &self.cached
    }

    /// Records a write that ends at `end`, and returns whether it reaches a page behind all earlier writes.
    pub(crate) fn extend(&mut self, end: usize) -> bool {
        let before = self.pages;
        self.pages = before.max(end.div_ceil(PAGE_BYTES as usize));
        self.pages > before
    }

    /// Byte range of a sector in the file; the last sector may be shorter.
    fn range(&self, sector: usize) -> Range<usize> {
        sector * SECTOR_BYTES..self.cached.len().min((sector + 1) * SECTOR_BYTES)
    }

    /// Writes to the page cache. `keep_all` is set while a sync is running: the version that the sync must write may not be dropped.
    pub(crate) fn write(&mut self, write: u64, offset: usize, bytes: &[u8], keep_all: bool) {
        if bytes.is_empty() {
            return;
        }
        let end = offset + bytes.len();
        self.cached[offset..end].copy_from_slice(bytes);
        if end > self.written && bytes.iter().any(|byte| *byte != 0) {
            self.written = end;
        }
        for sector in offset / SECTOR_BYTES..=(end - 1) / SECTOR_BYTES {
            let range = self.range(sector);
            let mut content = [0; SECTOR_BYTES];
            content[..range.len()].copy_from_slice(&self.cached[range]);
            self.forgotten.remove(&sector);
            let versions = self.unsynced.entry(sector).or_default();
            if versions.len() >= VERSIONS_MAX && !keep_all {
                versions.remove(VERSIONS_MAX / 2);
            }
            versions.push((write, content));
        }
    }

    /// Records that the last descriptor of the file was closed after these writes of the process, to this file or to others.
    pub(crate) fn closed(&mut self, writes: Range<u64>) {
        if self.unsynced.values().flatten().any(|(write, _)| writes.contains(write)) {
            self.orphaned = writes;
        }
    }

    /// Drops writes that were made through closed descriptors, at random. The sync that calls this still reports success.
    pub(crate) fn lose_orphans(&mut self, rng: &mut SplitMix64) {
        let writes = std::mem::replace(&mut self.orphaned, 0..0);
        if !writes.is_empty() && rng.coin() {
            self.give_up(writes, rng);
        }
    }

    /// Completes a sync that started after write `upto`.
    pub(crate) fn synced(&mut self, upto: u64) {
        let Self { cached, synced, unsynced, .. } = self;
        unsynced.retain(|&sector, versions| {
            let covered = versions.partition_point(|(write, _)| *write <= upto);
            if covered > 0 {
                store(synced, cached.len(), sector, &versions[covered - 1].1);
                versions.drain(..covered);
            }
            !versions.is_empty()
        });
    }

    /// Fails a sync that started after write `upto`: each sector is written or dropped, at random.
    pub(crate) fn failed_sync(&mut self, upto: u64, rng: &mut SplitMix64) {
        self.give_up(0..upto + 1, rng);
    }

    /// Writes or drops each sector whose newest content comes from one of these writes.
    fn give_up(&mut self, writes: Range<u64>, rng: &mut SplitMix64) {
        let Self { cached, synced, unsynced, forgotten, .. } = self;
        unsynced.retain(|&sector, versions| {
            let covered = versions.partition_point(|(write, _)| *write < writes.end);
            if covered > 0 && versions[covered - 1].0 >= writes.start {
                if rng.coin() {
                    store(synced, cached.len(), sector, &versions[covered - 1].1);
                } else {
                    forgotten.insert(sector);
                }
                versions.drain(..covered);
            }
            !versions.is_empty()
        });
    }

    /// Simulates a power loss: each sector keeps its synced content or any one of its later contents. Returns the numbers of (kept, lost) sectors. A sector
    /// without its newest content counts as lost.
    pub(crate) fn lose_power(&mut self, rng: &mut SplitMix64) -> (u64, u64) {
        let (mut kept, mut lost) = (0, 0);
        let bytes = self.cached.len();
        for sector in std::mem::take(&mut self.forgotten) {
            let range = self.range(sector);
            self.cached[range.clone()].copy_from_slice(&self.synced[range]);
            lost += 1;
        }
        for (sector, versions) in std::mem::take(&mut self.unsynced) {
            let choice = rng.below(versions.len() as u64 + 1) as usize;
            if choice == versions.len() {
                kept += 1;
            } else {
                lost += 1;
            }
            if choice > 0 {
                store(&mut self.synced, bytes, sector, &versions[choice - 1].1);
            }
            let range = self.range(sector);
            self.cached[range.clone()].copy_from_slice(&self.synced[range]);
        }
        (kept, lost)
    }

    /// Flips one bit in every version of this byte.
    pub(crate) fn flip(&mut self, byte: usize, bit: u8) {
        let mask = 1 << (bit & 7);
        self.cached[byte] ^= mask;
        self.synced[byte] ^= mask;
        for (_, content) in self.unsynced.get_mut(&(byte / SECTOR_BYTES)).into_iter().flatten() {
            content[byte % SECTOR_BYTES] ^= mask;
        }
    }

    /// Replaces the whole content, both in the page cache and on the disk.
    pub(crate) fn replace(&mut self, bytes: &[u8]) {
        *self = Self::new(bytes.len());
        self.cached.copy_from_slice(bytes);
        self.synced.copy_from_slice(bytes);
        self.written = bytes.len();
    }
}

fn store(synced: &mut [u8], bytes: usize, sector: usize, content: &Sector) {
    let range = sector * SECTOR_BYTES..bytes.min((sector + 1) * SECTOR_BYTES);
    let length = range.len();
    synced[range].copy_from_slice(&content[..length]);
}
