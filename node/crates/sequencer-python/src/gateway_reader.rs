//! A gateway's way through the log: walks the frames, selects and decodes the messages of its classes, and calls its handlers.
//!
//! Invariant: each frame is processed once, in the order of the log, whether its batch arrives through `Shortcut` or through the subscription's queue. After
//! an error of a handler, no frame is processed.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList, PyString, PyTuple};
use pyo3::{PyTraverseError, PyVisit, intern};
use sequencer_wire::{FrameKind, header_timestamp_ns};

use crate::inputs::{Head, Numbers, split};

/// After this many bytes of one poll, further batches wait in the queue, so that the event loop checks its timers between them.
const SHORTCUT_BYTES_MAX: usize = 16 << 10;

/// The attributes of `sequencer.gateway._decoding.Decoder`.
#[derive(FromPyObject)]
struct Decoder {
    /// Current version and decoding function, by schema id.
    current: BTreeMap<u16, (u16, Py<PyAny>)>,
    /// Makes a `LogMessage` from a tuple of its fields.
    make: Py<PyAny>,
    /// The members of `FrameKind` for a message and an output.
    kinds: (Py<PyAny>, Py<PyAny>),
    /// Decodes an input of any version, also an invalid one.
    message: Py<PyAny>,
    /// Beginning of the messages that gateways send to each other.
    prefix: Vec<u8>,
    /// Beginning of the notes of this group, which `message` decodes; `None` if the gateway reads none.
    note_prefix: Option<Vec<u8>>,
    /// Whether `message` gets the outputs without a schema, among which are the notices.
    reads_notices: bool,
}

#[derive(Clone, Copy, Default)]
struct Cursor {
    /// What the gateway sees as its position.
    position: u64,
    /// Position, end and timestamp of the last frame that was processed.
    last: Option<(u64, u64, u64)>,
    /// Hour of the last frame that concerned the gateway.
    hour: Option<u64>,
    commit: u64,
    messages: u64,
}

/// Reads batches of the log for one gateway.
#[pyclass(frozen, module = "sequencer._native")]
pub(crate) struct GatewayReader {
    gateway: Py<PyAny>,
    decoder: Decoder,
    on_frame: Py<PyAny>,
    on_hour: Py<PyAny>,
    hour_ns: u64,
    /// Never locked during a call of Python code. Probes read it in another thread.
    cursor: Mutex<Cursor>,
    failure: OnceLock<PyErr>,
}

#[pymethods]
impl GatewayReader {
    #[new]
    #[pyo3(signature = (gateway, decoder, *, on_frame, on_hour, hour_ns))]
    fn new(
        gateway: Py<PyAny>,
        decoder: Decoder,
        on_frame: Py<PyAny>,
        on_hour: Py<PyAny>,
        hour_ns: std::num::NonZeroU64,
    ) -> Self {
        let (cursor, failure) = Default::default();
        Self { gateway, decoder, on_frame, on_hour, hour_ns: hour_ns.get(), cursor, failure }
    }

    #[pyo3(signature = (frames, *, at, commit, end = None))]
    fn read(&self, py: Python<'_>, frames: &[u8], at: u64, commit: u64, end: Option<u64>) -> PyResult<()> {
        self.guarded(py, || self.walk(py, frames, at, commit, end)).map(drop)
    }

    fn shortcut(this: Py<Self>, subscription: Py<PyAny>, look: Py<PyAny>) -> Shortcut {
        Shortcut { reader: this, subscription, look, taken: None }
    }

    #[getter]
    fn position(&self) -> u64 {
        self.cursor().position
    }

    #[setter]
    fn set_position(&self, position: u64) {
        self.cursor().position = position;
    }

    #[getter]
    fn last(&self) -> Option<(u64, u64, u64)> {
        self.cursor().last
    }

    #[getter]
    fn commit(&self) -> u64 {
        self.cursor().commit
    }

    #[getter]
    fn messages(&self) -> u64 {
        self.cursor().messages
    }

    #[getter]
    fn has_failed(&self) -> bool {
        self.failure.get().is_some()
    }

    fn __traverse__(&self, visit: PyVisit<'_>) -> Result<(), PyTraverseError> {
        [&self.gateway, &self.on_frame, &self.on_hour].into_iter().try_for_each(|one| visit.call(one))
    }
}

impl GatewayReader {
    fn cursor(&self) -> MutexGuard<'_, Cursor> {
        self.cursor.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs `work` unless an earlier one has failed, whose error is then repeated.
    fn guarded<T>(&self, py: Python<'_>, work: impl FnOnce() -> PyResult<T>) -> PyResult<T> {
        match self.failure.get() {
            Some(error) => Err(error.clone_ref(py)),
            None => work().map_err(|error| self.failure.get_or_init(|| error).clone_ref(py)),
        }
    }

    /// Processes the new frames in front of `end`; returns whether one of them was for the host.
    fn walk(&self, py: Python<'_>, frames: &[u8], at: u64, commit: u64, end: Option<u64>) -> PyResult<bool> {
        let before = {
            let mut cursor = self.cursor();
            cursor.commit = cursor.commit.max(commit);
            *cursor
        };
        let mut run = Run { gateway: self.gateway.bind(py), on_message: None };
        let mut is_for_host = false;
        for found in split(frames, at) {
            let (position, head) = found?;
            if position < before.position {
                continue;
            }
            if end.is_some_and(|end| position >= end) {
                break;
            }
            let time_ns = header_timestamp_ns(head.frame);
            if self.concerns(&head) {
                self.cursor().position = position;
                let hour = time_ns / self.hour_ns;
                let is_new = self.cursor().hour.replace(hour).is_some_and(|before| before != hour);
                if is_new && self.last_hour(frames, at) == Some(hour) {
                    run.end()?;
                    self.on_hour.call1(py, (time_ns,))?;
                }
                if let Some(message) = self.decode(py, position, &head)? {
                    self.cursor().messages += 1;
                    run.deliver(message)?;
                } else if self.is_for_host(&head) {
                    run.end()?;
                    is_for_host = true;
                    self.on_frame.call1(py, (input(py, position, &head)?,))?;
                }
            }
            self.cursor().last = Some((position, position + head.frame.len() as u64, time_ns));
        }
        self.cursor().position = before.position.max(end.unwrap_or(at + frames.len() as u64));
        run.end()?;
        Ok(is_for_host)
    }

    fn last_hour(&self, frames: &[u8], at: u64) -> Option<u64> {
        let (_, head) =
            split(frames, at).map_while(Result::ok).filter(|(_, head)| self.concerns(head)).last()?;
        Some(header_timestamp_ns(head.frame) / self.hour_ns)
    }

    fn concerns(&self, head: &Head<'_>) -> bool {
        use FrameKind::{ClusterVersion, Message, Output, RoleGranted, SessionClose, SessionOpen};
        match head.kind {
            Message if head.schema_id() == 0 => true,
            Output if head.schema_id() == 0 => self.decoder.reads_notices,
            Message | Output => self.decoder.current.contains_key(&head.schema_id()),
            kind => matches!(kind, SessionOpen | SessionClose | RoleGranted | ClusterVersion),
        }
    }

    fn is_for_host(&self, head: &Head<'_>) -> bool {
        match head.kind {
            FrameKind::Message => head.payload().starts_with(&self.decoder.prefix),
            kind => kind != FrameKind::Output,
        }
    }

    /// Returns the `LogMessage` for a frame, if it is a message or an output of one of the gateway's classes.
    fn decode<'py>(&self, py: Python<'py>, at: u64, head: &Head<'_>) -> PyResult<Option<Bound<'py, PyAny>>> {
        let Decoder { current, make, kinds, message, note_prefix, .. } = &self.decoder;
        let kind = match head.kind {
            FrameKind::Message => &kinds.0,
            FrameKind::Output => &kinds.1,
            _ => return Ok(None),
        };
        let Some((version, decode)) = current.get(&head.schema_id()) else {
            let is_note = note_prefix.as_ref().is_some_and(|prefix| head.payload().starts_with(prefix));
            if !is_note && head.kind != FrameKind::Output {
                return Ok(None);
            }
            return Ok(Some(message.bind(py).call1((input(py, at, head)?,))?).filter(|note| !note.is_none()));
        };
        if *version == head.schema_version() {
            match decode.call1(py, (PyBytes::new(py, head.payload()),)) {
                Ok(value) => {
                    let (time_ns, source, epoch) =
                        (header_timestamp_ns(head.frame), head.source_id(), head.epoch());
                    let fields = (
                        at,
                        time_ns,
                        kind,
                        source,
                        epoch,
                        head.sequence(),
                        head.cause(),
                        head.schema_id(),
                        value,
                    );
                    return make.bind(py).call1((fields,)).map(Some);
                }
                // The general decoder decides which errors mean an invalid payload.
                Err(error) if error.is_instance_of::<pyo3::exceptions::PyException>(py) => {}
                Err(error) => return Err(error),
            }
        }
        message.bind(py).call1((input(py, at, head)?,)).map(Some)
    }
}

/// Messages that the gateway gets one after another, without any other call between them.
struct Run<'a, 'py> {
    gateway: &'a Bound<'py, PyAny>,
    /// The handler, from the first message on.
    on_message: Option<Bound<'py, PyAny>>,
}

impl<'py> Run<'_, 'py> {
    fn deliver(&mut self, message: Bound<'py, PyAny>) -> PyResult<()> {
        let on_message = match &mut self.on_message {
            Some(known) => known,
            none => none.insert(self.gateway.getattr(intern!(self.gateway.py(), "on_log_message"))?),
        };
        on_message.call1((message,)).map(drop)
    }

    fn end(&mut self) -> PyResult<()> {
        if self.on_message.take().is_some() {
            self.gateway.call_method0(intern!(self.gateway.py(), "on_batch_end"))?;
        }
        Ok(())
    }
}

/// Takes the place of a subscription's `check`, and reads new batches in the call that has received them.
#[pyclass(name = "GatewayShortcut", module = "sequencer._native")]
pub(crate) struct Shortcut {
    reader: Py<GatewayReader>,
    subscription: Py<PyAny>,
    look: Py<PyAny>,
    /// The event with the newest frames that the subscription has not seen.
    taken: Option<Py<PyTuple>>,
}

#[pymethods]
impl Shortcut {
    fn __call__<'py>(&mut self, events: Bound<'py, PyList>) -> PyResult<Bound<'py, PyAny>> {
        let py = events.py();
        // A node that has not proved its history gets no frame past the subscription.
        if !events.is_empty() && self.subscription.getattr(py, intern!(py, "is_confirmed"))?.is_truthy(py)? {
            self.take(&events)?;
        }
        if events.is_empty() {
            return Ok(events.into_any());
        }
        // The subscription must know its newest frame before it handles another event, such as a lost connection.
        if let Some(event) = self.taken.take() {
            events.insert(0, event)?;
        }
        self.subscription.bind(py).call_method1(intern!(py, "check"), (events,))
    }
}

impl Shortcut {
    /// Reads and removes the leading events whose frames begin at the reader's position.
    fn take(&mut self, events: &Bound<'_, PyList>) -> PyResult<()> {
        let (py, reader) = (events.py(), self.reader.get());
        let mut bytes = 0;
        while !events.is_empty() && bytes < SHORTCUT_BYTES_MAX {
            let event = events.get_item(0)?.cast_into::<PyTuple>()?;
            if event.get_borrowed_item(0)?.cast::<PyString>()?.to_str()? != "frames" {
                break;
            }
            let (_, at, _, commit, frames): (Bound<'_, PyAny>, u64, u64, u64, Bound<'_, PyBytes>) =
                event.extract()?;
            let frames = frames.as_bytes();
            let read = || {
                if reader.walk(py, frames, at, commit, None)? {
                    self.look.call0(py)?;
                }
                Ok(())
            };
            // After an error, the batch goes through the queue. There `read` repeats the error, in the task that can end the gateway.
            if at != reader.position() || reader.guarded(py, read).is_err() {
                break;
            }
            events.del_item(0)?;
            bytes += frames.len();
            if !frames.is_empty() {
                self.taken = Some(event.unbind());
            }
        }
        Ok(())
    }
}

fn input<'py>(py: Python<'py>, at: u64, head: &Head<'_>) -> PyResult<Bound<'py, PyTuple>> {
    head.input(py, at, at + head.frame.len() as u64, &mut Numbers::new(py))
}
