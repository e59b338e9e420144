//! Property tests of the kernel's rules on random logs: its state depends only on the log.
//!
//! Input: messages, ticks, promotions, cancellations, rollbacks, divergence reports, skips, and the outputs of the service itself, as a leader would admit
//! them. One kernel reads the log in a single part. Another one reads it in random batches, and is saved and restored at random positions. Checked: snapshots
//! and digests, the positions of stops, the order of outputs, and that a wrong output in the log is reported.

#[path = "rules/examples.rs"]
mod examples;

use std::collections::BTreeSet;

use proptest::prelude::*;
use sequencer_service::{
    ApplyError, BadState, Context, Failure, Handled, Kernel, KernelSettings, Message, Moment, Rejection,
    Schema, StateMachine, Timer, Unanswered, Undecodable,
};
use sequencer_wire::{FrameFields, FrameKind, Position, Term, encode_frame, frame_bytes};

const SERVICE: u32 = 9;
const NUMBER: Schema = Schema { id: 1, version: 2 };
const TOLD: Schema = Schema { id: 2, version: 1 };
const REFUSED: Schema = Schema { id: 3, version: 1 };
const ASKED: Schema = Schema { id: 4, version: 1 };

/// State machine that adds numbers. Depending on the number, it also emits outputs, draws random numbers, sets timers, rejects the message, or fails.
#[derive(Debug, PartialEq)]
struct Adder {
    total: u64,
}

impl StateMachine for Adder {
    const NAME: &'static str = "Adder";
    const HANDLES: &'static [Handled] = &[Handled { schema: NUMBER, oldest: 1 }];
    const ANSWERS: &'static [Handled] = &[Handled::only(ASKED)];
    type Input<'a> = u64;

    fn new() -> Self {
        Self { total: 0 }
    }

    fn decode<'a>(message: &Message<'a>) -> Result<u64, Undecodable> {
        let bytes = message.payload.try_into().map_err(|_| Undecodable("a number has 8 bytes".to_owned()))?;
        Ok(u64::from_le_bytes(bytes))
    }

    fn validate(&self, number: &u64, _: &Moment) -> Result<(), Rejection> {
        let refused = Rejection { schema: REFUSED, payload: b"thirteen".to_vec() };
        if number.is_multiple_of(13) { Err(refused) } else { Ok(()) }
    }

    fn handle(&mut self, number: u64, ctx: &mut Context<'_>) -> Result<(), Failure> {
        self.total += number;
        for _ in 0..number % 3 {
            let drawn = ctx.random().below(1000);
            let id = ctx.new_id()?;
            ctx.emit_with(TOLD, |bytes| {
                bytes.extend([self.total, drawn, id].map(u64::to_le_bytes).as_flattened())
            });
        }
        if number.is_multiple_of(5) {
            let timer = ctx.schedule(1, ctx.time_ns() + number % 7, &number.to_le_bytes());
            if number.is_multiple_of(10) && !ctx.cancel(timer) {
                return Err(Failure::new("the timer is gone"));
            }
        }
        assert!(!number.is_multiple_of(17), "{MEANT}");
        if number.is_multiple_of(11) { Err(Failure::new("a number that fails")) } else { Ok(()) }
    }

    fn answer(&self, number: u64, moment: &Moment, payload: &mut Vec<u8>) -> Result<Schema, Failure> {
        assert!(!number.is_multiple_of(17), "{MEANT}");
        if number.is_multiple_of(11) {
            return Err(Failure::new("a number that fails"));
        }
        payload.extend([self.total * number, moment.position].map(u64::to_le_bytes).as_flattened());
        Ok(TOLD)
    }

    fn on_timer(&mut self, timer: &Timer, ctx: &mut Context<'_>) -> Result<(), Failure> {
        ctx.emit(TOLD, &timer.payload);
        Ok(())
    }

    fn save(&self, into: &mut Vec<u8>) {
        into.extend(self.total.to_le_bytes());
    }

    fn load(state: &[u8]) -> Result<Self, BadState> {
        let bytes = state.try_into().map_err(|_| BadState("a total has 8 bytes".to_owned()))?;
        Ok(Self { total: u64::from_le_bytes(bytes) })
    }
}

/// Message of the panics that the tests expect.
const MEANT: &str = "a number that nobody can add";

/// Suppresses the output of expected panics: thousands of them would hide an unexpected one.
fn hush() {
    static ONCE: std::sync::Once = std::sync::Once::new();
    ONCE.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            let said = info.payload().downcast_ref::<&str>().copied();
            if said.or_else(|| info.payload().downcast_ref::<String>().map(String::as_str)) != Some(MEANT) {
                before(info);
            }
        }));
    });
}

/// Log under construction.
#[derive(Clone, Default)]
struct Log {
    bytes: Vec<u8>,
    ends: Vec<usize>,
    time_ns: u64,
    /// Epoch and output sequence of the last admitted output or end.
    last: (u32, u64),
}

impl Log {
    fn end(&self) -> u64 {
        self.bytes.len() as u64
    }

    #[expect(clippy::too_many_arguments, reason = "one for each field")]
    fn add(
        &mut self,
        kind: FrameKind,
        source_id: u32,
        epoch: u32,
        schema: Schema,
        cause: u64,
        sequence: u64,
        payload: &[u8],
    ) {
        let start = self.bytes.len();
        self.bytes.resize(start + frame_bytes(payload.len()), 0);
        let fields = FrameFields {
            kind,
            flags: 0,
            source_id,
            source_sequence: sequence,
            timestamp_ns: self.time_ns,
            cause: Position(cause),
            schema_id: schema.id,
            schema_version: schema.version,
            epoch,
        };
        encode_frame(&mut self.bytes[start..], Position(start as u64), Term(1), &fields, payload)
            .expect("it fits");
        self.ends.push(self.bytes.len());
    }

    fn about(&mut self, kind: FrameKind, epoch: u32, cause: u64, words: &[u64]) {
        let payload: Vec<u8> = words.iter().flat_map(|word| word.to_le_bytes()).collect();
        self.add(kind, SERVICE, epoch, Schema { id: 0, version: 0 }, cause, 0, &payload);
    }

    /// Returns whether an output has not been admitted yet, and marks it as admitted.
    fn is_new(&mut self, epoch: u32, k: u64) -> bool {
        let is_new = (epoch, k) > self.last;
        self.last = self.last.max((epoch, k));
        is_new
    }

    fn number(&mut self, number: u64, version: u16) {
        self.add(FrameKind::Message, 77, 1, Schema { version, ..NUMBER }, 0, 0, &number.to_le_bytes());
    }
}

#[derive(Debug, Clone)]
enum Step {
    Number(u64, u16),
    Silence,
    Promote(u64, u64),
    Cancel,
    Rollback,
    /// Report of this replica, in the current epoch or in an earlier one.
    Report(u64, u32),
    Skip,
    /// The leader admits the pending outputs of the replicas.
    Admit,
}

fn steps() -> impl Strategy<Value = Vec<(Step, u64)>> {
    let step = prop_oneof![
        6 => (1u64..60, 0u16..4).prop_map(|(number, version)| Step::Number(number, version)),
        2 => Just(Step::Silence),
        1 => (1u64..4, 0u64..6).prop_map(|(version, ahead)| Step::Promote(version, ahead)),
        1 => Just(Step::Cancel),
        1 => Just(Step::Rollback),
        1 => (1u64..4, 0u32..2).prop_map(|(replica, back)| Step::Report(replica, back)),
        2 => Just(Step::Skip),
        3 => Just(Step::Admit),
    ];
    proptest::collection::vec((step, 0u64..5), 0..60)
}

/// Body of a registration, in words of 8 bytes: version 1, one replica must agree, and a name of 8 bytes.
const REGISTRATION: [u64; 5] = [1, 0, 0, 1 | 8 << 16, u64::from_le_bytes(*b"counting")];

fn settings(version: u64, skips: &BTreeSet<u64>) -> KernelSettings {
    KernelSettings { progress_bytes: 300, skips: skips.clone(), ..KernelSettings::new(SERVICE, version) }
}

/// Writes a log as the core would admit it. Outputs come from one replica of each version, which starts from an empty state each time.
fn write(steps: &[(Step, u64)]) -> (Log, BTreeSet<u64>) {
    let mut log = Log { time_ns: 1, ..Log::default() };
    hush();
    let (mut skips, mut failing) = (BTreeSet::new(), Vec::new());
    let (mut epoch, mut pending) = (1, (0, 0));
    log.number(1, 1);
    log.about(FrameKind::ServiceRegistration, 0, 0, &REGISTRATION);
    for (step, later_ns) in steps {
        log.time_ns += later_ns;
        let at = log.end();
        match step {
            Step::Number(number, version) => {
                if number.is_multiple_of(11) || number.is_multiple_of(17) {
                    failing.push(at);
                }
                log.number(*number, *version);
            }
            Step::Promote(version, ahead) if pending.0 < at => {
                epoch += 1;
                pending = (at + ahead * 24, epoch);
                log.about(FrameKind::Promote, epoch, 0, &[*version, pending.0]);
            }
            Step::Cancel if pending.0 > at => {
                log.about(FrameKind::Cancel, pending.1, 0, &[]);
                pending = (0, 0);
            }
            Step::Rollback if pending.0 < at && epoch > 1 => {
                epoch += 1;
                pending = (at, epoch);
                log.about(FrameKind::Rollback, epoch, 0, &[0]);
            }
            Step::Report(replica, back) => {
                log.about(FrameKind::DivergenceReport, epoch - back.min(&(epoch - 1)), at, &[*replica, 1, 2]);
            }
            Step::Skip if !failing.is_empty() => {
                let cause = failing.remove(0);
                skips.insert(cause);
                log.about(FrameKind::Skip, 0, cause, &[]);
            }
            Step::Admit => {
                for version in 1..4 {
                    admit(&mut log, version, &skips);
                }
            }
            _ => log.add(FrameKind::Tick, 0, 0, Schema { id: 0, version: 0 }, 0, 0, &[]),
        }
    }
    (log, skips)
}

/// Admits the pending outputs of a version, each output once. A replica that has stopped at a poison message does not know which of them the log already
/// contains after that message.
fn admit(log: &mut Log, version: u64, skips: &BTreeSet<u64>) {
    let mut kernel = Kernel::<Adder>::new(settings(version, skips));
    let _stopped = kernel.apply(&log.bytes, 0);
    let Some(batch) = kernel.outputs(150) else { return };
    let mut rest = batch.records;
    for k in batch.first_k..batch.first_k + batch.count as u64 {
        let (record, after) = sequencer_protocol::split_record(rest).expect("whole records");
        let schema = Schema { id: record.schema_id, version: record.schema_version };
        if log.is_new(batch.epoch, k) {
            log.add(FrameKind::Output, SERVICE, batch.epoch, schema, record.cause.0, k, record.payload);
        }
        rest = after;
    }
    if let Some(end_at) = batch.end_at {
        let k = batch.first_k + batch.count as u64;
        if log.is_new(batch.epoch, k) {
            log.add(FrameKind::OutputEnd, SERVICE, batch.epoch, Schema { id: 0, version: 0 }, end_at, k, &[]);
        }
    }
}

fn stopped_at<T>(outcome: Result<T, ApplyError>) -> Option<u64> {
    match outcome {
        Ok(_) => None,
        Err(ApplyError::Stopped(poison)) => Some(poison.position),
        Err(error) => panic!("{error}"),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn what_is_held_depends_on_the_log_alone(
        steps in steps(),
        version in 1u64..4,
        cuts in proptest::collection::vec((1usize..9, any::<bool>()), 1..40),
    ) {
        let (log, skips) = write(&steps);
        let mut whole = Kernel::<Adder>::new(settings(version, &skips));
        let expected = stopped_at(whole.apply(&log.bytes, 0));
        prop_assert_eq!(whole.divergence(), None);

        let mut kernel = Kernel::<Adder>::new(settings(version, &skips));
        let (mut frame, mut found) = (0, None);
        for (count, is_restored) in cuts.iter().cycle() {
            if frame == log.ends.len() {
                break;
            }
            let last = (frame + count).min(log.ends.len());
            let first_byte = if frame == 0 { 0 } else { log.ends[frame - 1] };
            found = stopped_at(kernel.apply(&log.bytes[first_byte..log.ends[last - 1]], first_byte as u64));
            if found.is_some() {
                break;
            }
            prop_assert_eq!(kernel.position(), log.ends[last - 1] as u64);
            if *is_restored {
                let snapshot = kernel.snapshot().expect("it has not stopped");
                kernel = Kernel::restore(&snapshot, settings(version, &skips)).expect("it wrote it");
            }
            frame = last;
        }
        prop_assert_eq!(found, expected);
        prop_assert_eq!(kernel.divergence(), None);
        prop_assert_eq!(kernel.machine() == whole.machine() || expected.is_some(), true);
        prop_assert_eq!(kernel.outbox_len() , whole.outbox_len());
        if expected.is_none() {
            prop_assert_eq!(kernel.measure(), whole.measure());
            // Frames without an effect on the service leave no trace in a snapshot.
            prop_assert_eq!(kernel.snapshot(), whole.snapshot());
        }
        kernel.rewind();
        whole.rewind();
        prop_assert_eq!(kernel.outputs(1 << 20), whole.outputs(1 << 20));
    }

    #[test]
    fn outputs_are_handed_out_once_and_in_order(steps in steps(), limits in proptest::collection::vec(1usize..400, 1..20)) {
        let (log, skips) = write(&steps);
        let mut kernel = Kernel::<Adder>::new(settings(1, &skips));
        let _stopped = kernel.apply(&log.bytes, 0);
        let waiting = kernel.unsent_len();
        let (mut next_k, mut taken) = (None, 0);
        for limit in limits.iter().cycle() {
            let Some(batch) = kernel.outputs(*limit) else { break };
            prop_assert!(next_k.is_none_or(|next_k| next_k == batch.first_k));
            prop_assert!(batch.count <= 1 || batch.records.len() + 32 * batch.count <= limit + 8 * batch.count);
            next_k = Some(batch.first_k + batch.count as u64);
            taken += batch.count + usize::from(batch.end_at.is_some());
            if batch.end_at.is_some() {
                break;
            }
        }
        prop_assert!(taken <= waiting);
        prop_assert_eq!(kernel.unsent_len(), waiting - taken);
        kernel.rewind();
        prop_assert_eq!(kernel.unsent_len(), waiting);
    }

    #[test]
    fn a_snapshot_that_was_changed_anywhere_is_refused(steps in steps(), place: prop::sample::Index, change in 1u8..) {
        let (log, skips) = write(&steps);
        let mut kernel = Kernel::<Adder>::new(settings(1, &skips));
        if kernel.apply(&log.bytes, 0).is_err() {
            return Ok(());
        }
        let mut snapshot = kernel.snapshot().expect("it has not stopped");
        let at = place.index(snapshot.len());
        // These four bytes are reserved.
        if (12..16).contains(&at) {
            return Ok(());
        }
        snapshot[at] ^= change;
        prop_assert!(Kernel::<Adder>::restore(&snapshot, settings(1, &skips)).is_err());
    }
}
