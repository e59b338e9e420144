//! The session logic of one connection. `_native.pyi` describes the methods.

use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyTuple};
use sequencer_fix::{
    Envelope, Event, Message, Now, Reply, Route, Rules, Session, Settings, StepKind, Stored,
};

use super::dictionary::invalid;
use super::{FixDictionary, to_latin1};

type Bytes<'py> = Bound<'py, PyBytes>;
/// The wall clock and the steady clock.
type Clocks = (i64, u64);

fn now((wall_ns, steady_ns): Clocks) -> Now {
    Now { wall_ns, steady_ns }
}

fn route([version, sender, target]: [String; 3], sub_ids: [String; 2]) -> Route {
    let bytes = |text: String| to_latin1(&text).into_owned();
    Route {
        version: bytes(version),
        sender: bytes(sender),
        target: bytes(target),
        sub_ids: sub_ids.map(bytes),
        has_microseconds: false,
    }
}

pub(super) fn pair<'py>(py: Python<'py>, reply: &Reply) -> (Bytes<'py>, Bytes<'py>) {
    (PyBytes::new(py, reply.code), PyBytes::new(py, &reply.body.0))
}

/// Returns a whole message.
#[pyfunction]
#[pyo3(signature = (ids, code, body, *, number, sending_ns, original_ns = None))]
pub(crate) fn seal_fix(
    ids: [String; 3],
    code: &[u8],
    body: &[u8],
    number: u64,
    sending_ns: i64,
    original_ns: Option<i64>,
) -> Vec<u8> {
    let mut out = Vec::new();
    route(ids, Default::default()).seal(Envelope { code, number, sending_ns, original_ns }, body, &mut out);
    out
}

/// The attributes of `sequencer.fix._connection.SessionSettings`.
#[derive(FromPyObject)]
struct Given {
    ids: [String; 3],
    application_version: String,
    message_bytes_max: usize,
    messages_per_s_max: u64,
    clock_tolerance_ns: u64,
    ignores_unknown_tags: bool,
    allows_reset: bool,
    restored_ns: i64,
    restored_below: u64,
    confirm_every_ns: u64,
    sub_ids: [String; 2],
    ignores_order: bool,
    heartbeat_s: (u64, u64),
}

/// The session layer of an acceptor, for one connection.
#[pyclass(module = "sequencer._native")]
pub(crate) struct FixSession {
    session: Session,
    dictionary: Py<FixDictionary>,
    /// The application message that `poll` has returned last.
    accepted: Option<Message>,
}

#[pymethods]
impl FixSession {
    #[new]
    fn new(
        settings: Given,
        dictionary: Py<FixDictionary>,
        next_in: u64,
        next_out: u64,
        clocks: Clocks,
    ) -> Self {
        let notation = dictionary.get().notation;
        let settings = Settings {
            route: Route {
                has_microseconds: notation.has_microseconds,
                ..route(settings.ids, settings.sub_ids)
            },
            application_version: settings.application_version.into_bytes(),
            message_bytes_max: settings.message_bytes_max,
            messages_per_s_max: settings.messages_per_s_max,
            clock_tolerance_ns: settings.clock_tolerance_ns,
            rules: Rules {
                ignores_unknown: settings.ignores_unknown_tags,
                ignores_order: settings.ignores_order,
                needs_utf8: notation.is_utf8,
            },
            heartbeat_s: settings.heartbeat_s,
            allows_reset: settings.allows_reset,
            restored_ns: settings.restored_ns,
            restored_below: settings.restored_below,
            confirm_every_ns: settings.confirm_every_ns,
        };
        let session =
            Session::new(settings, dictionary.get().dictionary.clone(), next_in, next_out, now(clocks));
        Self { session, dictionary, accepted: None }
    }

    fn feed(&mut self, data: &[u8]) {
        self.session.feed(data);
    }

    fn poll<'py>(&mut self, py: Python<'py>, clocks: Clocks) -> PyResult<Option<Bound<'py, PyTuple>>> {
        let Some(event) = self.session.poll(now(clocks)) else { return Ok(None) };
        let event = match event {
            Event::Message(accepted) => {
                let fields = self.dictionary.get().convert(py, &accepted.message, &accepted.items)?;
                let received = PyBytes::new(py, &accepted.message.without_secrets());
                self.accepted = Some(accepted.message);
                (pyo3::intern!(py, "message"), accepted.number, received, fields).into_pyobject(py)
            }
            Event::Step(step) => {
                let (kind, number) = match step.kind {
                    StepKind::Plain => ("plain", 0),
                    StepKind::Logon(number) => ("logon", number),
                    StepKind::Reset => ("reset", 1),
                    StepKind::Refusal => ("refusal", 0),
                };
                let replies = PyTuple::new(py, step.replies.iter().map(|reply| pair(py, reply)))?;
                ("step", kind, number, step.next_in, PyBytes::new(py, &step.received), replies)
                    .into_pyobject(py)
            }
            Event::Garbled(why) => ("garbled", why.to_string()).into_pyobject(py),
        };
        event.map(Some)
    }

    fn refusal<'py>(&self, py: Python<'py>, reason: u64, text: &str) -> PyResult<(Bytes<'py>, Bytes<'py>)> {
        let message = self.accepted.as_ref().ok_or_else(|| invalid("no application message was received"))?;
        Ok(pair(py, &Reply::business_reject(message, reason, &self.dictionary.get().notation.write(text))))
    }

    #[getter]
    fn is_opening(&self) -> bool {
        self.session.is_opening()
    }

    fn open(&mut self, number: u64, unproven: Option<u64>) {
        self.session.open(number, unproven);
    }

    fn tick(&mut self, next_out: u64, clocks: Clocks) -> bool {
        self.session.tick(next_out, now(clocks));
        !self.session.is_idle(next_out)
    }

    fn excuse(&mut self, paused_ns: u64, clocks: Clocks) {
        self.session.excuse(paused_ns, now(clocks));
    }

    fn log_out(&mut self, text: &str, clocks: Clocks) {
        self.session.log_out(text, now(clocks));
    }

    #[getter]
    fn is_parting(&self) -> bool {
        self.session.is_parting()
    }

    #[getter]
    fn delivered_below(&self) -> u64 {
        self.session.delivered_below()
    }

    fn give_up(&mut self, text: &str, clocks: Clocks) {
        self.session.give_up(text, now(clocks));
    }

    fn rewind(&mut self, next_in: u64) {
        self.session.rewind(next_in);
    }

    #[getter]
    fn ending(&self) -> Option<&str> {
        self.session.ending()
    }

    #[getter]
    fn logout_text(&self) -> &str {
        self.session.logout_text()
    }

    fn wanted(&self, next_out: u64) -> u64 {
        self.session.wanted(next_out).unwrap_or(0)
    }

    #[getter]
    fn is_resending(&self) -> bool {
        self.session.is_resending()
    }

    fn write(&mut self, entry: (u64, u64, i64, Bytes<'_>, Bytes<'_>), clocks: Clocks) -> bool {
        let (number, count, time_ns, code, body) = entry;
        let stored = Stored { number, count, time_ns, code: code.as_bytes(), body: body.as_bytes() };
        self.session.write(stored, now(clocks))
    }

    fn take_output(&mut self) -> Vec<u8> {
        self.session.take_output()
    }
}
