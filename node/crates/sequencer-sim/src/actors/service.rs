//! Replicas of services: each one reads the committed log, applies it to its own state machine, and sends the outputs that the log lacks.
//!
//! Replicas lag, crash, and restart from snapshots. In some services one replica computes wrong outputs, reports that, and stops.
//!
//! 1. A replica reads the log in pieces, from any node. If its version has to send an output, the output waits in the outbox until the replica reads it in
//!    the log. All versions apply all frames, so that they can take over.
//! 2. The replica sends the outbox in order, one window at a time. After a gap it resends from the missing output on. It resends everything when the leader
//!    changes, when the previous epoch has ended, or when there was no progress for a while.
//! 3. Now and then a replica assumes that the previous version has halted, and has that version's epoch abandoned. From then on it sends the remaining
//!    outputs of the epoch. The old version stops sending them once it has read that frame.
//! 4. A snapshot holds the state machine and the outbox. A restarted replica loads a snapshot, or reads the log from its start if that is still available.

mod ahead;
mod epochs;
mod follow;
mod machine;
mod outbox;
mod reference;
mod send;
mod store;
#[cfg(test)]
mod tests;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use sequencer_core::Refusal;
use sequencer_service::Lookahead;
use sequencer_storage::SplitMix64;
use sequencer_wire::{Divergence, Position, Retention, SnapshotMarker, SnapshotStep};

use super::{Actor, Asked, Control, Reply, View};
use crate::checker::{Committed, ServiceModel};
use crate::profile::MS;
use machine::Machine;
pub(crate) use machine::is_poison;
use outbox::Outbox;
pub(crate) use reference::check_outputs;
use store::Saved;
pub(crate) use store::Store;

/// Largest piece of the log that is read at a time, in bytes.
const READ_BYTES: u64 = 8 << 10;
/// Tags of reports, and of requests without a relevant reply. Outputs carry the number of their transmission.
const REPORT: u64 = u64::MAX;
const OTHER: u64 = 0;
/// First id of the pins that belong to services.
pub(super) const PINS_OF_SERVICES: u64 = 100;

/// Report of a replica that has detected its own error.
#[derive(Debug, Clone, Copy)]
struct Report {
    epoch: u32,
    k: u64,
    cause: Position,
    what: Divergence,
    is_told: bool,
}

/// Pin for a service without a hold of its own.
pub(super) fn pin_of(service: u32, position: Position) -> Retention {
    Retention::Pin { id: PINS_OF_SERVICES + u64::from(service), position, bytes_max: u64::MAX }
}

/// See the module's description.
pub(crate) struct Replica {
    service: u32,
    version: u64,
    /// Number of versions whose snapshots need the log.
    versions: u64,
    replica: u32,
    store: Rc<RefCell<Store>>,
    machine: Machine,
    outbox: Outbox,
    lookahead: Lookahead,
    /// Leader at the time of the last transmission.
    leader: Option<usize>,
    /// Time of the last progress.
    moved_ns: u64,
    retry_ns: u64,
    /// Largest number of outputs in flight. Requests may be reordered, so a larger window causes more refusals because of gaps.
    window: usize,
    pace_bytes: u64,
    /// Positions of the skipped frames, and end of the search for them.
    skips: BTreeSet<Position>,
    searched: Position,
    is_stuck: bool,
    /// End of the downtime after a crash.
    dead_until_ns: Option<u64>,
    /// Number of correct outputs before the first wrong one.
    wrong_after: Option<u64>,
    emitted: u64,
    report: Option<Report>,
    applied_reported: Position,
}

impl Replica {
    /// Creates a replica from its service, its version, and its number among all replicas of the service. `versions` is the number of versions with snapshots
    /// in `store`. With `goes_wrong` the replica computes wrong outputs from a random moment on.
    pub(crate) fn new(
        (service, version, replica): (u32, u64, u32),
        versions: u64,
        goes_wrong: bool,
        store: Rc<RefCell<Store>>,
        rng: &mut SplitMix64,
    ) -> Self {
        Self {
            service,
            version,
            versions,
            replica,
            store,
            machine: Machine::new(service),
            outbox: Outbox::default(),
            lookahead: Lookahead::default(),
            leader: None,
            moved_ns: 0,
            retry_ns: (50 + rng.below(150)) * MS,
            window: 2 << rng.below(4),
            pace_bytes: 256 + rng.below(READ_BYTES),
            skips: BTreeSet::new(),
            searched: Position(0),
            is_stuck: false,
            dead_until_ns: None,
            wrong_after: goes_wrong.then(|| rng.below(60)),
            emitted: 0,
            report: None,
            applied_reported: Position(0),
        }
    }

    /// Saves a snapshot, and usually reports the position from which the versions still need the log. The report releases the log only if the service has no
    /// hold of its own, and a pin protects the log for its snapshots.
    fn save(&self, view: &mut View<'_>) {
        view.stats.hit("snapshots of services");
        let mut store = self.store.borrow_mut();
        store.save(self.version, &self.machine, &self.outbox);
        let needed_from = store.needed_from(self.versions).filter(|_| view.rng.below(4) > 0);
        if let (Some(position), Some(leader)) = (needed_from, view.leader) {
            let has_pin = view.rules.service(self.service).is_some_and(ServiceModel::holds_nothing);
            let control = if has_pin {
                Control::Retain(pin_of(self.service, position))
            } else {
                let marker = SnapshotMarker { what: SnapshotStep::Verified, position };
                Control::Snapshot { service: self.service, marker }
            };
            view.send(leader, OTHER, Asked::Control(control));
        }
    }

    /// Restarts after a crash: usually from the newest snapshot of the same version, otherwise from any suitable snapshot or from the beginning of the log.
    fn restart(&mut self, view: &mut View<'_>) {
        view.stats.hit("services restored");
        let starts = || view.readable.iter().flatten().map(|(start, _)| *start);
        let registered_at = view.rules.service(self.service).map(|model| model.registered_at);
        let archive_end = self.archive_end(view);
        let has_all = registered_at
            .is_none_or(|registered_at| starts().all(|start| start <= registered_at.max(archive_end)));
        let store = self.store.borrow();
        let newest = || store.newest(self.version);
        let saved = match view.rng.below(8) {
            0 if has_all => {
                view.stats.hit("services started without a snapshot");
                None
            }
            1..4 => {
                let start = starts().min().unwrap_or(Position(0));
                store.any(self.version, start, view.rng).or_else(newest)
            }
            _ => newest(),
        };
        drop(store);
        self.start_from(saved);
    }

    /// Replaces the whole state by that of a snapshot.
    fn start_from(&mut self, saved: Option<Saved>) {
        let new = || Saved { machine: Machine::new(self.service), outbox: Outbox::default() };
        let Saved { machine, outbox } = saved.unwrap_or_else(new);
        self.machine = machine;
        self.outbox.restore(outbox);
        self.lookahead = Lookahead::default();
        // Only a replica that was ahead restarts with a difference, and that may concern replaced frames.
        self.report = None;
        self.skips.clear();
        self.searched = Position(0);
        self.is_stuck = false;
        self.applied_reported = self.machine.applied;
    }

    /// Runs occasional actions while faults occur.
    fn live(&mut self, view: &mut View<'_>) {
        match view.rng.below(100) {
            0..10 | 12..18 if !self.lookahead.is_settled() => {}
            // A faulty replica saves no snapshot, because only verified snapshots count.
            0..4 if self.wrong_after.is_none() => self.save(view),
            4..10 => self.tell_progress(view),
            12..18 => self.abandon(view),
            10..12 => {
                view.stats.hit("service crashes");
                self.dead_until_ns = Some(view.now_ns + view.rng.below(300 * MS));
            }
            _ => {}
        }
    }
}

impl Actor for Replica {
    fn act(&mut self, view: &mut View<'_>) -> u64 {
        if self.report.is_some() && self.lookahead.is_settled() {
            self.tell_report(view);
            return 50 * MS;
        }
        if let Some(until_ns) = self.dead_until_ns {
            if view.now_ns < until_ns && !view.is_healed {
                return 50 * MS;
            }
            self.dead_until_ns = None;
            self.restart(view);
        }
        self.follow(view);
        self.run_ahead(view);
        self.send(view);
        if view.is_healed {
            return 5 * MS + view.rng.below(10 * MS);
        }
        self.live(view);
        5 * MS + view.rng.below(20 * MS)
    }

    fn reply(&mut self, tag: u64, reply: Reply, _view: &mut View<'_>) {
        // The replica reads admitted outputs in the log, and resends lost ones when there is no progress. It repairs gaps at once.
        match reply {
            Ok(_) if tag == REPORT => {
                if let Some(report) = &mut self.report {
                    report.is_told = true;
                }
            }
            Err(Refusal::OutputGap { epoch, expected, .. }) => self.outbox.resend_from(tag, epoch, expected),
            _ => {}
        }
    }

    fn describe(&self) -> String {
        let first = self.outbox.front().map(|output| (output.epoch, output.k, output.cause, output.is_end));
        let (applied, waiting) = (self.machine.applied, self.outbox.len());
        format!(
            "service {} version {} replica {} at {applied}, stuck {}, report {:?}: {waiting} outputs from {first:?}",
            self.service, self.version, self.replica, self.is_stuck, self.report
        )
    }

    fn is_done(&self, log: &Committed) -> bool {
        let is_near = self.machine.applied.0 + 2_000 >= log.end().0;
        let has_answered = self.dead_until_ns.is_none()
            && self.outbox.is_empty()
            && is_near
            && !self.is_stuck
            && self.lookahead.is_settled();
        self.report.map_or(has_answered, |report| report.is_told)
    }
}
