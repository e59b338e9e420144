//! The core's state outside of a cluster.
//!
//! In: the log of a single leader, in pieces. Checked: the state that follows the log equals the leader's, and what a cluster that begins
//! with this state keeps.

use crate::kit::desk::LeaderRequests;
use sequencer_core::{Request, Snapshot};
use sequencer_wire::{Position, RestoreMode, Retention};

/// A leader with some messages, a service and a pin.
fn busy() -> LeaderRequests {
    let mut desk = LeaderRequests::new();
    desk.open("a");
    for sequence in 1..=20 {
        desk.send(1, 1, sequence);
    }
    desk.register(7, 1);
    desk.get(Request::Retain(Retention::Pin { id: 3, position: Position(72), bytes_max: 1 << 20 }))
        .expect("there is room for a pin");
    desk
}

/// Follows the log in pieces of whole frames.
fn followed(desk: &LeaderRequests, frames_each: usize) -> Snapshot {
    let image = crate::kit::Image::parse(&desk.node.stored);
    let mut state = Snapshot::default();
    let ends = image.boundaries();
    for piece in ends.chunks(frames_each) {
        let end = *piece.last().expect("chunks are not empty") as usize;
        let whole = state.follow(&image.bytes[state.end.position.0 as usize..end], u64::MAX);
        assert!(whole.expect("the log continues"));
        state = Snapshot::decode(&state.encode()).expect("it was just encoded");
    }
    state
}

#[test]
fn the_state_equals_that_of_the_cluster_however_the_log_is_cut() {
    let desk = busy();
    for frames_each in [1, 3, 1000] {
        let state = followed(&desk, frames_each);
        assert_eq!(state.end, desk.node.core.status().end);
        assert_eq!(state.ledger.digest(), desk.node.core.ledger().digest());
    }
}

#[test]
fn a_time_ends_the_log_before_the_first_newer_frame() {
    let mut desk = busy();
    let whole = followed(&desk, 1000);
    desk.now_ms += 500;
    desk.send(1, 1, 21);
    let mut state = Snapshot::default();
    let is_whole = state.follow(&desk.node.stored, whole.last_timestamp_ns).expect("the log is whole");
    assert!(!is_whole);
    assert_eq!(state.end, whole.end);
    assert!(
        state.follow(&desk.node.stored[..72], u64::MAX).is_err(),
        "these frames belong to another position"
    );
}

#[test]
fn a_restored_cluster_has_new_positions_and_members_and_all_else_continues() {
    let state = followed(&busy(), 1000);
    let (old_end, old) = (state.end.position, state.ledger.clone());
    let start = Snapshot::restored_start(old_end);
    assert!(start.0 - old_end.0 > 1 << 40, "{start} is too close to {old_end}");
    let restored =
        Snapshot::decode(&state.clone().restored_at(start, RestoreMode::Replacement, None).encode())
            .expect("it was just encoded");
    assert_eq!(restored.end.position, start);
    let ledger = restored.ledger;
    assert_eq!(ledger.members(), None, "the founders of the new cluster have a vote");
    let retention = ledger.retention();
    assert_eq!((retention.floor, retention.archived, retention.pins.len()), (start, None, 0));
    assert_eq!(ledger.session_count(), old.session_count());
    assert_eq!(ledger.service(7), old.service(7));
}

#[test]
fn gateways_of_a_copy_stay_off_until_somebody_turns_them_on() {
    let state = followed(&busy(), 1000);
    let start = Snapshot::restored_start(state.end.position);
    for (mode, is_copy) in
        [(RestoreMode::Replacement, false), (RestoreMode::Copy, true), (RestoreMode::Drill, true)]
    {
        let restored = state.clone().restored_at(start, mode, Some("ancestor"));
        let restored = Snapshot::decode(&restored.encode()).expect("it was just encoded");
        assert_eq!(restored.ledger.retention().are_gateways_off(), is_copy);
        assert!(!restored.ledger.retention().is_replaced());
        assert_eq!(restored.ledger.retention().restores, [], "version 1 has no place for the restore");
    }
}
