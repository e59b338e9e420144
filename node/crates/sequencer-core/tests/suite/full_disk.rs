//! A member whose storage has no room for a while: it stores nothing, acknowledges nothing wrong, and continues by itself.
//!
//! In: a follower and a leader whose writes are held back. Checked: the commits of the others meanwhile, the acknowledgements, and the logs afterwards.

use crate::kit::Cluster;
use sequencer_core::{Refusal, Role};
use sequencer_wire::{PeerMessage, Position};

/// Takes away the storage room of `id`. Returns the end of its stored log.
fn fill_disk(cluster: &mut Cluster, id: u32) -> usize {
    let stored = cluster.node(id).stored.len();
    cluster.node(id).core.hold_writes(Position(stored as u64));
    stored
}

#[test]
fn a_follower_without_room_asks_for_nothing_twice_and_catches_up_later() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    let stored = fill_disk(&mut cluster, 3);
    let mut last = 0;
    for _ in 0..100 {
        last = cluster.propose(1, 300);
        cluster.settle();
    }
    assert!(cluster.status(1).commit.0 >= last, "the others commit");
    assert_eq!(cluster.node(3).stored.len(), stored);
    assert_eq!(cluster.status(3).durable.position.0, stored as u64);
    // The log buffer of the follower is full. A heartbeat must not make the leader send everything again.
    for _ in 0..3 {
        cluster.heartbeat(1);
        cluster.deliver_round();
        let answers = cluster.take(|mail| mail.from == 3);
        assert!(!answers.is_empty());
        for mail in &answers {
            let (_, message) = mail.decode();
            let is_calm =
                matches!(message, PeerMessage::AppendAccepted { durable, .. } if durable.0 <= stored as u64);
            assert!(is_calm, "{message:?}");
        }
        cluster.deliver(&answers);
        cluster.settle();
    }
    let now = cluster.now;
    cluster.node(3).resume_writes(now);
    cluster.settle();
    cluster.heartbeat(1);
    cluster.settle();
    let expected = cluster.node(1).stored.clone();
    assert!(cluster.node(3).stored == expected && cluster.status(3).durable.position.0 >= last);
}

#[test]
fn a_leader_without_room_admits_what_its_buffer_holds_and_stores_it_later() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    let stored = fill_disk(&mut cluster, 1);
    let now = cluster.now;
    let refusal = loop {
        match cluster.node(1).core.propose(&crate::kit::message(&[7; 300]), now) {
            Ok(_) => cluster.settle(),
            Err(refusal) => break refusal,
        }
    };
    assert!(matches!(refusal, Refusal::Backpressure { .. }), "{refusal:?}");
    let status = cluster.status(1);
    // The other two members have stored the bytes, which is a majority. Readers of this node see only the bytes that it has stored itself.
    assert_eq!((status.role, status.commit), (Role::Leader, status.end.position));
    assert_eq!(
        (cluster.node(1).stored.len(), cluster.node(1).core.readable_end().0),
        (stored, stored as u64)
    );
    cluster.node(1).resume_writes(now);
    cluster.settle();
    assert_eq!(cluster.node(1).stored.len() as u64, status.end.position.0);
    cluster.propose(1, 300);
}
