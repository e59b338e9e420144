//! Reads the segments of a log without owning it: for lagging readers on a thread of their own, and for tools.
//!
//! 1. The segment of a position is the one with the highest base at or below that position; the file names contain the bases.
//! 2. Frames are read and verified one by one, starting from the term that the caller knows for the previous frame.
//! 3. A segment ends where the next one begins. If no frame verifies in the open segment, the reader tries the segment whose base is that position, and only
//!    then lists the directory. So following the log allocates no memory.
//!
//! Invariant: only positions below the caller's `to` are read. The caller knows that these bytes are written and committed, so the owner of the log does not
//! change them. It may remove them at any time.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use sequencer_wire::{FRAME_BYTES_MAX, Frames, Position, Term, WireError};
use thiserror::Error;

use crate::segment::{FRAMES_AT, segment_base, write_segment_name};
use crate::sync_thread::is_out_of_descriptors;

/// Reason why a read failed.
#[derive(Debug, Error)]
pub enum ReadError {
    /// The position was trimmed, or never existed.
    #[error("the log in {directory} begins at {first:?}, after position {from}")]
    BelowStart {
        /// The directory.
        directory: String,
        /// First position of the log; `None` if there are no segments.
        first: Option<Position>,
        /// The requested position.
        from: Position,
    },
    /// The first frame does not verify: no frame begins there, or it is damaged.
    #[error("{file} has no valid frame at position {at}: {source}")]
    Damaged {
        /// The segment.
        file: String,
        /// Position of the frame.
        at: Position,
        /// The decoding error.
        source: sequencer_wire::WireError,
    },
    /// Too many files are open in this process or on the host. The log is intact; retry later.
    #[error("{path} cannot be opened: too many files are open; raise the limit (ulimit -n), then try again")]
    NoDescriptor {
        /// Path of the directory or segment.
        path: String,
    },
    /// The directory or a segment cannot be read.
    #[error("{path} cannot be read: {source}")]
    Io {
        /// Path of the directory or segment.
        path: String,
        /// The error of the operating system.
        source: io::Error,
    },
}

fn failed(path: &Path, source: io::Error) -> ReadError {
    let path = path.display().to_string();
    if is_out_of_descriptors(&source) {
        ReadError::NoDescriptor { path }
    } else {
        ReadError::Io { path, source }
    }
}

struct OpenSegment {
    base: Position,
    file: File,
    size: u64,
}

/// See the module's description.
pub struct LogReader {
    directory: PathBuf,
    open: Option<OpenSegment>,
    /// Path of the segment that was opened last.
    path: PathBuf,
    /// Bases at the last listing. A reader that jumps between segments finds them here.
    bases: Vec<Position>,
    /// Never shrinks, so that a read does not have to clear it.
    buffer: Vec<u8>,
}

impl LogReader {
    /// Creates a reader for the log in `directory`. No file is opened yet.
    pub fn new(directory: &Path) -> Self {
        Self {
            directory: directory.to_owned(),
            open: None,
            path: PathBuf::new(),
            bases: Vec::new(),
            buffer: Vec::with_capacity(FRAME_BYTES_MAX),
        }
    }

    /// Appends whole frames from `from` on, below `to`, to `into`. Returns their size in bytes: about `limit_bytes`, and at least one frame. `previous` is
    /// the term of the frame before `from`.
    ///
    /// # Errors
    /// [`ReadError`]; `into` is unchanged.
    pub fn read(
        &mut self,
        from: Position,
        to: Position,
        previous: Term,
        limit_bytes: usize,
        into: &mut Vec<u8>,
    ) -> Result<usize, ReadError> {
        let (frames, _) = self.frames(from, to, previous, limit_bytes)?;
        into.extend_from_slice(frames);
        Ok(frames.len())
    }

    /// Like [`Self::read`], without a second copy. Also returns the term of the last frame.
    ///
    /// # Errors
    /// [`ReadError`].
    pub fn frames(
        &mut self,
        from: Position,
        to: Position,
        previous: Term,
        limit_bytes: usize,
    ) -> Result<(&[u8], Term), ReadError> {
        if from >= to {
            return Ok((&[], previous));
        }
        let mut outcome = self.read_open(from, to, previous, limit_bytes)?;
        for is_listed in [false, true] {
            if !matches!(outcome, Ok((1.., _)))
                && let Some(base) = if is_listed { self.listed_base(from) } else { Some(from) }
                && self.open_segment(base).is_ok()
            {
                outcome = self.read_open(from, to, previous, limit_bytes)?;
            }
        }
        if !matches!(outcome, Ok((1.., _))) {
            let first = self.first()?;
            let directory = self.directory.display().to_string();
            let base = self.listed_base(from).ok_or(ReadError::BelowStart { directory, first, from })?;
            self.open_segment(base).map_err(|source| failed(&self.path, source))?;
            outcome = self.read_open(from, to, previous, limit_bytes)?;
        }
        let damaged = |source| ReadError::Damaged { file: self.path.display().to_string(), at: from, source };
        outcome.map(|(bytes, term)| (&self.buffer[..bytes], term)).map_err(damaged)
    }

    /// First position of the oldest segment; `None` when there is none.
    ///
    /// # Errors
    /// [`ReadError::Io`].
    pub fn first(&mut self) -> Result<Option<Position>, ReadError> {
        self.open = None;
        self.bases.clear();
        let failed = |source| failed(&self.directory, source);
        for entry in std::fs::read_dir(&self.directory).map_err(failed)? {
            self.bases.extend(entry.map_err(failed)?.file_name().to_str().and_then(segment_base));
        }
        self.bases.sort_unstable();
        Ok(self.bases.first().copied())
    }

    fn listed_base(&self, from: Position) -> Option<Position> {
        self.bases[..self.bases.partition_point(|base| *base <= from)].last().copied()
    }

    fn open_segment(&mut self, base: Position) -> io::Result<()> {
        self.open = None;
        self.path.clone_from(&self.directory);
        self.path.push("");
        write_segment_name(self.path.as_mut_os_string(), base);
        let file = File::open(&self.path)?;
        self.open = Some(OpenSegment { base, size: file.metadata()?.len(), file });
        Ok(())
    }

    /// Fills the buffer from the open segment. Returns the size of the valid frames and the last term, or why the first frame is invalid.
    fn read_open(
        &mut self,
        from: Position,
        to: Position,
        previous: Term,
        limit_bytes: usize,
    ) -> Result<Result<(usize, Term), WireError>, ReadError> {
        let Some(segment) = self.open.as_ref().filter(|open| open.base <= from) else {
            return Ok(Ok((0, previous)));
        };
        let offset = FRAMES_AT.saturating_add(from.0 - segment.base.0);
        let available = (to.0 - from.0).min(segment.size.saturating_sub(offset));
        let mut wanted = available.min(limit_bytes.max(1) as u64) as usize;
        loop {
            self.buffer.resize(wanted.max(self.buffer.len()), 0);
            let read = segment.file.read_exact_at(&mut self.buffer[..wanted], offset);
            read.map_err(|source| failed(&self.path, source))?;
            let mut frames = Frames::new(&self.buffer[..wanted], from, previous);
            let error = frames.by_ref().find_map(Result::err);
            let whole = (frames.position().0 - from.0) as usize;
            match error {
                // The limit is smaller than the first frame, so read that frame completely.
                Some(WireError::Truncated { needed, .. }) if whole == 0 && (wanted as u64) < available => {
                    wanted = needed.max(wanted + 1).min(available as usize);
                }
                Some(error) if whole == 0 => return Ok(Err(error)),
                _ => return Ok(Ok((whole, frames.term()))),
            }
        }
    }
}
