//! Elections and truncations in the middle of a switch.
//!
//! In: requests at three members on a network that the test controls, and a truncated log. Checked: the next leader's results, and that all ledgers agree.

use sequencer_core::{Outcome, Request, ServiceState};
use sequencer_wire::{
    ClusterVersion, ExportPlace, Exported, NodeId, Position, Record, Service, SwitchMethod, SwitchRecord,
};

use super::{BANK, Bank, Ruling, SECOND_NS, admitted, converted, exported, part, refused, switch, void};
use crate::kit::desk::LeaderRequests;
use crate::kit::{Cluster, Image, Node, at, config};

/// Three members of cluster version 3, led by 1, with the service.
fn three_members() -> Cluster {
    let mut cluster = Cluster::new(3);
    for node in &mut cluster.nodes {
        (1..=3).for_each(|id| node.core.note_version(NodeId(id), ClusterVersion::NEWEST));
    }
    cluster.elect(1);
    cluster.heartbeat(1);
    cluster.settle();
    let service = Service { version: 1, hold_bytes_max: 1, tick_ns: 0, agree: 1, name: "bank" };
    admitted(ask(&mut cluster, 1, Request::Finalize(ClusterVersion::SWITCHES)));
    admitted(ask(&mut cluster, 1, Request::RegisterService { id: BANK, service }));
    cluster
}

fn ask(cluster: &mut Cluster, leader: u32, request: Request<'_>) -> Ruling {
    let now = cluster.now;
    let ruling = cluster.node(leader).core.request(&request, now).result;
    cluster.settle();
    ruling
}

fn vote(cluster: &mut Cluster, leader: u32, replica: u32, record: Record<'_>) -> Ruling {
    ask(cluster, leader, Request::Record { service: BANK, replica, envelope: &record.encode().body })
}

/// Cuts off the leader 1, and lets 2 take over.
fn depose(cluster: &mut Cluster) {
    cluster.isolate(&[1]);
    cluster.advance_ns(2 * SECOND_NS);
    cluster.elect(2);
}

/// Lets 1 follow 2, and returns the service, on which all members must agree.
fn reunite(cluster: &mut Cluster) -> ServiceState {
    cluster.heal();
    for _ in 0..3 {
        cluster.heartbeat(2);
        cluster.settle();
    }
    let digest = cluster.node(2).core.ledger().digest();
    assert!(cluster.nodes.iter().all(|node| node.core.ledger().digest() == digest));
    cluster.node(1).core.ledger().service(BANK).expect("it is registered").clone()
}

#[test]
fn a_new_leader_continues_a_switch_without_the_parts_and_votes_of_the_old_one() {
    let mut cluster = three_members();
    let request =
        admitted(vote(&mut cluster, 1, 0, Record::Switch(SwitchRecord { votes: 2, ..switch(1, 1, 2) })));
    admitted(vote(&mut cluster, 1, 1, part(request, 1, 0)));
    depose(&mut cluster);
    assert_eq!(refused(vote(&mut cluster, 2, 1, part(request, 1, 2))), "export_gap");
    for offset in [0, 2] {
        admitted(vote(&mut cluster, 2, 1, part(request, 1, offset)));
    }
    admitted(vote(
        &mut cluster,
        2,
        1,
        Record::Exported(Exported { place: ExportPlace::Log, ..exported(request, 0) }),
    ));
    assert!(matches!(
        vote(&mut cluster, 2, 11, Record::Converted(converted(request))),
        Ok(Outcome::Voted { .. })
    ));
    admitted(vote(&mut cluster, 2, 12, Record::Converted(converted(request))));
    assert_eq!(reunite(&mut cluster).current.epoch, 2);
}

#[test]
fn a_decision_that_is_truncated_leaves_nothing_behind() {
    for is_converted in [false, true] {
        let mut cluster = three_members();
        let request = admitted(vote(&mut cluster, 1, 0, Record::Switch(switch(1, 1, 2))));
        admitted(vote(&mut cluster, 1, 1, Record::Exported(exported(request, 0))));
        let mut decisions = [Record::Converted(converted(request)), void(request)];
        decisions.rotate_left(is_converted.into());
        cluster.isolate(&[1]);
        admitted(vote(&mut cluster, 1, 11, decisions[0]));
        depose(&mut cluster);
        admitted(vote(&mut cluster, 2, 11, decisions[1]));
        let state = reunite(&mut cluster);
        assert_eq!((state.current.epoch == 2, state.versions.base.is_some()), (is_converted, is_converted));
    }
}

#[test]
fn a_record_whose_promote_frame_is_truncated_describes_no_later_one() {
    let mut bank = Bank::new(1);
    bank.begin(SwitchRecord { method: SwitchMethod::FrameContinued, ..switch(1, 1, 2) });
    let promote = bank.state().current_until().expect("a `promote` frame follows");
    let image = Image::parse(&bank.desk.node.stored[..promote.0 as usize]);
    let mut desk = LeaderRequests { node: Node::leader(config(1, 1), &image, at(700)), now_ms: 2000 };
    desk.commit();
    admitted(desk.get(Request::Promote { service: BANK, version: 3, at: Position(0) }));
    let history = &desk.node.core.ledger().service(BANK).expect("it is registered").versions.history;
    assert_eq!((history.len(), history[0].epoch, history[0].version, &*history[0].code), (1, 2, 3, ""));
}
