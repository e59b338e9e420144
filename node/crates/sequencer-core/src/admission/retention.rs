//! Admission rules for retention: trims, pins, the archive, and the retention holds of services.
//!
//! 1. A registered service holds the log from its registration on. Its state can be recomputed only from there, because its replicas keep their snapshots on
//!    disks that may be lost together with them. So a marker for a verified snapshot releases nothing. The hold in bytes of the registration releases nothing
//!    either, except for 0: such a service needs no part of the log.
//!    Only an export that is in the log or in the stores moves the hold: to the base of the epoch before the current one, for a repair (`exports`, `conversion`).
//!    A service that was announced holds the log from its start on, also before it registers (`starts`).
//! 2. Deleting a service releases its hold. The leader appends the registration again, with a hold of 0 and a [`TickInterval`] that says so.
//!    Members of every release understand that frame.
//! 3. A deleted service that reports progress is running again, and holds the log again.
//! 4. Each store holds the part of the log that it lacks (`stores`). Below cluster version 4, all stores share one hold. Stores hold the log also for
//!    those services whose replicas read archived log: they find everything else there. A replica declares this with a request that changes nothing else.
//! 5. A pin holds the log from its position on, up to its limit in bytes. Two reserved pins hold nothing: see [`PinId`].
//! 6. A reader or a gateway group holds the log from its cursor on. Stores hold it for one that reads archived log, as for services.
//!
//! Invariant: the trim floor never rises above a position that a hold needs. Only the leader enforces this rule. Followers apply every floor in the log,
//! whatever rules the release had that wrote it.

use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{
    Body, ClusterVersion, FrameKind, PinId, Position, Retention, Service, ServiceHold, SnapshotMarker,
    SnapshotStep, TickInterval, TrimFloor,
};

use super::{Head, Ruling};
use crate::core::Core;
use crate::event::Now;
use crate::ledger::{Holder, PINS_MAX, bounded};
use crate::refusal::Refusal;
use crate::reply::Outcome;

/// Retention hold of a service that runs again after its deletion, in bytes. Leaders of the first release treat it as a limit.
const HOLD_AGAIN_BYTES: u64 = 1 << 30;

impl Core {
    pub(super) fn admit_marker(&mut self, service: u32, marker: SnapshotMarker, now: Now) -> Ruling {
        let verified = self.known_service(service)?.verified;
        if marker.what == SnapshotStep::Verified {
            if marker.position <= verified {
                return Ok(Outcome::AlreadyAdmitted { last: verified.0 });
            }
            if !mutations::is_active(Bug::TrustLocalSnapshots) {
                return Err(Refusal::SnapshotNotStored { service, position: marker.position });
            }
        }
        self.append_control(
            &Head::of(FrameKind::SnapshotMarker, service),
            &Body::SnapshotMarker(marker),
            false,
            now,
        )
    }

    /// Releases the retention hold of a service.
    pub(super) fn delete_service(&mut self, id: u32, now: Now) -> Ruling {
        let Some(known) = self.ledger.service(id) else { return self.withdraw_expectation(id, now) };
        if known.is_deleted() {
            return Ok(Outcome::AlreadyAdmitted { last: known.verified.0 });
        }
        let tick_ns = TickInterval { is_deleted: true, ..TickInterval::read(known.tick_ns) }.number();
        self.register_again(id, 0, tick_ns, now)
    }

    /// Records that replicas of a service read archived log.
    pub(super) fn note_reader(&mut self, id: u32, now: Now) -> Ruling {
        let known = self.known_service(id)?;
        let (hold_bytes_max, tick_ns) = (known.hold_bytes_max, known.tick_ns);
        if hold_bytes_max == 0 || known.reads_archive() {
            return Ok(Outcome::AlreadyAdmitted { last: known.verified.0 });
        }
        let hold = ServiceHold { bytes: hold_bytes_max, reads_archive: true };
        self.register_again(id, hold.number(), tick_ns, now)
    }

    /// Restores the hold of a deleted service when it has reported progress.
    pub(super) fn hold_again(&mut self, id: u32, now: Now) {
        let deleted = self.ledger.services.get(&id).filter(|known| known.is_deleted());
        if let Some(tick_ns) = deleted.map(|known| TickInterval::read(known.tick_ns).ns) {
            // Without room, the next progress report restores the hold.
            let _ = self.register_again(id, HOLD_AGAIN_BYTES, tick_ns, now);
        }
    }

    fn register_again(&mut self, id: u32, hold_bytes_max: u64, tick_ns: u64, now: Now) -> Ruling {
        let known = self.known_service(id)?;
        let (name, version, agree) = (known.name.clone(), known.current.version, known.agree);
        let body = Body::Service(Service { version, hold_bytes_max, tick_ns, agree, name: &name });
        self.append_control(&Head::of(FrameKind::ServiceRegistration, id), &body, false, now)
    }

    pub(super) fn admit_retention(&mut self, retention: &Retention, now: Now) -> Ruling {
        let (kept, mut retention) = (&self.ledger.retention, *retention);
        match retention {
            Retention::ARCHIVE_ENDED => {
                if kept.archive_end().is_none() {
                    return Ok(Outcome::AlreadyAdmitted { last: 0 });
                }
            }
            Retention::Archived { .. } if self.ledger.version() >= ClusterVersion::STORES => {
                return Err(Refusal::StoreUnnamed);
            }
            Retention::Archived { to } => {
                if kept.archived.is_some_and(|archived| to <= archived) {
                    return Ok(Outcome::AlreadyAdmitted { last: to.0 });
                }
                if to > self.commit {
                    return Err(Refusal::NotCommitted { position: to, committed: self.commit });
                }
            }
            Retention::Pin { id, .. } => {
                let is_known = kept.pins.iter().any(|pin| pin.id == id);
                if is_known && !matches!(PinId::read(id), PinId::Reader(_)) {
                    return Ok(Outcome::AlreadyAdmitted { last: id });
                }
                if kept.pins.len() >= PINS_MAX && !is_known {
                    return Err(Refusal::TooManyPins { limit: PINS_MAX });
                }
                if PinId::read(id) == PinId::Replaced {
                    // The pin holds nothing, so it can keep the position of the closing frame, in every version of the ledger.
                    retention = Retention::Pin { id, position: self.log.end(), bytes_max: 0 };
                }
            }
            Retention::Unpin { id } => {
                if PinId::read(id) == PinId::GatewaysOff && kept.is_drill() {
                    return Err(Refusal::Drill);
                }
                if !kept.pins.iter().any(|pin| pin.id == id) {
                    return Ok(Outcome::AlreadyAdmitted { last: id });
                }
            }
        }
        self.append_control(&Head::of(FrameKind::Retention, 0), &Body::Retention(retention), false, now)
    }

    pub(super) fn admit_trim(&mut self, floor: Position, now: Now) -> Ruling {
        let present = self.ledger.retention.floor;
        if floor <= present {
            return Ok(Outcome::AlreadyAdmitted { last: present.0 });
        }
        let (limit, holder) = self.trim_limit();
        if floor > limit {
            return Err(Refusal::TrimHeld { floor, limit, holder });
        }
        self.append_control(
            &Head::of(FrameKind::TrimFloor, 0),
            &Body::TrimFloor(TrimFloor { floor }),
            false,
            now,
        )
    }

    /// Returns a trim floor that keeps about `keep_bytes` before the commit position, limited by the retention holds. Returns `None` while the trim would
    /// free less than a quarter of `keep_bytes`, since each trim adds a frame. If a service limits the floor, the last step up to its hold is made even if it
    /// frees little, because later trims free nothing until the service is deleted.
    pub fn floor_to_keep(&self, keep_bytes: u64) -> Option<Position> {
        let (limit, holder) = self.trim_limit();
        let floor = Position(self.commit.0.saturating_sub(keep_bytes)).min(limit);
        let present = self.ledger.retention.floor;
        let is_last = floor == limit && matches!(holder, Holder::Service(_));
        (floor.0 > present.0 + keep_bytes / 4 || (is_last && floor > present)).then_some(floor)
    }

    /// Highest position to which the log may be trimmed, and the holder that needs the rest.
    pub fn trim_limit(&self) -> (Position, Holder) {
        let own = (self.saved_snapshot, Holder::Snapshot);
        self.oldest_hold().filter(|hold| hold.0 < own.0).unwrap_or(own)
    }

    /// Position and holder of the oldest retention hold. `None` if only this node's own snapshot needs the log.
    pub fn oldest_hold(&self) -> Option<(Position, Holder)> {
        let end = self.log.end();
        let retention = &self.ledger.retention;
        let archive = retention.archived.map(|to| (to, Holder::Archive));
        let stores = (0..).zip(&retention.stores);
        let stores = stores.map(|(index, it)| (it.end.max(retention.floor), Holder::Store(index)));
        let store = match mutations::is_active(Bug::TrustFastestStore) {
            true => stores.max_by_key(|(position, _)| *position),
            false => stores.min_by_key(|(position, _)| *position),
        };
        let services = self
            .ledger
            .services
            .iter()
            .filter_map(|(id, service)| Some((retention.held_by(service)?, Holder::Service(*id))));
        let expected = retention.expected.iter().filter(|_| !mutations::is_active(Bug::TrimAboveExpected));
        let services = services.chain(expected.map(|it| (it.from, Holder::Service(it.id))));
        let pins = retention.pins.iter().filter(|_| !mutations::is_active(Bug::TrimAbovePin));
        let pins = pins.map(|pin| (bounded(pin.position, pin.bytes_max, end), Holder::Pin(pin.id)));
        let readers = self
            .ledger
            .readers()
            .filter_map(|(group, reader)| Some((self.ledger.held_by_reader(reader)?, Holder::Reader(group))));
        let holds = store.into_iter().chain(archive).chain(services).chain(readers).chain(pins);
        holds.min_by_key(|(position, _)| *position)
    }
}
