//! Counters in shared memory: a file that the node maps, and `sequencer stat` reads, even after the node has died.
//!
//! ```text
//! 0 "SEQCNTR1" | 8 u32 version, 1 | 12 u32 count | 16 u64 pid | 24 u64 start, ns since the Unix epoch | 32 u64 names at | 40 u64 values at
//! names: 48 bytes each, filled up with zeros | values: u64 each, little-endian
//! ```
//! The hot loop writes its counters to its own memory, and a separate thread copies them to the file ten times a second. A write to a mapped page may wait
//! for the file system, for seconds while a slow disk writes its journal; the hot loop must not wait.
//!
//! While the disk has no room for the file, the counters are not available, and the node runs without them.

use std::fs::OpenOptions;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::Thread;
use std::time::Duration;

use memmap2::MmapMut;

use crate::node::error::NodeError;

/// Name of the file.
pub(crate) const COUNTERS_FILE: &str = "counters";
const NAME_BYTES: usize = 48;
const HEAD_BYTES: usize = 64;
/// Interval between two copies.
const COPY_EVERY: Duration = Duration::from_millis(100);
/// Number of copies between two attempts to create a missing file.
const TRY_EVERY: u32 = 10;

/// See the module's description.
pub(crate) struct Counters {
    figures: Arc<Figures>,
    copier: Thread,
}

/// Counters shared by both threads.
struct Figures {
    values: Vec<AtomicU64>,
    is_over: AtomicBool,
}

struct File {
    /// The mapped file; `None` while the disk has no room for it.
    map: Option<MmapMut>,
    directory: PathBuf,
    /// Initial content of the file.
    blank: Vec<u8>,
    /// Offset of the values in the file.
    values_at: usize,
}

impl Counters {
    /// Creates a new file, so that counters of an earlier process are not continued.
    pub(crate) fn create(directory: &Path, names: &[&str], start_ns: u64) -> Result<Self, NodeError> {
        let mut file = File::blank(directory, names, start_ns);
        file.make().map_err(|source| {
            let what = directory.join(COUNTERS_FILE).display().to_string();
            NodeError::Io { what, source }
        })?;
        let values = names.iter().map(|_| AtomicU64::new(0)).collect();
        let figures = Arc::new(Figures { values, is_over: AtomicBool::new(false) });
        let thread = std::thread::Builder::new()
            .name("counters".to_owned())
            .spawn({
                let figures = Arc::clone(&figures);
                move || file.copy(&figures)
            })
            .map_err(|source| NodeError::Io {
                what: "cannot start the thread of the counters".to_owned(),
                source,
            })?;
        Ok(Self { figures, copier: thread.thread().clone() })
    }

    /// Publishes these values, in the order of the names. Never blocks.
    pub(crate) fn show(&self, values: &[u64]) {
        assert!(values.len() == self.figures.values.len(), "each counter has one value");
        for (place, value) in self.figures.values.iter().zip(values) {
            place.store(*value, Ordering::Relaxed);
        }
    }
}

impl Drop for Counters {
    /// The copying thread writes the last values after this call. The caller does not wait for it, because the file system may be stuck.
    fn drop(&mut self) {
        self.figures.is_over.store(true, Ordering::Release);
        self.copier.unpark();
    }
}

impl File {
    fn blank(directory: &Path, names: &[&str], start_ns: u64) -> Self {
        let values_at = HEAD_BYTES + names.len() * NAME_BYTES;
        let mut blank = vec![0; values_at + names.len() * 8];
        blank[..8].copy_from_slice(b"SEQCNTR1");
        blank[8..12].copy_from_slice(&1_u32.to_le_bytes());
        blank[12..16].copy_from_slice(&(names.len() as u32).to_le_bytes());
        blank[16..24].copy_from_slice(&u64::from(std::process::id()).to_le_bytes());
        blank[24..32].copy_from_slice(&start_ns.to_le_bytes());
        blank[32..40].copy_from_slice(&(HEAD_BYTES as u64).to_le_bytes());
        blank[40..48].copy_from_slice(&(values_at as u64).to_le_bytes());
        for (index, name) in names.iter().enumerate() {
            let at = HEAD_BYTES + index * NAME_BYTES;
            blank[at..at + name.len()].copy_from_slice(name.as_bytes());
        }
        Self { map: None, directory: directory.to_owned(), blank, values_at }
    }

    /// Creates and maps the file, if the disk has room.
    fn make(&mut self) -> io::Result<()> {
        let path = self.directory.join(COUNTERS_FILE);
        let temporary = self.directory.join(format!("{COUNTERS_FILE}-new"));
        let opened = OpenOptions::new().read(true).write(true).create(true).truncate(true).open(&temporary);
        // Write the whole file before mapping it: touching a mapped page without room on the disk would kill the process.
        let file = match opened.and_then(|mut file| file.write_all(&self.blank).map(|()| file)) {
            Ok(file) => file,
            Err(error)
                if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) =>
            {
                // Remove both files: the counters of an earlier process would be misleading.
                let _removed = [std::fs::remove_file(&temporary), std::fs::remove_file(&path)];
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        // SAFETY: the file was just created, and no process truncates it: the node renames it over an old one, and readers only read.
        let map = unsafe { MmapMut::map_mut(&file) }?;
        std::fs::rename(&temporary, &path)?;
        self.map = Some(map);
        Ok(())
    }

    fn copy(mut self, figures: &Figures) {
        let mut is_over = false;
        let mut copies = 0_u32;
        while !is_over {
            std::thread::park_timeout(COPY_EVERY);
            copies = copies.wrapping_add(1);
            if self.map.is_none() && copies.is_multiple_of(TRY_EVERY) {
                // Only a lack of room is expected here; other errors would have appeared at the start, and are no reason to stop now.
                let _later = self.make();
            }
            is_over = figures.is_over.load(Ordering::Acquire);
            self.write(&figures.values);
        }
    }

    fn write(&mut self, values: &[AtomicU64]) {
        let Some(map) = &mut self.map else { return };
        for (place, value) in map[self.values_at..].as_chunks_mut::<8>().0.iter_mut().zip(values) {
            // SAFETY: the slot has 8 bytes in the map. Its address is a multiple of 8, because the map begins at a page. This process accesses it only here.
            let place = unsafe { AtomicU64::from_ptr(place.as_mut_ptr().cast()) };
            place.store(value.load(Ordering::Relaxed).to_le(), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[test]
    fn the_file_holds_the_last_figures_also_when_the_node_has_ended() {
        let directory = tempfile::tempdir().expect("a directory");
        let counters = Counters::create(directory.path(), &["one", "two"], 7).expect("a file");
        let wait_for = |expected: [u64; 2]| {
            let start = Instant::now();
            loop {
                let bytes = std::fs::read(directory.path().join(COUNTERS_FILE)).expect("it is there");
                let figures = bytes[HEAD_BYTES + 2 * NAME_BYTES..].as_chunks::<8>().0.iter();
                let figures = figures.map(|bytes| u64::from_le_bytes(*bytes));
                if figures.eq(expected) {
                    return;
                }
                assert!(start.elapsed() < Duration::from_secs(60), "the figures do not come");
                std::thread::park_timeout(Duration::from_millis(1));
            }
        };
        counters.show(&[1, 2]);
        wait_for([1, 2]);
        counters.show(&[3, 4]);
        drop(counters);
        wait_for([3, 4]);
    }
}
