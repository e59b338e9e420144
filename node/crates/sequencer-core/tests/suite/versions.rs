//! Finalization of an upgrade, and checkpoints.
//!
//! In: clusters on a network that the test controls. Checked: refusals with their values, what outdated members receive, and the version of snapshots.

use crate::kit::{Cluster, Node, config, message};
use sequencer_core::{Config, Outcome, Refusal, Request, Snapshot};
use sequencer_wire::{BodyError, ClusterVersion, FrameKind, NodeId, Position, RecordEnvelope};

const OLD: ClusterVersion = ClusterVersion::FIRST;
const NEW: ClusterVersion = ClusterVersion::NEWEST;

/// Three voters of the new release, led by 1.
fn upgraded() -> Cluster {
    let mut cluster = Cluster::new(3);
    (1..=3).for_each(|id| announce(&mut cluster, id, NEW));
    cluster.elect(1);
    cluster.heartbeat(1);
    cluster.settle();
    cluster
}

fn announce(cluster: &mut Cluster, id: u32, version: ClusterVersion) {
    cluster.nodes.iter_mut().for_each(|node| node.core.note_version(NodeId(id), version));
}

fn ask(cluster: &mut Cluster, request: Request<'_>) -> Result<Outcome, Refusal> {
    let now = cluster.now;
    cluster.node(1).core.request(&request, now).result
}

fn versions(cluster: &Cluster) -> Vec<ClusterVersion> {
    cluster.nodes.iter().map(|node| node.core.ledger().version()).collect()
}

/// Three founders with empty logs. The third has announced `third`, or has not connected yet.
fn founders(third: Option<ClusterVersion>) -> Cluster {
    let founder = |id| Node::new(Config { first_version: NEW, ..config(id, 3) });
    let mut cluster = Cluster::of((1..=3).map(founder).collect());
    (1..=2).for_each(|id| announce(&mut cluster, id, NEW));
    match third {
        Some(version) => announce(&mut cluster, 3, version),
        None => cluster.crash(3),
    }
    cluster
}

#[test]
fn a_new_cluster_begins_at_the_newest_version_of_its_founders() {
    for version in [NEW, ClusterVersion::STRICT, OLD] {
        let mut cluster = founders(Some(version));
        cluster.elect(1);
        assert_eq!(versions(&cluster), [version; 3]);
    }
}

#[test]
fn a_late_founder_gets_the_log_once_it_supports_the_version() {
    let mut cluster = founders(None);
    cluster.elect(1);
    cluster.restart(3);
    for (announced, has) in [(ClusterVersion::STRICT, OLD), (NEW, NEW)] {
        announce(&mut cluster, 3, announced);
        cluster.heartbeat(1);
        cluster.settle();
        assert_eq!(versions(&cluster), [NEW, NEW, has]);
    }
}

#[test]
fn a_later_leader_decides_the_version_only_while_the_log_has_nothing_but_terms() {
    for (has_begun, version) in [(false, NEW), (true, OLD)] {
        let mut cluster = founders(Some(OLD));
        cluster.elect(1);
        if has_begun {
            ask(&mut cluster, Request::Checkpoint).expect("the leader is ready");
            cluster.heartbeat(1);
            cluster.settle();
        }
        announce(&mut cluster, 3, NEW);
        cluster.crash(1);
        cluster.elect(2);
        assert_eq!(versions(&cluster)[1..], [version; 2]);
    }
}

#[test]
fn an_outdated_or_silent_member_prevents_the_finalization() {
    let mut cluster = upgraded();
    announce(&mut cluster, 3, OLD);
    let outdated = Refusal::MemberOutdated { id: NodeId(3), supported: OLD, version: NEW };
    assert_eq!(ask(&mut cluster, Request::Finalize(NEW)), Err(outdated));
    announce(&mut cluster, 3, NEW);
    cluster.crash(3);
    for _ in 0..20 {
        cluster.heartbeat(1);
        cluster.settle();
    }
    assert_eq!(ask(&mut cluster, Request::Finalize(NEW)), Err(Refusal::MemberSilent { id: NodeId(3) }));
    assert_eq!(versions(&cluster), [OLD; 3]);
}

#[test]
fn a_member_that_is_downgraded_just_then_gets_no_log_until_it_is_upgraded() {
    let mut cluster = upgraded();
    ask(&mut cluster, Request::Finalize(NEW)).expect("all support it");
    announce(&mut cluster, 3, OLD);
    cluster.settle();
    assert_eq!(versions(&cluster), [NEW, NEW, OLD]);
    announce(&mut cluster, 3, NEW);
    cluster.heartbeat(1);
    cluster.settle();
    assert_eq!(versions(&cluster), [NEW; 3]);
    assert_eq!(
        ask(&mut cluster, Request::Finalize(NEW)),
        Ok(Outcome::AlreadyAdmitted { last: NEW.0.into() })
    );
}

#[test]
fn snapshots_keep_the_first_format_until_the_finalization() {
    let mut cluster = upgraded();
    for (request, version) in [(Request::Checkpoint, OLD), (Request::Finalize(NEW), NEW)] {
        ask(&mut cluster, request).expect("it is admitted");
        let (_, bytes) = cluster.node(1).core.encode_snapshot();
        assert_eq!(bytes[8..10], [version.0, 0]);
        assert_eq!(Snapshot::decode(&bytes).expect("it is intact").ledger.version(), version);
    }
}

#[test]
fn all_members_have_the_same_checkpoint_until_they_restart() {
    let mut cluster = upgraded();
    ask(&mut cluster, Request::Checkpoint).expect("it is admitted");
    let end = cluster.status(1).end;
    cluster.propose(1, 100);
    cluster.settle();
    let first = cluster.node(1).core.checkpoint().expect("the leader has it");
    assert_eq!(first.end, end);
    assert!(cluster.nodes.iter().all(|node| node.core.checkpoint() == Some(first)));
    cluster.crash(2);
    cluster.restart(2);
    assert_eq!(cluster.node(2).core.checkpoint(), None);
}

fn encoded(epoch: u32, body: &[u8]) -> Request<'_> {
    Request::Encoded { kind: FrameKind::ClusterVersion, source_id: 0, epoch, cause: Position(0), body }
}

fn unknown_record(needs: ClusterVersion) -> Vec<u8> {
    RecordEnvelope { record_type: u32::MAX, needs: needs.0.into(), body: b"fields" }.encode().body
}

#[test]
fn a_leader_refuses_records_before_their_version_and_records_of_unknown_types() {
    let (mut cluster, record) = (upgraded(), unknown_record(NEW));
    let early = Refusal::NotFinalized { needs: NEW.0.into(), current: OLD };
    assert_eq!(ask(&mut cluster, encoded(0, &record)), Err(early));
    ask(&mut cluster, Request::Finalize(NEW)).expect("all support it");

    let (end, kind) = (cluster.status(1).end, FrameKind::ClusterVersion);
    let unknown = BodyError::Value { kind, field: "record type", found: u32::MAX.into() };
    assert_eq!(ask(&mut cluster, encoded(0, &record)), Err(Refusal::Malformed(unknown)));
    let short = BodyError::Length { kind, expected: 8, found: 0 };
    assert_eq!(ask(&mut cluster, encoded(0, b"")), Err(Refusal::Malformed(short)));
    assert_eq!(ask(&mut cluster, encoded(1, &record)), Err(Refusal::ReservedKind { kind }));
    assert_eq!(cluster.status(1).end, end);
}

#[test]
fn a_follower_stores_a_record_of_an_unknown_type_without_an_effect() {
    let mut cluster = upgraded();
    let (before, now) = (cluster.node(2).core.ledger().digest(), cluster.now);
    let record = unknown_record(ClusterVersion(u8::MAX));
    let admitted = cluster.node(1).core.propose(&message(&record), now).expect("it is ready");
    cluster.heartbeat(1);
    cluster.settle();
    assert_eq!(cluster.status(2).end.position, admitted.end);
    let follower = &cluster.node(2).core;
    assert_eq!((follower.ledger().digest(), follower.checkpoint()), (before, None));
}
