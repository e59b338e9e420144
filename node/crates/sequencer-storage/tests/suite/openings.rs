//! Opening a log at its newest snapshot: the part that is read, the part that is verified afterwards, and the result of damage in that part. Simulated: the
//! disk.

use std::cell::Cell;

use crate::common::*;
use sequencer_storage::{
    CorruptionCause, Disk, Durability, Log, Options, Recovered, SimDisk, SplitMix64, StorageError,
};
use sequencer_wire::{LogEnd, LogHealth, NewTerm, Position, Term, TermStart, TermTable};

const FRAME: u64 = 336;

fn fsync() -> Options {
    options(Durability::Fsync)
}

/// Opens the log as a node does. Its snapshots represent only the terms of the log, which are those of `filled`.
fn open(disk: &SimDisk) -> (Log<SimDisk>, Recovered) {
    disk.crash_process();
    Log::open_at_snapshot(disk.clone(), fsync(), &|_| Some(terms())).unwrap()
}

fn terms() -> TermTable {
    let mut terms = TermTable::new();
    terms.push(TermStart { term: Term(1), start: Position::START });
    terms
}

/// A log in term 1 with `count` messages, and a snapshot at message `at`.
fn filled(count: u64, at: u64) -> (SimDisk, u64) {
    let disk = SimDisk::new(3);
    Log::format(&mut disk.clone(), &fsync(), UUID).unwrap();
    let (mut log, _) = open(&disk);
    log.append(&[&new_term(Position::START, Term::NONE, Term(1))]).unwrap();
    log.append(&[&messages(Position(72), Term(1), count as usize, 288, 3)]).unwrap();
    log.wait_durable().unwrap();
    log.save_snapshot(LogEnd { term: Term(1), position: Position(72 + FRAME * at) }, b"state").unwrap();
    let end = log.end().0;
    log.close().unwrap();
    (disk, end)
}

/// Verifies in the background until everything is verified, or damage is found.
fn verify(log: &mut Log<SimDisk>) -> Result<(), StorageError> {
    while log.unverified().is_some() {
        log.maintain()?;
    }
    Ok(())
}

#[test]
fn a_start_reads_what_was_written_since_the_snapshot_whatever_the_length() {
    let scanned = |count, at| {
        let (disk, end) = filled(count, at);
        let (mut log, recovered) = open(&disk);
        assert_eq!((recovered.end.position.0, recovered.report.health), (end, LogHealth::Clean));
        assert_eq!(recovered.terms, terms());
        assert_eq!(log.unverified().map(|part| part.start), Some(Position::START));
        verify(&mut log).unwrap();
        recovered.report.scanned_bytes
    };
    let (short, long) = (scanned(400, 380), scanned(8000, 7980));
    assert!(short < 4 * SEGMENT && long < 4 * SEGMENT, "{short} {long}");
}

#[test]
fn damage_in_the_part_that_was_not_read_is_found_and_settled_by_the_next_start() {
    let (disk, end) = filled(1000, 980);
    let damaged = Position(72 + FRAME * 200);
    let names = disk.clone().list().unwrap();
    let bases = names.iter().filter_map(|name| name.strip_suffix(".segment")?.parse::<u64>().ok());
    let base = bases.filter(|base| *base <= damaged.0).max().unwrap();
    assert!(disk.flip_bit(&format!("{base:020}.segment"), 4096 + damaged.0 - base + 100, 3));

    let (mut log, recovered) = open(&disk);
    assert_eq!((recovered.end.position.0, recovered.report.health), (end, LogHealth::Clean));
    let outcome = verify(&mut log);
    let Err(StorageError::DamagedFrame { position, .. }) = outcome else { panic!("{outcome:?}") };
    assert_eq!(position, damaged);
    drop(log);
    // The result is the same after a power loss, and after repeated openings without a write.
    disk.lose_power(&mut SplitMix64::new(1));
    for _ in 0..2 {
        let (_, recovered) = open(&disk);
        assert_eq!((recovered.end.position, recovered.report.health), (damaged, LogHealth::Damaged));
        let claim = recovered.hard_state.claim.unwrap();
        assert_eq!((claim.end.position.0, claim.damaged), (end, true));
    }
    // Peers send the missing frames again.
    let (mut log, _) = open(&disk);
    log.append(&[&messages(damaged, Term(1), 800, 288, 3)]).unwrap();
    log.wait_durable().unwrap();
    let (mut log, recovered) = open(&disk);
    assert_eq!((recovered.end.position.0, recovered.report.health), (end, LogHealth::Clean));
    verify(&mut log).unwrap();
}

#[test]
fn a_segment_that_is_missing_in_that_part_is_found_too() {
    let (disk, _) = filled(1000, 980);
    let names = disk.clone().list().unwrap();
    let segments: Vec<&String> = names.iter().filter(|name| name.ends_with(".segment")).collect();
    disk.lose_file(segments[3]).unwrap();
    let (mut log, _) = open(&disk);
    let outcome = verify(&mut log);
    assert!(
        matches!(outcome, Err(StorageError::Corruption { cause: CorruptionCause::ShortFile(_), .. })),
        "{outcome:?}"
    );
    let (_, recovered) = open(&disk);
    assert_eq!(recovered.report.health, LogHealth::Damaged);
    assert_eq!(format!("{:020}.segment", recovered.end.position.0), *segments[3]);
}

/// Damage found by a read is remembered as well.
#[test]
fn damage_that_a_read_meets_is_settled_by_the_next_start() {
    let (disk, _) = filled(1000, 980);
    assert!(disk.flip_bit("00000000000000000000.segment", 4096 + 72 + FRAME * 7 + 60, 1));
    let (mut log, _) = open(&disk);
    assert!(matches!(log.read(Position(72), 5000, &mut Vec::new()), Err(StorageError::DamagedFrame { .. })));
    let (_, recovered) = open(&disk);
    assert_eq!(recovered.end.position, Position(72 + FRAME * 7));
}

/// A leader's snapshot is saved, and the process ends before the snapshot replaces the log. The log is longer than the snapshot, but the part behind the
/// common history is of another term and was never committed.
#[test]
fn a_snapshot_of_another_history_within_the_log_says_nothing_of_it() {
    let (disk, _) = filled(10, 5);
    let (mut log, _) = open(&disk);
    let at = log.end();
    let second = NewTerm { term: Term(2), previous: Term(1), leader: NODE };
    let mut bytes = vec![0; sequencer_wire::frame_bytes(24)];
    sequencer_wire::encode_new_term(&mut bytes, at, second, 1000 + at.0).unwrap();
    log.append(&[&bytes]).unwrap();
    log.append(&[&messages(log.end(), Term(2), 500, 288, 9)]).unwrap();
    log.wait_durable().unwrap();
    let end = log.log_end();
    drop(log);
    let tried = Cell::new(0);
    for stop in 1.. {
        let disk = disk.fork();
        let (mut log, _) = open(&disk);
        disk.stop_after(stop);
        let installed = LogEnd { term: Term(3), position: Position(at.0 + 72 + FRAME * 400) };
        let outcome = log.install(installed, b"other");
        drop(log);
        let (mut log, recovered) = open(&disk);
        if recovered.start > Position::START {
            break;
        }
        tried.set(tried.get() + 1);
        assert!(outcome.is_err());
        assert_eq!((recovered.end, recovered.committed), (end, Position(72 + FRAME * 5)), "stop at {stop}");
        verify(&mut log).unwrap();
    }
    assert!(tried.get() > 5);
}

/// After a process was killed, the kernel gradually writes its page cache back. The successful syncs show how far the log is on the disk. Only the rest is
/// written again.
#[test]
fn a_stop_after_a_killed_process_in_memory_mode_writes_no_more_for_a_longer_log() {
    let written_again = |parts: u8| {
        let disk = SimDisk::new(5);
        let memory = options(Durability::Memory);
        Log::format(&mut disk.clone(), &memory, UUID).unwrap();
        let (mut log, _) = Log::open(disk.clone(), memory.clone()).unwrap();
        log.append(&[&new_term(Position::START, Term::NONE, Term(1))]).unwrap();
        for part in 0..parts {
            log.append(&[&messages(log.end(), Term(1), 100, 288, part)]).unwrap();
            while disk.complete_sync() {
                log.maintain().unwrap();
            }
        }
        let end = log.end();
        disk.crash_process();
        let (log, recovered) = Log::open(disk.clone(), memory.clone()).unwrap();
        assert_eq!(recovered.end.position, end);
        let before = disk.counters().operations;
        log.close().unwrap();
        let written = disk.counters().operations - before;

        disk.lose_power(&mut SplitMix64::new(u64::from(parts)));
        let rebooted = Options { boot_id: OTHER_BOOT, ..memory };
        let (_, recovered) = Log::open(disk.clone(), rebooted).unwrap();
        assert_eq!((recovered.end.position, recovered.report.health), (end, LogHealth::Clean));
        written
    };
    let (short, long) = (written_again(5), written_again(80));
    assert!(long <= short + 4, "{short} operations for a short log, {long} for a long one");
}

/// Of many snapshots the log keeps a few, spread over its length. A trim to a retention hold still frees the log before the hold.
#[test]
fn the_snapshot_before_a_hold_is_kept() {
    let disk = SimDisk::new(11);
    disk.set_auto_sync(true);
    Log::format(&mut disk.clone(), &fsync(), UUID).unwrap();
    let (mut log, _) = open(&disk);
    log.append(&[&new_term(Position::START, Term::NONE, Term(1))]).unwrap();
    let mut held = Position::START;
    for part in 0..200_u64 {
        log.append(&[&messages(log.end(), Term(1), 10, 288, 3)]).unwrap();
        log.wait_durable().unwrap();
        let position = log.end();
        log.save_snapshot(LogEnd { term: Term(1), position }, b"state").unwrap();
        if part == 30 {
            held = position.advanced(FRAME);
        }
        log.note_hold(held);
    }
    log.trim(held).unwrap();
    let start = log.start();
    assert!(start <= held && held.0 - start.0 < 2 * SEGMENT, "{start} is far from {held}");
}

#[test]
fn deferred_segments_are_synced_when_they_are_due_and_at_a_clean_stop() {
    for seed in 0..20 {
        let (disk, memory) = (SimDisk::new(seed), options(Durability::Memory));
        Log::format(&mut disk.clone(), &memory, UUID).unwrap();
        let (mut log, _) = Log::open(disk.clone(), memory.clone()).unwrap();
        log.defer_syncs(Position::START);
        log.append(&[&new_term(log.end(), Term::NONE, Term(1))]).unwrap();
        log.append(&[&messages(log.end(), Term(1), 300, 288, 0)]).unwrap();
        log.maintain().unwrap();
        assert!(!disk.pending_sync(), "eight segments may wait");
        if seed % 2 == 0 {
            log.defer_syncs(Position(30_000));
        } else {
            log.append(&[&messages(log.end(), Term(1), 300, 288, 1)]).unwrap();
        }
        log.maintain().unwrap();
        assert!(disk.complete_sync(), "some segments are too old, or too many");
        let end = log.log_end();
        drop(log.close().unwrap());
        disk.lose_power(&mut SplitMix64::new(seed));
        let (_, recovered) = Log::open(disk, Options { boot_id: OTHER_BOOT, ..memory }).unwrap();
        assert_eq!((recovered.end, recovered.hard_state.claim), (end, None));
    }
}
