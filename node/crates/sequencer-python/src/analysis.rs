//! `LogScan`: the pass of `sequencer analyze` over a log.

use pyo3::prelude::*;
use pyo3::types::PyBytes;
use sequencer_analysis::Scan;
use sequencer_wire::{Position, Term};

use crate::error::Error;
use crate::frame::Frame;

/// Measures consecutive parts of a log, with bounded memory.
#[pyclass(module = "sequencer._native")]
pub(crate) struct LogScan(Scan);

#[pymethods]
impl LogScan {
    #[new]
    fn new() -> Self {
        Self(Scan::default())
    }

    fn add(
        &mut self,
        py: Python<'_>,
        at: u64,
        previous_term: u64,
        frames: &[u8],
    ) -> Result<Vec<Frame>, Error> {
        let notable = py.detach(|| self.0.add(frames, Position(at), Term(previous_term)))?;
        Ok(notable.into_iter().map(Frame::from).collect())
    }

    fn finish<'py>(&mut self, py: Python<'py>) -> Bound<'py, PyBytes> {
        let measured = std::mem::take(&mut self.0).finish();
        PyBytes::new(py, &serde_json::to_vec(&measured).expect("all keys are numbers or texts"))
    }
}
