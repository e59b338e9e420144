//! Retention part of a node's status: the hold that keeps the log from being trimmed, and whether the log will outgrow the disk.

use sequencer_core::{Core, Holder, ReaderEntry, Restore};
use sequencer_wire::{ClusterVersion, PinId, Position};
use serde_json::{Value, json};

use crate::node::config::Limits;

/// Committed log that the leader keeps when it trims; 0 if it does not trim.
///
/// Without `retain_bytes`, that is a third of the room for the log, once stores have a copy. The rest is for the time in which a holder is away.
pub(crate) fn keep_bytes(limits: &Limits, core: &Core, free_bytes: u64) -> u64 {
    if limits.retain_bytes > 0 || !is_trimmed_by_archiver(core) {
        return limits.retain_bytes;
    }
    let status = core.status();
    let all_bytes = free_bytes.saturating_add(status.end.position.0 - status.log_start.0);
    (all_bytes.saturating_sub(limits.reserve_bytes) / 3).max(1)
}

/// Whether the leader only names the trims that are due, and an archiver requests them. Archivers of earlier releases do not.
///
/// Invariant: no automatic trim removes log whose stored copy was not verified just before. A hold proves only that a store once had it.
pub(crate) fn is_trimmed_by_archiver(core: &Core) -> bool {
    core.ledger().version() >= ClusterVersion::FENCE && !core.ledger().retention().stores.is_empty()
}

/// Floor of the automatic trim that waits for an archiver.
fn due_floor(limits: &Limits, core: &Core, free_bytes: u64) -> Option<Position> {
    is_trimmed_by_archiver(core).then(|| core.floor_to_keep(keep_bytes(limits, core, free_bytes)))?
}

/// The oldest hold. If the archiver has missed a whole trim, the store that is furthest behind holds the log from the floor on.
fn oldest_hold(limits: &Limits, core: &Core, free_bytes: u64) -> Option<(Position, Holder)> {
    let retention = core.ledger().retention();
    let two_trims = retention.floor.0.saturating_add(keep_bytes(limits, core, free_bytes) / 2);
    if due_floor(limits, core, free_bytes).is_none_or(|due| due.0 <= two_trims) {
        return core.oldest_hold();
    }
    let (index, _) = (0..).zip(&retention.stores).min_by_key(|(_, it)| it.end)?;
    Some((retention.floor, Holder::Store(index)))
}

/// The trim floor, and the oldest hold.
pub(crate) fn status(limits: &Limits, core: &Core, free_bytes: u64) -> Value {
    let hold = oldest_hold(limits, core, free_bytes);
    let holder = hold.map(|(position, holder)| {
        let (kind, id) = match holder {
            Holder::Snapshot => ("snapshot", 0),
            Holder::Archive | Holder::Store(_) => ("archive", 0),
            Holder::Service(id) => ("service", u64::from(id)),
            Holder::Reader(group) if core.ledger().reader(group).is_some_and(ReaderEntry::is_gateway) => {
                ("gateway", u64::from(group))
            }
            Holder::Reader(group) => ("reader", u64::from(group)),
            Holder::Pin(id) => ("pin", id),
        };
        let name = match holder {
            Holder::Reader(group) => core.ledger().reader(group).map(|reader| &*reader.name),
            Holder::Service(id) => super::starts::name_of(core.ledger(), id),
            Holder::Store(index) => Some(&*core.ledger().retention().stores[index as usize].store),
            _ => None,
        };
        json!({"kind": kind, "id": id, "name": name, "position": position, "held_bytes": held_bytes(core, hold)})
    });
    let retention = core.ledger().retention();
    json!({
        "floor": core.trim_floor(),
        "keep_bytes": keep_bytes(limits, core, free_bytes),
        "archived": retention.archive_end(),
        "stores": retention.stores,
        "restores": restores(core),
        "holder": holder,
        "is_replaced": retention.is_replaced(),
        "fence": core.ledger().fence(),
        "closed_at": retention.closed_at(),
        "are_gateways_off": retention.are_gateways_off(),
    })
}

/// The fence, what a program needs to lift it or to activate the cluster, and the log that waits for an archiver's trim.
pub(crate) fn fence(limits: &Limits, core: &Core, free_bytes: u64) -> Value {
    let ledger = core.ledger();
    let retention = ledger.retention();
    json!({
        "fence": ledger.fence(),
        "stores": retention.stores,
        "to_trim": due_floor(limits, core, free_bytes).map(|floor| (core.status().log_start, floor)),
        "now_ns": core.time_ns(),
        "is_closed": retention.is_replaced(),
        "is_copy": retention.pins.iter().any(|pin| PinId::read(pin.id) == PinId::GatewaysOff),
    })
}

/// First position of the log that this node has, or that a store has reported.
pub(crate) fn kept_from(core: &Core) -> Position {
    let retention = core.ledger().retention();
    // An archiver without a hold of its own reports only the end of its copy.
    let unnamed = (retention.stores.is_empty() && retention.archive_end().is_some()).then_some(Position(0));
    retention.stores.iter().map(|it| it.first).chain(unnamed).fold(core.status().log_start, Position::min)
}

/// The restores from which the log descends, oldest first.
pub(crate) fn restores(core: &Core) -> Value {
    let describe = |it: &Restore| json!({"ancestor": &*it.ancestor, "position": it.position, "start": it.start, "mode": it.mode.name()});
    core.ledger().retention().restores.iter().map(describe).collect()
}

/// Name of the store that has the oldest hold, if a store has it.
pub(crate) fn holding_store(core: &Core) -> Option<&str> {
    let (_, Holder::Store(index)) = core.oldest_hold()? else { return None };
    Some(&core.ledger().retention().stores[index as usize].store)
}

/// Size of the stored log behind a hold, in bytes.
fn held_bytes(core: &Core, hold: Option<(Position, Holder)>) -> u64 {
    let status = core.status();
    let from = hold.map_or(status.commit, |(position, _)| position.max(status.log_start));
    status.commit.0.saturating_sub(from.0)
}

/// Whether the log uses two thirds of its available space, and will also fill the rest.
pub(crate) fn is_disk_filling(limits: &Limits, core: &Core, free_bytes: u64) -> bool {
    let status = core.status();
    let stored_bytes = status.end.position.0 - status.log_start.0;
    let room_bytes = free_bytes.saturating_sub(limits.reserve_bytes);
    room_bytes < stored_bytes / 2 && may_grow_bytes(limits, core, free_bytes) > room_bytes
}

/// Bytes by which the log will grow until trims limit its size.
pub(crate) fn may_grow_bytes(limits: &Limits, core: &Core, free_bytes: u64) -> u64 {
    let status = core.status();
    let held_bytes = held_bytes(core, oldest_hold(limits, core, free_bytes));
    let limits = Limits { retain_bytes: keep_bytes(limits, core, free_bytes), ..*limits };
    growth_bytes(&limits, status.end.position.0 - status.log_start.0, held_bytes)
}

fn growth_bytes(limits: &Limits, stored_bytes: u64, held_bytes: u64) -> u64 {
    let retain_bytes = limits.retain_bytes;
    if retain_bytes == 0 || held_bytes > retain_bytes {
        return u64::MAX;
    }
    // A trim waits for a quarter more than the retention, and for a snapshot of the core.
    let most = retain_bytes.saturating_add(retain_bytes / 4).saturating_add(limits.snapshot_every_bytes);
    most.saturating_sub(stored_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_that_is_trimmed_stops_growing_and_one_that_is_held_does_not() {
        let limits = |retain_bytes| Limits {
            sessions: 1,
            connections: 1,
            segment_bytes: 1,
            reserve_bytes: 0,
            snapshot_every_bytes: 10,
            retain_bytes,
            buffer_bytes: 1,
            uncommitted_bytes: 1,
            inflight_bytes: 1,
            payload_bytes: 1,
        };
        assert_eq!(growth_bytes(&limits(0), 50, 0), u64::MAX, "only commands trim");
        assert_eq!(growth_bytes(&limits(100), 50, 0), 85);
        assert_eq!(growth_bytes(&limits(100), 500, 100), 0);
        assert_eq!(growth_bytes(&limits(100), 500, 101), u64::MAX, "somebody holds more than that");
    }
}
