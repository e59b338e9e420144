//! Calls against a scripted node that does not filter.
//!
//! In the seeded test, acknowledgements and frames arrive in any order, and connections break. Two services answer late, with any number of outputs, also
//! for another session. The node may have forgotten the positions of repeated messages. Each call must get exactly the answers and the end that follow from its outputs.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use proptest::prelude::*;
use sequencer_protocol::{Content, EndReason, FROM_END, Filter, Positions, Tell};
use sequencer_wire::{
    FrameFields, FrameKind, NewTerm, NodeId, Position, Term, encode_frame, encode_new_term, frame_bytes,
};

use super::bench::{Asked, Bench, batch, record, refused};
use super::world::Told;
use crate::calls::{CallEnd, Calls, Expected};
use crate::event::{Event, Purpose};
use crate::session::Opening;

pub(super) const SESSION: u32 = 5;
pub(super) const ACCEPTED: u16 = 20;
pub(super) const OTHER: u16 = 21;
const TERM: Term = Term(1);

/// A message: its service, and the schemas of the outputs that it causes there.
type Plan = (u32, Vec<u16>);

/// Cause, schema and payload of an output.
type Unsent = (u64, u16, u8);

/// The client, its node and the services.
pub(super) struct Stage {
    pub(super) bench: Bench,
    pub(super) log: Vec<u8>,
    /// Start of each frame, and the end of the log.
    pub(super) bounds: Vec<u64>,
    epoch: u32,
    pub(super) plans: Vec<Plan>,
    pub(super) positions: Vec<u64>,
    /// Numbers whose acknowledgements are on their way.
    unacknowledged: VecDeque<u64>,
    /// The node acknowledges the messages up to this number without their positions.
    forgotten: u64,
    /// Number of positions that the node remembers from before an opening.
    pub(super) remembered: u64,
    /// Start of the log, and the end of what the client has ever got.
    trimmed: u64,
    delivered: u64,
    /// Tag and position.
    pub(super) subscription: Option<(u32, u64)>,
    /// By service: the outputs that are not in the log yet, and the number of the others.
    pub(super) services: BTreeMap<u32, (VecDeque<Unsent>, u64)>,
}

impl Stage {
    pub(super) fn new() -> Self {
        Self::on(Bench::open())
    }

    pub(super) fn on(bench: Bench) -> Self {
        let mut log = vec![0; 72];
        let first = NewTerm { term: TERM, previous: Term::NONE, leader: NodeId(1) };
        encode_new_term(&mut log, Position(0), first, 5).expect("it fits");
        Self {
            bench,
            log,
            bounds: vec![0, 72],
            epoch: 1,
            plans: Vec::new(),
            positions: Vec::new(),
            unacknowledged: VecDeque::new(),
            forgotten: 0,
            remembered: u64::MAX,
            trimmed: 0,
            delivered: 0,
            subscription: None,
            services: BTreeMap::new(),
        }
    }

    pub(super) fn call(&mut self, plan: Plan, takes_first: bool, timeout: Option<Duration>) -> Option<u64> {
        let expected = Expected {
            service: plan.0,
            through: Vec::new(),
            schemas: vec![ACCEPTED],
            takes_first,
            is_early: false,
            timeout,
        };
        let number = self.bench.engine.call(&record(), false, expected, self.bench.now_ns).ok()?;
        self.plans.push(plan);
        Some(number)
    }

    fn append(&mut self, kind: FrameKind, source: (u32, u64), cause: u64, schema_id: u16, byte: u8) -> u64 {
        let at = self.log.len();
        self.log.resize(at + frame_bytes(8), 0);
        let fields = FrameFields {
            kind,
            flags: 0,
            source_id: source.0,
            source_sequence: source.1,
            timestamp_ns: 5,
            cause: Position(cause),
            schema_id,
            schema_version: 0,
            epoch: 1,
        };
        encode_frame(&mut self.log[at..], Position(at as u64), TERM, &fields, &[byte; 8]).expect("it fits");
        self.bounds.push(self.log.len() as u64);
        at as u64
    }

    pub(super) fn admit(&mut self, session: u32, (service, schemas): &Plan) -> u64 {
        let at = self.append(FrameKind::Message, (session, 1), 0, 1, 0);
        let outputs = (0..).zip(schemas).map(|(index, schema)| (at, *schema, index));
        self.services.entry(*service).or_default().0.extend(outputs);
        at
    }

    /// Appends the next output of a service, if it has one.
    pub(super) fn emit(&mut self, service: u32) -> bool {
        let (outputs, k) = self.services.entry(service).or_default();
        let Some((cause, schema, byte)) = outputs.pop_front() else { return false };
        *k += 1;
        let source = (service, *k);
        self.append(FrameKind::Output, source, cause, schema, byte);
        true
    }

    /// Appends the progress of a service that has applied the whole log; its outputs may still be on their way.
    pub(super) fn progress(&mut self, service: u32) {
        let (outputs, k) = self.services.entry(service).or_default();
        let source = (service, *k + outputs.len() as u64);
        self.append(FrameKind::Progress, source, self.log.len() as u64, 0, 0);
    }

    /// Lets the node process the client's requests, and returns them.
    pub(super) fn turn(&mut self) -> Vec<Asked> {
        let asked = self.bench.say();
        for (tag, request) in (self.bench.last_tag + 1 - asked.len() as u32..).zip(&asked) {
            match *request {
                Asked::Open { .. } => {
                    self.epoch += 1;
                    self.bench.last_tag = tag;
                    let last = self.positions.len() as u64;
                    self.forgotten = last.saturating_sub(self.remembered);
                    let at = self.append(FrameKind::SessionOpen, (SESSION, 0), 0, 0, 0);
                    self.bench.opened_at(self.epoch, last, at);
                }
                Asked::Batch { first, count, .. } => {
                    for number in first..first + u64::from(count) {
                        if number > self.positions.len() as u64 {
                            let at = self.admit(SESSION, &self.plans[number as usize - 1].clone());
                            self.positions.push(at);
                        }
                        self.unacknowledged.push_back(number);
                    }
                }
                Asked::Subscribe { from } => {
                    self.subscription =
                        Some((tag, if from == FROM_END.0 { self.log.len() as u64 } else { from }));
                }
                Asked::Unsubscribe => self.subscription = None,
                _ => {}
            }
        }
        asked
    }

    pub(super) fn acknowledge(&mut self) -> bool {
        let Some(number) = self.unacknowledged.pop_front() else { return false };
        let position = if number > self.forgotten { self.positions[number as usize - 1] } else { 0 };
        self.bench.admitted(self.epoch, number, &[position]).expect("it was sent");
        true
    }

    pub(super) fn deliver(&mut self, count: usize) {
        let Some((tag, from)) = self.subscription else { return };
        if from < self.trimmed {
            self.end_subscription(EndReason::Trimmed, self.trimmed);
            return self.bench.pass(20);
        }
        let first = self.bounds.binary_search(&from).expect("a frame begins there");
        let end = self.bounds[(first + count).min(self.bounds.len() - 1)];
        let (commit, frames) = (Position(self.log.len() as u64), &self.log[from as usize..end as usize]);
        let previous = if from == 0 { Term::NONE } else { TERM };
        let tell = Tell::Frames { from: Position(from), previous, commit, frames };
        self.bench.hear(Purpose::Leader, tag, &tell).expect("good frames");
        (self.subscription, self.delivered) = (Some((tag, end)), self.delivered.max(end));
    }

    pub(super) fn reconnect(&mut self) {
        self.bench.cut(Purpose::Leader);
        self.unacknowledged.clear();
        self.subscription = None;
        self.bench.pass(2000);
        self.bench.connect(Purpose::Leader);
        self.bench.leader(1, 1, "", true);
        self.turn();
    }

    /// Delivers everything that is in the log.
    pub(super) fn settle(&mut self) {
        for _ in 0..6 {
            self.turn();
            self.deliver(0);
            while self.acknowledge() {}
            self.deliver(self.bounds.len());
        }
    }

    pub(super) fn outcomes(&mut self) -> Vec<Told> {
        let is_of_call = |told: &Told| matches!(told, Told::CallAnswered { .. } | Told::CallEnded { .. });
        self.bench.take().into_iter().filter(is_of_call).collect()
    }

    pub(super) fn end_subscription(&mut self, reason: EndReason, position: u64) {
        let (tag, _) = self.subscription.take().expect("the client has subscribed");
        let tell = Tell::Ended { reason, position: Position(position) };
        self.bench.hear(Purpose::Leader, tag, &tell).expect("it makes sense");
    }
}

pub(super) fn answered(number: u64, byte: u8, is_last: bool) -> Told {
    Told::CallAnswered { number, payload: vec![byte; 8], is_last }
}

pub(super) fn ended(number: u64, position: Option<u64>, why: CallEnd) -> Told {
    Told::CallEnded { number, position, why }
}

#[derive(Debug, Clone)]
enum Step {
    Call(Plan, bool),
    Publish,
    Foreign(Plan),
    Turn,
    Acknowledge,
    Deliver(usize),
    Emit(u32),
    Progress(u32),
    Reconnect,
    /// Lets the client catch up, and trims all that it has read.
    Trim,
}

fn step() -> impl Strategy<Value = Step> {
    let plan = || (7..9u32, prop::collection::vec(prop::sample::select(vec![ACCEPTED, OTHER, 0]), 0..4));
    prop_oneof![
        4 => (plan(), any::<bool>()).prop_map(|(plan, takes_first)| Step::Call(plan, takes_first)),
        1 => Just(Step::Publish),
        1 => plan().prop_map(Step::Foreign),
        6 => Just(Step::Turn),
        4 => Just(Step::Acknowledge),
        6 => (0..6usize).prop_map(Step::Deliver),
        8 => (7..9u32).prop_map(Step::Emit),
        2 => (7..9u32).prop_map(Step::Progress),
        2 => Just(Step::Reconnect),
        1 => Just(Step::Trim),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 1000, ..ProptestConfig::default() })]

    #[test]
    fn each_call_gets_its_own_answers_once(
        steps in prop::collection::vec(step(), 1..120),
        remembered in prop::sample::select(vec![0, 1, 2, u64::MAX]),
    ) {
        let (mut stage, mut takes_first) = (Stage::new(), Vec::new());
        stage.remembered = remembered;
        for step in steps {
            match step {
                Step::Call(plan, is_first) => takes_first.extend(stage.call(plan, is_first, None).map(|_| Some(is_first))),
                Step::Publish => {
                    if stage.bench.engine.publish(&record(), 0).is_ok() {
                        stage.plans.push((7, vec![ACCEPTED]));
                        takes_first.push(None);
                    }
                }
                Step::Foreign(plan) => drop(stage.admit(SESSION + 1, &plan)),
                Step::Turn => drop(stage.turn()),
                Step::Acknowledge => drop(stage.acknowledge()),
                Step::Deliver(count) => stage.deliver(count),
                Step::Emit(service) => drop(stage.emit(service)),
                Step::Progress(service) => stage.progress(service),
                Step::Reconnect => stage.reconnect(),
                Step::Trim => {
                    stage.settle();
                    stage.trimmed = stage.delivered;
                }
            }
        }
        stage.settle();
        for service in 7..9 {
            stage.admit(SESSION + 1, &(service, vec![ACCEPTED]));
            while stage.emit(service) {}
        }
        stage.settle();
        let mut found = stage.outcomes();
        found.sort_by_key(|told| match told {
            Told::CallAnswered { number, .. } | Told::CallEnded { number, .. } => *number,
            _ => 0,
        });
        let mut expected = Vec::new();
        'calls: for (index, (_, schemas)) in stage.plans.iter().enumerate() {
            let (number, Some(takes_first)) = (index as u64 + 1, takes_first[index]) else { continue };
            for (byte, schema) in (0..).zip(schemas).filter(|(_, schema)| **schema != OTHER) {
                let is_last = *schema == ACCEPTED && takes_first;
                expected.push(answered(number, byte, is_last));
                if is_last {
                    continue 'calls;
                }
            }
            let why = CallEnd::Passed { last_schema: schemas.iter().copied().rfind(|schema| *schema != 0) };
            expected.push(ended(number, Some(stage.positions[index]), why));
        }
        prop_assert_eq!(found, expected);
    }
}

#[test]
fn steady_calls_share_one_subscription_which_ends_later() {
    let mut stage = Stage::new();
    for number in 1..4 {
        stage.call((7, vec![ACCEPTED]), true, None);
        let asked = stage.turn();
        assert_eq!(asked.len(), if number == 1 { 2 } else { 1 }, "{asked:?}");
        stage.deliver(0);
        stage.acknowledge();
        stage.emit(7);
        stage.deliver(2);
        assert_eq!(stage.outcomes(), [answered(number, 0, true)]);
    }
    stage.turn();
    stage.bench.pass(4999);
    assert!(!stage.turn().contains(&Asked::Unsubscribe));
    stage.bench.pass(1);
    stage.turn();
    stage.turn();
    assert_eq!(stage.subscription, None);
}

#[test]
fn progress_ends_a_call_only_behind_its_outputs() {
    let mut stage = Stage::new();
    stage.call((7, vec![OTHER, OTHER]), true, None);
    stage.settle();
    for _ in 0..2 {
        stage.progress(7);
        stage.settle();
        assert_eq!(stage.outcomes(), []);
        stage.emit(7);
    }
    stage.progress(7);
    stage.settle();
    assert_eq!(stage.outcomes(), [ended(1, Some(72), CallEnd::Passed { last_schema: Some(OTHER) })]);
}

#[test]
fn a_call_ends_at_its_timeout_also_without_a_leader() {
    let mut stage = Stage::new();
    stage.call((7, vec![]), true, Some(Duration::from_millis(100)));
    stage.settle();
    stage.bench.cut(Purpose::Leader);
    stage.call((7, vec![]), true, Some(Duration::from_millis(50)));
    stage.call((7, vec![]), true, Some(Duration::MAX));
    for (number, position) in [(2, None), (1, Some(72))] {
        stage.bench.pass(49);
        stage.turn();
        assert_eq!(stage.outcomes(), []);
        stage.bench.pass(1);
        stage.turn();
        assert_eq!(stage.outcomes(), [ended(number, position, CallEnd::TimedOut)]);
    }
}

#[test]
fn a_call_ends_with_its_message_or_its_session() {
    let mut stage = Stage::new();
    stage.call((7, vec![]), true, None);
    stage.call((7, vec![]), true, None);
    stage.call((7, vec![]), true, None);
    assert_eq!(stage.turn().last(), Some(&batch(1, 1, 3)));
    let tag = stage.bench.last_tag;
    stage.bench.admitted(1, 1, &[72, 0]).expect("they were sent");
    assert_eq!(stage.outcomes(), [ended(2, None, CallEnd::PositionUnknown)]);
    stage.bench.refuse(tag, "unknown_schema", Some(3));
    stage.bench.say();
    assert_eq!(stage.bench.take(), [refused(3, 1, "unknown_schema"), ended(3, None, CallEnd::Dropped)]);
    stage.bench.leader(2, 1, "", true);
    stage.bench.say();
    stage.bench.opened(9, 2);
    stage.bench.say();
    assert_eq!(
        stage.bench.take(),
        [Told::Fenced { first: 4, count: 0 }, ended(1, Some(72), CallEnd::Dropped)]
    );
}

#[test]
fn a_call_outlasts_the_trim_of_what_the_client_has_read() {
    let mut stage = Stage::new();
    stage.call((7, vec![ACCEPTED, ACCEPTED]), false, None);
    stage.call((8, vec![ACCEPTED]), true, None);
    stage.settle();
    stage.emit(7);
    stage.settle();
    assert_eq!(stage.outcomes(), [answered(1, 0, false)]);
    let start = stage.log.len() as u64;
    stage.reconnect();
    stage.turn();
    stage.end_subscription(EndReason::Trimmed, start);
    stage.emit(7);
    stage.emit(8);
    stage.progress(7);
    stage.bench.pass(20);
    stage.turn();
    assert_eq!(stage.subscription.map(|(_, from)| from), Some(start));
    stage.settle();
    let passed = ended(1, Some(72), CallEnd::Passed { last_schema: Some(ACCEPTED) });
    assert_eq!(stage.outcomes(), [answered(1, 1, false), answered(2, 0, true), passed]);
}

#[test]
fn a_trim_of_unread_frames_ends_only_the_calls_in_front_of_it() {
    let mut stage = Stage::new();
    stage.call((7, vec![]), true, None);
    stage.call((8, vec![ACCEPTED]), true, None);
    stage.turn();
    while stage.acknowledge() {}
    stage.reconnect();
    stage.turn();
    stage.end_subscription(EndReason::Trimmed, stage.positions[1]);
    assert_eq!(stage.outcomes(), [ended(1, Some(72), CallEnd::Unreadable(EndReason::Trimmed))]);
    stage.emit(8);
    stage.bench.pass(20);
    stage.settle();
    assert_eq!(stage.outcomes(), [answered(2, 0, true)]);
}

#[test]
fn an_early_answer_ends_only_a_call_that_has_asked_for_it() {
    let (mut calls, mut told) = (Calls::default(), Vec::new());
    for (number, (is_early, takes_first)) in (1..).zip([(false, true), (true, false), (true, true)]) {
        calls.push(
            number,
            Expected {
                service: 7,
                through: Vec::new(),
                schemas: vec![ACCEPTED],
                takes_first,
                is_early,
                timeout: None,
            },
            0,
        );
        assert_eq!(matches!(calls.filter(SESSION), Filter::SessionEarly(SESSION)), is_early);
    }
    calls.on_subscribed(Some(Position(8)), Opening::default(), 1);
    let positions = [8u64, 16, 24].map(u64::to_le_bytes).concat();
    calls.observe(
        Event::Admitted { first: 1, sequence: 1, positions: Positions::new(&positions) },
        0,
        &mut |_| {},
    );
    for cause in [8, 16, 24].map(Position) {
        for (byte, schema_id) in (0..).zip([OTHER, ACCEPTED, ACCEPTED]) {
            let content = Content { schema_id, schema_version: 1, payload: &[byte; 8] };
            let early = Event::Early { service: 7, cause, origin: cause, content };
            calls.observe(early, 0, &mut |event| told.push(Told::of(&event)));
        }
    }
    assert_eq!(told, [answered(3, 1, true)]);
}
