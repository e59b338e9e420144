//! Retention, ticks, and disks without room.
//!
//! In: requests at a single leader and at one of three. Checked: which holder limits a trim and from which position, the limits of holds, that a full disk
//! stops only the frames that fill it, and that a silent log gets ticks if a service requests them.

use crate::kit::desk::{LeaderRequests, message, open};
use crate::kit::{Cluster, Node, TIMEOUT_NS, at, config};
use sequencer_core::{Holder, Outcome, OutputEnd, Progress, Refusal, Request, ServiceState, Snapshot};
use sequencer_wire::{
    Agreement, FrameKind, Frames, PeerMessage, PinId, Position, Retention, Service, ServiceHold,
    SnapshotMarker, SnapshotStep, Term, TickInterval,
};

/// A single leader that has saved a snapshot at the end of its log, and the position of the snapshot.
fn with_snapshot() -> (LeaderRequests, Position) {
    let mut desk = LeaderRequests::new();
    desk.open("a");
    for sequence in 1..=10 {
        desk.send(1, 1, sequence);
    }
    desk.node.core.take_snapshot();
    let (end, _) = desk.node.core.ready_snapshot().expect("all of it is committed and durable");
    desk.node.core.note_snapshot(end.position);
    (desk, end.position)
}

#[test]
fn a_snapshot_is_ready_once_it_is_committed_and_dropped_when_it_is_cut() {
    let mut desk = LeaderRequests::new();
    desk.open("a");
    desk.ask(Request::Message(message(1, 1, 1)));
    desk.node.core.take_snapshot();
    assert_eq!(desk.node.core.ready_snapshot(), None, "it rests on what is not committed");
    desk.commit();
    let end = desk.node.core.status().end;
    assert_eq!(desk.node.core.ready_snapshot().map(|(of, _)| of), Some(end));
    // A follower's snapshot covers bytes that a later leader truncates.
    let mut follower = Node::new(config(2, 3));
    let stored = desk.node.stored.clone();
    let append = |previous, frames| PeerMessage::Append { previous, commit: Position(0), round: 1, frames };
    follower.hear(1, 1, append(crate::kit::end(0, 0), &stored), at(1));
    follower.core.take_snapshot();
    let later = crate::kit::Image::parse(&stored[..72]).new_term(5);
    follower.hear(3, 5, append(crate::kit::end(1, 72), later.from(72)), at(2));
    let all =
        PeerMessage::Append { previous: later.end(), commit: later.end().position, round: 2, frames: &[] };
    follower.hear(3, 5, all, at(3));
    follower.sync(at(3));
    assert_eq!(follower.core.status().commit, later.end().position);
    assert_eq!(follower.core.ready_snapshot(), None);
}

#[test]
fn a_trim_names_who_needs_what_it_would_remove() {
    let (mut desk, saved) = with_snapshot();
    let held = |floor, limit, holder| Err(Refusal::TrimHeld { floor, limit, holder });
    let trim = |floor| Request::Trim { floor };
    let ahead = saved.advanced(8);
    assert_eq!(desk.get(trim(ahead)), held(ahead, saved, Holder::Snapshot));
    let pin = |position, bytes_max| {
        Request::Retain(Retention::Pin { id: 5, position: Position(position), bytes_max })
    };
    desk.get(pin(400, 1 << 30)).expect("there is room for a pin");
    assert_eq!(desk.get(trim(Position(480))), held(Position(480), Position(400), Holder::Pin(5)));
    desk.get(trim(Position(400))).expect("the pin allows it");
    assert_eq!(desk.node.core.trim_floor(), Position(400));
    assert_eq!(desk.get(trim(Position(400))), Ok(Outcome::AlreadyAdmitted { last: 400 }));
    // A pin holds at most its limit in bytes before the end of the log.
    desk.get(pin(400, 200)).expect("it is changed");
    desk.get(trim(Position(480))).expect("the pin's bound has passed it");
    desk.get(Request::Retain(Retention::Unpin { id: 5 })).expect("it is there");
    desk.get(Request::Retain(Retention::Archived { to: Position(500) })).expect("it is committed");
    assert_eq!(desk.get(trim(Position(560))), held(Position(560), Position(500), Holder::Archive));
    desk.get(Request::Retain(Retention::Archived { to: saved })).expect("it is committed");
    let registered = desk.register(7, 1);
    let (limit, holder) = desk.node.core.trim_limit();
    assert_eq!(
        (limit, holder),
        (saved, Holder::Snapshot),
        "the service needs only what follows it, at {registered}"
    );
    let marker = SnapshotMarker { what: SnapshotStep::Verified, position: registered };
    assert_eq!(
        desk.get(Request::Snapshot { service: 7, marker }),
        Ok(Outcome::AlreadyAdmitted { last: registered.0 })
    );
}

#[test]
fn a_replaced_cluster_refuses_messages_until_it_is_opened_again() {
    let (mut desk, _) = with_snapshot();
    let pin = PinId::Replaced.pin();
    desk.get(Request::Retain(pin)).expect("there is room for a pin");
    assert_eq!(
        desk.get(Request::Retain(pin)),
        Ok(Outcome::AlreadyAdmitted { last: PinId::Replaced.number() })
    );
    assert_eq!(desk.get(Request::Message(message(1, 1, 11))), Err(Refusal::Replaced));
    assert!(!Refusal::Replaced.is_retryable());
    let Ok(Outcome::Repeat { .. }) = desk.get(Request::Message(message(1, 1, 10))) else {
        panic!("a repeat is answered")
    };
    desk.get(Request::Trim { floor: Position(400) }).expect("the pin needs no log");
    desk.get(Request::Retain(PinId::Replaced.unpin())).expect("it is there");
    desk.get(Request::Message(message(1, 1, 11))).expect("the cluster is open again");
}

#[test]
fn a_full_disk_stops_what_fills_it_and_nothing_else() {
    let (mut desk, _) = with_snapshot();
    desk.node.core.note_space(true);
    let full = Err(Refusal::LogFull);
    assert_eq!(desk.get(Request::Message(message(1, 1, 11))), full);
    assert_eq!(desk.get(Request::Open(open("b"))), full);
    let Ok(Outcome::Repeat { .. }) = desk.get(Request::Message(message(1, 1, 10))) else {
        panic!("a repeat is answered")
    };
    desk.get(Request::Trim { floor: Position(400) }).expect("trimming makes room");
    desk.get(Request::Close { session: 1, epoch: 1 }).expect("closing goes on");
    desk.node.core.note_space(false);
    desk.open("b");
}

#[test]
fn the_log_is_full_when_fewer_than_a_majority_have_room() {
    let mut node = Node::leader(config(1, 3), &crate::kit::Image::default(), at(0));
    let now = at(600);
    node.sync(now);
    let accepted = |low_space| PeerMessage::AppendAccepted {
        matched: Position(72),
        durable: Position(72),
        round: 1,
        low_space,
    };
    node.hear(3, 1, accepted(false), now);
    node.hear(2, 1, accepted(true), now);
    assert!(node.core.request(&Request::Open(open("a")), now).result.is_ok(), "two of three have room");
    node.hear(3, 1, accepted(true), now);
    assert_eq!(node.core.request(&Request::Open(open("b")), now).result, Err(Refusal::LogFull));
    node.hear(2, 1, accepted(false), now);
    assert!(node.core.request(&Request::Open(open("b")), now).result.is_ok());
}

#[test]
fn a_dead_voter_has_no_room() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    let ask = |cluster: &mut Cluster, name| {
        let now = cluster.now;
        cluster.node(1).core.request(&Request::Open(open(name)), now).result
    };
    cluster.node(2).core.note_space(true);
    cluster.heartbeat(1);
    cluster.settle();
    assert!(ask(&mut cluster, "a").is_ok(), "two of three have room");
    cluster.settle();
    cluster.crash(3);
    while cluster.now.monotonic_ns < 10 * TIMEOUT_NS {
        cluster.heartbeat(1);
        cluster.settle();
    }
    assert_eq!(
        ask(&mut cluster, "b"),
        Err(Refusal::LogFull),
        "only member 2 would store it beside the leader"
    );
    cluster.node(2).core.note_space(false);
    cluster.heartbeat(1);
    cluster.settle();
    assert!(ask(&mut cluster, "b").is_ok(), "a silent voter alone fills no disk");
}

#[test]
fn a_silent_log_ticks_while_a_service_asks_for_it() {
    let ticks = |desk: &LeaderRequests| {
        let frames = Frames::new(&desk.node.stored, Position(0), Term::NONE).flatten();
        frames.filter(|frame| frame.fields.kind == FrameKind::Tick).count()
    };
    let mut desk = LeaderRequests::new();
    desk.wait(500);
    assert_eq!(ticks(&desk), 0);
    let service = |tick_ns| {
        let service = Service { version: 1, hold_bytes_max: 0, tick_ns, agree: 1, name: "service" };
        Request::RegisterService { id: 7, service }
    };
    desk.get(service(100_000_000)).expect("it is new");
    desk.wait(1_000);
    let while_asked = ticks(&desk);
    assert!((5..=10).contains(&while_asked), "{while_asked}");
    desk.get(service(0)).expect("it is changed");
    desk.wait(500);
    assert_eq!(ticks(&desk), while_asked);
}

fn registration(hold_bytes_max: u64, tick_ns: u64) -> Request<'static> {
    let service = Service { version: 1, hold_bytes_max, tick_ns, agree: 2, name: "service" };
    Request::RegisterService { id: 7, service }
}

fn admitted_at(outcome: Result<Outcome, Refusal>) -> Position {
    let Ok(Outcome::Admitted { at, .. }) = outcome else { panic!("{outcome:?}") };
    at
}

/// Takes and saves a snapshot at the end of the log.
fn save_snapshot(desk: &mut LeaderRequests) -> Position {
    desk.node.core.take_snapshot();
    let (end, _) = desk.node.core.ready_snapshot().expect("all of it is committed and durable");
    desk.node.core.note_snapshot(end.position);
    end.position
}

#[test]
fn a_service_holds_the_log_from_its_registration_on_whatever_its_bound() {
    let (mut desk, _) = with_snapshot();
    let registered = admitted_at(desk.get(registration(64, 0)));
    for sequence in 11..=400 {
        desk.send(1, 1, sequence);
    }
    let saved = save_snapshot(&mut desk);
    let held = Refusal::TrimHeld { floor: saved, limit: registered, holder: Holder::Service(7) };
    assert_eq!(desk.get(Request::Trim { floor: saved }), Err(held));
    assert_eq!(desk.node.core.oldest_hold(), Some((registered, Holder::Service(7))));
    // The snapshot of a replica may be lost together with the replica.
    let marker = SnapshotMarker { what: SnapshotStep::Verified, position: saved };
    let refusal = Refusal::SnapshotNotStored { service: 7, position: saved };
    assert_eq!(desk.get(Request::Snapshot { service: 7, marker }), Err(refusal));
    // The automatic trim goes as far as is safe, and no further.
    assert_eq!(desk.node.core.floor_to_keep(64), Some(registered));
    // This is the last possible step until the service is deleted, so it is taken even if it frees little.
    let rest_bytes = desk.node.core.status().commit.0 - registered.0;
    assert!(registered.0 < rest_bytes / 4, "{registered} of {rest_bytes}");
    assert_eq!(desk.node.core.floor_to_keep(rest_bytes), Some(registered));
    desk.get(Request::Trim { floor: registered }).expect("nobody needs what lies before");
    assert_eq!(desk.node.core.floor_to_keep(64), None);
    // A core that starts from a snapshot returns the same floors.
    let (_, bytes) = desk.node.core.encode_snapshot();
    let restored = Snapshot::decode(&bytes).expect("it is whole").ledger;
    assert_eq!(restored.service(7).and_then(ServiceState::held_from), Some(registered));
    // Only a hold of 0 means that the service needs no part of the log.
    desk.get(registration(0, 0)).expect("it is changed");
    assert_eq!(desk.node.core.floor_to_keep(64), Some(saved));
}

#[test]
fn the_registration_is_known_behind_a_promotion_too() {
    let (mut desk, _) = with_snapshot();
    let registered = desk.register(7, 1);
    desk.get(Request::Promote { service: 7, version: 2, at: Position(0) }).expect("it is another version");
    let at = desk.node.core.ledger().service(7).and_then(ServiceState::current_until).expect("it waits");
    let end = OutputEnd { service: 7, epoch: 1, k: 1, at, replica: 1 };
    desk.get(Request::OutputEnd(end)).expect("the epoch ends");
    assert_eq!(desk.node.core.ledger().service(7).map(|service| service.current.epoch), Some(2));
    let (_, bytes) = desk.node.core.encode_snapshot();
    let restored = Snapshot::decode(&bytes).expect("it is whole").ledger;
    assert_eq!(restored.service(7).and_then(ServiceState::held_from), Some(registered));
}

#[test]
fn a_deleted_service_holds_nothing_until_it_runs_again() {
    let (mut desk, _) = with_snapshot();
    assert_eq!(desk.get(Request::DeleteService { id: 7 }), Err(Refusal::UnknownService { service: 7 }));
    let registered = admitted_at(desk.get(registration(1 << 30, 5)));
    let message = desk.send(1, 1, 11);
    let saved = save_snapshot(&mut desk);
    // A tool that knows neither the tick interval nor the agreement sends the registration in this form.
    desk.get(registration(0, TickInterval { ns: 0, is_deleted: true }.number())).expect("it is known");
    let known = desk.node.core.ledger().service(7).expect("it stays known").clone();
    assert!(known.is_deleted());
    assert_eq!((TickInterval::read(known.tick_ns).ns, known.agree), (5, 2));
    let repeat = Ok(Outcome::AlreadyAdmitted { last: registered.0 });
    assert_eq!(desk.get(Request::DeleteService { id: 7 }), repeat);
    assert_eq!(desk.node.core.trim_limit(), (saved, Holder::Snapshot));
    // A replica reports progress, so the service runs again and its state matters.
    let progress = Progress { service: 7, epoch: 1, applied: message, k: 0, digest: 1 };
    desk.get(Request::Progress(progress)).expect("it is the first");
    let known = desk.node.core.ledger().service(7).expect("it stays known");
    assert_eq!((known.held_from(), known.tick_ns, known.agree), (Some(registered), 5, 2));
    assert_eq!(desk.node.core.trim_limit(), (registered, Holder::Service(7)));
}

#[test]
fn a_service_that_reads_archived_log_needs_only_the_rest() {
    let (mut desk, _) = with_snapshot();
    let registered = admitted_at(desk.get(registration(1 << 30, 5)));
    let message = desk.send(1, 1, 11);
    let later = desk.send(1, 1, 12);
    let saved = save_snapshot(&mut desk);
    let archived = |to| Request::Retain(Retention::Archived { to });
    desk.get(archived(message)).expect("it is committed");
    assert_eq!(desk.node.core.trim_limit(), (registered, Holder::Service(7)));
    // The declaration changes nothing else.
    let reader = Service {
        version: 9,
        hold_bytes_max: ServiceHold { bytes: 0, reads_archive: true }.number(),
        tick_ns: 0,
        agree: Agreement::Unchanged.number(),
        name: "service",
    };
    let declare = Request::RegisterService { id: 7, service: reader };
    admitted_at(desk.get(declare));
    let known = desk.node.core.ledger().service(7).expect("it is known").clone();
    assert_eq!((known.tick_ns, known.agree, known.current.version), (5, 2, 1));
    assert_eq!(desk.get(declare), Ok(Outcome::AlreadyAdmitted { last: registered.0 }));
    assert_eq!(desk.node.core.trim_limit(), (message, Holder::Archive));
    desk.get(archived(later)).expect("it is committed");
    assert_eq!(desk.node.core.trim_limit(), (later, Holder::Archive));
    // Without the archive, the service needs everything.
    desk.get(Request::Retain(Retention::ARCHIVE_ENDED)).expect("there is an archive");
    assert_eq!(desk.get(Request::Retain(Retention::ARCHIVE_ENDED)), Ok(Outcome::AlreadyAdmitted { last: 0 }));
    assert_eq!(desk.node.core.trim_limit(), (registered, Holder::Service(7)));
    desk.get(Request::DeleteService { id: 7 }).expect("it is known");
    assert_eq!(desk.node.core.trim_limit(), (saved, Holder::Snapshot));
}
