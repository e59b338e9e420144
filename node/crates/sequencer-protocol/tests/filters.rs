//! Both halves of filtered subscriptions, against a reference implementation.
//!
//! Input: seeded logs with chains of outputs and late answers; any batch boundaries; subscribers that stall, lag, reconnect, meet a node that does not filter,
//! or may read only some services; trims; and limits so small that the node forgets most causes. Checked: each subscriber gets exactly its filter applied to the
//! log, learns that a service has passed a position only if that is true and at last always, and is sent nothing that it may not read. There are no sockets.

#[path = "filters/callers.rs"]
mod callers;

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::{RngAlgorithm, TestRng};
use sequencer_protocol::{
    Ask, Dispatcher, DispatcherLimits, Filter, Match, Selector, Shows, Tell, decode_ask, decode_tell,
    encode_ask, peek_message,
};
use sequencer_wire::{
    Frame, FrameFields, FrameKind, Frames, NewTerm, NodeId, Position, Term, crc, encode_frame,
    encode_new_term, frame_bytes,
};

const TERM: Term = Term(1);
const SECOND_NS: u64 = 1_000_000_000;
/// The service that some identities may not read.
const SECRET_SERVICE: u32 = 2;
const SECRET: &[u8] = b"not for everybody";

struct Log {
    bytes: Vec<u8>,
    /// Positions of all frames but the first.
    starts: Vec<Position>,
    /// Last output sequence and cause of each service.
    services: BTreeMap<u32, (u64, Position)>,
}

impl Log {
    fn new() -> Self {
        let mut bytes = vec![0; 72];
        let first = NewTerm { term: TERM, previous: Term::NONE, leader: NodeId(1) };
        encode_new_term(&mut bytes, Position(0), first, 5).expect("it fits");
        Self { bytes, starts: Vec::new(), services: BTreeMap::new() }
    }

    fn end(&self) -> Position {
        Position(self.bytes.len() as u64)
    }

    fn between(&self, from: Position, to: Position) -> &[u8] {
        &self.bytes[from.0 as usize..to.0 as usize]
    }

    fn frames(&self, from: Position) -> impl Iterator<Item = Frame<'_>> {
        Frames::new(self.between(from, self.end()), from, TERM).map(|frame| frame.expect("the log is valid"))
    }

    fn append(
        &mut self,
        kind: FrameKind,
        source_id: u32,
        cause: Position,
        schema_id: u16,
        payload: &[u8],
    ) -> Position {
        let at = self.end();
        let mut source_sequence = 0;
        if matches!(kind, FrameKind::Output | FrameKind::Progress) {
            let (k, last_cause) = self.services.entry(source_id).or_default();
            *k += u64::from(kind == FrameKind::Output);
            (source_sequence, *last_cause) = (*k, cause);
        }
        let fields = FrameFields {
            kind,
            flags: 0,
            source_id,
            source_sequence,
            timestamp_ns: 5,
            cause,
            schema_id,
            schema_version: 1,
            epoch: 1,
        };
        self.bytes.resize(at.0 as usize + frame_bytes(payload.len()), 0);
        encode_frame(&mut self.bytes[at.0 as usize..], at, TERM, &fields, payload).expect("it fits");
        self.starts.push(at);
        at
    }

    /// Appends any frame. The causes of a service never fall, and may lag far behind.
    fn append_any(&mut self, rng: &mut TestRng) {
        let (source, schema) = (rng.random_range(1..=3), rng.random_range(0..4));
        let last = self.services.get(&source).map_or(Position(0), |(_, cause)| *cause);
        let cause = self
            .starts
            .get(self.starts.partition_point(|at| *at < last) + rng.random_range(0..4 * source as usize));
        let payload = if source == SECRET_SERVICE { SECRET } else { b"anything" };
        match (rng.random_range(0..12), cause) {
            (0..6, Some(&cause)) => self.append(FrameKind::Output, source, cause, schema, payload),
            (6, Some(&cause)) => self.append(FrameKind::Progress, source, cause, 0, &[0; 8]),
            (7, _) => self.append(FrameKind::Tick, 0, Position(0), 0, &[]),
            (8, _) => self.append(FrameKind::SequencedQuery, source, Position(0), schema, SECRET),
            // The cause of a message does not continue a chain.
            _ => self.append(FrameKind::Message, source, cause.copied().unwrap_or_default(), schema, SECRET),
        };
    }

    /// Any frame boundary in a range.
    fn boundary(&self, from: Position, to: Position, rng: &mut TestRng) -> Position {
        let (first, behind) =
            (self.starts.partition_point(|at| *at < from), self.starts.partition_point(|at| *at < to));
        self.starts.get(rng.random_range(first..=behind)).copied().unwrap_or(to)
    }
}

fn shows(fields: &FrameFields) -> bool {
    matches!(fields.kind, FrameKind::Output | FrameKind::Progress) && fields.source_id != SECRET_SERVICE
}

struct Subscriber {
    filter: Filter,
    is_limited: bool,
    selector: Selector,
    start: Position,
    position: Position,
    /// Its node does not filter.
    is_alone: bool,
    /// Position of the subscription and argument of each `forget_before`.
    forgotten: Vec<(Position, Position)>,
    /// Position and origin.
    got: Vec<(Position, Position)>,
    /// Cause and payload.
    early: Vec<(Position, Vec<u8>)>,
    passed: BTreeMap<u32, Position>,
    bytes: usize,
    messages: usize,
}

impl Subscriber {
    fn new(filter: Filter, is_limited: bool, start: Position) -> Self {
        let mut selector = Selector::new(filter.clone());
        selector.forget_before(start);
        let (forgotten, got, early, passed) = Default::default();
        Self {
            filter,
            is_limited,
            selector,
            start,
            position: start,
            is_alone: false,
            forgotten,
            got,
            early,
            passed,
            bytes: 0,
            messages: 0,
        }
    }

    fn connect(&self, slot: usize, node: &mut Dispatcher) {
        let mut bytes = Vec::new();
        encode_ask(&mut bytes, 1, &Ask::SubscribeFiltered(self.selector.request(Some(self.position))));
        let Ok((_, Ask::SubscribeFiltered(request))) = decode_ask(&bytes) else {
            panic!("the request is valid")
        };
        node.add(slot, 1, &request, self.is_limited.then(|| Box::new(shows) as Shows), |_| TERM);
    }

    fn receive(&mut self, slot: usize, node: &mut Dispatcher, log: &Log, now_ns: u64) {
        let mut bytes = Vec::new();
        node.flush(slot, log.end(), now_ns, &mut bytes);
        let Some(message) = peek_message(&bytes).expect("the size is valid") else { return };
        let Ok((_, Tell::Selected(selected))) = decode_tell(message) else { panic!("the message is valid") };
        assert_eq!((selected.from, message.len()), (self.position, bytes.len()));
        assert!(
            !self.is_limited || !bytes.windows(SECRET.len()).any(|it| it == SECRET),
            "a hidden frame was sent"
        );
        self.selector.take(&selected, |found, origin| match found {
            Match::Frame(frame) => {
                assert_eq!(frame.bytes, log.between(frame.at, frame.end()));
                self.got.push((frame.at, origin));
            }
            Match::Early(early) => self.early.push((early.cause, early.content.payload.to_vec())),
        });
        (self.position, self.bytes, self.messages) =
            (selected.end, self.bytes + bytes.len(), self.messages + 1);
        self.note_passed();
    }

    fn read_alone(&mut self, log: &Log, to: Position) {
        for frame in log.frames(self.position).take_while(|frame| frame.at < to) {
            self.got.extend(self.selector.take_frame(&frame).map(|origin| (frame.at, origin)));
        }
        self.position = to;
        self.note_passed();
    }

    fn note_passed(&mut self) {
        self.passed.extend(self.selector.passed());
        assert!(!self.is_limited || !self.passed.contains_key(&SECRET_SERVICE));
    }

    /// The reference implementation.
    fn expected(&self, log: &Log) -> Vec<(Position, Position)> {
        let (mut origins, mut expected) = (BTreeMap::new(), Vec::new());
        for Frame { at, fields, .. } in log.frames(self.start) {
            let is_published = matches!(fields.kind, FrameKind::Message | FrameKind::SequencedQuery);
            let is_output = fields.kind == FrameKind::Output;
            let may_read = !self.is_limited || shows(&fields);
            let is_wanted = |origin: &Position| {
                self.forgotten.iter().all(|(since, oldest)| at < *since || origin >= oldest)
            };
            match &self.filter {
                Filter::Schemas(ids)
                    if (is_published || is_output) && may_read && ids.contains(&fields.schema_id) =>
                {
                    expected.push((at, at))
                }
                Filter::Session(id) if is_published && fields.source_id == *id => {
                    origins.insert(at, at);
                }
                Filter::Session(_) if is_output && may_read => {
                    if let Some(origin) = origins.get(&fields.cause).copied().filter(is_wanted) {
                        origins.insert(at, origin);
                        expected.push((at, origin));
                    }
                }
                _ => {}
            }
        }
        expected
    }
}

/// Feeds the new frames to the group, and all frames that a subscriber lacks to it.
fn serve(node: &mut Dispatcher, log: &Log, slot: usize) {
    if let Some(at) = node.group_position() {
        node.feed_group(log.between(at, log.end()));
    }
    if let Some(at) = node.own_position(slot) {
        node.feed(slot, log.between(at, log.end())).expect("the log is valid");
        node.join(slot, log.end(), TERM);
    }
}

fn run(seed: u64) {
    let rng = &mut TestRng::from_seed(RngAlgorithm::ChaCha, seed.to_le_bytes().repeat(4).as_slice());
    let [group_runs, own_runs] = [(); 2].map(|()| [1, 5, 1000][rng.random_range(0..3)]);
    let limits =
        DispatcherLimits { group_runs, own_runs, unsent_bytes: [1, 300, 100_000][rng.random_range(0..3)] };
    let (mut log, mut node, mut subscribers) =
        (Log::new(), Dispatcher::new(limits), Vec::<Subscriber>::new());
    let (first, mut now_ns) = (log.end(), 0);
    for step in 0..300 {
        now_ns += rng.random_range(0..SECOND_NS / 20);
        (0..rng.random_range(0..4)).for_each(|_| log.append_any(rng));
        match node.group_position() {
            Some(_) if rng.random_ratio(1, 50) => node.dissolve_group(),
            Some(at) => node.feed_group(log.between(at, log.end())),
            None => {}
        }
        if step % 50 == 0 {
            let filter = match rng.random_range(0..4) {
                0 => Filter::Schemas((0..rng.random_range(1..4)).map(|_| rng.random_range(0..4)).collect()),
                session => Filter::Session(session),
            };
            subscribers.push(Subscriber::new(
                filter,
                rng.random_ratio(1, 4),
                log.boundary(first, log.end(), rng),
            ));
            subscribers[step / 50].connect(step / 50, &mut node);
        }
        for (slot, subscriber) in subscribers.iter_mut().enumerate() {
            match (rng.random_range(0..60), node.own_position(slot)) {
                (0, _) => {
                    subscriber.is_alone = !subscriber.is_limited && rng.random_ratio(1, 4);
                    if subscriber.is_alone { node.remove(slot) } else { subscriber.connect(slot, &mut node) }
                }
                (1, _) => {
                    let oldest = Position(rng.random_range(0..=subscriber.position.0 / 2));
                    subscriber.selector.forget_before(oldest);
                    subscriber.forgotten.push((subscriber.position, oldest));
                }
                (2..30, _) if subscriber.is_alone => {
                    subscriber.read_alone(&log, log.boundary(subscriber.position, log.end(), rng))
                }
                (2, Some(_)) => _ = node.skip_start(slot),
                (3..30, Some(at)) => {
                    node.feed(slot, log.between(at, log.boundary(at, log.end(), rng)))
                        .expect("the log is valid");
                    node.join(slot, log.end(), TERM);
                }
                _ => subscriber.receive(slot, &mut node, &log, now_ns),
            }
            for (service, passed) in &subscriber.passed {
                assert!(
                    *passed <= log.services[service].1,
                    "seed {seed}: service {service} has not passed {passed}"
                );
                let is_missing = |it: &Frame<'_>| {
                    it.fields.kind == FrameKind::Output
                        && it.fields.source_id == *service
                        && it.fields.cause < *passed
                };
                assert!(
                    step % 10 != 0 || !log.frames(subscriber.position).any(|it| is_missing(&it)),
                    "seed {seed}: an output follows"
                );
            }
        }
    }
    // Each service answers once more, and then reports that nothing else follows.
    for service in 1..=3 {
        log.append(FrameKind::Output, service, log.starts[log.starts.len() - 1], 0, &[]);
        log.append(FrameKind::Progress, service, log.end(), 0, &[0; 8]);
    }
    for (slot, subscriber) in subscribers.iter_mut().enumerate() {
        if subscriber.is_alone {
            subscriber.read_alone(&log, log.end());
        }
        for _ in 0..2000 {
            if subscriber.position < log.end() {
                now_ns += SECOND_NS;
                serve(&mut node, &log, slot);
                subscriber.receive(slot, &mut node, &log, now_ns);
            }
        }
        now_ns += SECOND_NS;
        serve(&mut node, &log, slot);
        subscriber.receive(slot, &mut node, &log, now_ns);
        assert_eq!(subscriber.position, log.end(), "seed {seed}, subscriber {slot}");
        assert_eq!(subscriber.got, subscriber.expected(&log), "seed {seed}, subscriber {slot}");
        if matches!(subscriber.filter, Filter::Session(_)) {
            assert_eq!(
                subscriber.passed.get(&1),
                Some(&log.services[&1].1),
                "seed {seed}, subscriber {slot}"
            );
        }
    }
}

#[test]
fn a_filtered_stream_is_the_filter_applied_to_the_log() {
    (0..150).for_each(run);
}
