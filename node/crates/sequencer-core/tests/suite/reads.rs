//! Linearizable reads: their position, and when they are confirmed.
//!
//! In: leaders of three members, some of them deposed without knowing it. Checked: one round trip confirms a read, if the round started after the read,
//! however many other reads there are. A deposed leader never confirms a read.

use crate::kit::{Cluster, sends};
use sequencer_core::{Answer, Outgoing, Refusal, Telling};
use sequencer_wire::{NodeId, Position};

fn leading() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.heartbeat(1);
    cluster.settle();
    cluster
}

fn read(cluster: &mut Cluster, id: u32) -> (Position, Answer) {
    cluster.node(id).core.read_point().expect("it leads")
}

fn telling(cluster: &mut Cluster, id: u32, answer: &Answer) -> Telling {
    cluster.node(id).core.telling(answer)
}

#[test]
fn a_read_is_sure_after_one_round_trip_and_not_before() {
    let mut cluster = leading();
    let end = cluster.propose(1, 40);
    cluster.settle();
    let (position, answer) = read(&mut cluster, 1);
    assert_eq!(position, Position(end));
    assert_eq!(telling(&mut cluster, 1, &answer), Telling::Wait);
    // No time passes, and no heartbeat is due.
    cluster.flush(1);
    assert_eq!(telling(&mut cluster, 1, &answer), Telling::Wait);
    cluster.deliver_round();
    assert_eq!(telling(&mut cluster, 1, &answer), Telling::Wait);
    cluster.deliver_round();
    assert_eq!(telling(&mut cluster, 1, &answer), Telling::Now);
}

#[test]
fn a_round_that_is_under_way_does_not_confirm_a_read_that_came_later() {
    let mut cluster = leading();
    let (_, first) = read(&mut cluster, 1);
    cluster.flush(1);
    let under_way = cluster.take(|_| true);
    let (_, second) = read(&mut cluster, 1);
    cluster.flush(1);
    assert_eq!(cluster.take(|_| true).len(), 0, "it waits for the one before");
    cluster.deliver(&under_way);
    cluster.deliver_round();
    assert_eq!(telling(&mut cluster, 1, &first), Telling::Now);
    assert_eq!(telling(&mut cluster, 1, &second), Telling::Wait);
    cluster.settle();
    assert_eq!(telling(&mut cluster, 1, &second), Telling::Now);
}

#[test]
fn many_reads_share_one_round() {
    let mut cluster = leading();
    let answers: Vec<Answer> = (0..50).map(|_| read(&mut cluster, 1).1).collect();
    cluster.flush(1);
    assert_eq!(cluster.take(|_| true).len(), 2, "a message to each follower");
    cluster.heartbeat(1);
    cluster.settle();
    for answer in &answers {
        assert_eq!(telling(&mut cluster, 1, answer), Telling::Now);
    }
}

#[test]
fn a_leader_that_was_deposed_and_does_not_know_it_confirms_nothing() {
    let mut cluster = leading();
    cluster.isolate(&[1]);
    cluster.elect(2);
    let end = cluster.propose(2, 40);
    cluster.settle();
    let (position, answer) = read(&mut cluster, 1);
    assert!(position < Position(end), "it lacks what was acknowledged elsewhere");
    cluster.settle();
    assert_eq!(telling(&mut cluster, 1, &answer), Telling::Wait);
    cluster.heal();
    cluster.heartbeat(2);
    cluster.settle();
    assert_eq!(telling(&mut cluster, 1, &answer), Telling::Void);
    assert_eq!(cluster.node(1).core.read_point(), Err(Refusal::NotLeader { leader: Some(NodeId(2)) }));
    let (position, answer) = read(&mut cluster, 2);
    cluster.settle();
    assert!(position >= Position(end));
    assert_eq!(telling(&mut cluster, 2, &answer), Telling::Now);
}

#[test]
fn a_new_leader_reads_nothing_before_it_has_committed_in_its_own_term() {
    let mut cluster = leading();
    cluster.crash(1);
    cluster.campaign(2);
    assert!(matches!(cluster.node(2).core.read_point(), Err(Refusal::NotReady { .. })));
    cluster.settle();
    assert!(cluster.node(2).core.read_point().is_ok());
}

#[test]
fn without_reads_a_flush_begins_no_round() {
    let mut cluster = leading();
    let now = cluster.now;
    let effects = cluster.node(1).step(sequencer_core::Event::Flush, now);
    assert!(!sends(&effects).iter().any(|(_, _, message)| matches!(message, Outgoing::Append { .. })));
}
