//! Membership: one change at a time, quorums, accepted peers, and snapshots for members that join late.
//!
//! In: clusters on a network that the test controls. Checked: refusals with their values, quorums while the list changes, and that a snapshot brings a new
//! member to the start of the log.

use crate::kit::{Cluster, Node, at, config};
use sequencer_core::{MemberChange, Outcome, PeerRefusal, Refusal, Request, Role};
use sequencer_wire::{LogEnd, NodeId, PeerMessage, Position, Term};

const DATA: [u8; 16] = [4; 16];

fn change(cluster: &mut Cluster, leader: u32, change: MemberChange) -> Result<Outcome, Refusal> {
    let now = cluster.now;
    cluster.node(leader).core.request(&Request::Member(change), now).result
}

fn learner(id: u32) -> MemberChange {
    MemberChange::AddLearner { id: NodeId(id), data: DATA }
}

/// Three voters led by 1, with node 4 ready to join.
fn with_joiner() -> Cluster {
    let mut nodes: Vec<Node> = (1..=3).map(|id| Node::new(config(id, 3))).collect();
    nodes.push(Node::new(config(4, 3)));
    let mut cluster = Cluster::of(nodes);
    cluster.elect(1);
    cluster.settle();
    cluster
}

fn voters(cluster: &Cluster, id: u32) -> Vec<u32> {
    let members = cluster.nodes[id as usize - 1].core.members();
    let voters = members.as_slice().iter().filter(|member| member.role == sequencer_wire::MemberRole::Voter);
    voters.map(|member| member.id.0).collect()
}

#[test]
fn a_learner_follows_without_a_vote_and_becomes_a_voter_when_it_has_caught_up() {
    let mut cluster = with_joiner();
    cluster.propose(1, 100);
    change(&mut cluster, 1, learner(4)).expect("it is new");
    let pending = change(&mut cluster, 1, learner(5));
    assert!(matches!(pending, Err(Refusal::ChangePending { .. })), "{pending:?}");
    let silent = change(&mut cluster, 1, MemberChange::Promote { id: NodeId(4) });
    assert!(matches!(silent, Err(Refusal::ChangePending { .. })), "{silent:?}");
    cluster.settle();
    cluster.heartbeat(1);
    cluster.settle();
    let end = cluster.status(1).end.position;
    assert_eq!((cluster.status(4).commit, cluster.status(4).is_voter), (end, false));
    assert_eq!(voters(&cluster, 1), [1, 2, 3]);
    change(&mut cluster, 1, MemberChange::Promote { id: NodeId(4) }).expect("it has caught up");
    cluster.settle();
    assert_eq!(voters(&cluster, 4), [1, 2, 3, 4]);
    assert!(cluster.status(4).is_voter);
    // Now three of four voters are needed.
    cluster.isolate(&[3, 4]);
    let before = cluster.status(1).commit;
    cluster.propose(1, 100);
    cluster.settle();
    assert_eq!(cluster.status(1).commit, before);
}

#[test]
fn each_refused_change_names_its_facts() {
    let mut cluster = with_joiner();
    let table = [
        (learner(3), Refusal::IdUsed { id: NodeId(3), next: NodeId(4) }),
        (MemberChange::Promote { id: NodeId(2) }, Refusal::NotAMember { id: NodeId(2), wanted: "learner" }),
        (MemberChange::Remove { id: NodeId(9) }, Refusal::NotAMember { id: NodeId(9), wanted: "member" }),
        (MemberChange::Remove { id: NodeId(1) }, Refusal::LeaderStays { id: NodeId(1) }),
    ];
    for (wanted, refusal) in table {
        assert_eq!(change(&mut cluster, 1, wanted), Err(refusal));
    }
    change(&mut cluster, 1, learner(7)).expect("any id that is free will do");
    cluster.settle();
    let silent = change(&mut cluster, 1, MemberChange::Promote { id: NodeId(7) });
    assert!(matches!(silent, Err(Refusal::NotCaughtUp { .. })), "{silent:?}");
    let used = Refusal::IdUsed { id: NodeId(6), next: NodeId(8) };
    assert_eq!(change(&mut cluster, 1, learner(6)), Err(used));
}

#[test]
fn other_data_under_a_known_id_and_removed_ids_are_not_listened_to() {
    let mut settings = config(1, 3);
    settings.identities = (1..=3).map(|id| (NodeId(id), [id as u8; 16])).collect();
    settings.data = [1; 16];
    let mut node = Node::new(settings.clone());
    assert_eq!(node.core.check_peer(NodeId(2), [2; 16]), Ok(()));
    let wrong = PeerRefusal::WrongData { id: NodeId(2), expected: [2; 16], found: [9; 16] };
    assert_eq!(node.core.check_peer(NodeId(2), [9; 16]), Err(wrong));
    assert_eq!(
        node.core.check_peer(NodeId(4), [9; 16]),
        Ok(()),
        "it may have been added where this node has not read"
    );
    assert_eq!(node.core.check_peer(NodeId(0), [9; 16]), Err(PeerRefusal::Retired { id: NodeId(0) }));
    // An initial member whose data UUID differs from the list has lost its disk. It neither campaigns nor starts a cluster of its own.
    settings.data = [7; 16];
    settings.voters = vec![NodeId(1)];
    let mut impostor = Node::new(settings);
    let due = crate::kit::at_ns(impostor.core.next_deadline_ns());
    impostor.step(sequencer_core::Event::Tick, due);
    assert_eq!((impostor.core.status().role, impostor.core.is_voter()), (Role::Follower, false));
}

/// Found by simulation: the leader of the next term was rejected as a removed member.
#[test]
fn a_deposed_leader_listens_to_the_member_it_wanted_to_remove() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.settle();
    cluster.isolate(&[1]);
    change(&mut cluster, 1, MemberChange::Remove { id: NodeId(2) }).expect("it may be proposed");
    cluster.flush(1);
    cluster.sync(1);
    assert_eq!(voters(&cluster, 1), [1, 3]);
    cluster.campaign(2);
    cluster.settle();
    assert_eq!(cluster.status(2).role, Role::Leader);
    cluster.heal();
    cluster.heartbeat(2);
    cluster.settle();
    cluster.heartbeat(2);
    cluster.settle();
    assert_eq!(cluster.status(1).leader, Some(NodeId(2)));
    assert_eq!(voters(&cluster, 1), [1, 2, 3], "the removal was cut");
}

/// Reason for counting commits with the list that is durable on the leader: see "Why 5 and 6" in `docs/internals/membership.md`.
#[test]
fn a_new_list_counts_only_once_it_is_durable_on_the_leader() {
    let mut node = Node::leader(config(1, 3), &crate::kit::Image::default(), at(0));
    let now = at(600);
    node.sync(now);
    let accepted = |position| {
        let position = Position(position);
        PeerMessage::AppendAccepted { matched: position, durable: position, round: 1, low_space: false }
    };
    node.hear(2, 1, accepted(72), now);
    let removal = Request::Member(MemberChange::Remove { id: NodeId(3) });
    assert!(node.core.request(&removal, now).result.is_ok());
    node.flush(now);
    let end = node.core.status().end.position;
    // With the list without member 3, members 1 and 2 would be enough; with the previous list, members 2 and 3. Neither majority is complete yet.
    node.hear(2, 1, accepted(end.0), now);
    assert_eq!(node.core.status().commit.0, 72);
    node.sync(now);
    assert_eq!(node.core.status().commit, end);
}

#[test]
fn a_follower_behind_the_start_of_the_log_gets_the_snapshot_in_pieces() {
    let mut donor = crate::kit::desk::LeaderRequests::new();
    donor.open("a");
    for sequence in 1..=20 {
        donor.send(1, 1, sequence);
    }
    let (last, bytes) = donor.node.core.encode_snapshot();
    let mut follower = Node::new(config(2, 3));
    let piece = |offset: usize, to: usize| PeerMessage::SnapshotChunk {
        last,
        total_bytes: bytes.len() as u64,
        offset: offset as u64,
        round: 1,
        bytes: &bytes[offset..to],
    };
    let half = bytes.len() / 2;
    follower.hear(1, 1, piece(0, half), at(1));
    // A repeated chunk and one that does not follow the last change nothing.
    follower.hear(1, 1, piece(0, half), at(1));
    follower.hear(1, 1, piece(half + 8, bytes.len()), at(1));
    assert!(follower.installed.is_empty());
    follower.hear(1, 1, piece(half, bytes.len()), at(1));
    assert_eq!(follower.installed, [(last, bytes.clone())]);
    let status = follower.core.status();
    assert_eq!((status.end, status.durable, status.commit), (last, last, last.position));
    assert_eq!(status.log_start, last.position);
    assert_eq!(follower.core.ledger().digest(), donor.node.core.ledger().digest());
    let acknowledged = follower.outbox.last().map(|mail| matches!(mail.message(), PeerMessage::AppendAccepted { matched, .. } if matched == last.position));
    assert_eq!(acknowledged, Some(true));
    // The follower now holds the snapshot's last byte, so the same snapshot changes nothing.
    follower.hear(1, 1, piece(0, bytes.len()), at(2));
    assert_eq!(follower.installed.len(), 1);
}

#[test]
fn a_snapshot_that_is_damaged_or_of_another_end_is_not_installed() {
    let mut donor = crate::kit::desk::LeaderRequests::new();
    donor.open("a");
    let (last, good) = donor.node.core.encode_snapshot();
    let mut damaged = good.clone();
    damaged[20] ^= 1;
    let elsewhere = LogEnd { term: Term(1), position: Position(last.position.0 + 8) };
    for (last, bytes) in [(last, damaged), (elsewhere, good)] {
        let mut follower = Node::new(config(2, 3));
        let total_bytes = bytes.len() as u64;
        let message = PeerMessage::SnapshotChunk { last, total_bytes, offset: 0, round: 1, bytes: &bytes };
        follower.hear(1, 1, message, at(1));
        assert_eq!(follower.core.status().counters.snapshots_damaged, 1);
        assert_eq!(follower.core.status().end, LogEnd::default());
        let asks_again = follower.outbox.last().map(|mail| mail.message())
            == Some(PeerMessage::SnapshotReceived { position: last.position, offset: 0, round: 1 });
        assert!(asks_again, "the leader begins anew");
    }
}

/// Reason for answers that wait for a heartbeat: a deposed leader that does not know it yet must not report that a session does not exist.
#[test]
fn what_may_be_untrue_under_another_leader_waits_for_a_majority() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.settle();
    let ask = |cluster: &mut Cluster| {
        let now = cluster.now;
        cluster.node(1).core.request(&Request::KeepAlive { session: 9, epoch: 1 }, now)
    };
    let telling = |cluster: &Cluster, answer| cluster.nodes[0].core.telling(&answer);
    let confirmed = ask(&mut cluster);
    assert_eq!(confirmed.result, Err(Refusal::UnknownSession { session: 9 }));
    assert_eq!(telling(&cluster, confirmed), sequencer_core::Telling::Wait);
    cluster.heartbeat(1);
    cluster.settle();
    assert_eq!(telling(&cluster, confirmed), sequencer_core::Telling::Now);
    // The isolated leader may have been deposed. No member answers its heartbeats, so the answer is never sent.
    cluster.isolate(&[1]);
    let unconfirmed = ask(&mut cluster);
    cluster.heartbeat(1);
    cluster.settle();
    assert_eq!(telling(&cluster, unconfirmed), sequencer_core::Telling::Wait);
    cluster.advance_ns(2 * crate::kit::TIMEOUT_NS);
    cluster.tick(1);
    assert_eq!(cluster.status(1).role, Role::Follower);
    assert_eq!(telling(&cluster, unconfirmed), sequencer_core::Telling::Void);
}

/// Advances the time until leader 1 knows which members are silent.
fn notice_silence(cluster: &mut Cluster) {
    let until_ns = cluster.now.monotonic_ns + 2 * crate::kit::TIMEOUT_NS;
    while cluster.now.monotonic_ns < until_ns {
        cluster.heartbeat(1);
        cluster.settle();
    }
}

#[test]
fn no_change_leaves_a_majority_of_dead_voters() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.settle();
    cluster.crash(3);
    notice_silence(&mut cluster);
    let refusal = Refusal::NoMajority { voters: 2, alive: 1, silent: NodeId(3) };
    assert_eq!(change(&mut cluster, 1, MemberChange::Remove { id: NodeId(2) }), Err(refusal));
    assert!(refusal.is_retryable(), "the dead one may come back");
    // The solution: remove the dead member first, and then the other one.
    change(&mut cluster, 1, MemberChange::Remove { id: NodeId(3) }).expect("the others are a majority");
    cluster.settle();
    assert_eq!(voters(&cluster, 2), [1, 2]);
    change(&mut cluster, 1, MemberChange::Remove { id: NodeId(2) }).expect("the leader is a majority");
    cluster.settle();
    assert_eq!(voters(&cluster, 1), [1]);
    let end = cluster.status(1).end.position;
    assert_eq!(cluster.status(1).commit, end, "it goes on alone");
}

#[test]
fn of_five_voters_two_dead_ones_keep_the_others_in() {
    let mut cluster = Cluster::new(5);
    cluster.elect(1);
    cluster.settle();
    cluster.crash(4);
    cluster.crash(5);
    notice_silence(&mut cluster);
    let refusal = Refusal::NoMajority { voters: 4, alive: 2, silent: NodeId(4) };
    assert_eq!(change(&mut cluster, 1, MemberChange::Remove { id: NodeId(3) }), Err(refusal));
    change(&mut cluster, 1, MemberChange::Remove { id: NodeId(4) }).expect("three of four are alive");
    cluster.settle();
    change(&mut cluster, 1, MemberChange::Remove { id: NodeId(3) }).expect("two of three are alive");
}

/// A new leader gives all members an election timeout to answer. Until then it must not treat a dead learner as one that has caught up.
#[test]
fn a_new_leader_promotes_nobody_who_has_not_answered_it() {
    let mut cluster = with_joiner();
    change(&mut cluster, 1, learner(4)).expect("it is new");
    cluster.settle();
    cluster.heartbeat(1);
    cluster.settle();
    cluster.crash(4);
    cluster.advance_ns(2 * crate::kit::TIMEOUT_NS);
    cluster.elect(2);
    let promoted = change(&mut cluster, 2, MemberChange::Promote { id: NodeId(4) });
    assert!(matches!(promoted, Err(Refusal::NotCaughtUp { .. })), "{promoted:?}");
}
