//! Python class through which another thread reads the meter of an engine.

use std::sync::Arc;

use pyo3::prelude::*;
use rustix::time::{ClockId, clock_gettime};

use crate::{Engine, Gauge, Program, Reading, Work};

/// Whether a handler is that of a timer; the kind of the timer, or the id of the schema.
type Key = (bool, u32);
/// Fields of [`Reading`].
type Read = (u64, Option<(Key, u64)>, Vec<(Key, u64, u64)>);

/// Figures of the handlers of one engine, in CPU time of the thread that runs them.
#[pyclass(frozen)]
pub struct HandlerGauge(Arc<Gauge>);

impl HandlerGauge {
    /// Makes an engine measure its handlers from now on.
    pub fn of<P: Program>(engine: &mut Engine<P>) -> Self {
        Self(engine.gauge(|| {
            let now = clock_gettime(ClockId::ThreadCPUTime);
            now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
        }))
    }
}

#[pymethods]
impl HandlerGauge {
    /// It keeps the interpreter's lock, so that no copy of the process begins while the gauge is locked.
    fn read(&self) -> Read {
        let key = |work| match work {
            Work::Schema(id) => (false, id.into()),
            Work::Timer(kind) => (true, kind),
        };
        let Reading { position, running, totals } = self.0.read();
        let totals = totals.into_iter().map(|(work, count, total_ns)| (key(work), count, total_ns));
        (position, running.map(|(work, time_ns)| (key(work), time_ns)), totals.collect())
    }
}
