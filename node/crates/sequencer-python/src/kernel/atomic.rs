//! Undoes a message in an atomic service, whose state consists of tables and immutable attributes.
//!
//! Invariant: after `undo`, rows, attributes, timers, ids, random numbers and outputs are as if the message had not been in the log.

use pyo3::intern;
use pyo3::prelude::*;
use pyo3::types::PyDict;
use sequencer_service::{Ids, Outbox};

use super::ServiceClock;
use crate::table::writes::Journal;

/// The attributes of a state machine, and its generator of random numbers.
#[derive(FromPyObject)]
pub(super) struct Undoable(Py<PyDict>, Py<PyAny>);

/// What a message may have changed besides tables, as it was before.
pub(super) struct Before<'py> {
    machines: Vec<(Bound<'py, PyDict>, Bound<'py, PyAny>)>,
    ids: Ids,
    outputs: usize,
}

impl<'py> Before<'py> {
    pub(super) fn take(
        py: Python<'py>,
        machines: &[Undoable],
        clock: &ServiceClock,
        outbox: &Outbox,
    ) -> PyResult<Self> {
        let copy = |Undoable(attributes, random): &Undoable| {
            PyResult::Ok((attributes.bind(py).copy()?, random.bind(py).getattr(intern!(py, "state"))?))
        };
        let machines = machines.iter().map(copy).collect::<PyResult<_>>()?;
        clock.with(sequencer_service::Timers::begin);
        Ok(Self { machines, ids: clock.ids(), outputs: outbox.len() })
    }

    pub(super) fn undo(
        self,
        writes: Journal,
        machines: &[Undoable],
        clock: &ServiceClock,
        outbox: &mut Outbox,
    ) -> PyResult<()> {
        writes.undo();
        clock.with(sequencer_service::Timers::undo);
        clock.set_ids(self.ids);
        outbox.truncate(self.outputs);
        for (Undoable(attributes, random), (before, state)) in machines.iter().zip(self.machines) {
            let py = before.py();
            attributes.bind(py).clear();
            attributes.bind(py).update(before.as_mapping())?;
            random.bind(py).setattr(intern!(py, "state"), state)?;
        }
        Ok(())
    }
}
