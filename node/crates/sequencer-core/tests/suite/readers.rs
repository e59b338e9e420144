//! Readers in the ledger: who moves a cursor, what orders do, and what a reader holds.
//!
//! In: requests at a single leader, and leaders that begin with a restored state. `ledger` checks truncations and snapshots with the requests of `play`.

use crate::kit::desk::{LeaderRequests, open};
use crate::stores::{fill, finalized, followed, leader_of, report};
use sequencer_core::{Holder, Open, Outcome, READER_SKIPS_MAX, READERS_MAX, ReaderEntry, Refusal, Request};
use sequencer_wire::{
    ClusterVersion, OrderKind, PinId, Position, READER_DATA_BYTES_MAX, ReaderCursor, ReaderOrder,
    ReaderState, Record, RestoreMode, Retention, Text, group_id,
};

type Ruling = Result<Outcome, Refusal>;

const NAME: &str = "report";

/// Report of the present holder of the role, which knows all orders.
fn current(desk: &LeaderRequests, cursor: Position) -> ReaderCursor<'static> {
    let ledger = desk.node.core.ledger();
    let (role, known) = (ledger.group(group_id(NAME)), ledger.reader(group_id(NAME)));
    ReaderCursor {
        session: role.and_then(|role| role.holder).unwrap_or(0),
        role_epoch: role.map_or(0, |role| role.epoch),
        rewind: known.map_or(Position(0), |reader| reader.rewind),
        obeyed: known.map_or(Position(0), |reader| reader.ordered),
        cursor,
        waiting_ns: 7,
        problem_at: cursor.advanced(8),
        state: ReaderState::Retrying,
        reads_archive: 0,
        name: Text(NAME),
        problem: Text("no database"),
        data: b"offsets",
    }
}

/// Opens a session in the reader's group, and lets the leader grant the role.
fn start(desk: &mut LeaderRequests, name: &str) {
    let instance = Open { group: group_id(NAME), timeout_ns: 60_000_000_000, ..open(name) };
    desk.get(Request::Open(instance)).expect("the name is free");
    desk.wait(100);
}

fn stop(desk: &mut LeaderRequests) {
    let session = current(desk, Position(0)).session;
    desk.get(Request::Close { session, epoch: 1 }).expect("it was opened once");
}

fn store(desk: &mut LeaderRequests, cursor: ReaderCursor<'_>) -> Ruling {
    let envelope = &Record::ReaderCursor(cursor).encode().body;
    desk.get(Request::Record { service: group_id(cursor.name.0), replica: 0, envelope })
}

fn advance(desk: &mut LeaderRequests, cursor: Position) -> Ruling {
    store(desk, current(desk, cursor))
}

fn order_to(desk: &mut LeaderRequests, name: &str, kind: OrderKind, position: Position) -> Ruling {
    let envelope = &Record::ReaderOrder(ReaderOrder { position, kind, name: Text(name) }).encode().body;
    desk.get(Request::Record { service: group_id(name), replica: 0, envelope })
}

fn order(desk: &mut LeaderRequests, kind: OrderKind, position: Position) -> Ruling {
    order_to(desk, NAME, kind, position)
}

fn entry(desk: &LeaderRequests) -> ReaderEntry {
    desk.node.core.ledger().reader(group_id(NAME)).expect("the reader is known").clone()
}

fn place(ruling: Ruling) -> Position {
    let Ok(Outcome::Admitted { at, .. }) = ruling else { panic!("{ruling:?}") };
    at
}

fn kind(ruling: Ruling) -> &'static str {
    ruling.expect_err("it must be refused").kind()
}

/// Sends a report or an order that plain numbers describe, without committing it. The reader gets an instance now and then.
pub(crate) fn play(desk: &mut LeaderRequests, [a, b, c]: [u16; 3]) {
    let position = Position(desk.node.core.status().commit.0 * u64::from(c % 9) / 64 * 8);
    let record = match a % 8 {
        0 => {
            desk.ask(Request::Finalize(ClusterVersion::NEWEST));
            desk.ask(Request::Open(Open {
                group: group_id(NAME),
                timeout_ns: 2_000_000_000,
                ..open("report/a")
            }));
            return desk.wait(100);
        }
        1..4 => Record::ReaderCursor(ReaderCursor { reads_archive: b % 2, ..current(desk, position) }),
        _ => {
            let kind = OrderKind::ALL[usize::from(b) % OrderKind::ALL.len()];
            Record::ReaderOrder(ReaderOrder { position, kind, name: Text(NAME) })
        }
    };
    desk.ask(Request::Record { service: group_id(NAME), replica: 0, envelope: &record.encode().body });
}

#[test]
fn only_the_holder_of_the_role_moves_the_cursor_and_each_report_is_a_new_token() {
    let (mut desk, at) = finalized();
    assert_eq!(kind(advance(&mut desk, at[1])), "not_active", "nobody holds the role");
    start(&mut desk, "report/a");
    start(&mut desk, "report/b");
    let first = current(&desk, at[3]);
    assert!(place(store(&mut desk, first)) < place(store(&mut desk, first)));
    assert_eq!(kind(store(&mut desk, ReaderCursor { session: first.session + 1, ..first })), "not_active");
    stop(&mut desk);
    let second = current(&desk, at[2]);
    place(store(&mut desk, second));
    let before = entry(&desk);
    assert_eq!(kind(store(&mut desk, first)), "not_active");
    assert_eq!(kind(store(&mut desk, ReaderCursor { session: second.session, ..first })), "not_active");
    let beyond = desk.node.core.status().commit.advanced(8);
    assert_eq!(kind(advance(&mut desk, beyond)), "not_committed");
    desk.get(Request::Retain(PinId::Replaced.pin())).expect("there is room for a pin");
    assert_eq!(advance(&mut desk, at[9]), Err(Refusal::ReadersOff), "although it still holds the role");
    assert_eq!((entry(&desk), before.cursor), (before, at[2]));
}

#[test]
fn a_report_that_was_on_its_way_does_not_undo_a_rewind() {
    let (mut desk, at) = finalized();
    start(&mut desk, "report/a");
    let late = current(&desk, at[9]);
    place(store(&mut desk, late));
    let rewind = place(order(&mut desk, OrderKind::Rewind, at[1]));
    assert_eq!(store(&mut desk, late), Err(Refusal::ReaderRewound { found: Position(0), rewind }));
    let reader = entry(&desk);
    assert_eq!(
        (reader.cursor, reader.rewind_to, reader.ordered, reader.data.len()),
        (at[1], at[1], rewind, 0)
    );
    place(advance(&mut desk, at[2]));
}

#[test]
fn the_hold_of_a_gateway_group_and_the_cursor_of_a_reader_never_replace_each_other() {
    let (mut desk, at) = finalized();
    start(&mut desk, "report/a");
    let hold = ReaderCursor { data: b"gateway:beginning", ..current(&desk, at[2]) };
    place(store(&mut desk, hold));
    assert_eq!(desk.node.core.trim_limit(), (at[2], Holder::Reader(group_id(NAME))));
    assert_eq!(kind(advance(&mut desk, at[3])), "reader_taken");
    assert_eq!(kind(order(&mut desk, OrderKind::Rewind, at[3])), "reader_taken");
    stop(&mut desk);
    place(order(&mut desk, OrderKind::Delete, Position(0)));

    start(&mut desk, "report/b");
    place(advance(&mut desk, at[3]));
    let hold = ReaderCursor { data: b"gateway:beginning", ..current(&desk, at[2]) };
    assert_eq!(kind(store(&mut desk, hold)), "reader_taken");
}

#[test]
fn a_reader_holds_the_log_from_its_cursor_unless_a_store_does_or_it_is_deleted() {
    let (mut desk, at) = finalized();
    let holder = Holder::Reader(group_id(NAME));
    start(&mut desk, "report/a");
    place(advance(&mut desk, at[2]));
    let held = Refusal::TrimHeld { floor: at[3], limit: at[2], holder };
    assert_eq!(desk.get(Request::Trim { floor: at[3] }), Err(held));
    place(desk.get(Request::Trim { floor: at[2] }));
    let trimmed = Refusal::RewindTrimmed { position: at[1], floor: at[2] };
    assert_eq!(order(&mut desk, OrderKind::Rewind, at[1]), Err(trimmed));

    place(report(&mut desk, "store", at[2], at[8]));
    assert_eq!(desk.node.core.trim_limit(), (at[2], holder), "it cannot read the store");
    let archived = ReaderCursor { reads_archive: 1, ..current(&desk, at[2]) };
    place(store(&mut desk, archived));
    assert_eq!(desk.node.core.trim_limit(), (at[8], Holder::Store(0)));
    place(desk.get(Request::Retain(Retention::ARCHIVE_ENDED)));
    place(order(&mut desk, OrderKind::Rewind, at[1]));
    assert_eq!(desk.node.core.trim_limit(), (at[2], holder));

    assert_eq!(kind(order(&mut desk, OrderKind::Delete, Position(0))), "reader_active");
    assert_eq!(kind(order(&mut desk, OrderKind::Retire, Position(0))), "not_finalized");
    place(desk.get(Request::Finalize(ClusterVersion::STRICT)));
    assert_eq!(kind(order(&mut desk, OrderKind::Retire, Position(0))), "reader_active");
    stop(&mut desk);
    place(order(&mut desk, OrderKind::Retire, Position(0)));
    assert_eq!((desk.node.core.oldest_hold(), entry(&desk).cursor), (None, at[1]));
    assert_eq!(followed(&desk).ledger.digest(), desk.node.core.ledger().digest());
    start(&mut desk, "report/a");
    place(advance(&mut desk, at[2]));
    assert_eq!(desk.node.core.trim_limit(), (at[2], holder));
    stop(&mut desk);
    place(order(&mut desk, OrderKind::Delete, Position(0)));
    assert_eq!(desk.node.core.oldest_hold(), None);
    assert_eq!(order(&mut desk, OrderKind::Delete, Position(0)), Ok(Outcome::AlreadyAdmitted { last: 0 }));
    assert_eq!(kind(order(&mut desk, OrderKind::Retry, Position(0))), "unknown_reader");
}

#[test]
fn an_expected_reader_begins_at_its_first_announcement() {
    let mut desk = LeaderRequests::new();
    assert_eq!(kind(order(&mut desk, OrderKind::Expect, Position(0))), "not_finalized");
    place(desk.get(Request::Finalize(ClusterVersion::NEWEST)));
    let first = place(order(&mut desk, OrderKind::Expect, Position(0)));
    fill(&mut desk);
    assert_eq!(
        order(&mut desk, OrderKind::Expect, Position(0)),
        Ok(Outcome::AlreadyAdmitted { last: first.0 })
    );
    assert_eq!(desk.node.core.trim_limit(), (first, Holder::Reader(group_id(NAME))));
}

#[test]
fn names_data_skips_and_readers_have_limits() {
    let (mut desk, at) = finalized();
    let expect = |desk: &mut LeaderRequests, name: &str| order_to(desk, name, OrderKind::Expect, Position(0));
    for name in ["", &"n".repeat(41)] {
        assert_eq!(kind(expect(&mut desk, name)), "out_of_range");
    }
    let foreign =
        Record::ReaderOrder(ReaderOrder { position: at[0], kind: OrderKind::Expect, name: Text(NAME) });
    let foreign = Request::Record { service: 5, replica: 0, envelope: &foreign.encode().body };
    assert_eq!(kind(desk.get(foreign)), "out_of_range");
    place(expect(&mut desk, "plumless"));
    assert_eq!(kind(expect(&mut desk, "buckeroo")), "reader_taken", "both have the same checksum");
    for number in 1..READERS_MAX {
        place(expect(&mut desk, &format!("reader {number}")));
    }
    start(&mut desk, "report/a");
    let full = Err(Refusal::TooManyReaders { limit: READERS_MAX });
    assert_eq!((expect(&mut desk, NAME), advance(&mut desk, at[0])), (full, full));
    place(order_to(&mut desk, "plumless", OrderKind::Delete, Position(0)));
    let large = ReaderCursor { data: &[0; READER_DATA_BYTES_MAX + 1], ..current(&desk, at[0]) };
    assert_eq!(kind(store(&mut desk, large)), "out_of_range");
    place(advance(&mut desk, at[0]));
    let skips: Vec<_> = (0..=READER_SKIPS_MAX as u64).map(|number| Position(8 * number)).collect();
    for position in skips.iter().chain(skips.last()) {
        place(order(&mut desk, OrderKind::Skip, *position));
    }
    assert_eq!(entry(&desk).skips, skips[1..]);
    assert_eq!(followed(&desk).ledger.digest(), desk.node.core.ledger().digest());
}

#[test]
fn a_restored_cluster_has_the_cursor_and_a_copy_keeps_it_until_it_is_activated() {
    let (mut old, at) = finalized();
    start(&mut old, "report/a");
    place(advance(&mut old, at[1]));
    place(order(&mut old, OrderKind::Rewind, at[0]));
    place(order(&mut old, OrderKind::Skip, at[5]));
    place(advance(&mut old, at[4]));
    let state = followed(&old);
    let start = state.end.position.advanced(4096);
    let mut copy = leader_of(&state.restored_at(start, RestoreMode::Copy, Some("old")));
    assert_eq!(entry(&copy), entry(&old));
    assert_eq!(copy.node.core.oldest_hold(), Some((start, Holder::Reader(group_id(NAME)))));
    assert_eq!(advance(&mut copy, start), Err(Refusal::ReadersOff));
    place(copy.get(Request::Retain(PinId::GatewaysOff.unpin())));
    assert!(place(advance(&mut copy, start)) > start, "tokens go on rising");
}
