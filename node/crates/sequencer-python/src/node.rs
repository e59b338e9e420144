//! `Node`: a cluster member in this process.

use std::time::Duration;

use pyo3::prelude::*;
use pyo3::types::PyBytes;
use sequencer_runtime::node;

use crate::error::Error;

/// Timeout of status requests.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

/// Cluster member: its log, and the threads that serve it. None of these threads holds the Python interpreter's lock.
#[pyclass(frozen, module = "sequencer._native")]
pub(crate) struct Node(node::Node);

#[pymethods]
impl Node {
    #[staticmethod]
    fn init(py: Python<'_>, config: &[u8]) -> Result<(), Error> {
        Ok(py.detach(|| node::Node::init(config))?)
    }

    #[staticmethod]
    fn init_restored(py: Python<'_>, config: &[u8], snapshot: &[u8]) -> Result<(), Error> {
        Ok(py.detach(|| node::Node::init_restored(config, snapshot))?)
    }

    #[new]
    fn new(py: Python<'_>, config: &[u8]) -> Result<Self, Error> {
        Ok(Self(py.detach(|| node::Node::start(config))?))
    }

    #[getter]
    fn address(&self) -> String {
        self.0.address().to_string()
    }

    #[getter]
    fn report<'py>(&self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &self.0.report_json())
    }

    fn status<'py>(&self, py: Python<'py>) -> Result<Bound<'py, PyBytes>, Error> {
        let json = py.detach(|| self.0.status(STATUS_TIMEOUT))?;
        Ok(PyBytes::new(py, &json))
    }

    fn secure(&self, py: Python<'_>, rules: &[u8]) -> Result<(), Error> {
        Ok(py.detach(|| self.0.secure(rules))?)
    }

    fn take_audit(&self) -> Vec<u8> {
        self.0.take_audit()
    }

    fn command<'py>(
        &self,
        py: Python<'py>,
        command: &[u8],
        timeout_s: f64,
    ) -> Result<Bound<'py, PyBytes>, Error> {
        let timeout = seconds(timeout_s)?;
        let json = py.detach(|| self.0.command(command, timeout))?;
        Ok(PyBytes::new(py, &json))
    }

    fn wait(&self, py: Python<'_>, timeout_s: f64) -> Result<Option<String>, Error> {
        let timeout = seconds(timeout_s)?;
        Ok(py.detach(|| self.0.wait(timeout)))
    }

    fn stop(&self, hand_over: bool) {
        self.0.stop(hand_over);
    }
}

/// Converts a timeout from Python.
pub(crate) fn seconds(seconds: f64) -> Result<Duration, Error> {
    Duration::try_from_secs_f64(seconds).map_err(|_| Error::Seconds { seconds })
}
