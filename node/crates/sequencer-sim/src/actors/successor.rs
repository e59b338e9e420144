//! Versions of a service that continue the state of each other: replicas with the real engine of `sequencer-service`, and the operator that switches them.
//!
//! Each version computes other outputs from the same inputs. A replica has the code of its own version and of all before it. While another version answers, it
//! observes, and must compute the outputs in the log. Replicas crash, and restart from snapshots or from the registration. In some seeds the service is announced long
//! before it registers, with or without history.
//!
//! Checked: no replica differs from the log, and at the end the log holds exactly the outputs that [`check_versions`] computes: each one once, from the version
//! that answers its input.

use std::collections::BTreeSet;

use sequencer_core::{OutputEnd, Refusal};
use sequencer_service::{
    Engine, Epoch, Halt, Head, KernelSettings, NEVER_NS, Outbox, Place, Program, Schema, ServiceStart, Timer,
    Trouble,
};
use sequencer_storage::SplitMix64;
use sequencer_wire::bytes::{u16_at, u32_at, u64_at};
use sequencer_wire::{Body, Expectation, Frame, FrameKind, Frames, LogVersion, Position, Record, Text};

use super::{Actor, Asked, Control, Reply, Told, View, client};
use crate::checker::{Committed, Rules, Verdict};
use crate::profile::MS;

/// Id of the service.
const SERVICE: u32 = 40;
/// Number of versions; each has two replicas.
const VERSIONS: u64 = 3;
const RECORD_HEAD_BYTES: usize = 16;
/// Outputs may still be in flight if their causes lie at most this many bytes before the end of the log.
const IN_FLIGHT_BYTES: u64 = 3_000;
const NO_SCHEMA: Schema = Schema { id: 0, version: 0 };

fn returned(code: u64, runner: u64) -> u64 {
    LogVersion { code, runner }.number()
}

fn handled() -> Vec<u16> {
    client::schemas(0).into_iter().map(|schema| schema.id).collect()
}

/// State machine of one version.
#[derive(Debug, Clone, Copy)]
struct Code {
    version: u64,
    total: u64,
}

impl Code {
    /// Handles an input, and returns its outputs.
    fn handle(&mut self, payload: &[u8]) -> Vec<[u8; 16]> {
        let sum = payload.iter().fold(self.version, |sum, byte| sum.wrapping_mul(31) + u64::from(*byte));
        self.total = self.total.wrapping_mul(7).wrapping_add(sum);
        let output =
            |index: u64| (u128::from(self.total) << 64 | u128::from(self.version << 8 | index)).to_le_bytes();
        (0..self.total % 3).map(output).collect()
    }
}

impl Program for Code {
    type Fault = String;
    type Kept = Code;

    fn due_ns(&self) -> u64 {
        NEVER_NS
    }

    fn next_timer(&self) -> u64 {
        0
    }

    fn take_due(&mut self, _: u64, _: u64) -> Option<Timer> {
        None
    }

    fn ids(&self) -> sequencer_service::Ids {
        sequencer_service::Ids::default()
    }

    fn set_ids(&mut self, _: sequencer_service::Ids) {}

    fn on_timer(&mut self, _: &Timer, _: u64, _: u64, _: &mut Outbox) -> Result<(), String> {
        Ok(())
    }

    fn on_message(&mut self, head: &Head<'_>, _: u16, outbox: &mut Outbox) -> Result<(), Trouble<String>> {
        for output in self.handle(head.payload) {
            outbox.push(NO_SCHEMA, head.at, &output);
        }
        Ok(())
    }

    fn on_query(&mut self, _: &Head<'_>, _: &[u8], _: bool, _: &mut Outbox) -> Result<(), Trouble<String>> {
        Ok(())
    }

    fn keep(&mut self) -> Result<Code, String> {
        Ok(*self)
    }

    fn finish(&mut self, kept: Code, outcome: Result<(), Trouble<String>>) -> Result<bool, String> {
        if outcome.is_err() {
            *self = kept;
        }
        Ok(outcome.is_ok())
    }

    fn digest(&mut self, epoch: u32, last_output: u64, _: &[Epoch]) -> Result<u64, String> {
        Ok(self.total ^ u64::from(epoch) << 32 ^ last_output)
    }

    fn panicked(&mut self, panic: Box<dyn std::any::Any + Send>) -> String {
        std::panic::resume_unwind(panic)
    }
}

/// Snapshot of a replica.
#[derive(Debug, Clone)]
struct Saved {
    place: Place,
    code: Code,
}

/// Replica of one version.
pub(crate) struct Successor {
    version: u64,
    replica: u32,
    engine: Engine<Code>,
    saved: Option<Saved>,
    leader: Option<usize>,
    sent_ns: u64,
    dead_until_ns: u64,
}

impl Successor {
    /// Creates the replicas of all versions.
    pub(crate) fn all() -> impl Iterator<Item = Self> {
        (1..=VERSIONS)
            .flat_map(|version| (0..2).map(move |index| (version, version as u32 * 10 + index)))
            .map(|(version, replica)| Self {
                version,
                replica,
                engine: start(version, None),
                saved: None,
                leader: None,
                sent_ns: 0,
                dead_until_ns: 0,
            })
    }

    fn follow(&mut self, view: &mut View<'_>) {
        let Some(model) = view.rules.service(SERVICE) else { return };
        if let Some(at) = model.announced_at
            && !self.engine.begin_at(ServiceStart { from: model.registered_at, at, version: 1 })
        {
            return tell(view, "a state that has missed the start");
        }
        let from = Position(self.engine.position()).max(model.registered_at);
        let serving: Vec<_> =
            view.readable.iter().flatten().filter(|(start, _)| *start <= from).copied().collect();
        let Some((_, end)) = serving.get(view.rng.below(serving.len().max(1) as u64) as usize).copied()
        else {
            return;
        };
        let to = if view.is_healed { end } else { Position(end.0.min(from.0 + view.rng.below(6_000))) };
        if to <= from {
            return;
        }
        let bytes = view.log.bytes_between(from, to);
        let frames = Frames::new(bytes, from, view.log.terms().term_before(from)).map_while(Result::ok);
        let whole = frames.last().map_or(0, |frame| (frame.end().0 - from.0) as usize);
        let (mut bytes, mut at) = (&bytes[..whole], from.0);
        while !bytes.is_empty() {
            match self.engine.apply_frames(bytes, at) {
                Ok(()) => {}
                Err(Halt::Stopped(stop)) => {
                    return tell(view, &format!("a stop at {}: {:?}", stop.position, stop.trouble));
                }
                Err(Halt::Frame(error)) => return tell(view, &error.to_string()),
            }
            let applied = self.engine.position();
            (bytes, at) = (&bytes[(applied - at) as usize..], applied);
            let Some(change) = self.engine.wanted_version() else { break };
            view.stats.hit("versions continued");
            let LogVersion { code, runner } = LogVersion::read(change.version);
            let code = Code { version: code, total: self.engine.program.total };
            self.engine.change_program(change.version, runner != self.version, code, &handled(), &[]);
        }
        if let Some(found) = self.engine.divergence().or(self.engine.observed_difference()) {
            tell(
                view,
                &format!("a difference of version {} at {}: {found:?}", self.version, self.engine.position()),
            );
        }
    }

    fn send(&mut self, view: &mut View<'_>) {
        let Some(leader) = view.leader else { return };
        if self.leader.replace(leader) != Some(leader) || view.now_ns > self.sent_ns + 200 * MS {
            self.engine.rewind();
            self.sent_ns = view.now_ns;
        }
        let limit = 64 + view.rng.below(400) as usize;
        let Some(batch) = self.engine.outputs(limit) else { return };
        let (epoch, replica, mut k, mut rest) = (batch.epoch, self.replica, batch.first_k, batch.records);
        let mut asked = Vec::new();
        while !rest.is_empty() {
            let bytes = u32_at(rest, 0) as usize;
            asked.push(Asked::Output {
                basis: None,
                service: SERVICE,
                epoch,
                k,
                cause: Position(u64_at(rest, 8)),
                schema_id: u16_at(rest, 4),
                schema_version: u16_at(rest, 6),
                payload: rest[RECORD_HEAD_BYTES..RECORD_HEAD_BYTES + bytes].to_vec(),
                replica,
            });
            k += 1;
            rest = &rest[RECORD_HEAD_BYTES + bytes.next_multiple_of(8)..];
        }
        if let Some(at) = batch.end_at {
            asked.push(Asked::OutputEnd(OutputEnd { service: SERVICE, epoch, k, at: Position(at), replica }));
        }
        for asked in asked {
            view.send(leader, 0, asked);
        }
    }
}

impl Actor for Successor {
    fn act(&mut self, view: &mut View<'_>) -> u64 {
        if view.now_ns < self.dead_until_ns && !view.is_healed {
            return 50 * MS;
        }
        self.follow(view);
        self.send(view);
        if !view.is_healed {
            match view.rng.below(100) {
                0..6 => self.saved = Some(Saved { place: self.engine.place(), code: self.engine.program }),
                6..9 => {
                    view.stats.hit("successors restarted");
                    let saved = self.saved.clone().filter(|_| view.rng.below(4) > 0);
                    self.engine = start(self.version, saved);
                    self.dead_until_ns = view.now_ns + view.rng.below(300 * MS);
                }
                _ => {}
            }
        }
        5 * MS + view.rng.below(20 * MS)
    }

    fn reply(&mut self, _: u64, reply: Reply, _: &mut View<'_>) {
        if let Err(Refusal::OutputGap { epoch, expected, .. }) = reply {
            self.engine.rewind_to(epoch, expected);
        }
    }

    fn describe(&self) -> String {
        let (position, left) = (self.engine.position(), self.engine.outbox_len());
        format!("successor {} of version {} at {position}: {left} outputs", self.replica, self.version)
    }

    fn is_done(&self, log: &Committed) -> bool {
        self.engine.position() + 2_000 >= log.end().0 && self.engine.outbox_len() == 0
    }
}

/// Creates the engine of a replica, from a snapshot if there is one.
fn start(own: u64, saved: Option<Saved>) -> Engine<Code> {
    let acting = saved.as_ref().map_or(1, |saved| saved.place.version);
    let code = saved.as_ref().map_or(Code { version: 1, total: 0 }, |saved| saved.code);
    let mut engine = Engine::new(KernelSettings::new(SERVICE, acting), code, &handled(), &[]);
    let returns = (1..=own).flat_map(|runner| (1..runner).map(move |code| returned(code, runner)));
    let known: BTreeSet<u64> = (1..=own).chain(returns).collect();
    engine.follow_versions(known, LogVersion::read(acting).runner != own);
    if let Some(saved) = saved {
        engine.start_at(saved.place).expect("a replica of the same version saved it");
    }
    engine
}

fn tell(view: &mut View<'_>, what: &str) {
    view.told.push(Told::Differs(what.to_owned()));
}

/// Registers the service, and switches its versions: to the next one, or back to the code of the previous one.
pub(crate) struct Switching {
    /// Whether the service is announced first. That needs a seed that finalizes the newest cluster version.
    pub(crate) announces: bool,
}

/// Returns the next step of a service that is announced first; `None` if it is time to register.
fn announce(view: &mut View<'_>) -> Option<Control> {
    let is_expected = view.rules.is_expected(SERVICE);
    match view.rng.below(40) {
        _ if view.is_healed => return None,
        0 if is_expected => return None,
        1 if is_expected && view.rng.coin() => return Some(Control::DeleteService { id: SERVICE }),
        2..30 if is_expected => {
            let floor = view.rules.floor().0;
            let room = view.log.end().0.saturating_sub(floor);
            return Some(Control::Trim { floor: Position(floor + 8 * view.rng.below(room / 8 + 1)) });
        }
        _ => {}
    }
    // No store has the log, so the leader must refuse history after a trim.
    let (has_history, ids) = (u16::from(view.rng.below(8) == 0), &SERVICE.to_le_bytes());
    let expectation = Expectation { stored_to: Position(0), has_history, names: Text("successor"), ids };
    Some(Control::Record {
        service: 0,
        replica: 0,
        envelope: Record::ServicesExpected(expectation).encode().body,
    })
}

impl Actor for Switching {
    fn act(&mut self, view: &mut View<'_>) -> u64 {
        let Some(leader) = view.leader else { return 50 * MS };
        let Some(model) = view.rules.service(SERVICE) else {
            if let Some(control) = self.announces.then(|| announce(view)).flatten() {
                view.send(leader, 0, Asked::Control(control));
                return 50 * MS;
            }
            let (name, hold_bytes_max) = ("successor".to_owned(), 1 << 40);
            let control = Control::RegisterService {
                id: SERVICE,
                name,
                version: 1,
                hold_bytes_max,
                tick_ns: 0,
                agree: 1,
            };
            view.send(leader, 0, Asked::Control(control));
            return 50 * MS;
        };
        if std::mem::take(&mut self.announces) && model.announced_at.is_some() {
            view.stats.hit(if model.registered_at.0 == 0 {
                "services with history"
            } else {
                "services announced"
            });
        }
        if view.is_healed {
            return 500 * MS;
        }
        let LogVersion { code, runner } = LogVersion::read(model.newest_version());
        let version = match view.rng.below(3) {
            0 if runner > 1 && code == runner => returned(runner - 1, runner),
            _ if runner < VERSIONS => runner + 1,
            _ => returned(runner - 1, runner),
        };
        let end = view.log.end();
        let at = if view.rng.coin() { Position(0) } else { Position(end.0 + 8 * view.rng.below(400)) };
        let control = match model.pending().last() {
            Some((epoch, at)) if *at > end && view.rng.coin() => {
                Control::Cancel { service: SERVICE, epoch: *epoch }
            }
            _ => Control::Continue { service: SERVICE, version, at, seen: model.newest_epoch() },
        };
        view.send(leader, 0, Asked::Control(control));
        100 * MS + view.rng.below(900 * MS)
    }

    fn reply(&mut self, _: u64, _: Reply, _: &mut View<'_>) {}

    fn is_done(&self, _: &Committed) -> bool {
        true
    }

    fn describe(&self) -> String {
        "switching".to_owned()
    }
}

/// Start of an epoch: number, version, first position.
type Start = (u32, u64, u64);

/// Computes all outputs from the log, frame by frame, and compares them with those in the log.
pub(crate) fn check_versions(log: &Committed, rules: &Rules) -> Verdict {
    let Some(model) = rules.service(SERVICE) else { return Ok(()) };
    let (from, answers_from) = (model.registered_at, model.announced_at.unwrap_or_default().0);
    let bytes = log.bytes_between(from, log.end());
    let frames = || Frames::new(bytes, from, log.terms().term_before(from)).map_while(Result::ok);
    let (mut epochs, mut code): (Vec<Start>, _) = (vec![(1, 1, from.0)], Code { version: 1, total: 0 });
    let (mut expected, mut found, handled) = (Vec::new(), Vec::new(), handled());
    for frame in frames() {
        note(&mut epochs, &frame);
        let fields = frame.fields;
        if fields.kind == FrameKind::Output && fields.source_id == SERVICE {
            found.push((fields.epoch, fields.cause.0, frame.payload.to_vec()));
        }
        if fields.kind == FrameKind::Message && handled.contains(&fields.schema_id) {
            let answering = epochs.iter().rev().find(|(_, _, start)| *start <= frame.at.0);
            let (epoch, version) =
                answering.map_or((1, 1), |(epoch, version, _)| (*epoch, LogVersion::read(*version).code));
            code.version = version;
            expected
                .extend(code.handle(frame.payload).into_iter().map(|one| (epoch, frame.at.0, one.to_vec())));
        }
    }
    expected.retain(|(_, cause, _)| *cause >= answers_from);
    let due = expected.iter().filter(|(_, cause, _)| *cause + IN_FLIGHT_BYTES < log.end().0).count();
    if found.len() < due || found[..] != expected[..found.len().min(expected.len())] {
        let at = found.iter().zip(&expected).position(|(found, expected)| found != expected);
        let details = format!("{} outputs, {due} due, first difference: {at:?}", found.len());
        return Err(("each version answers its own inputs, once", details));
    }
    Ok(())
}

fn note(epochs: &mut Vec<Start>, frame: &Frame<'_>) {
    if frame.fields.source_id != SERVICE {
        return;
    }
    match frame.body() {
        Ok(Body::Promote(promote)) => {
            epochs.push((frame.fields.epoch, promote.version, promote.at.0.max(frame.at.0)));
        }
        Ok(Body::Cancel) => epochs.retain(|(epoch, _, _)| *epoch != frame.fields.epoch),
        _ => {}
    }
}

/// Whether a seed has this service. The decision draws nothing from the generator of the seed, so all other seeds stay as they are.
pub(crate) fn has_versions(seed: u64) -> bool {
    SplitMix64::new(seed ^ 0x5ec0_0d5e).below(6) == 0
}
