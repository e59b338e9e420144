//! The operator: registers schemas and services, promotes and rolls back versions, has poisoned messages skipped, pins and trims the log, and sends invalid
//! requests. `member_changes` changes the membership.
//!
//! The operator sees the committed log and the lost hosts, and repeats requests that had no effect.

use sequencer_core::Outcome;
use sequencer_storage::SplitMix64;
use sequencer_wire::{
    Agreement, FenceReport, FrameKind, PinId, Position, Record, Retention, Schema, SchemaOwner, ServiceHold,
    StoreName, Stored, Text,
};

use super::service::{PINS_OF_SERVICES, is_poison, pin_of};
use super::{Actor, Asked, Control, Reply, Told, View, client, member_changes::Fleet};
use crate::checker::Committed;
use crate::profile::{MS, People};

/// Number of versions of each service; the first one is active first.
pub(crate) const VERSIONS: u64 = 3;
/// Id of a service that has no replicas.
const ABANDONED: u32 = 90;
/// Class of the operator's own session.
const CLASS: u16 = 900;
const PROBE: u64 = 1;
const OPEN: u64 = 2;
const OTHER: u64 = 0;
/// Tag of a promotion that names the newest epoch, plus this epoch.
const SWITCH: u64 = 1 << 32;

/// See the module's description.
pub(crate) struct Operator {
    /// Services to run: id, and number of required matching outputs.
    services: Vec<(u32, u16)>,
    /// Services without a hold of their own; a pin keeps the log that their snapshots need.
    pinned: Vec<u32>,
    /// Services whose replicas read archived log; some declare it when they register, and others later.
    readers: Vec<u32>,
    /// Services whose versions continue the state. They get no other switches: a return to a lower version's own state may need a take-over.
    continuing: Vec<u32>,
    promotes: bool,
    trims: bool,
    /// Service, version and newest epoch of a promotion that is repeated.
    continued: Option<(u32, u64, u32)>,
    fleet: Fleet,
    /// End of the frames that were searched for poisoned messages.
    searched: Position,
    poison: Vec<Position>,
    /// The operator's own session, opened after healing to show that the cluster serves.
    session: Option<(u32, u32, u64)>,
    probe: Option<u64>,
    has_probed: bool,
}

impl Operator {
    pub(crate) fn new(people: &People, rng: &mut SplitMix64) -> Self {
        let services = people.services.iter().enumerate().map(|(index, replicas)| {
            let agree = if *replicas >= 2 && rng.below(3) == 0 { 2 } else { 1 };
            (index as u32 + 1, agree)
        });
        let services: Vec<(u32, u16)> = services.collect();
        let some = |rng: &mut SplitMix64| services.iter().map(|(id, _)| *id).filter(|_| rng.coin()).collect();
        // The copy leaves all later draws as they are, so the seeds that tests remember keep their faults.
        let (pinned, readers, continuing) = (some(rng), some(rng), some(&mut rng.clone()));
        Self {
            services,
            pinned,
            readers,
            continuing,
            promotes: people.promotes,
            trims: people.trims,
            continued: None,
            fleet: Fleet::new(people.changes_members),
            searched: Position(0),
            poison: Vec::new(),
            session: None,
            probe: None,
            has_probed: false,
        }
    }

    /// Number of required matching outputs of each service.
    pub(crate) fn agreements(&self) -> &[(u32, u16)] {
        &self.services
    }

    fn ask(&self, control: Control, view: &mut View<'_>) {
        if let Some(leader) = view.leader {
            view.send(leader, OTHER, Asked::Control(control));
        }
    }

    fn register(&self, view: &mut View<'_>) {
        for (id, agree) in &self.services {
            if view.rules.service(*id).is_none() {
                let tick_ns = if view.rng.coin() { 30 * MS } else { 0 };
                let has_pin = self.pinned.contains(id);
                if has_pin && !view.rules.is_pinned(PINS_OF_SERVICES + u64::from(*id)) {
                    return self.ask(Control::Retain(pin_of(*id, Position(0))), view);
                }
                let declares = self.readers.contains(id) && view.rng.coin();
                let hold_bytes_max = match has_pin {
                    true => 0,
                    false if declares => ServiceHold { bytes: 1 << 40, reads_archive: true }.number(),
                    false => 1 << 40,
                };
                let name = format!("service-{id}");
                let agree = *agree;
                self.ask(
                    Control::RegisterService { id: *id, name, version: 1, hold_bytes_max, tick_ns, agree },
                    view,
                );
                return;
            }
        }
        for schema in client::schemas(self.services.len() as u32) {
            if view.rules.schema_owner(schema.id).is_none() {
                self.ask(Control::RegisterSchema(schema), view);
                return;
            }
        }
    }

    /// Promotes a version that continues the state of the current one, or repeats an earlier request of this kind, as after a crash.
    fn continue_state(&mut self, service: u32, seen: u32, view: &mut View<'_>) {
        let version = 1 + view.rng.below(VERSIONS);
        let new = (service, version, seen);
        let (service, version, seen) = *self.continued.get_or_insert(new);
        if view.rng.below(3) == 0 {
            self.continued = None;
        }
        if let Some(leader) = view.leader {
            let control = Control::Continue { service, version, at: Position(0), seen };
            view.send(leader, SWITCH + u64::from(seen), Asked::Control(control));
        }
    }

    fn switch(&mut self, view: &mut View<'_>) {
        let Some((service, _)) = pick(&self.services, view.rng) else { return };
        let Some(model) = view.rules.service(service) else { return };
        let end = view.log.end();
        let ahead = Position(end.0 + 8 * view.rng.below(400));
        let at = if view.rng.coin() { Position(0) } else { ahead };
        let pending = model.pending();
        let control = match view.rng.below(10) {
            0..7 if self.continuing.contains(&service) => {
                return self.continue_state(service, model.newest_epoch(), view);
            }
            0..4 => Control::Promote { service, version: 1 + view.rng.below(VERSIONS), at },
            4..7 => Control::Rollback { service, at },
            _ => match pending.last() {
                Some((epoch, _)) => Control::Cancel { service, epoch: *epoch },
                None => Control::Cancel { service, epoch: 1 + view.rng.below(9) as u32 },
            },
        };
        self.ask(control, view);
    }

    /// Searches the log for poisoned messages, and has them skipped after a while.
    fn cure(&mut self, view: &mut View<'_>) {
        let end = view.log.end();
        if self.searched < end {
            let bytes = view.log.bytes_between(self.searched, end);
            let term = view.log.terms().term_before(self.searched);
            for frame in sequencer_wire::Frames::new(bytes, self.searched, term).flatten() {
                if is_poison(&frame) {
                    self.poison.push(frame.at);
                }
            }
            self.searched = end;
        }
        for index in 0..self.services.len() {
            let (service, _) = self.services[index];
            let open = self.poison.iter().find(|at| !view.rules.is_skipped(service, **at)).copied();
            if let Some(position) = open
                && (view.is_healed || view.rng.below(4) == 0)
            {
                self.ask(Control::Skip { service, position }, view);
            }
        }
    }

    fn keep_and_trim(&self, view: &mut View<'_>) {
        let end = view.log.end();
        let somewhere = Position(view.rng.below(end.0 + 1) / 8 * 8);
        if view.rules.has_named_stores() {
            self.ask(report_store(somewhere, view), view);
        }
        let id = view.rng.below(3);
        let control = match view.rng.below(10) {
            0 => {
                Control::Retain(Retention::Pin { id, position: somewhere, bytes_max: view.rng.below(20_000) })
            }
            1..3 => Control::Retain(Retention::Unpin { id }),
            3 => match view.rng.below(12) {
                0 => Control::Retain(Retention::ARCHIVE_ENDED),
                1..4 => Control::Retain(Retention::Archived { to: somewhere }),
                _ => match pick(&self.readers, view.rng) {
                    Some(id) => declare_reader(id),
                    None => Control::Trim { floor: somewhere },
                },
            },
            4 => abandon(view),
            _ => Control::Trim { floor: somewhere },
        };
        self.ask(control, view);
    }

    /// Replaces the cluster by another one, or turns its gateways off, and takes that back soon.
    fn replace(&self, view: &mut View<'_>) {
        for id in [PinId::Replaced, PinId::GatewaysOff] {
            if view.rules.is_pinned(id.number()) {
                self.ask(Control::Retain(id.unpin()), view);
            } else if !view.is_healed && view.rng.below(60) == 0 {
                self.ask(Control::Retain(id.pin()), view);
            }
        }
    }

    /// Reports that no store names a replacement. The operator knows the log time only from frames, so it also asks for one.
    fn lift_fence(&self, view: &mut View<'_>) {
        if let Some(fence) = view.rules.fence() {
            let report = FenceReport { fence, asked_ns: view.log.last_timestamp_ns(), skipped: Text("") };
            let envelope = Record::FenceLifted(report).encode().body;
            self.ask(Control::Record { service: 0, replica: 0, envelope }, view);
            self.ask(Control::Retain(Retention::Pin { id: 0, position: fence, bytes_max: 0 }), view);
        }
    }

    fn ask_nonsense(&self, view: &mut View<'_>) {
        let kinds = [FrameKind::Membership, FrameKind::SessionOpen, FrameKind::Retention, FrameKind::Promote];
        let kind = kinds[view.rng.below(kinds.len() as u64) as usize];
        let body = (0..view.rng.below(40)).map(|_| view.rng.below(256) as u8).collect();
        self.ask(Control::Encoded { kind, source_id: 77, body }, view);
    }

    /// Shows that the cluster serves, with one message in a session of its own.
    fn prove(&mut self, view: &mut View<'_>) {
        let Some(leader) = view.leader else { return };
        let Some((session, epoch, sequence)) = self.session else {
            let open = Asked::Open {
                name: "operator".into(),
                class: CLASS,
                group: 0,
                timeout_ns: 2_000 * MS,
                resume: None,
                epoch: 0,
            };
            return view.send(leader, OPEN, open);
        };
        let number = match self.probe {
            Some(number) => number,
            None => view.next_number(),
        };
        self.probe = Some(number);
        view.admitting(number);
        let payload = number.to_le_bytes().to_vec();
        let message = Asked::Message {
            session,
            epoch,
            sequence,
            cause: Position(0),
            schema_id: 0,
            schema_version: 0,
            payload,
        };
        view.send(leader, PROBE, message);
    }
}

/// A record about one of two stores. Some reports have a gap before them, and some take earlier ones back.
fn report_store(somewhere: Position, view: &mut View<'_>) -> Control {
    let store = Text(if view.rng.coin() { "file:///one" } else { "file:///two" });
    let (floor, end) = (view.rules.floor(), view.log.end());
    let record = match view.rng.below(12) {
        0 => Record::StoreReleased(StoreName { store }),
        1 => Record::StoreReleased(StoreName { store: Text("") }),
        2 => Record::StoreAdded(StoreName { store }),
        3..5 => Record::Stored(Stored { first: floor.min(somewhere), end: somewhere, store }),
        5..8 => Record::Stored(Stored { first: somewhere, end, store }),
        _ => Record::Stored(Stored { first: floor, end, store }),
    };
    Control::Record { service: 0, replica: 0, envelope: record.encode().body }
}

impl Actor for Operator {
    fn act(&mut self, view: &mut View<'_>) -> u64 {
        self.register(view);
        self.cure(view);
        self.fleet.act(view);
        self.replace(view);
        self.lift_fence(view);
        if view.is_healed {
            if !self.has_probed {
                self.prove(view);
            }
            return 20 * MS + view.rng.below(30 * MS);
        }
        match view.rng.below(10) {
            0..3 if self.promotes => self.switch(view),
            3..6 if self.trims => self.keep_and_trim(view),
            6 => self.ask_nonsense(view),
            7 if view.rng.below(20) == 0 => {
                let session = 1 + view.rng.below(8) as u32;
                self.ask(Control::Revoke { session }, view);
            }
            _ => {}
        }
        10 * MS + view.rng.below(120 * MS)
    }

    fn reply(&mut self, tag: u64, reply: Reply, view: &mut View<'_>) {
        match (tag, reply) {
            (OPEN, Ok(Outcome::Opened { session, epoch, last_sequence, .. })) => {
                self.session = Some((session, epoch, last_sequence + 1));
            }
            (PROBE, Ok(Outcome::Admitted { at, .. } | Outcome::Repeat { first: at })) => {
                let Some((session, _, sequence)) = self.session else { return };
                self.has_probed = true;
                view.told.push(Told::Admitted { session, sequence, at });
            }
            (SWITCH.., Ok(Outcome::Admitted { at, .. })) => {
                let (seen, found) = (tag - SWITCH, epoch_at(view, at));
                if found.is_some_and(|epoch| u64::from(epoch) != seen + 1) {
                    let got = format!("epoch {found:?} after epoch {seen}");
                    view.told.push(Told::WrongRefusal { expected: "a refusal of a repeated promotion", got });
                }
            }
            (PROBE, Err(refusal)) if !refusal.is_retryable() => {
                self.session = None;
                self.probe = None;
            }
            _ => {}
        }
    }

    fn describe(&self) -> String {
        format!("operator {:?}: probe {:?}", self.session, self.probe)
    }

    fn is_done(&self, log: &Committed) -> bool {
        let _ = log;
        self.has_probed
    }
}

/// Returns the epoch in the committed frame at a position.
fn epoch_at(view: &View<'_>, at: Position) -> Option<u32> {
    let end = view.log.end();
    let bytes = (at < end).then(|| view.log.bytes_between(at, end))?;
    let frame = sequencer_wire::Frames::new(bytes, at, view.log.terms().term_before(at)).next()?.ok()?;
    Some(frame.fields.epoch)
}

/// Declares that the replicas of a service read archived log.
fn declare_reader(id: u32) -> Control {
    let (name, agree) = (format!("service-{id}"), Agreement::Unchanged.number());
    let hold_bytes_max = ServiceHold { bytes: 0, reads_archive: true }.number();
    Control::RegisterService { id, name, version: 1, hold_bytes_max, tick_ns: 0, agree }
}

/// Registers a service without replicas, which holds the log, or deletes it again.
fn abandon(view: &mut View<'_>) -> Control {
    let held = view.rules.service(ABANDONED).is_some_and(|model| !model.holds_nothing());
    if held && view.rng.below(4) > 0 {
        return Control::DeleteService { id: ABANDONED };
    }
    let hold_bytes_max = 1 + view.rng.below(20_000);
    let name = "abandoned".to_owned();
    Control::RegisterService { id: ABANDONED, name, version: 1, hold_bytes_max, tick_ns: 0, agree: 1 }
}

fn pick<T: Copy>(items: &[T], rng: &mut SplitMix64) -> Option<T> {
    let index = rng.below(items.len().max(1) as u64) as usize;
    items.get(index).copied()
}

/// Schema of a service's outputs.
pub(crate) fn output_schema(service: u32) -> Schema {
    Schema { id: 100 + service as u16, version: 1, owner: SchemaOwner::Service(service) }
}
