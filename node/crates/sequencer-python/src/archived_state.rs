//! `CoreState`: the state of the core at a position of an archived log.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use pyo3::prelude::*;
use pyo3::types::PyBytes;
use sequencer_core::Snapshot;
use sequencer_wire::{PartKind, PinId, Position, RestoreMode};

use crate::error::Error;

/// State of the core at a position of an archived log.
#[pyclass(frozen, module = "sequencer._native")]
pub(crate) struct CoreState(Mutex<Snapshot>);

/// A restore in the ledger. Python gets a dict with these keys.
#[derive(IntoPyObject)]
struct RestoreFields {
    ancestor: String,
    position: u64,
    start: u64,
    mode: &'static str,
}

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

    #[getter]
    fn version(&self) -> u8 {
        self.with(|state| state.ledger.version().0)
    }

    #[getter]
    fn floor(&self) -> u64 {
        self.with(|state| state.ledger.retention().floor.0)
    }

    #[getter]
    fn closed_at(&self) -> Option<u64> {
        self.with(|state| state.ledger.retention().closed_at().map(|at| at.0))
    }

    #[getter]
    fn are_gateways_off(&self) -> bool {
        self.with(|state| {
            state.ledger.retention().pins.iter().any(|pin| PinId::read(pin.id) == PinId::GatewaysOff)
        })
    }

    #[getter]
    fn has_shared_hold(&self) -> bool {
        self.with(|state| state.ledger.retention().archived.is_some())
    }

    #[getter]
    fn releases(&self) -> u64 {
        self.with(|state| state.ledger.retention().releases)
    }

    /// Return the range of the log that each store with a hold has reported, by the name of the store.
    fn stores(&self) -> BTreeMap<String, (u64, u64)> {
        self.with(|state| {
            let stores = state.ledger.retention().stores.iter();
            stores.map(|it| (it.store.to_string(), (it.first.0, it.end.0))).collect()
        })
    }

    /// Return the first position that each reader with a pin needs, by the id of the pin.
    fn pins(&self) -> BTreeMap<u64, u64> {
        self.with(|state| {
            let pins = state.ledger.retention().pins.iter();
            let of_readers = pins.filter(|pin| matches!(PinId::read(pin.id), PinId::Reader(_)));
            of_readers.map(|pin| (pin.id, pin.position.0)).collect()
        })
    }

    /// Return the restores that the ledger keeps, oldest first.
    fn restores(&self) -> Vec<RestoreFields> {
        self.with(|state| {
            let restores = state.ledger.retention().restores.iter();
            restores
                .map(|it| RestoreFields {
                    ancestor: it.ancestor.to_string(),
                    position: it.position.0,
                    start: it.start.0,
                    mode: it.mode.name(),
                })
                .collect()
        })
    }

    /// Return the names of the live sessions of each role group, by the id of the group.
    fn groups(&self) -> BTreeMap<u32, Vec<String>> {
        self.with(|state| {
            let ledger = &state.ledger;
            let names = |id| {
                let sessions = ledger.group(id).into_iter().flat_map(|group| &group.sessions);
                sessions.filter_map(|it| Some(ledger.session_name_and_class(*it)?.0.to_owned())).collect()
            };
            ledger.group_ids().map(|id| (id, names(id))).collect()
        })
    }

    /// Return the cursor of each named reader, by the id of its role group. A gateway group has snapshots in its place.
    fn cursors(&self) -> BTreeMap<u32, u64> {
        self.with(|state| {
            let readers = state.ledger.readers().filter(|(_, reader)| !reader.is_gateway());
            readers.map(|(group, reader)| (group, reader.cursor.0)).collect()
        })
    }

    /// Return id, name and the first position that the state depends on, for each service that is announced, or registered and not deleted.
    fn services(&self) -> Vec<(u32, String, u64)> {
        self.with(|state| {
            let live = state.ledger.services().filter(|(_, service)| !service.is_deleted());
            let expected = state.ledger.retention().expected.iter();
            live.map(|(id, service)| (id, service.name.to_string(), service.verified.0))
                .chain(expected.map(|it| (it.id, it.name.to_string(), it.from.0)))
                .collect()
        })
    }

    /// Return name, epoch, version, image and tick interval in ns of each service that is registered and not deleted.
    fn active_versions(&self) -> Vec<(String, u32, u64, String, u64)> {
        self.with(|state| {
            let live = state.ledger.services().filter(|(_, it)| !it.is_deleted());
            live.map(|(_, it)| {
                let image = it.versions.image.to_string();
                (it.name.to_string(), it.current.epoch, it.current.version, image, it.tick_ns)
            })
            .collect()
        })
    }

    /// Return the build that has begun last in the current epoch of a service; None if the log names none.
    fn active_build(&self, service: u32) -> Option<u64> {
        self.with(|state| {
            let epoch = state.ledger.service(service)?.current.epoch;
            let newest = state.ledger.builds(PartKind::Service, service).last()?;
            (newest.epoch == epoch).then_some(newest.build)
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

    /// Return a page of the catalogue in JSON, as a leader answers the lookup.
    fn catalogue(&self, begin: u64) -> String {
        self.with(|state| serde_json::json!(state.ledger.catalogue_page(false, begin)).to_string())
    }

    #[pyo3(signature = (frames, until_ns=None))]
    fn follow(&self, py: Python<'_>, frames: &[u8], until_ns: Option<u64>) -> Result<bool, Error> {
        Ok(py.detach(|| self.with(|state| state.follow(frames, until_ns.unwrap_or(u64::MAX))))?)
    }

    fn encode<'py>(&self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &py.detach(|| self.with(|state| state.encode())))
    }

    #[pyo3(signature = (start, is_copy, *, ancestor=None, is_drill=false))]
    fn restored_at<'py>(
        &self,
        py: Python<'py>,
        start: u64,
        is_copy: bool,
        ancestor: Option<&str>,
        is_drill: bool,
    ) -> Bound<'py, PyBytes> {
        let mode = match (is_drill, is_copy) {
            (true, _) => RestoreMode::Drill,
            (false, true) => RestoreMode::Copy,
            (false, false) => RestoreMode::Replacement,
        };
        let encode =
            || self.with(|state| state.clone().restored_at(Position(start), mode, ancestor).encode());
        PyBytes::new(py, &py.detach(encode))
    }

    /// Return the first position of a cluster that is restored from a log whose newest known position is `newest`.
    #[staticmethod]
    fn restored_start(newest: u64) -> u64 {
        Snapshot::restored_start(Position(newest)).0
    }
}
