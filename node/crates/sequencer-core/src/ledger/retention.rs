//! Retention: the trim floor, and the holds that limit it.

use std::fmt;

use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{PinId, Position, Rules, ServiceHold, TickInterval};

use super::services::ServiceState;
use super::stores::{Restore, StoreHold};

/// Largest number of pins.
pub const PINS_MAX: usize = 64;

/// A reader that still needs the log from a position on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pin {
    /// Id of the pin.
    pub id: u64,
    /// First position that the reader needs.
    pub position: Position,
    /// Largest part of the log that the pin holds, in bytes before the end of the log.
    pub bytes_max: u64,
}

/// Retention state: which part of the log must be kept.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Retention {
    /// Trim floor: bytes below it may be removed.
    pub floor: Position,
    /// End of the archived part, according to reports that name no store. From cluster version 4 on, the archiver replaces this hold by `stores`.
    pub archived: Option<Position>,
    /// Stores with a hold of their own, ordered by name.
    pub stores: Vec<StoreHold>,
    /// Number of times that stores have lost their own hold in this cluster. A restore chooses its start by it.
    pub releases: u64,
    /// Restores from which the log descends, oldest first.
    pub restores: Vec<Restore>,
    /// Pins, ordered by id.
    pub pins: Vec<Pin>,
    /// Services that are announced and not registered, oldest first.
    pub expected: Vec<super::Expected>,
}

impl Retention {
    // Pins are ordered by id, and the reserved ones have the highest ids.

    /// Whether another cluster replaces this one.
    #[inline]
    pub fn is_replaced(&self) -> bool {
        self.pins.last().is_some_and(|pin| PinId::read(pin.id) == PinId::Replaced)
    }

    /// Position of the frame that has closed the cluster; 0 if a leader of 0.2.0 wrote it, and `None` if the cluster is open.
    pub fn closed_at(&self) -> Option<Position> {
        self.pins.last().filter(|_| self.is_replaced()).map(|pin| pin.position)
    }

    pub(super) fn set_pin(&mut self, pin: Pin) {
        self.pins.retain(|known| known.id != pin.id);
        self.pins.insert(self.pins.partition_point(|known| known.id < pin.id), pin);
    }

    /// Whether no gateway may become active.
    pub fn are_gateways_off(&self) -> bool {
        self.pins
            .last()
            .is_some_and(|pin| matches!(PinId::read(pin.id), PinId::GatewaysOff | PinId::Replaced))
    }

    /// First position that a service needs on the members of the cluster; `None` if it needs nothing, or can read it elsewhere.
    ///
    /// Invariant: each store holds the log that it lacks. So while one has a hold, a service that reads archived log finds there whatever is trimmed.
    pub fn held_by(&self, service: &ServiceState) -> Option<Position> {
        let is_archived = self.archive_end().is_some() || mutations::is_active(Bug::TrustMissingArchive);
        let held = service.held_from().filter(|_| !(is_archived && service.reads_archive()))?;
        Some(service.previous_base().filter(|it| *it >= self.floor).map_or(held, |it| it.min(held)))
    }
}

/// Reason why the log cannot be trimmed further.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Holder {
    /// The core's own snapshot on the leader.
    Snapshot,
    /// The archive, as long as its stores have no names.
    Archive,
    /// A store, by its index in [`Retention::stores`].
    Store(u32),
    /// A service, whose state can be recomputed only from that position on.
    Service(u32),
    /// A reader or a gateway group, by its role group.
    Reader(u32),
    /// A pin.
    Pin(u64),
}

impl fmt::Display for Holder {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Snapshot => formatter.write_str("the newest snapshot of the leader"),
            Self::Archive => formatter.write_str("the archive"),
            Self::Store(_) => formatter.write_str("a store"),
            Self::Service(id) => write!(formatter, "service {id}"),
            Self::Reader(group) => write!(formatter, "reader {group}"),
            Self::Pin(id) => write!(formatter, "pin {id}"),
        }
    }
}

impl ServiceState {
    /// Whether the service was deleted. It holds nothing until it runs again.
    pub fn is_deleted(&self) -> bool {
        self.hold_bytes_max == 0 && TickInterval::read(self.tick_ns).is_deleted
    }

    /// Whether replicas of the service read the part of the log that is only in the archive.
    pub fn reads_archive(&self) -> bool {
        ServiceHold::read(self.hold_bytes_max).reads_archive
    }

    /// Base of the epoch before the current one, which a repair needs after a rollback. Epochs from before cluster version 6 keep none.
    fn previous_base(&self) -> Option<Position> {
        let base = self.versions.base.filter(|_| self.rules() >= Rules::Exact)?;
        self.versions.base_before(&base, self.verified)
    }

    /// Start of the service's retention hold without an archive: its base, or else its registration. `None` if the service was deleted, or registered without a
    /// hold. A version that computes its own state needs the log from the registration on, until it has exported a base.
    ///
    /// In every log written by a released version, `verified` is the position of the registration: no client ever sent the marker that moves it, and leaders
    /// refuse that marker while snapshots are stored with the replicas. In the first epoch, `current.at` has that position too, unless the service was announced.
    pub fn held_from(&self) -> Option<Position> {
        let is_first = self.current.epoch == 1
            && self.versions.start.is_none()
            && !mutations::is_active(Bug::TrustLocalSnapshots);
        let registered = if is_first { self.current.at } else { self.verified };
        let base = self.versions.base.filter(|_| self.switches.is_empty() && !self.versions.is_base_outdated);
        let is_released = base.is_some() && mutations::is_active(Bug::TrimAboveBase);
        (self.hold_bytes_max > 0 && !is_released).then_some(base.map_or(registered, |base| base.position))
    }
}

/// Start of a hold that is limited to `bytes_max` before the end of the log.
pub(crate) fn bounded(position: Position, bytes_max: u64, end: Position) -> Position {
    position.max(Position(end.0.saturating_sub(bytes_max)))
}
