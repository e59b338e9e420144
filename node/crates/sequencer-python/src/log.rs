//! `read_log` and `scan_log`: read frames directly from the segments on a disk, also while a node uses them. `LogWriter` writes such segments.

use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use pyo3::prelude::*;
use pyo3::types::PyBytes;
use sequencer_runtime::node::parse_uuid;
use sequencer_storage::{LogReader, StorageError};
use sequencer_wire::{ClusterId, FrameKind, LogEnd, Position, Term, decode_frame, header_kind, peek_length};

use crate::error::Error;
use crate::frame::Frame;

/// Read whole, verified frames from the segments in a directory.
#[pyfunction]
pub(crate) fn read_log<'py>(
    py: Python<'py>,
    directory: PathBuf,
    from_position: u64,
    previous_term: u64,
    limit_bytes: usize,
) -> Result<Bound<'py, PyBytes>, Error> {
    let reader = &mut LogReader::new(&directory);
    // The end of the log is not known here: it is the first frame that cannot be verified.
    let (frames, _) = py.detach(|| {
        reader.frames(Position(from_position), Position(u64::MAX), Term(previous_term), limit_bytes)
    })?;
    Ok(PyBytes::new(py, frames))
}

/// Find frames of certain kinds. Return them, the number of all frames, the end of each part that was read, and the term at the last end.
#[pyfunction]
pub(crate) fn scan_log(
    py: Python<'_>,
    directory: PathBuf,
    from_position: u64,
    previous_term: u64,
    limit_bytes: usize,
    part_bytes: usize,
    kinds: u64,
) -> Result<(Vec<Frame>, u64, Vec<u64>, u64), Error> {
    py.detach(|| {
        let mut reader = LogReader::new(&directory);
        let (mut at, mut term) = (Position(from_position), Term(previous_term));
        let (mut found, mut ends, mut count) = (Vec::new(), Vec::new(), 0);
        while let Some(left) =
            limit_bytes.checked_sub((at.0 - from_position) as usize).filter(|left| *left > 0)
        {
            let mut rest = match reader.frames(at, Position(u64::MAX), term, part_bytes.min(left)) {
                Err(error) if ends.is_empty() => return Err(error.into()),
                // A caller that continues from here gets the error.
                Err(_) | Ok(([], _)) => break,
                Ok((frames, _)) => frames,
            };
            while !rest.is_empty() {
                let whole = peek_length(rest, at)?;
                let kind = header_kind(&rest[..whole]);
                let is_wanted = kind.is_some_and(|kind| kinds & 1 << kind as u8 != 0);
                // The reader has already verified the frames, and decoding verifies them again. So decode only the few whose content is needed.
                if is_wanted || kind == Some(FrameKind::NewTerm) {
                    let frame = decode_frame(rest, at, term)?;
                    term = frame.term;
                    if is_wanted {
                        found.push(Frame::from(frame));
                    }
                }
                (count, at) = (count + 1, Position(at.0 + whole as u64));
                rest = &rest[whole..];
            }
            ends.push(at.0);
        }
        Ok((found, count, ends, term.0))
    })
}

/// A log that was read elsewhere, in the format of a node's directory.
#[pyclass(frozen, module = "sequencer._native")]
pub(crate) struct LogWriter(Mutex<Option<sequencer_storage::LogWriter>>);

impl LogWriter {
    fn with(
        &self,
        act: impl FnOnce(&mut Option<sequencer_storage::LogWriter>) -> Result<(), StorageError>,
    ) -> Result<(), Error> {
        Ok(act(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))?)
    }
}

#[pymethods]
impl LogWriter {
    #[new]
    fn new(
        py: Python<'_>,
        directory: PathBuf,
        cluster: &str,
        start: u64,
        term_before: u64,
    ) -> Result<Self, Error> {
        let uuid = parse_uuid(cluster).ok_or(Error::Choice { field: "cluster", expected: "a UUID" })?;
        let start = LogEnd { term: Term(term_before), position: Position(start) };
        let create = || sequencer_storage::LogWriter::create(&directory, ClusterId(uuid), start);
        Ok(Self(Mutex::new(Some(py.detach(create)?))))
    }

    fn append(&self, py: Python<'_>, frames: &[u8]) -> Result<(), Error> {
        py.detach(|| self.with(|writer| writer.as_mut().map_or(Ok(()), |writer| writer.append(frames))))
    }

    fn finish(&self, py: Python<'_>) -> Result<(), Error> {
        py.detach(|| self.with(|writer| writer.take().map_or(Ok(()), sequencer_storage::LogWriter::finish)))
    }
}
