//! The facts about backups in the ledger: the hold of each store, the closed cluster, and the record of a restore.
//!
//! In: requests at a single leader, and leaders that begin with a restored state. Checked: who limits a trim, which reports move a hold, what a closed
//! cluster admits, and that a state which follows the stored log equals the leader's.

use crate::kit::desk::{LeaderRequests, output};
use crate::kit::{Node, at, config};
use sequencer_core::{Core, Holder, Outcome, Refusal, Request, Restored, STORES_MAX, Snapshot};
use sequencer_wire::{
    ClusterVersion, FrameKind, Frames, HardState, PinId, Position, Record, RestoreMode, RestoreRecord,
    Retention, Service, ServiceHold, StoreName, Stored, Text,
};

type Ruling = Result<Outcome, Refusal>;

/// A leader of cluster version 4 with a saved snapshot behind ten messages, and their positions.
pub(crate) fn finalized() -> (LeaderRequests, Vec<Position>) {
    let mut desk = LeaderRequests::new();
    desk.get(Request::Finalize(ClusterVersion::STORES)).expect("the only member supports it");
    let places = fill(&mut desk);
    (desk, places)
}

pub(crate) fn fill(desk: &mut LeaderRequests) -> Vec<Position> {
    desk.open("a");
    let places = (1..=10).map(|sequence| desk.send(1, 1, sequence)).collect();
    desk.node.core.take_snapshot();
    let (end, _) = desk.node.core.ready_snapshot().expect("all of it is committed and durable");
    desk.node.core.note_snapshot(end.position);
    places
}

fn send(desk: &mut LeaderRequests, record: Record<'_>) -> Ruling {
    desk.get(Request::Record { service: 0, replica: 0, envelope: &record.encode().body })
}

fn add(desk: &mut LeaderRequests, store: &str) -> Ruling {
    send(desk, Record::StoreAdded(StoreName { store: Text(store) }))
}

fn release(desk: &mut LeaderRequests, store: &str) {
    send(desk, Record::StoreReleased(StoreName { store: Text(store) })).expect("a release is never refused");
}

pub(crate) fn report(desk: &mut LeaderRequests, store: &str, first: Position, end: Position) -> Ruling {
    send(desk, Record::Stored(Stored { first, end, store: Text(store) }))
}

fn register(desk: &mut LeaderRequests, tick_ns: u64) {
    let hold_bytes_max = ServiceHold { bytes: 1 << 30, reads_archive: true }.number();
    let service = Service { version: 1, hold_bytes_max, tick_ns, agree: 1, name: "service" };
    desk.get(Request::RegisterService { id: 7, service }).expect("the id is free");
}

pub(crate) fn followed(desk: &LeaderRequests) -> Snapshot {
    let mut state = Snapshot::default();
    state.follow(&desk.node.stored, u64::MAX).expect("the log is whole");
    Snapshot::decode(&state.encode()).expect("it was just encoded")
}

/// The leader of a cluster that begins with a state.
pub(crate) fn leader_of(state: &Snapshot) -> LeaderRequests {
    let Snapshot { end, last_timestamp_ns, terms, ledger } =
        Snapshot::decode(&state.encode()).expect("it is valid");
    let (start, hard_state) = (end.position, HardState { term: end.term, ..HardState::default() });
    let restored = Restored {
        hard_state,
        terms,
        start,
        end: start,
        last_timestamp_ns,
        committed: start,
        snapshot: start,
        ledger,
    };
    let mut node = Node::new(config(1, 1));
    node.core = Core::new(config(1, 1), restored, at(0)).expect("the settings are within bounds");
    (node.stored, node.durable, node.saved) = (vec![0; start.0 as usize], start.0 as usize, hard_state);
    node.win_election();
    node.sync(at(600));
    LeaderRequests { node, now_ms: 600 }
}

#[test]
fn each_store_holds_what_it_lacks_until_it_is_released() {
    let (mut desk, at) = finalized();
    report(&mut desk, "one", Position::START, at[8]).expect("it is committed");
    assert_eq!(desk.node.core.trim_limit(), (at[8], Holder::Store(0)));
    desk.get(Request::Trim { floor: at[1] }).expect("the only store has it");
    add(&mut desk, "two").expect("there is room");
    assert_eq!(desk.node.core.trim_limit(), (at[1], Holder::Store(1)));
    assert_eq!(add(&mut desk, "two"), Ok(Outcome::AlreadyAdmitted { last: at[1].0 }));
    assert_eq!(add(&mut desk, "one"), Ok(Outcome::AlreadyAdmitted { last: at[8].0 }));
    report(&mut desk, "two", at[1], at[4]).expect("it continues the hold");
    let held = Refusal::TrimHeld { floor: at[5], limit: at[4], holder: Holder::Store(1) };
    assert_eq!(desk.get(Request::Trim { floor: at[5] }), Err(held));
    assert_eq!(followed(&desk).ledger.digest(), desk.node.core.ledger().digest());
    release(&mut desk, "two");
    assert_eq!(desk.node.core.trim_limit(), (at[8], Holder::Store(0)));
    desk.get(Request::Retain(Retention::ARCHIVE_ENDED)).expect("it ends all holds");
    assert_eq!(desk.node.core.oldest_hold(), None);
    assert_eq!(followed(&desk).ledger.retention().releases, 2);
}

#[test]
fn a_hold_moves_back_but_never_past_a_gap() {
    let (mut desk, at) = finalized();
    let gap = |first, needed| Err(Refusal::StoreGap { first, needed });
    assert_eq!(report(&mut desk, "one", at[0], at[9]), gap(at[0], Position::START));
    report(&mut desk, "one", Position::START, at[2]).expect("it begins at the floor");
    assert_eq!(report(&mut desk, "one", at[3], at[9]), gap(at[3], at[2]));
    report(&mut desk, "one", at[2], at[9]).expect("it continues the hold");
    let known = desk.node.core.ledger().retention().store("one").expect("it has a hold");
    assert_eq!((known.first, known.end), (Position::START, at[9]));
    report(&mut desk, "one", at[4], at[4]).expect("the store has lost a part");
    assert_eq!(desk.node.core.trim_limit(), (at[4], Holder::Store(0)));
    let beyond = desk.node.core.status().commit.advanced(8);
    assert!(matches!(report(&mut desk, "one", at[4], beyond), Err(Refusal::NotCommitted { .. })));
}

#[test]
fn a_service_holds_the_log_again_when_the_last_store_is_released() {
    let (mut desk, _) = finalized();
    let registered = desk.node.core.status().commit;
    register(&mut desk, 0);
    let end = desk.node.core.status().commit;
    for store in ["one", "two"] {
        report(&mut desk, store, Position::START, end).expect("it is committed");
    }
    release(&mut desk, "one");
    assert_eq!(desk.node.core.oldest_hold(), Some((end, Holder::Store(0))));
    release(&mut desk, "two");
    assert_eq!(desk.node.core.oldest_hold(), Some((registered, Holder::Service(7))));
}

#[test]
fn the_shared_hold_outlasts_the_finalization_until_the_archiver_has_named_its_stores() {
    let mut desk = LeaderRequests::new();
    let at = fill(&mut desk);
    assert!(matches!(add(&mut desk, "one"), Err(Refusal::NotFinalized { needs: 4, .. })));
    desk.get(Request::Retain(Retention::Archived { to: at[2] })).expect("it is committed");
    desk.node.core.note_archiver(ClusterVersion::SWITCHES);
    let finalize = Request::Finalize(ClusterVersion::STORES);
    assert_eq!(desk.get(finalize), Err(Refusal::ArchiverOutdated { version: ClusterVersion::STORES }));
    desk.node.core.note_archiver(ClusterVersion::STORES);
    desk.get(finalize).expect("the archiver supports it");
    assert_eq!(desk.get(Request::Retain(Retention::Archived { to: at[9] })), Err(Refusal::StoreUnnamed));
    report(&mut desk, "one", Position::START, at[9]).expect("it is committed");
    assert_eq!(desk.node.core.trim_limit(), (at[2], Holder::Archive));
    release(&mut desk, "");
    assert_eq!(desk.node.core.trim_limit(), (at[9], Holder::Store(0)));
}

#[test]
fn stores_have_names_and_a_limit() {
    let (mut desk, _) = finalized();
    assert!(matches!(add(&mut desk, ""), Err(Refusal::OutOfRange { .. })));
    for number in 0..STORES_MAX {
        add(&mut desk, &number.to_string()).expect("there is room");
    }
    assert_eq!(add(&mut desk, "more"), Err(Refusal::TooManyStores { limit: STORES_MAX }));
}

#[test]
fn a_closed_cluster_has_no_outputs_or_ticks_but_takes_reports_and_can_be_opened() {
    let (mut desk, at) = finalized();
    register(&mut desk, 20_000_000);
    let cause = desk.send(1, 1, 11);
    let Ok(Outcome::Admitted { at: closing, .. }) = desk.get(Request::Retain(PinId::Replaced.pin())) else {
        panic!("there is room for a pin")
    };
    assert_eq!(followed(&desk).ledger.retention().closed_at(), Some(closing));
    let end = desk.node.core.status().end;
    assert_eq!(desk.get(Request::Output(output(7, 1, 1, cause))), Err(Refusal::Closed));
    assert!(Refusal::Closed.is_retryable(), "a replica must keep its outputs, and keep running");
    desk.wait(200);
    assert_eq!(desk.node.core.status().end, end);
    report(&mut desk, "one", Position::START, at[9]).expect("the archiver goes on");
    desk.get(Request::Retain(PinId::Replaced.unpin())).expect("it is there");
    assert_eq!(desk.node.core.ledger().retention().closed_at(), None);
    desk.get(Request::Output(output(7, 1, 1, cause))).expect("the cluster is open again");
    let end = desk.node.core.status().end;
    desk.wait(200);
    assert!(desk.node.core.status().end > end, "ticks");
}

#[test]
fn the_first_leader_records_the_restore_and_a_reader_of_the_log_reaches_its_state() {
    let (mut old, at) = finalized();
    report(&mut old, "one", Position::START, at[9]).expect("it is committed");
    let state = followed(&old);
    let (position, start) = (state.end.position, state.end.position.advanced(4096));
    for mode in [RestoreMode::Copy, RestoreMode::Replacement, RestoreMode::Drill] {
        let mut new = leader_of(&state.clone().restored_at(start, mode, Some("old")));
        let log = new.node.stored[start.0 as usize..].to_vec();
        let second = Frames::new(&log, start, state.end.term).nth(1).expect("two frames").expect("intact");
        let record = Record::Restored(RestoreRecord { position, start, mode, ancestor: Text("old") });
        assert_eq!(Record::of(&second.body().expect("it is valid"), 0, 0), Some(record));
        assert_eq!(send(&mut new, record), Err(Refusal::ReservedKind { kind: FrameKind::ClusterVersion }));

        let mut reader = state.clone().restored_at(start, RestoreMode::Replacement, None);
        reader.follow(&log, u64::MAX).expect("the log continues the state");
        assert_eq!(reader.ledger.digest(), new.node.core.ledger().digest());
        assert_eq!(new.node.core.oldest_hold(), Some((start, Holder::Archive)));
        let retention = reader.ledger.retention();
        let is_lost = |at: Position| retention.restore_across(at).is_some();
        assert_eq!([position, position.advanced(8), start].map(is_lost), [false, true, false]);

        let next = leader_of(&reader);
        let log = &next.node.stored[reader.end.position.0 as usize..];
        let is_record = |kind| kind == FrameKind::ClusterVersion;
        let mut frames = Frames::new(log, reader.end.position, reader.end.term).flatten();
        assert!(!frames.any(|frame| is_record(frame.fields.kind)), "one record is enough");
    }
}

#[test]
fn neither_a_drill_nor_a_cluster_that_is_restored_from_it_can_be_activated() {
    let state = followed(&finalized().0);
    let start = state.end.position.advanced(4096);
    let activate = |state: &Snapshot| leader_of(state).get(Request::Retain(PinId::GatewaysOff.unpin()));
    let drill = state.clone().restored_at(start, RestoreMode::Drill, Some("old"));
    assert_eq!(activate(&drill), Err(Refusal::Drill));
    for mode in [RestoreMode::Copy, RestoreMode::Replacement] {
        let next = drill.clone().restored_at(start.advanced(4096), mode, Some("drill"));
        assert!(next.ledger.retention().are_gateways_off());
        assert_eq!(activate(&next), Err(Refusal::Drill));
    }
    activate(&state.restored_at(start, RestoreMode::Copy, Some("old"))).expect("a copy can be activated");
}
