//! Native part of a handler's context, for the operations of every message: position and time, outputs, ids and timers.

use std::collections::HashSet;
use std::sync::atomic::{AtomicU16, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use pyo3::exceptions::PyRuntimeError;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyType};
use sequencer_service::{Head, Ids, NEVER_NS, Outbox, Rules, Schema, Source, Timer, Timers};

use super::FlatCodec;
use super::decimals::may_be_too_long;
use super::keys::Running;
use crate::table::TableCore;
use crate::table::requests::RequestRows;

/// Number, due time, kind and payload.
type PyTimer<'py> = (u64, u64, u32, Bound<'py, PyBytes>);

/// Number of low bits in a timer's kind that encode its name; the other bits are the index of its state machine.
const NAME_BITS: u32 = 16;

/// Timers and ids of all state machines in a service.
#[pyclass(frozen)]
pub(crate) struct ServiceClock {
    timers: Mutex<Timers>,
    /// Due time of the first timer.
    due_ns: AtomicU64,
    ids: Mutex<Ids>,
    /// Rules of the epoch of the current input.
    rules: AtomicU16,
    /// Largest payload that the leader admits.
    output_bytes_max: AtomicUsize,
    /// One bit for each schema, which is set if somebody else owns it.
    foreign: Box<[AtomicU64; 1024]>,
    pub(super) request: Running,
}

pub(crate) fn locked<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

impl ServiceClock {
    #[inline]
    pub(crate) fn due_ns(&self) -> u64 {
        self.due_ns.load(Ordering::Relaxed)
    }

    pub(crate) fn ids(&self) -> Ids {
        *locked(&self.ids)
    }

    pub(crate) fn set_ids(&self, ids: Ids) {
        *locked(&self.ids) = ids;
    }

    #[inline]
    pub(crate) fn rules(&self) -> Rules {
        Rules::read(self.rules.load(Ordering::Relaxed))
    }

    #[inline]
    pub(crate) fn set_rules(&self, rules: Rules) {
        self.rules.store(rules.number(), Ordering::Relaxed);
    }

    /// Returns whether the leader admits an output, as far as its size and the owner of its schema decide.
    #[inline]
    fn admits(&self, Schema { id, .. }: Schema, payload: &[u8]) -> bool {
        let is_foreign = self.foreign[usize::from(id / 64)].load(Ordering::Relaxed) >> (id % 64) & 1 == 1;
        !is_foreign && payload.len() <= self.output_bytes_max.load(Ordering::Relaxed)
    }

    /// Gives exclusive access to the timers. `change` must not run Python code.
    pub(crate) fn with<T>(&self, change: impl FnOnce(&mut Timers) -> T) -> T {
        let mut timers = locked(&self.timers);
        let found = change(&mut timers);
        self.due_ns.store(timers.due_ns, Ordering::Relaxed);
        found
    }
}

#[pymethods]
impl ServiceClock {
    #[new]
    fn new() -> Self {
        Self {
            timers: Mutex::new(Timers::new(Vec::new(), 1)),
            due_ns: AtomicU64::new(NEVER_NS),
            ids: Mutex::new(Ids::new(0, true)),
            rules: AtomicU16::new(0),
            output_bytes_max: AtomicUsize::new(sequencer_wire::PAYLOAD_BYTES_MAX),
            foreign: Box::new([const { AtomicU64::new(0) }; 1024]),
            request: Running::default(),
        }
    }

    /// Let a strict epoch stop at an output with a larger payload, or of one of these schemas.
    fn limit_outputs(&self, bytes_max: usize, foreign: HashSet<u16>) {
        self.output_bytes_max.store(bytes_max, Ordering::Relaxed);
        self.foreign.iter().for_each(|bits| bits.store(0, Ordering::Relaxed));
        for schema in foreign {
            self.foreign[usize::from(schema / 64)].fetch_or(1 << (schema % 64), Ordering::Relaxed);
        }
    }

    /// Return number, due time, kind and payload of each timer, ordered by number, and the number of the next timer.
    fn timers<'py>(&self, py: Python<'py>) -> (Vec<PyTimer<'py>>, u64) {
        let (mut all, next) =
            self.with(|timers| (timers.all().cloned().collect::<Vec<_>>(), timers.next_number));
        all.sort_by_key(|timer| timer.number);
        let shown = all.iter().map(|it| (it.number, it.due_ns, it.kind, PyBytes::new(py, &it.payload)));
        (shown.collect(), next)
    }

    /// Forget the request whose methods have failed.
    fn forget_request(&self) {
        self.request.forget();
    }

    fn count_timers(&self) -> usize {
        self.with(|timers| timers.all().len())
    }

    fn first_due_ns(&self, at_least_ns: u64) -> Option<u64> {
        self.with(|timers| timers.all().map(|timer| timer.due_ns).find(|due_ns| *due_ns >= at_least_ns))
    }

    /// Replace all timers.
    fn load(&self, timers: Vec<(u64, u64, u32, Vec<u8>)>, next_number: u64) {
        let timer = |(number, due_ns, kind, payload)| Timer { number, due_ns, kind, payload };
        self.with(|known| *known = Timers::new(timers.into_iter().map(timer).collect(), next_number));
    }
}

/// Base class of the context for handlers; `sequencer.state_machine._running_context` adds the rest.
#[pyclass(subclass)]
pub(crate) struct MachineContext {
    clock: Py<ServiceClock>,
    index: u32,
    /// Position of the current input.
    position: u64,
    time_ns: u64,
    source: Source,
    /// Outputs of the current epoch, while a handler runs.
    outbox: Outbox,
    is_running: bool,
    schemas: Vec<Emitted>,
    /// Buffer for the output that is being encoded.
    payload: Vec<u8>,
}

/// A class of emitted messages.
struct Emitted {
    /// Address of the class, which Python keeps alive.
    key: usize,
    schema: Schema,
    decode: Py<PyAny>,
    flat: Option<Py<FlatCodec>>,
}

/// Source of timers.
const NO_SOURCE: Source =
    Source { kind: sequencer_wire::FrameKind::Tick, id: 0, epoch: 0, sequence: 0, cause: 0 };

/// Returns the function that encodes payloads.
fn encoder(py: Python<'_>) -> PyResult<&Bound<'_, PyAny>> {
    static ENCODE: PyOnceLock<Py<PyAny>> = PyOnceLock::new();
    let make = || {
        let encoder = py.import("msgspec.msgpack")?.getattr("Encoder")?.call0()?;
        PyResult::Ok(encoder.getattr("encode")?.unbind())
    };
    Ok(ENCODE.get_or_try_init(py, make)?.bind(py))
}

impl MachineContext {
    /// Prepares the context for the handler of an input; outputs go into `outbox` until `leave`.
    #[inline]
    pub(crate) fn enter(&mut self, head: &Head<'_>, outbox: &mut Outbox) {
        let Head { at, time_ns, kind, source: id, epoch, sequence, cause, .. } = *head;
        (self.position, self.time_ns, self.is_running) = (at, time_ns, true);
        self.source = Source { kind, id, epoch, sequence, cause };
        std::mem::swap(&mut self.outbox, outbox);
    }

    /// Prepares the context for a timer; see `enter`.
    pub(crate) fn enter_timer(&mut self, at: u64, time_ns: u64, outbox: &mut Outbox) {
        (self.position, self.time_ns, self.is_running) = (at, time_ns, true);
        self.source = NO_SOURCE;
        std::mem::swap(&mut self.outbox, outbox);
    }

    #[inline]
    pub(crate) fn leave(&mut self, outbox: &mut Outbox) {
        std::mem::swap(&mut self.outbox, outbox);
        self.is_running = false;
    }

    /// Emits a usual message of a flat class, which needs no further check; `None` for any other.
    #[inline]
    fn emit_flat(&mut self, message: &Bound<'_, PyAny>) -> Option<()> {
        let class = message.get_type_ptr() as usize;
        let Emitted { schema, flat, .. } = self.schemas.iter().find(|known| known.key == class)?;
        self.payload.clear();
        flat.as_ref()?.get().encode(message, &mut self.payload)?;
        (self.is_running && self.clock.get().admits(*schema, &self.payload))
            .then(|| self.outbox.push(*schema, self.position, &self.payload))
    }

    /// Invariant: in a strict epoch, an output's own class decodes it, and the leader admits it.
    #[inline(never)]
    fn emit_checked(slf: &Bound<'_, Self>, message: &Bound<'_, PyAny>) -> PyResult<()> {
        let py = slf.py();
        // An object that is no message gets the error that says so, and not that of the encoder.
        let index = Self::index_of(slf, &message.get_type())?;
        let encoded = encoder(py)?.call1((message,))?.cast_into::<PyBytes>()?;
        let (payload, this) = (encoded.as_bytes(), slf.borrow());
        let (clock, Emitted { schema, decode, .. }) = (this.clock.get(), &this.schemas[index]);
        let (schema, bytes_max) = (*schema, clock.output_bytes_max.load(Ordering::Relaxed));
        let checks =
            clock.rules().is_strict().then(|| (decode.bind(py).clone(), clock.admits(schema, payload)));
        drop(this);
        if let Some((decode, is_admitted)) = checks {
            if let Err(error) = decode.call1((&encoded,)) {
                slf.call_method1("_refuse", (message, error.into_value(py)))?;
            }
            if may_be_too_long(payload) {
                slf.call_method1("_check_decimals", (message,))?;
            }
            if !is_admitted {
                slf.call_method1("_refuse_for_leader", (message, payload.len(), bytes_max))?;
            }
        }
        slf.borrow_mut()._append(schema.id, schema.version, payload)
    }

    /// Returns the index of a class in `schemas`.
    #[inline]
    fn index_of(slf: &Bound<'_, Self>, class: &Bound<'_, PyType>) -> PyResult<usize> {
        let key = class.as_ptr() as usize;
        if let Some(index) = slf.borrow().schemas.iter().position(|known| known.key == key) {
            return Ok(index);
        }
        let (id, version, decode, flat) = slf.call_method1("_learn", (class,))?.extract()?;
        let schemas = &mut slf.borrow_mut().schemas;
        schemas.push(Emitted { key, schema: Schema { id, version }, decode, flat });
        Ok(schemas.len() - 1)
    }
}

#[pymethods]
impl MachineContext {
    #[new]
    fn new(clock: Py<ServiceClock>, index: u32) -> Self {
        Self {
            clock,
            index,
            position: 0,
            time_ns: 0,
            source: NO_SOURCE,
            outbox: Outbox::default(),
            is_running: false,
            schemas: Vec::new(),
            payload: Vec::new(),
        }
    }

    #[getter]
    fn position(&self) -> u64 {
        self.position
    }

    #[getter]
    fn time_ns(&self) -> u64 {
        self.time_ns
    }

    #[getter]
    fn _is_strict(&self) -> bool {
        self.clock.get().rules().is_strict()
    }

    #[getter]
    fn _rules(&self) -> u16 {
        self.clock.get().rules().number()
    }

    /// Return kind, id, epoch, sequence and cause of the input.
    fn _source(&self) -> (u8, u32, u32, u64, u64) {
        let Source { kind, id, epoch, sequence, cause } = self.source;
        (kind as u8, id, epoch, sequence, cause)
    }

    fn emit(slf: &Bound<'_, Self>, message: &Bound<'_, PyAny>) -> PyResult<()> {
        let is_done = slf.borrow_mut().emit_flat(message).is_some();
        if is_done { Ok(()) } else { Self::emit_checked(slf, message) }
    }

    /// Append an encoded output.
    fn _append(&mut self, schema_id: u16, version: u16, payload: &[u8]) -> PyResult<()> {
        if !self.is_running {
            return Err(PyRuntimeError::new_err(
                "a context can emit messages only while a handler of its state machine runs",
            ));
        }
        self.outbox.push(Schema { id: schema_id, version }, self.position, payload);
        Ok(())
    }

    /// Make the last output the answer of a request. Return whether the request is an earlier one, and so needs a reply now.
    fn _answer(&self, table: &Bound<'_, TableCore>, caller: &str, key: &str) -> PyResult<bool> {
        self.clock
            .get()
            .request
            .answer(&RequestRows { table, caller, key, now_ns: self.time_ns }, &self.outbox)
    }

    /// Return the number of pending outputs, including those of earlier inputs.
    fn _count(&self) -> usize {
        self.outbox.len()
    }

    /// Remove all but the first `count` outputs.
    fn _truncate(&mut self, count: usize) {
        self.outbox.truncate(count);
    }

    /// Return the cause of the first pending output.
    fn _first_cause(&self) -> Option<u64> {
        self.outbox.record(0).map(|record| record.cause.0)
    }

    /// Return a new id; `None` if the input has requested too many.
    fn _new_id(&self) -> Option<u64> {
        let clock = self.clock.get();
        let mut ids = locked(&clock.ids);
        if clock.rules() < Rules::Exact {
            *ids = ids.widened_at(self.position);
        }
        ids.take(self.position)
    }

    /// Set a timer of this state machine; `name` is the number of its name.
    fn _schedule(&self, name: u16, at_ns: u64, payload: &[u8]) -> u64 {
        let kind = self.index << NAME_BITS | u32::from(name);
        self.clock.get().with(|timers| timers.add(at_ns.min(NEVER_NS - 1), kind, payload))
    }

    /// Cancel a timer of this state machine; return false if it has already run, or does not exist.
    fn cancel(&self, timer: u64) -> bool {
        self.clock.get().with(|timers| {
            timers.get(timer).is_some_and(|known| known.kind >> NAME_BITS == self.index)
                && timers.cancel(timer)
        })
    }
}
