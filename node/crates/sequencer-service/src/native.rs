//! Runs a state machine in Rust for the engine.

use xxhash_rust::xxh3::xxh3_64;

use crate::context::{Context, Means, Moment, NO_SOURCE};
use crate::epochs::{Epoch, NOWHERE};
use crate::failure::{BadInputReason, Failure};
use crate::frame_header::Head;
use crate::ids::Ids;
use crate::machine::{Handled, Message, StateMachine};
use crate::outbox::Outbox;
use crate::program::{Program, Trouble};
use crate::random::Random;
use crate::snapshot::put_timers;
use crate::timers::{Timer, Timers};

/// Failure of a state machine's method.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// Name of the method.
    pub step: &'static str,
    /// Error of the method.
    pub why: String,
}

/// State machine in Rust, with its timers and random numbers.
pub struct Native<M> {
    pub(crate) machine: M,
    pub(crate) means: Means,
    /// Name of the running method, for the report of a panic.
    step: &'static str,
    /// Reusable buffer for answers and digests.
    scratch: Vec<u8>,
}

impl<M: StateMachine> Native<M> {
    pub(crate) fn new(service: u32) -> Self {
        let random = Random::of(service, M::NAME);
        let means = Means { timers: Timers::new(Vec::new(), 1), random, ids: Ids::default() };
        Self { machine: M::new(), means, step: "", scratch: Vec::new() }
    }

    fn context<'a>(&'a mut self, moment: Moment, outbox: &'a mut Outbox) -> (&'a mut M, Context<'a>) {
        (&mut self.machine, Context { moment, outbox, means: &mut self.means })
    }

    /// Decodes a payload.
    fn decode<'a>(
        &mut self,
        head: &Head<'a>,
        handled: Handled,
        payload: &'a [u8],
        is_query: bool,
    ) -> Result<M::Input<'a>, Trouble<Fault>> {
        self.step = "decode";
        let schema = head.schema;
        let newest = handled.schema.version;
        if !(handled.oldest..=newest).contains(&schema.version) {
            let is_new = schema.version > newest;
            let reason = if is_new { BadInputReason::TooNew } else { BadInputReason::NoUpcaster };
            let detail = format!("version {}; this service supports version {newest}", schema.version);
            return Err(Trouble::BadInput(reason, detail));
        }
        M::decode(&Message { schema, payload, is_query })
            .map_err(|error| Trouble::BadInput(BadInputReason::Undecodable, error.0))
    }
}

fn failed(step: &'static str) -> impl Fn(Failure) -> Fault {
    move |failure| Fault { step, why: failure.to_string() }
}

impl<M: StateMachine> Program for Native<M> {
    type Fault = Fault;
    type Kept = (Vec<u8>, Timers, Random);

    #[inline]
    fn due_ns(&self) -> u64 {
        self.means.timers.due_ns
    }

    fn next_timer(&self) -> u64 {
        self.means.timers.next_number
    }

    fn take_due(&mut self, time_ns: u64, barrier: u64) -> Option<Timer> {
        self.means.timers.take_due(time_ns, barrier)
    }

    fn ids(&self) -> Ids {
        self.means.ids
    }

    fn set_ids(&mut self, ids: Ids) {
        self.means.ids = ids;
    }

    fn on_timer(&mut self, timer: &Timer, at: u64, time_ns: u64, outbox: &mut Outbox) -> Result<(), Fault> {
        self.step = "on_timer";
        let moment = Moment { position: at, time_ns, source: NO_SOURCE };
        let (machine, mut ctx) = self.context(moment, outbox);
        machine.on_timer(timer, &mut ctx).map_err(failed("on_timer"))
    }

    #[inline]
    fn on_message(&mut self, head: &Head<'_>, place: u16, outbox: &mut Outbox) -> Result<(), Trouble<Fault>> {
        let input = self.decode(head, M::HANDLES[usize::from(place)], head.payload, false)?;
        let moment = head.moment();
        self.step = "validate";
        if let Err(rejection) = self.machine.validate(&input, &moment) {
            outbox.push(rejection.schema, moment.position, &rejection.payload);
            return Ok(());
        }
        self.step = "handle";
        let (machine, mut ctx) = self.context(moment, outbox);
        machine.handle(input, &mut ctx).map_err(failed("handle")).map_err(Trouble::Failed)
    }

    fn on_query(
        &mut self,
        head: &Head<'_>,
        request: &[u8],
        _is_tried: bool,
        outbox: &mut Outbox,
    ) -> Result<(), Trouble<Fault>> {
        let Some(answered) = M::ANSWERS.iter().find(|answered| answered.schema.id == head.schema.id) else {
            let detail = "no state machine of the service answers this schema".to_owned();
            return Err(Trouble::BadInput(BadInputReason::NoAnswer, detail));
        };
        let query = self.decode(head, *answered, request, true)?;
        let moment = head.moment();
        self.step = "answer";
        let mut payload = std::mem::take(&mut self.scratch);
        payload.clear();
        let answer = self.machine.answer(query, &moment, &mut payload);
        if let Ok(schema) = answer {
            outbox.push(schema, moment.position, &payload);
        }
        self.scratch = payload;
        answer.map(|_| ()).map_err(failed("answer")).map_err(Trouble::Failed)
    }

    fn keep(&mut self) -> Result<Self::Kept, Fault> {
        let mut state = Vec::new();
        self.machine.save(&mut state);
        Ok((state, self.means.timers.clone(), self.means.random.clone()))
    }

    fn finish(&mut self, kept: Self::Kept, outcome: Result<(), Trouble<Fault>>) -> Result<bool, Fault> {
        if outcome.is_ok() {
            return Ok(true);
        }
        let (state, timers, random) = kept;
        self.machine = M::load(&state).map_err(|bad| Fault { step: "load", why: bad.0 })?;
        (self.means.timers, self.means.random) = (timers, random);
        Ok(false)
    }

    fn digest(&mut self, epoch: u32, last_output: u64, epochs: &[Epoch]) -> Result<u64, Fault> {
        let mut whole = std::mem::take(&mut self.scratch);
        whole.clear();
        self.machine.save(&mut whole);
        put_timers(&mut whole, &self.means.timers);
        whole.extend(self.means.random.state.to_le_bytes());
        whole.extend(epoch.to_le_bytes());
        whole.extend(last_output.to_le_bytes());
        for waiting in epochs.iter().filter(|epoch| epoch.waiting() > 0) {
            whole.extend(waiting.number.to_le_bytes());
            whole.extend((waiting.dropped + waiting.head as u64).to_le_bytes());
            whole.extend(waiting.end_at.unwrap_or(NOWHERE).to_le_bytes());
            whole.extend_from_slice(waiting.records.records(waiting.head..waiting.records.len()));
        }
        let digest = xxh3_64(&whole);
        self.scratch = whole;
        Ok(digest)
    }

    fn panicked(&mut self, panic: Box<dyn std::any::Any + Send>) -> Fault {
        Fault { step: self.step, why: said(&*panic) }
    }
}

/// Returns the message of a panic.
pub(crate) fn said(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    format!("panic: {}", text.unwrap_or_else(|| "no message".to_owned()))
}
