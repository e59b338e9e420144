//! The state machines of a service as a `Program`: which Python methods run for which message.

use std::collections::HashMap;
use std::time::Instant;

use pyo3::exceptions::{PyException, PyRuntimeError, PyUnicodeDecodeError};
use pyo3::prelude::*;
use pyo3::types::{PyBytes, PyList, PyType};
use sequencer_service::{
    BadInputReason, Epoch, Head, Ids, Outbox, Program, Rules, Schema, Timer, Timers, Trouble,
};
use sequencer_wire::FrameKind;

use super::atomic::{Before, Undoable};
use super::decimals::{Amounts, set_exact};
use super::keys::{Keys, NO_SCHEMA, last_output};
use super::nesting::{DEPTH_MAX, is_too_deep};
use super::{FlatCodec, MachineContext, ServiceClock, records};
use crate::table::writes::{Journal, read_only};

/// Method of a state machine, with its context.
pub(super) struct Call {
    context: Py<MachineContext>,
    method: Py<PyAny>,
}

/// Methods for messages of one schema.
pub(super) struct Route {
    pub(super) schema: Schema,
    pub(super) decode: Py<PyAny>,
    flat: Option<Py<FlatCodec>>,
    pub(super) validators: Vec<Call>,
    pub(super) handlers: Vec<Call>,
    /// Only if the handlers run once for each key.
    keys: Option<Keys>,
    has_decimals: bool,
}

/// How the methods have ended for a message.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Handled {
    Done,
    /// By a `Reject`, or by a notice.
    Refused,
    /// None has run, because the key is not new.
    Repeat,
}

/// Methods of the running state machines, as provided by `_runner`.
pub(super) struct Routes {
    pub(super) messages: Vec<Route>,
    pub(super) queries: HashMap<u16, Route>,
    pub(super) timers: HashMap<u32, (Call, Py<PyAny>)>,
    /// The state machines of an atomic service; empty for any other.
    atomic: Vec<Undoable>,
    amounts: Amounts,
}

type PyCall = (Py<MachineContext>, Py<PyAny>);
type PyTimerRoute = (u32, PyCall, Py<PyAny>);
type PyRoute = (u16, u16, Py<PyAny>, Option<Py<FlatCodec>>, Vec<PyCall>, Vec<PyCall>, Option<Keys>);

impl Routes {
    pub(super) fn read(runner: &Bound<'_, PyAny>) -> PyResult<Self> {
        let call = |(context, method): PyCall| Call { context, method };
        let (amounts, with_decimals): (Amounts, Vec<u16>) = runner.call_method0("amounts")?.extract()?;
        let route = |(id, version, decode, flat, validators, handlers, keys): PyRoute| Route {
            schema: Schema { id, version },
            decode,
            flat,
            validators: validators.into_iter().map(call).collect(),
            handlers: handlers.into_iter().map(call).collect(),
            keys,
            has_decimals: with_decimals.contains(&id),
        };
        let (messages, queries, timers): (Vec<PyRoute>, Vec<PyRoute>, Vec<PyTimerRoute>) =
            runner.call_method0("routes")?.extract()?;
        Ok(Self {
            atomic: runner.call_method0("undoable")?.extract()?,
            amounts,
            messages: messages.into_iter().map(route).collect(),
            queries: queries.into_iter().map(route).map(|route| (route.schema.id, route)).collect(),
            timers: timers.into_iter().map(|(kind, one, decode)| (kind, (call(one), decode))).collect(),
        })
    }
}

impl Routes {
    /// Returns the ids of the schemas that are handled, in the order of `messages`, and of those that are answered.
    pub(super) fn schemas(&self) -> (Vec<u16>, Vec<u16>) {
        (self.messages.iter().map(|route| route.schema.id).collect(), self.queries.keys().copied().collect())
    }
}

/// State machines of a service, in the form that the engine needs.
pub(super) struct Machines {
    pub(super) runner: Py<PyAny>,
    pub(super) clock: Py<ServiceClock>,
    pub(super) routes: Routes,
    /// Exception for a payload that does not match its schema.
    pub(super) undecodable: Py<PyType>,
    /// Exception with which a validator rejects a message.
    pub(super) reject: Py<PyType>,
    /// Exception for an operation that differs between replicas, such as reading a clock.
    pub(super) leak: Py<PyType>,
    /// The processing time of the first message from this position on is measured.
    pub(super) sample_at: u64,
    /// Schema and processing time in ns of the measured message.
    pub(super) sample: Option<(u16, u64)>,
}

/// Runs Python code for an input, whose context then emits into `outbox`.
#[inline]
fn within<'py>(
    context: &Bound<'py, MachineContext>,
    head: &Head<'_>,
    outbox: &mut Outbox,
    run: impl FnOnce() -> PyResult<Bound<'py, PyAny>>,
) -> PyResult<Bound<'py, PyAny>> {
    context.borrow_mut().enter(head, outbox);
    let outcome = run();
    context.borrow_mut().leave(outbox);
    outcome
}

fn call<'py>(
    py: Python<'py>,
    Call { context, method }: &Call,
    input: &Bound<'py, PyAny>,
    head: &Head<'_>,
    outbox: &mut Outbox,
) -> PyResult<Bound<'py, PyAny>> {
    let context = context.bind(py);
    within(context, head, outbox, || method.bind(py).call1((input, context)))
}

impl Machines {
    /// Gives this thread the precision of the epoch. `Applying.with_engine` restores its own.
    #[inline]
    fn set_precision(&self, py: Python<'_>) -> PyResult<()> {
        set_exact(py, self.clock.get().rules() >= Rules::Exact).map(|_| ())
    }

    /// Decodes a payload of any version.
    fn decode<'py>(
        &self,
        py: Python<'py>,
        head: &Head<'_>,
        route: &Route,
        payload: &[u8],
    ) -> Result<Bound<'py, PyAny>, Trouble<PyErr>> {
        let older;
        let decode = if head.schema.version == route.schema.version {
            if let Some(message) = route.flat.as_ref().and_then(|flat| flat.get().decode(py, payload)) {
                return Ok(message);
            }
            route.decode.bind(py)
        } else {
            let found = self.runner.bind(py).call_method1("older", (head.schema.id, head.schema.version));
            older = found.map_err(Trouble::Failed)?;
            if older.is_none() {
                let (version, newest) = (head.schema.version, route.schema.version);
                let is_new = version > newest;
                let reason = if is_new { BadInputReason::TooNew } else { BadInputReason::NoUpcaster };
                let detail = format!("version {version}; this service supports version {newest}");
                return Err(Trouble::BadInput(reason, detail));
            }
            &older
        };
        if is_too_deep(payload) && self.clock.get().rules().is_strict() {
            let detail = format!("it has more than {DEPTH_MAX} levels");
            return Err(Trouble::BadInput(BadInputReason::Undecodable, detail));
        }
        let message = decode.call1((PyBytes::new(py, payload),)).map_err(|error| {
            // msgspec reports text that is not UTF-8 with the interpreter's own exception.
            if error.is_instance(py, self.undecodable.bind(py))
                || error.is_instance_of::<PyUnicodeDecodeError>(py)
            {
                Trouble::BadInput(BadInputReason::Undecodable, error.value(py).to_string())
            } else {
                Trouble::Failed(error)
            }
        })?;
        // Sums with such a decimal would fit no message, so a client could halt the service with it. Nobody would repeat an output or a result.
        if route.has_decimals
            && (head.kind, head.cause) == (FrameKind::Message, 0)
            && self.clock.get().rules() >= Rules::Exact
            && !self.routes.amounts.fit(&message).map_err(Trouble::Failed)?
        {
            let found = self.runner.bind(py).call_method1("describe_unfit_amount", (&message,));
            let detail: String = found.and_then(|it| it.extract()).map_err(Trouble::Failed)?;
            if !detail.is_empty() {
                return Err(Trouble::BadInput(BadInputReason::Undecodable, detail));
            }
        }
        Ok(message)
    }

    /// Runs the validators and the handlers of a message. `running` is set to the method that runs.
    #[inline]
    fn run<'a>(
        &self,
        py: Python<'_>,
        (head, route): (&Head<'_>, &'a Route),
        outbox: &mut Outbox,
        running: &mut Option<&'a Call>,
    ) -> Result<Handled, Trouble<PyErr>> {
        let message = self.decode(py, head, route, head.payload)?;
        if let Some(keys) = &route.keys
            && !keys.begin(&self.clock.get().request, &message, head, outbox).map_err(Trouble::Failed)?
        {
            return Ok(Handled::Repeat);
        }
        for validator in &route.validators {
            *running = Some(validator);
            if let Err(error) = read_only(|| call(py, validator, &message, head, outbox)) {
                self.emit_rejection(py, error, validator, head, outbox).map_err(Trouble::Failed)?;
                return Ok(Handled::Refused);
            }
        }
        for handler in &route.handlers {
            *running = Some(handler);
            call(py, handler, &message, head, outbox).map_err(Trouble::Failed)?;
        }
        Ok(Handled::Done)
    }

    /// Returns whether the input may have caused an error. It did not cause Ctrl-C, for instance.
    fn is_of_input(&self, py: Python<'_>, error: &PyErr) -> bool {
        error.is_instance_of::<PyException>(py) || error.is_instance(py, self.leak.bind(py))
    }

    /// Emits the event of a `Reject`, and returns any other error.
    fn emit_rejection(
        &self,
        py: Python<'_>,
        error: PyErr,
        Call { context, .. }: &Call,
        head: &Head<'_>,
        outbox: &mut Outbox,
    ) -> PyResult<()> {
        if !error.is_instance(py, self.reject.bind(py)) {
            return Err(error);
        }
        let context = context.bind(py);
        let emit = || context.call_method1("emit", (error.value(py).getattr("event")?,));
        within(context, head, outbox, emit).map(|_| ())
    }

    fn handle(&self, head: &Head<'_>, place: u16, outbox: &mut Outbox) -> Result<(), Trouble<PyErr>> {
        Python::attach(|py| {
            self.set_precision(py).map_err(Trouble::Failed)?;
            let route = &self.routes.messages[usize::from(place)];
            let handled = if self.routes.atomic.is_empty() {
                self.run(py, (head, route), outbox, &mut None)?
            } else {
                self.handle_atomically(py, head, route, outbox)?
            };
            match &route.keys {
                Some(keys) if handled != Handled::Repeat => {
                    let refusal = (handled == Handled::Refused).then(|| last_output(outbox)).flatten();
                    keys.end(py, &self.clock.get().request, refusal, head, outbox).map_err(Trouble::Failed)
                }
                _ => Ok(()),
            }
        })
    }

    /// Handles a message in an atomic service: all of it takes effect, or nothing but the answer that says so.
    fn handle_atomically(
        &self,
        py: Python<'_>,
        head: &Head<'_>,
        route: &Route,
        outbox: &mut Outbox,
    ) -> Result<Handled, Trouble<PyErr>> {
        let (machines, clock, mut running) = (&self.routes.atomic, self.clock.get(), None);
        let before = Before::take(py, machines, clock, outbox).map_err(Trouble::Failed)?;
        let (outcome, writes) = Journal::record(|| self.run(py, (head, route), outbox, &mut running));
        let Err(Trouble::Failed(error)) = outcome else {
            clock.with(Timers::commit);
            return outcome;
        };
        before.undo(writes, machines, clock, outbox).map_err(Trouble::Failed)?;
        let error = match running {
            Some(call) => self.emit_rejection(py, error, call, head, outbox),
            None => Err(error),
        };
        error.or_else(|error| self.refuse(py, error, running, head, outbox)).map_err(Trouble::Failed)?;
        Ok(Handled::Refused)
    }

    /// Answers a client's message with a notice, if the service wants that for this error; otherwise returns the error.
    fn refuse(
        &self,
        py: Python<'_>,
        error: PyErr,
        running: Option<&Call>,
        head: &Head<'_>,
        outbox: &mut Outbox,
    ) -> PyResult<()> {
        // A message with a cause is a result, such as that of a reader. As with an output, nobody would repeat it.
        if head.kind != FrameKind::Message || head.cause != 0 {
            return Err(error);
        }
        let method = running.map(|call| &call.method);
        let (schema, rules) = ((head.schema.id, head.schema.version), self.clock.get().rules().number());
        let facts = (error.clone_ref(py).into_value(py), method, schema, head.at, rules);
        let notice: Option<Vec<u8>> = self.runner.bind(py).call_method1("refuse", facts)?.extract()?;
        outbox.push(NO_SCHEMA, head.at, &notice.ok_or(error)?);
        Ok(())
    }

    fn answer(
        &self,
        head: &Head<'_>,
        request: &[u8],
        is_tried: bool,
        outbox: &mut Outbox,
    ) -> Result<(), Trouble<PyErr>> {
        let Some(route) = self.routes.queries.get(&head.schema.id) else {
            let detail = "no state machine of the service answers this schema".to_owned();
            return Err(Trouble::BadInput(BadInputReason::NoAnswer, detail));
        };
        Python::attach(|py| {
            self.set_precision(py).map_err(Trouble::Failed)?;
            let query = self.decode(py, head, route, request)?;
            let Call { context, method } = &route.handlers[0];
            let context = context.bind(py);
            let answer = || self.runner.bind(py).call_method1("answer", (query, context, method, is_tried));
            read_only(|| within(context, head, outbox, answer)).map(|_| ()).map_err(Trouble::Failed)
        })
    }

    /// Runs the handler, and measures the processing time if one is requested.
    #[inline]
    fn timed<T>(&mut self, head: &Head<'_>, run: impl FnOnce(&Self) -> T) -> T {
        if head.at < self.sample_at {
            return run(self);
        }
        self.sample_at = u64::MAX;
        let began = Instant::now();
        let outcome = run(self);
        self.sample = Some((head.schema.id, began.elapsed().as_nanos() as u64));
        outcome
    }
}

impl Program for Machines {
    type Fault = PyErr;
    type Kept = (Py<PyAny>, Timers);

    #[inline]
    fn due_ns(&self) -> u64 {
        self.clock.get().due_ns()
    }

    fn next_timer(&self) -> u64 {
        self.clock.get().with(|timers| timers.next_number)
    }

    fn take_due(&mut self, time_ns: u64, barrier: u64) -> Option<Timer> {
        self.clock.get().with(|timers| timers.take_due(time_ns, barrier))
    }

    fn ids(&self) -> Ids {
        self.clock.get().ids()
    }

    fn set_ids(&mut self, ids: Ids) {
        self.clock.get().set_ids(ids);
    }

    #[inline]
    fn set_rules(&mut self, rules: Rules) {
        self.clock.get().set_rules(rules);
    }

    fn wants_notice(&self, schema: u16) -> bool {
        let ask = |py: Python<'_>| self.runner.bind(py).call_method1("wants_notice", (schema,))?.extract();
        Python::attach(ask).unwrap_or(false)
    }

    fn on_timer(&mut self, timer: &Timer, at: u64, time_ns: u64, outbox: &mut Outbox) -> PyResult<()> {
        Python::attach(|py| {
            let Some((Call { context, method }, decode)) = self.routes.timers.get(&timer.kind) else {
                return Err(PyRuntimeError::new_err(format!("no method is marked for the timer {timer:?}")));
            };
            self.set_precision(py)?;
            let payload = decode.bind(py).call1((PyBytes::new(py, &timer.payload),))?;
            let context = context.bind(py);
            context.borrow_mut().enter_timer(at, time_ns, outbox);
            let outcome = method.bind(py).call1((payload, context));
            context.borrow_mut().leave(outbox);
            outcome.map(|_| ())
        })
    }

    #[inline]
    fn on_message(&mut self, head: &Head<'_>, place: u16, outbox: &mut Outbox) -> Result<(), Trouble<PyErr>> {
        self.timed(head, |machines| machines.handle(head, place, outbox))
    }

    fn on_skipped(&mut self, head: &Head<'_>, place: u16, outbox: &mut Outbox) -> PyResult<()> {
        let route = &self.routes.messages[usize::from(place)];
        let Some(keys) = &route.keys else { return Ok(()) };
        Python::attach(|py| self.set_precision(py))?;
        Python::attach(|py| match self.decode(py, head, route, head.payload) {
            Ok(message) => keys.skip(&self.clock.get().request, &message, head, outbox),
            Err(Trouble::Failed(error)) if !self.is_of_input(py, &error) => Err(error),
            // The message has no key that this code could read.
            Err(_) => Ok(()),
        })
    }

    fn on_query(
        &mut self,
        head: &Head<'_>,
        request: &[u8],
        is_tried: bool,
        outbox: &mut Outbox,
    ) -> Result<(), Trouble<PyErr>> {
        self.timed(head, |machines| machines.answer(head, request, is_tried, outbox))
    }

    fn keep(&mut self) -> PyResult<Self::Kept> {
        let timers = self.clock.get().with(|timers| timers.clone());
        Python::attach(|py| Ok((self.runner.bind(py).call_method0("keep")?.unbind(), timers)))
    }

    fn finish(&mut self, (kept, timers): Self::Kept, outcome: Result<(), Trouble<PyErr>>) -> PyResult<bool> {
        Python::attach(|py| {
            let runner = self.runner.bind(py);
            match outcome {
                Ok(()) => {
                    runner.call_method1("put_back", (py.None(),))?;
                    return Ok(true);
                }
                Err(Trouble::Failed(error)) if !self.is_of_input(py, &error) => return Err(error),
                Err(_) => {}
            }
            runner.call_method1("put_back", (kept,))?;
            self.clock.get().with(|known| *known = timers);
            self.routes = Routes::read(runner)?;
            Ok(false)
        })
    }

    fn digest(&mut self, epoch: u32, last_output: u64, epochs: &[Epoch]) -> PyResult<u64> {
        Python::attach(|py| {
            // The method `snapshot` of a state machine may compute.
            set_exact(py, epochs.iter().any(|it| it.number == epoch && it.rules >= Rules::Exact))?;
            let waiting = PyList::empty(py);
            for it in epochs.iter().filter(|epoch| epoch.waiting() > 0) {
                let records = records(py, &it.records, it.head)?;
                waiting.append((it.number, it.dropped + it.head as u64, records, it.end_at))?;
            }
            let digest = self.runner.bind(py).call_method1("digest", (epoch, last_output, waiting));
            set_exact(py, false)?;
            digest?.extract()
        })
    }

    fn is_doubtful(&self, position: u64) -> bool {
        let ask = |py: Python<'_>| self.runner.bind(py).call_method1("is_doubtful", (position,))?.extract();
        Python::attach(ask).unwrap_or(false)
    }

    fn panicked(&mut self, panic: Box<dyn std::any::Any + Send>) -> PyErr {
        std::panic::resume_unwind(panic)
    }
}
