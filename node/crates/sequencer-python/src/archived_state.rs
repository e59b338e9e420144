//! `CoreState`: the state of the core at a position of an archived log.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use pyo3::prelude::*;
use pyo3::types::PyBytes;
use sequencer_core::Snapshot;
use sequencer_wire::Position;

use crate::error::Error;

/// State of the core at a position of an archived log.
#[pyclass(frozen, module = "sequencer._native")]
pub(crate) struct CoreState(Mutex<Snapshot>);

impl CoreState {
    fn with<T>(&self, read: impl FnOnce(&mut Snapshot) -> T) -> T {
        read(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

#[pymethods]
impl CoreState {
    #[new]
    #[pyo3(signature = (snapshot=None))]
    fn new(snapshot: Option<&[u8]>) -> Result<Self, Error> {
        let state = snapshot.map_or_else(|| Ok(Snapshot::default()), Snapshot::decode)?;
        Ok(Self(Mutex::new(state)))
    }

    #[getter]
    fn position(&self) -> u64 {
        self.with(|state| state.end.position.0)
    }

    #[getter]
    fn term(&self) -> u64 {
        self.with(|state| state.end.term.0)
    }

    #[getter]
    fn time_ns(&self) -> u64 {
        self.with(|state| state.last_timestamp_ns)
    }

    /// Return id, name and position of the registration of each service that is not deleted.
    fn services(&self) -> Vec<(u32, String, u64)> {
        self.with(|state| {
            let live = state.ledger.services().filter(|(_, service)| !service.is_deleted());
            live.map(|(id, service)| (id, service.name.to_string(), service.verified.0)).collect()
        })
    }

    /// Return position, epoch and version of the base of each service that has one, by the id of the service.
    fn bases(&self) -> BTreeMap<u32, (u64, u32, u64)> {
        self.with(|state| {
            let bases =
                state.ledger.services().filter_map(|(id, service)| Some((id, service.versions.base?)));
            bases.map(|(id, base)| (id, (base.position.0, base.epoch, base.version))).collect()
        })
    }

    #[pyo3(signature = (frames, until_ns=None))]
    fn follow(&self, py: Python<'_>, frames: &[u8], until_ns: Option<u64>) -> Result<bool, Error> {
        Ok(py.detach(|| self.with(|state| state.follow(frames, until_ns.unwrap_or(u64::MAX))))?)
    }

    fn encode<'py>(&self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &py.detach(|| self.with(|state| state.encode())))
    }

    fn restored_at<'py>(&self, py: Python<'py>, start: u64, is_copy: bool) -> Bound<'py, PyBytes> {
        let encode = || self.with(|state| state.clone().restored_at(Position(start), is_copy).encode());
        PyBytes::new(py, &py.detach(encode))
    }

    /// Return the first position of a cluster that is restored from a log whose newest known position is `newest`.
    #[staticmethod]
    fn restored_start(newest: u64) -> u64 {
        Snapshot::restored_start(Position(newest)).0
    }
}
