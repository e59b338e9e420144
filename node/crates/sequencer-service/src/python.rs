//! Python class for a state machine in Rust, as `sequencer service` runs it: takes and returns batches of bytes.
//!
//! [`host!`](crate::host) creates the class around a [`Hosted`]. `sequencer.service._native_kernel` is the caller. The class may be part of an extension
//! module built for another release, so `NATIVE_ABI` identifies the interface, which uses only plain values.

mod gauge;
mod host;

use std::collections::BTreeSet;

use pyo3::exceptions::{PyRuntimeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyDict};
use sequencer_wire::{Position, Rules, ServiceStart};

use crate::{
    ApplyError, BadInputPolicy, BadInputReason, Copying, Divergence, Engine, Handled, Kernel, KernelSettings,
    Poison, Program, Progress, Schema, Side, SnapshotError, StateFacts, StateMachine, TransferError,
    Unanswered,
};

pub use gauge::HandlerGauge;

/// Version of the interface, raised with each change of it. An added method is no change: the caller checks whether a class has it.
pub const NATIVE_ABI: u32 = 2;

/// Numbers of an engine, in groups. Position and time; inputs, and those that are not progress; whether the service is registered, the epoch, and whether
/// this version is active; epoch and output sequence of the newest output in the log; pending outputs, and those not yet returned for sending; differences
/// after the first one.
pub type Figures = ((u64, u64), (u64, u64), (bool, u32, bool), (u32, u64), (usize, usize), u64);
/// Epoch, output sequence of the first record, number of records, start of the next epoch or None, records.
pub type Batch<'py> = (u32, u64, usize, Option<u64>, Bound<'py, PyBytes>);
/// Position, schema id, schema version, failed method, description without advice.
pub type Stop = (u64, u16, u16, &'static str, String);
/// Epoch, applied position, output sequence, digest.
pub type Told = (u32, u64, u64, u64);
/// Epoch, output sequence, cause, replica, kind of difference, expected, actual.
pub type Differs = (u32, u64, u64, u32, u8, u64, u64);
/// Position, schema id, schema version, name of the reason, description.
pub type Bad = (u64, u16, u16, &'static str, String);

/// The newest bad inputs, and their number by reason.
pub type BadInputs = (Vec<Bad>, Vec<(&'static str, u64)>);

/// Schema id, schema version and payload.
pub type Answer<'py> = (u16, u16, Bound<'py, PyBytes>);

/// Name of the state machine, and the fields of [`StateFacts`].
pub type Facts = (&'static str, Option<u32>, u64, bool, u64, u64, u64);
/// Fields of [`Export`](crate::Export).
pub type Exported<'py> = (Bound<'py, PyBytes>, Facts, bool);

/// Known skips. Each has the position of its input in the lower 64 bits, and above them the number of a timer, or 0.
pub type Skips = BTreeSet<u128>;
/// [`Engine::rules`], [`Engine::skips_obeyed_to`], [`Engine::overtaken_at`] and [`Engine::stopped_timer`].
pub type Skipping = (u16, u64, Option<u64>, u64);

/// Fields of [`ServiceStart`].
pub type Start = (u64, u64, u64);

/// Id and newest version of each schema.
pub type Schemas = Vec<(u16, u16)>;

/// [`Copying`] by a Python object, `ProcessCopies` of `sequencer.hosting.process_copies`.
pub struct PythonCopying(pub Py<PyAny>);

impl Copying for PythonCopying {
    fn wants(&mut self, period_s: u64) -> bool {
        Python::attach(|py| self.0.call_method1(py, "wants", (period_s,))?.extract(py)).unwrap_or(true)
    }

    fn begin(&mut self, position: u64) -> Side {
        let begin = |py: Python<'_>| {
            let word: String = self.0.call_method1(py, "begin", (position,))?.extract(py)?;
            Ok::<_, PyErr>(side(&word))
        };
        Python::attach(begin).unwrap_or(Side::Here)
    }

    fn end(&mut self, digest: Option<u64>) {
        // A copy has no other way to report an error, and is ended by the caller.
        let _ended = Python::attach(|py| self.0.call_method1(py, "end", (digest,)).map(drop));
    }
}

fn side(word: &str) -> Side {
    match word {
        "original" => Side::Original,
        "copy" => Side::Copy,
        "omitted" => Side::Omitted,
        _ => Side::Here,
    }
}

/// Kernel inside of a Python class.
pub struct Hosted<M: StateMachine> {
    kernel: Kernel<M>,
}

impl<M: StateMachine> Hosted<M> {
    /// Creates a kernel, from a snapshot if there is one.
    ///
    /// # Errors
    /// `CorruptionError`, `UnsupportedError`, `RejectedError` or `ConfigError` of `sequencer.errors`, as for the kernel in Python.
    pub fn new(
        py: Python<'_>,
        (service, version, replica): (u32, u64, u32),
        bad_input: &str,
        progress_bytes: u64,
        skips: Skips,
        snapshot: Option<&[u8]>,
    ) -> PyResult<Self> {
        let settings = settings((service, version, replica), bad_input, progress_bytes, skips)?;
        let kernel = match snapshot {
            None => Kernel::new(settings),
            Some(snapshot) => {
                py.detach(|| Kernel::restore(snapshot, settings)).map_err(|error| unusable(py, &error))?
            }
        };
        Ok(Self { kernel })
    }

    /// Returns the schemas of messages and of queries.
    #[must_use]
    pub fn handled() -> (Schemas, Schemas) {
        let list = |all: &[Handled]| all.iter().map(|one| (one.schema.id, one.schema.version)).collect();
        (list(M::HANDLES), list(M::ANSWERS))
    }

    /// Applies frames without the Python interpreter's lock; returns the reason if the kernel has stopped.
    ///
    /// # Errors
    /// `RuntimeError`: the frames do not follow the previous ones, or are invalid.
    pub fn apply(&mut self, py: Python<'_>, frames: &[u8], at: u64) -> PyResult<Option<Stop>> {
        let kernel = &mut self.kernel;
        match py.detach(|| kernel.apply(frames, at)) {
            Ok(()) => Ok(None),
            Err(ApplyError::Stopped(poison)) => Ok(Some(stop(&poison))),
            Err(error) => Err(PyRuntimeError::new_err(error.to_string())),
        }
    }

    /// Looks for skips; see [`Kernel::look_ahead`].
    ///
    /// # Errors
    /// `RuntimeError`: the bytes are not whole frames.
    pub fn look_ahead(&mut self, frames: &[u8], at: u64) -> PyResult<bool> {
        self.kernel.look_ahead(frames, at).map_err(|error| PyRuntimeError::new_err(error.to_string()))
    }

    /// Tells the kernel where its service starts; see [`Engine::begin_at`].
    pub fn begin_at(&mut self, start: Start) -> bool {
        begin_at(&mut self.kernel, start)
    }

    /// Returns the known skips.
    #[must_use]
    pub fn skips(&self) -> Skips {
        skips(&self.kernel)
    }

    /// Tells the kernel the rules of an epoch; see [`Engine::expect_rules`].
    pub fn expect_rules(&mut self, epoch: u32, rules: u16) -> bool {
        self.kernel.expect_rules(epoch, Rules::read(rules))
    }

    /// Returns where the kernel stands with skips.
    #[must_use]
    pub fn skipping(&self) -> Skipping {
        skipping(&self.kernel)
    }

    /// Returns the log time of the first timer.
    #[must_use]
    pub fn first_timer_ns(&self) -> u64 {
        self.kernel.program.due_ns()
    }

    /// Returns the numbers of the engine.
    #[must_use]
    pub fn figures(&self) -> Figures {
        figures(&self.kernel)
    }

    /// Measures the handlers from now on; see [`Engine::gauge`].
    pub fn gauge(&mut self) -> HandlerGauge {
        HandlerGauge::of(&mut self.kernel)
    }

    /// Returns the next outputs; see [`Kernel::outputs`].
    pub fn outputs<'py>(&mut self, py: Python<'py>, limit_bytes: usize) -> Option<Batch<'py>> {
        let batch = self.kernel.outputs(limit_bytes)?;
        Some((batch.epoch, batch.first_k, batch.count, batch.end_at, PyBytes::new(py, batch.records)))
    }

    /// Sends pending outputs again; see [`Kernel::rewind`].
    pub fn rewind(&mut self) {
        self.kernel.rewind();
    }

    /// Sends outputs again from `k` on; see [`Kernel::rewind_to`].
    pub fn rewind_to(&mut self, epoch: u32, k: u64) {
        self.kernel.rewind_to(epoch, k);
    }

    /// Returns epoch, start and end of [`Kernel::awaited`].
    #[must_use]
    pub fn awaited(&self) -> Option<(u32, u64, u64)> {
        self.kernel.awaited().map(|it| (it.epoch, it.start, it.end))
    }

    /// Keeps the outputs for an epoch of another version, or for all of them; see [`Engine::keep_outputs_of`].
    pub fn keep_outputs_of(&mut self, epoch: Option<u32>) {
        Engine::keep_outputs_of(&mut self.kernel, epoch);
    }

    /// Returns the kept outputs; see [`Kernel::take_kept`].
    pub fn take_kept<'py>(&mut self, py: Python<'py>) -> Bound<'py, PyBytes> {
        PyBytes::new(py, &self.kernel.take_kept())
    }

    /// Returns the progress; see [`Kernel::progress`].
    pub fn progress(&mut self, now: bool) -> Option<Told> {
        self.kernel.progress(now).as_ref().map(told)
    }

    /// Computes the digest; see [`Kernel::measure`].
    pub fn measure(&mut self) -> Option<Told> {
        self.kernel.measure().as_ref().map(told)
    }

    /// Computes digests in copies of the process; see [`Engine::copy_with`].
    pub fn copy_with(&mut self, copies: Py<PyAny>) {
        self.kernel.copy_with(Box::new(PythonCopying(copies)));
    }

    /// Returns the progress at a marker, whose digest follows; see [`Engine::expect_mark`].
    pub fn expect_mark(&mut self) -> Option<Told> {
        self.kernel.expect_mark().as_ref().map(told)
    }

    /// Receives a digest from a copy; see [`Engine::arrived`].
    pub fn arrived(&mut self, applied: u64, digest: Option<u64>) -> Option<Told> {
        self.kernel.arrived(applied, digest).as_ref().map(told)
    }

    /// Returns the first difference; see [`Kernel::divergence`].
    #[must_use]
    pub fn divergence(&self) -> Option<Differs> {
        self.kernel.divergence().map(differs)
    }

    /// Returns the divergence reports; see [`Kernel::reported`].
    #[must_use]
    pub fn reported(&self) -> Vec<Differs> {
        self.kernel.reported().map(differs).collect()
    }

    /// Returns the newest undecodable messages, and the number for each reason.
    #[must_use]
    pub fn bad_inputs(&self) -> BadInputs {
        bad_inputs(&self.kernel)
    }

    /// Returns the bodies of schema registrations; see [`Kernel::take_registrations`].
    pub fn take_registrations<'py>(&mut self, py: Python<'py>) -> Vec<Bound<'py, PyBytes>> {
        self.kernel.take_registrations().iter().map(|body| PyBytes::new(py, body)).collect()
    }

    /// Answers a query; see [`Kernel::answer`].
    ///
    /// # Errors
    /// `RejectedError` of `sequencer.errors`, with the same `kind` as for the kernel in Python.
    pub fn answer<'py>(
        &self,
        py: Python<'py>,
        (id, version): (u16, u16),
        payload: &[u8],
    ) -> PyResult<Answer<'py>> {
        let kernel = &self.kernel;
        let mut answer = Vec::new();
        let schema = py
            .detach(|| kernel.answer(Schema { id, version }, payload, &mut answer))
            .map_err(|error| unanswered(py, &error))?;
        Ok((schema.id, schema.version, PyBytes::new(py, &answer)))
    }

    /// Returns a snapshot; `None` after a stop.
    pub fn snapshot<'py>(&self, py: Python<'py>) -> Option<Bound<'py, PyBytes>> {
        let kernel = &self.kernel;
        py.detach(|| kernel.snapshot()).ok().map(|bytes| PyBytes::new(py, &bytes))
    }

    /// Returns [`Engine::epoch_version`] and [`Engine::k`].
    #[must_use]
    pub fn current(&self) -> (u64, u64) {
        (self.kernel.epoch_version(), self.kernel.k())
    }

    /// Returns the violated invariants; see [`Kernel::violations`].
    pub fn violations(&self, py: Python<'_>) -> Vec<String> {
        let kernel = &self.kernel;
        py.detach(|| kernel.violations())
    }

    /// Describes the state; see [`Kernel::facts`].
    ///
    /// # Errors
    /// `ValueError`: the state cannot be saved.
    pub fn facts(&self, py: Python<'_>) -> PyResult<Facts> {
        let kernel = &self.kernel;
        py.detach(|| kernel.facts()).map(facts::<M>).map_err(|error| refused(py, &error))
    }

    /// Encodes the state for another version; see [`Kernel::export`].
    ///
    /// # Errors
    /// `ValueError`: the state cannot be converted.
    pub fn export<'py>(&self, py: Python<'py>, for_version: u64) -> PyResult<Exported<'py>> {
        let kernel = &self.kernel;
        let it = py.detach(|| kernel.export(for_version)).map_err(|error| refused(py, &error))?;
        Ok((PyBytes::new(py, &it.bytes), facts::<M>(it.facts), it.is_lossy))
    }

    /// Replaces a new kernel by one that continues an export; see [`Kernel::continue_from`]. Returns the facts, and whether a part of the state is lost.
    ///
    /// # Errors
    /// `ValueError`: the state cannot be converted. `CorruptionError` or `UnsupportedError` of `sequencer.errors`: the bytes cannot be read.
    pub fn continue_from(
        &mut self,
        py: Python<'_>,
        export: &[u8],
        epoch: Option<u32>,
    ) -> PyResult<(Facts, bool)> {
        let settings = self.kernel.settings().clone();
        let it = py
            .detach(|| Kernel::continue_from(export, settings, epoch))
            .map_err(|error| refused(py, &error))?;
        self.kernel = it.kernel;
        Ok((facts::<M>(it.facts), it.is_lossy))
    }
}

fn facts<M: StateMachine>(it: StateFacts) -> Facts {
    (M::NAME, it.format, it.state_hash, it.is_initial, it.timers_hash, it.timer_due_ns, it.digest)
}

fn refused(py: Python<'_>, error: &TransferError) -> PyErr {
    match error {
        TransferError::Snapshot(it @ (SnapshotError::Damaged { .. } | SnapshotError::Format { .. })) => {
            unusable(py, it)
        }
        _ => PyValueError::new_err(error.to_string()),
    }
}

fn stop(poison: &Poison) -> Stop {
    (poison.position, poison.schema.id, poison.schema.version, poison.step, poison.failure())
}

/// Converts plain values to the settings of an engine.
///
/// # Errors
/// `ValueError`: the policy is unknown.
pub fn settings(
    (service, version, replica): (u32, u64, u32),
    bad_input: &str,
    progress_bytes: u64,
    skips: Skips,
) -> PyResult<KernelSettings> {
    let bad_input = match bad_input {
        "skip" => BadInputPolicy::Skip,
        "stop" => BadInputPolicy::Stop,
        other => {
            return Err(PyValueError::new_err(format!("bad_input must be 'skip' or 'stop', not {other:?}")));
        }
    };
    let mut settings =
        KernelSettings { replica, bad_input, progress_bytes, ..KernelSettings::new(service, version) };
    skips.into_iter().for_each(|skip| settings.add_skip(skip as u64, (skip >> 64) as u64));
    Ok(settings)
}

/// Returns the known skips of an engine.
pub fn skips<P: Program>(engine: &Engine<P>) -> Skips {
    let KernelSettings { skips, timer_skips, .. } = engine.settings();
    let all = skips.iter().map(|at| (*at, 0)).chain(timer_skips.iter().copied());
    all.map(|(at, timer)| u128::from(timer) << 64 | u128::from(at)).collect()
}

/// Returns where an engine stands with skips.
pub fn skipping<P: Program>(engine: &Engine<P>) -> Skipping {
    (engine.rules().number(), engine.skips_obeyed_to(), engine.overtaken_at(), engine.stopped_timer())
}

/// Tells an engine where its service starts; see [`Engine::begin_at`].
pub fn begin_at<P: Program>(engine: &mut Engine<P>, (from, at, version): Start) -> bool {
    engine.begin_at(ServiceStart { from: Position(from), at: Position(at), version })
}

/// Returns the numbers of an engine.
pub fn figures<P: Program>(engine: &Engine<P>) -> Figures {
    let counts = engine.counts();
    (
        (engine.position(), engine.time_ns()),
        (counts.all, counts.active),
        (engine.is_registered(), engine.epoch(), engine.is_in_charge()),
        engine.admitted(),
        (engine.outbox_len(), engine.unsent_len()),
        engine.following(),
    )
}

/// Returns the newest undecodable messages of an engine, and the number for each reason.
pub fn bad_inputs<P: Program>(engine: &Engine<P>) -> BadInputs {
    let newest = engine
        .bad_inputs()
        .map(|bad| (bad.position, bad.schema.id, bad.schema.version, bad.reason.word(), bad.detail.clone()));
    let words = BadInputReason::ALL.iter().map(|reason| reason.word());
    (newest.collect(), words.zip(engine.bad_input_counts().iter().copied()).collect())
}

/// Converts progress to plain values.
#[must_use]
pub fn told(progress: &Progress) -> Told {
    (progress.epoch, progress.applied, progress.k, progress.digest)
}

/// Converts a difference to plain values.
#[must_use]
pub fn differs(one: &Divergence) -> Differs {
    (one.epoch, one.k, one.cause, one.replica, one.what as u8, one.expected, one.actual)
}

fn unanswered(py: Python<'_>, error: &Unanswered) -> PyErr {
    let kind = match error {
        Unanswered::Stopped { .. } => "service_stopped",
        Unanswered::Unknown { .. } => "unknown_query",
        Unanswered::Undecodable { .. } => "undecodable",
        Unanswered::Failed { .. } => "query_failed",
    };
    make_error(py, "RejectedError", &error.to_string(), |facts| facts.set_item("kind", kind))
}

/// Converts an error to the same exception class as the kernel in Python.
fn unusable(py: Python<'_>, error: &SnapshotError) -> PyErr {
    let (class, fact) = match error {
        SnapshotError::Damaged { .. } => ("CorruptionError", Some(("position", "0"))),
        SnapshotError::Format { .. } => ("UnsupportedError", Some(("position", "0"))),
        SnapshotError::Service { .. } | SnapshotError::Version { .. } => ("RejectedError", None),
        SnapshotError::Machine { .. } | SnapshotError::State { .. } => {
            ("ConfigError", Some(("path", "machines")))
        }
    };
    make_error(py, class, &error.to_string(), |facts| match fact {
        Some((name @ "position", _)) => facts.set_item(name, 0),
        Some((name, text)) => facts.set_item(name, text),
        None => Ok(()),
    })
}

/// Creates an error of `sequencer.errors`.
fn make_error(
    py: Python<'_>,
    class: &str,
    sentence: &str,
    add: impl FnOnce(&Bound<'_, PyDict>) -> PyResult<()>,
) -> PyErr {
    let make = || {
        let facts = PyDict::new(py);
        add(&facts)?;
        let class = py.import("sequencer.errors")?.getattr(class)?;
        PyResult::Ok(PyErr::from_value(class.call((sentence,), Some(&facts))?))
    };
    make().unwrap_or_else(|failure| failure)
}
