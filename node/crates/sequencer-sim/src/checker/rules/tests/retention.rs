//! Tests of invariant 16, as far as the log shows it.

use sequencer_wire::{
    Body, Position, Record, Retention, SnapshotMarker, SnapshotStep, StoreName, Stored, Text, TrimFloor,
};

use super::Script;
use super::script::{Header, granted, numbered, of, service};

const HELD: &str = "16. a trim removes nothing that a hold needs";

fn trim(floor: Position) -> Body<'static> {
    Body::TrimFloor(TrimFloor { floor })
}

/// Creates a log with some frames; returns their positions.
fn with_frames() -> (Script, Vec<Position>) {
    let mut script = Script::new();
    let positions = (0..10).map(|_| script.tick()).collect();
    (script, positions)
}

#[test]
fn the_floor_rises_within_the_log() {
    let (mut script, at) = with_frames();
    let rule = "the trim floor increases, and stays within the log";
    script.breaks(rule, Header::default(), trim(script.at.advanced(8)));
    script.breaks(rule, Header::default(), trim(Position(0)));
    script.trim(at[3]);
    assert_eq!(script.rules.floor(), at[3]);
    script.breaks(rule, Header::default(), trim(at[3]));
    script.breaks(rule, Header::default(), trim(at[2]));
    script.trim(script.at);
}

#[test]
fn the_archive_holds() {
    let (mut script, at) = with_frames();
    script.write(Header::default(), Body::Retention(Retention::Archived { to: at[4] }));
    script.breaks(HELD, Header::default(), trim(at[5]));
    script.trim(at[4]);
    script.write(Header::default(), Body::Retention(Retention::Archived { to: at[6] }));
    script.trim(at[6]);
}

#[test]
fn each_store_holds_what_it_lacks() {
    const LACKS: &str = "log that a store lacks is never trimmed";
    let (mut script, at) = with_frames();
    let write = |script: &mut Script, record: Record<'_>| {
        script.write(Header::default(), Body::ClusterVersion(&record.encode().body));
    };
    let (one, two) = (Text("one"), Text("two"));
    write(&mut script, Record::Stored(Stored { first: Position(0), end: at[8], store: one }));
    write(&mut script, Record::StoreAdded(StoreName { store: two }));
    script.breaks(LACKS, Header::default(), trim(at[1]));
    write(&mut script, Record::Stored(Stored { first: Position(0), end: at[2], store: two }));
    write(&mut script, Record::Stored(Stored { first: at[3], end: at[8], store: two }));
    script.trim(at[2]);
    script.breaks(LACKS, Header::default(), trim(at[4]));
    write(&mut script, Record::StoreReleased(StoreName { store: two }));
    script.trim(at[8]);
}

#[test]
fn pins_hold_until_they_are_taken_out_or_behind_their_bound() {
    let (mut script, at) = with_frames();
    let pin = |id, position, bytes_max| Body::Retention(Retention::Pin { id, position, bytes_max });
    script.write(Header::default(), pin(1, at[2], 1 << 40));
    script.write(Header::default(), pin(2, at[4], 1 << 40));
    script.breaks(HELD, Header::default(), trim(at[3]));
    script.trim(at[2]);
    script.write(Header::default(), Body::Retention(Retention::Unpin { id: 1 }));
    script.breaks(HELD, Header::default(), trim(at[5]));
    script.trim(at[4]);
    // A pin holds at most its limit, counted back from the frame that trims.
    script.write(Header::default(), pin(2, at[4], 100));
    let limit = Position(script.at.0 - 100);
    script.breaks(HELD, Header::default(), trim(limit.advanced(8)));
    script.trim(Position(limit.0 / 8 * 8));
}

#[test]
fn services_hold_the_log_from_their_registration_on() {
    let (mut script, _) = with_frames();
    let registered_at = script.service(4);
    let later = script.tick();
    script.breaks(HELD, Header::default(), trim(later));
    script.trim(registered_at);
    // Snapshots are stored with the replicas, and a limit in bytes does not name the source of the state.
    let marker = SnapshotMarker { what: SnapshotStep::Verified, position: later };
    script.write(of(4, 0), Body::SnapshotMarker(marker));
    script.write(of(4, 0), service(80));
    script.breaks(HELD, Header::default(), trim(later));
    // Services that were registered to hold nothing, or were deleted, need nothing.
    script.write(of(4, 0), service(0));
    script.trim(later);
}

#[test]
fn a_service_that_reads_archived_log_needs_the_rest_only() {
    const READS_ARCHIVE: u64 = 1 << 63;
    let (mut script, _) = with_frames();
    let registered_at = script.service(4);
    let (one, two) = (script.tick(), script.tick());
    script.write(of(4, 0), service(READS_ARCHIVE | 80));
    script.breaks(HELD, Header::default(), trim(one));
    script.trim(registered_at);
    script.write(Header::default(), Body::Retention(Retention::Archived { to: one }));
    script.breaks(HELD, Header::default(), trim(two));
    script.trim(one);
    // The archive is given up.
    script.write(Header::default(), Body::Retention(Retention::Archived { to: Position(u64::MAX) }));
    script.breaks(HELD, Header::default(), trim(two));
}

#[test]
fn a_replaced_cluster_writes_nothing_for_clients() {
    let (mut script, _) = with_frames();
    script.open(1, 1, "a");
    let reserved = |id| Body::Retention(Retention::Pin { id, position: Position(0), bytes_max: 0 });
    script.write(Header::default(), reserved(u64::MAX));
    let payload = script.number().to_le_bytes();
    script.breaks("a replaced cluster admits no messages", numbered(1, 1, 1), Body::Message(&payload));
    script.breaks("a replaced cluster has no outputs or ticks", Header::default(), Body::Tick);
    script.write(Header::default(), Body::Retention(Retention::Unpin { id: u64::MAX }));
    script.write(numbered(1, 1, 1), Body::Message(&payload));
    script.write(Header::default(), reserved(u64::MAX - 1));
    script.breaks("no role is granted in a copy or a replaced cluster", of(1, 1), granted(5, 1));
}
