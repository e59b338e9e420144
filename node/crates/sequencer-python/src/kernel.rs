//! `Engine`: engine of `sequencer-service` for state machines in Python. It calls their methods for each message; `sequencer.state_machine._runner` handles
//! rare operations.

mod atomic;
mod context;
pub(crate) mod decimals;
mod flat;
mod keys;
mod machines;
mod nesting;

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, TryLockError};

use pyo3::exceptions::{PyRuntimeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList, PyTuple, PyType};
use sequencer_service::python::{
    BadInputs, Batch, Differs, Figures, HandlerGauge, PythonCopying, Skipping, Skips, Told, differs,
    settings, told,
};
use sequencer_service::{Divergence, Epoch, Halt, Head, Ids, Outbox, Place, Schema, Stop, Trouble, Unfit};
use sequencer_wire::{Diverged, FrameKind, Rules};

pub(crate) use context::{MachineContext, ServiceClock, locked};
pub(crate) use flat::FlatCodec;
pub(crate) use nesting::{msgpack_end, msgpack_head};

use crate::error::Error;
use machines::{Machines, Routes};

/// Schema id, schema version, cause and payload of an output.
type Record = (u16, u16, u64, Vec<u8>);
/// Number, version, start, number of outputs before the records, records, end, sequence of the last output in the log, whether the log contains the end,
/// and its rules.
type SavedEpoch = (u32, u64, u64, u64, Vec<Record>, Option<u64>, u64, bool, u16);
/// Position, schema id, schema version, whether a timer ran, the reason, and the exception or the detail.
type PyStop<'py> = (u64, u16, u16, bool, &'static str, Option<Bound<'py, PyAny>>);

/// Returns the outputs from index `first` on as tuples.
fn records<'py>(py: Python<'py>, outbox: &Outbox, first: usize) -> PyResult<Bound<'py, PyList>> {
    let found = (first..outbox.len()).filter_map(|index| outbox.record(index));
    let tuples = found.map(|it| {
        (it.schema_id, it.schema_version, it.cause.0, PyBytes::new(py, it.payload)).into_pyobject(py)
    });
    PyList::new(py, tuples.collect::<PyResult<Vec<_>>>()?)
}

/// Engine for state machines in Python, with the same methods as the classes of `sequencer_service::host!`.
#[pyclass(frozen)]
pub(crate) struct Engine(Mutex<sequencer_service::Engine<Machines>>);

impl Engine {
    /// Locks the engine. Fails if a handler or another thread calls it while the log is being applied.
    fn engine(&self) -> PyResult<MutexGuard<'_, sequencer_service::Engine<Machines>>> {
        match self.0.try_lock() {
            Ok(engine) => Ok(engine),
            Err(TryLockError::Poisoned(error)) => Ok(error.into_inner()),
            Err(TryLockError::WouldBlock) => {
                Err(PyRuntimeError::new_err("the kernel is in use: another thread is applying the log"))
            }
        }
    }
}

fn stop<'py>(py: Python<'py>, outcome: Result<(), Halt<PyErr>>) -> PyResult<Option<PyStop<'py>>> {
    let Stop { position, schema, timer, trouble } = match outcome {
        Ok(()) => return Ok(None),
        Err(Halt::Frame(error)) => return Err(Error::from(error).into()),
        Err(Halt::Stopped(stop)) => stop,
    };
    let (reason, detail) = match trouble {
        Trouble::Failed(error) => ("failed", Some(error.into_value(py).into_bound(py).into_any())),
        Trouble::BadInput(reason, detail) => (reason.word(), Some(detail.into_pyobject(py)?.into_any())),
        Trouble::Skipped => ("skipped", None),
        Trouble::Continues => ("continues", None),
        Trouble::Recomputes => ("recomputes", None),
        Trouble::StartsEarlier => ("starts_earlier", None),
    };
    Ok(Some((position, schema.id, schema.version, timer != 0, reason, detail)))
}

/// Returns the payloads of inputs.
fn payloads<'py>(inputs: &[Bound<'py, PyTuple>]) -> PyResult<Vec<Bound<'py, PyBytes>>> {
    inputs.iter().map(|input| Ok(input.get_item(10)?.cast_into::<PyBytes>()?)).collect()
}

/// Converts inputs to the form that the engine needs. `times` also contains frames that are not inputs; only their time matters.
fn heads<'a>(
    inputs: &[Bound<'_, PyTuple>],
    payloads: &'a [Bound<'_, PyBytes>],
    times: &[u8],
) -> PyResult<Vec<Head<'a>>> {
    let mut found = Vec::with_capacity(inputs.len());
    let word = |bytes: &[u8]| bytes.try_into().map(u64::from_le_bytes).unwrap_or_default();
    let mut times =
        times.as_chunks::<16>().0.iter().map(|time| (word(&time[..8]), word(&time[8..]))).peekable();
    let mut between = |found: &mut Vec<Head<'a>>, until: u64| {
        while let Some((at, time_ns)) = times.next_if(|(at, _)| *at <= until) {
            if at < until {
                let (kind, schema) = (FrameKind::Tick, Schema { id: 0, version: 0 });
                let (source, epoch, sequence, cause) = (0, 0, 0, 0);
                found.push(Head { at, time_ns, kind, source, epoch, sequence, schema, cause, payload: &[] });
            }
        }
    };
    for (input, payload) in inputs.iter().zip(payloads) {
        let number = |place: usize| input.get_borrowed_item(place)?.extract::<u64>();
        let (at, kind) = (number(0)?, number(3)?);
        let kind = u8::try_from(kind).ok().and_then(|kind| FrameKind::try_from(kind).ok());
        let kind = kind.ok_or_else(|| PyValueError::new_err("an input has an unknown frame kind"))?;
        between(&mut found, at);
        found.push(Head {
            at,
            time_ns: number(2)?,
            kind,
            source: number(4)? as u32,
            epoch: number(5)? as u32,
            sequence: number(6)?,
            schema: Schema { id: number(7)? as u16, version: number(8)? as u16 },
            cause: number(9)?,
            payload: payload.as_bytes(),
        });
    }
    between(&mut found, u64::MAX);
    Ok(found)
}

#[pymethods]
impl Engine {
    #[new]
    #[pyo3(signature = (runner, clock, errors, *, service, version, replica, bad_input, progress_bytes, skips))]
    #[expect(clippy::too_many_arguments, reason = "one keyword for each setting")]
    fn new(
        runner: Bound<'_, PyAny>,
        clock: Py<ServiceClock>,
        errors: (Py<PyType>, Py<PyType>, Py<PyType>),
        service: u32,
        version: u64,
        replica: u32,
        bad_input: &str,
        progress_bytes: u64,
        skips: Skips,
    ) -> PyResult<Self> {
        let settings = settings((service, version, replica), bad_input, progress_bytes, skips)?;
        let routes = Routes::read(&runner)?;
        let (handled, answered) = routes.schemas();
        let (undecodable, reject, leak) = errors;
        let runner = runner.unbind();
        let (sample_at, sample) = (u64::MAX, None);
        let machines = Machines { runner, clock, routes, undecodable, reject, leak, sample_at, sample };
        Ok(Self(Mutex::new(sequencer_service::Engine::new(settings, machines, &handled, &answered))))
    }

    /// Apply whole, verified frames; return the reason if the engine has stopped.
    fn apply<'py>(&self, py: Python<'py>, frames: &[u8], at: u64) -> PyResult<Option<PyStop<'py>>> {
        let outcome = self.engine()?.apply_frames(frames, at);
        stop(py, outcome)
    }

    /// Apply inputs; `times` contains position and time of every frame up to `upto`, or is empty.
    fn apply_inputs<'py>(
        &self,
        py: Python<'py>,
        inputs: Vec<Bound<'py, PyTuple>>,
        upto: u64,
        times: &[u8],
    ) -> PyResult<Option<PyStop<'py>>> {
        let payloads = payloads(&inputs)?;
        let heads = heads(&inputs, &payloads, times)?;
        let outcome = self.engine()?.apply_listed(&heads, upto);
        stop(py, outcome)
    }

    /// Measure the processing time of the first message from a position on; `take_sample` returns its schema and the time in ns.
    fn sample_at(&self, position: u64) -> PyResult<()> {
        self.engine()?.program.sample_at = position;
        Ok(())
    }

    fn gauge(&self) -> PyResult<HandlerGauge> {
        Ok(HandlerGauge::of(&mut *self.engine()?))
    }

    fn take_sample(&self) -> PyResult<Option<(u16, u64)>> {
        let machines = &mut self.engine()?.program;
        machines.sample_at = u64::MAX;
        Ok(machines.sample.take())
    }

    fn look_ahead(&self, frames: &[u8], at: u64) -> PyResult<bool> {
        Ok(self.engine()?.look_ahead(frames, at).map_err(Error::from)?)
    }

    fn look_ahead_inputs(&self, inputs: Vec<Bound<'_, PyTuple>>) -> PyResult<bool> {
        let payloads = payloads(&inputs)?;
        Ok(self.engine()?.look_ahead_listed(&heads(&inputs, &payloads, &[])?))
    }

    /// Name the start of a service that was announced; return False if the state does not descend from there.
    fn begin_at(&self, start: sequencer_service::python::Start) -> PyResult<bool> {
        Ok(sequencer_service::python::begin_at(&mut *self.engine()?, start))
    }

    fn skips(&self) -> PyResult<Skips> {
        Ok(sequencer_service::python::skips(&*self.engine()?))
    }

    fn expect_skip(&self, at: u64, timer: u64) -> PyResult<()> {
        self.engine()?.expect_skip(at, timer);
        Ok(())
    }

    /// Name the rules of an epoch; return False if the state has a part of it by earlier ones.
    fn expect_rules(&self, epoch: u32, rules: u16) -> PyResult<bool> {
        Ok(self.engine()?.expect_rules(epoch, Rules::read(rules)))
    }

    fn skipping(&self) -> PyResult<Skipping> {
        Ok(sequencer_service::python::skipping(&*self.engine()?))
    }

    /// Return the next id if the next frame would otherwise repeat one, or else 0; and whether its ids are dense.
    fn ids(&self) -> PyResult<(u64, bool)> {
        let engine = self.engine()?;
        let position = engine.position();
        let ids = engine.ids();
        Ok((ids.carried_to(position), ids.is_dense_at(position)))
    }

    fn first_timer_ns(&self) -> PyResult<u64> {
        Ok(self.engine()?.program.clock.get().due_ns())
    }

    fn figures(&self) -> PyResult<Figures> {
        let engine = self.engine()?;
        Ok(sequencer_service::python::figures(&engine))
    }

    /// Return the position of the newest applied frame.
    fn newest(&self) -> PyResult<u64> {
        Ok(self.engine()?.newest())
    }

    /// Return the number of applied messages and queries.
    fn messages(&self) -> PyResult<u64> {
        Ok(self.engine()?.counts().messages)
    }

    /// Return a value that changes with each new difference, report or undecodable message.
    fn troubles(&self) -> PyResult<(u32, u64, u64, bool)> {
        let engine = self.engine()?;
        let bad_inputs = engine.bad_input_counts().iter().sum();
        let differs = engine.divergence().or(engine.observed_difference()).is_some();
        let reports = engine.reported().fold(0, |sum: u64, it| sum.wrapping_add(it.expected | 1));
        Ok((engine.epoch(), reports, bad_inputs, differs))
    }

    fn outputs<'py>(&self, py: Python<'py>, limit_bytes: usize) -> PyResult<Option<Batch<'py>>> {
        let mut engine = self.engine()?;
        let Some(batch) = engine.outputs(limit_bytes) else { return Ok(None) };
        Ok(Some((batch.epoch, batch.first_k, batch.count, batch.end_at, PyBytes::new(py, batch.records))))
    }

    fn rewind(&self) -> PyResult<()> {
        self.engine()?.rewind();
        Ok(())
    }

    fn rewind_to(&self, epoch: u32, k: u64) -> PyResult<()> {
        self.engine()?.rewind_to(epoch, k);
        Ok(())
    }

    fn awaited(&self) -> PyResult<Option<(u32, u64, u64)>> {
        Ok(self.engine()?.awaited().map(|it| (it.epoch, it.start, it.end)))
    }

    fn keep_outputs_of(&self, epoch: Option<u32>) -> PyResult<()> {
        self.engine()?.keep_outputs_of(epoch);
        Ok(())
    }

    fn take_kept<'py>(&self, py: Python<'py>) -> PyResult<Bound<'py, PyBytes>> {
        Ok(PyBytes::new(py, &self.engine()?.take_kept()))
    }

    fn progress(&self, now: bool) -> PyResult<Option<Told>> {
        Ok(self.engine()?.progress(now)?.as_ref().map(told))
    }

    fn measure(&self) -> PyResult<Option<Told>> {
        Ok(self.engine()?.measure()?.as_ref().map(told))
    }

    fn mark(&self) -> PyResult<Option<Told>> {
        Ok(self.engine()?.mark()?.as_ref().map(told))
    }

    /// Compute digests in copies of the process, made by `copies`.
    fn copy_with(&self, copies: Py<PyAny>) -> PyResult<()> {
        self.engine()?.copy_with(Box::new(PythonCopying(copies)));
        Ok(())
    }

    /// Return the progress at a marker, whose digest follows in `arrived`.
    fn expect_mark(&self) -> PyResult<Option<Told>> {
        Ok(self.engine()?.expect_mark().as_ref().map(told))
    }

    /// Receive the digest that a copy has computed at a position; None if it has failed.
    fn arrived(&self, applied: u64, digest: Option<u64>) -> PyResult<Option<Told>> {
        Ok(self.engine()?.arrived(applied, digest).as_ref().map(told))
    }

    fn divergence(&self) -> PyResult<Option<Differs>> {
        Ok(self.engine()?.divergence().map(differs))
    }

    fn forget_differences(&self) -> PyResult<()> {
        self.engine()?.forget_differences();
        Ok(())
    }

    fn reported(&self) -> PyResult<Vec<Differs>> {
        Ok(self.engine()?.reported().map(differs).collect())
    }

    fn bad_inputs(&self) -> PyResult<BadInputs> {
        let engine = self.engine()?;
        Ok(sequencer_service::python::bad_inputs(&engine))
    }

    fn take_registrations<'py>(&self, py: Python<'py>) -> PyResult<Vec<Bound<'py, PyBytes>>> {
        Ok(self.engine()?.take_registrations().iter().map(|body| PyBytes::new(py, body)).collect())
    }

    /// Return position, time, mark, index of the current epoch, epochs and reports: everything in a snapshot except state machines and timers.
    #[expect(clippy::type_complexity, reason = "plain values for a snapshot")]
    fn place<'py>(
        &self,
        py: Python<'py>,
    ) -> PyResult<(u64, u64, u64, usize, Bound<'py, PyList>, Vec<Differs>)> {
        let place = self.engine()?.place();
        let epochs = PyList::empty(py);
        for it in &place.epochs {
            let first = if it.is_own { it.head } else { it.records.len() };
            epochs.append((
                it.number,
                it.version,
                it.start,
                it.dropped + first as u64,
                records(py, &it.records, first)?,
                it.end_at,
                it.admitted,
                it.is_closed,
                it.rules.number(),
            ))?;
        }
        let reported = place.reported.iter().map(differs).collect();
        Ok((place.position, place.time_ns, place.mark, place.index, epochs, reported))
    }

    /// Continue from the place of a snapshot, which a replica of `version` has taken. If that is impossible, return the number of the epoch whose outputs
    /// this version must still send.
    #[expect(clippy::too_many_arguments, reason = "plain values of a snapshot")]
    fn start_at(
        &self,
        version: u64,
        position: u64,
        time_ns: u64,
        mark: u64,
        index: usize,
        epochs: Vec<SavedEpoch>,
        reported: Vec<Differs>,
        ids: (u64, bool),
    ) -> PyResult<Option<u32>> {
        let (next_id, is_dense) = ids;
        let ids = Ids::new(next_id, is_dense || position <= Ids::DENSE_FROM);
        let epoch =
            |(number, version, start, dropped, records, end_at, admitted, is_closed, rules): SavedEpoch| {
                let mut outbox = Outbox::default();
                for (id, version, cause, payload) in records {
                    outbox.push(Schema { id, version }, cause, &payload);
                }
                let (is_own, head, sent, is_end_sent) = (false, 0, 0, false);
                Epoch {
                    number,
                    version,
                    start,
                    is_own,
                    rules: Rules::read(rules),
                    records: outbox,
                    dropped,
                    head,
                    sent,
                    end_at,
                    admitted,
                    is_closed,
                    is_end_sent,
                }
            };
        let report = |(epoch, k, cause, replica, what, expected, actual): Differs| {
            let what = Diverged::try_from(what).unwrap_or(Diverged::Digest);
            Divergence { epoch, k, cause, replica, what, expected, actual }
        };
        let epochs = epochs.into_iter().map(epoch).collect();
        let reported = reported.into_iter().map(report).collect();
        match self.engine()?.start_at(Place {
            version,
            position,
            time_ns,
            mark,
            index,
            epochs,
            reported,
            ids,
        }) {
            Ok(()) => Ok(None),
            Err(Unfit::Owes(epoch)) => Ok(Some(epoch)),
            Err(Unfit::Damaged) => {
                Err(PyValueError::new_err("the snapshot refers to an epoch that it does not contain"))
            }
        }
    }

    /// Change the program at the start of epochs of these versions, from now on.
    fn follow_versions(&self, known: BTreeSet<u64>, is_observer: bool) -> PyResult<()> {
        self.engine()?.follow_versions(known, is_observer);
        Ok(())
    }

    /// Change to the program of a version from a position on, where the other one fails.
    fn change_early(&self, position: u64, version: u64) -> PyResult<()> {
        self.engine()?.change_early(position, version);
        Ok(())
    }

    /// Return the version whose program the next frame needs, and the version before it; None if the current one continues.
    fn wanted_version(&self) -> PyResult<Option<(u64, Option<u64>)>> {
        Ok(self.engine()?.wanted_version().map(|it| (it.version, it.before)))
    }

    /// Continue with the program of another version.
    fn change_program(
        &self,
        runner: Bound<'_, PyAny>,
        clock: Py<ServiceClock>,
        version: u64,
        is_observer: bool,
    ) -> PyResult<()> {
        let py = runner.py();
        let routes = Routes::read(&runner)?;
        let (handled, answered) = routes.schemas();
        let mut engine = self.engine()?;
        let known = &engine.program;
        let machines = Machines {
            runner: runner.unbind(),
            clock,
            routes,
            undecodable: known.undecodable.clone_ref(py),
            reject: known.reject.clone_ref(py),
            leak: known.leak.clone_ref(py),
            sample_at: known.sample_at,
            sample: known.sample,
        };
        engine.change_program(version, is_observer, machines, &handled, &answered);
        Ok(())
    }

    /// Return the first difference between an observer and the log.
    fn observed_difference(&self) -> PyResult<Option<Differs>> {
        Ok(self.engine()?.observed_difference().map(differs))
    }

    /// Return the first output that differs from the log, and the one in the log.
    fn differing_outputs(&self) -> PyResult<Option<sequencer_service::DifferingOutputs>> {
        Ok(self.engine()?.differing_outputs().cloned())
    }

    /// Update the methods after the state machines were replaced.
    fn reload(&self, py: Python<'_>) -> PyResult<()> {
        let runner = self.engine()?.program.runner.clone_ref(py);
        let routes = Routes::read(runner.bind(py))?;
        self.engine()?.program.routes = routes;
        Ok(())
    }
}
