//! A log of any length with a limited number of open files, and its behaviour when no file can be opened. Simulated: the disk.

use crate::common::*;
use sequencer_storage::{Disk, Durability, Log, Options, SimDisk, SplitMix64, StorageError};
use sequencer_wire::{LogEnd, Position, Term};

/// Largest number of open files: the log's small files, spares, snapshots, and the few segments that stay open.
const OPEN_MAX: usize = 24;

fn segments(disk: &SimDisk) -> usize {
    disk.clone().list().unwrap().iter().filter(|name| name.ends_with(".segment")).count()
}

/// A log of at least `count` segments, and its bytes.
fn filled(options: &Options, count: usize) -> (SimDisk, Log<SimDisk>, Vec<u8>) {
    let disk = SimDisk::new(7);
    disk.set_auto_sync(true);
    Log::format(&mut disk.clone(), options, UUID).unwrap();
    let (mut log, _) = Log::open(disk.clone(), options.clone()).unwrap();
    let mut bytes = new_term(Position::START, Term::NONE, Term(1));
    log.append(&[&bytes]).unwrap();
    while segments(&disk) < count {
        let more = messages(log.end(), Term(1), 20, 288, 3);
        log.append(&[&more]).unwrap();
        log.start_sync().unwrap();
        log.maintain().unwrap();
        bytes.extend(more);
        assert!(disk.descriptors() <= OPEN_MAX, "{} files are open", disk.descriptors());
    }
    (disk, log, bytes)
}

#[test]
fn a_long_log_is_written_read_trimmed_and_opened_with_a_handful_of_files() {
    for durability in [Durability::Fsync, Durability::Memory] {
        let options = options(durability);
        let (disk, mut log, bytes) = filled(&options, 120);
        let (mut read, mut at) = (Vec::new(), Position::START);
        while at < log.end() {
            at = at.advanced(log.read(at, 5000, &mut read).unwrap() as u64);
            assert!(disk.descriptors() <= OPEN_MAX, "{} files are open", disk.descriptors());
        }
        assert!(read == bytes);
        log.save_snapshot(LogEnd { term: Term(1), position: Position(72 + 336 * 2000) }, b"").unwrap();
        log.trim(log.end()).unwrap();
        assert!(segments(&disk) < 110 && disk.descriptors() <= OPEN_MAX, "{}", disk.descriptors());
        drop(log);
        disk.crash_process();
        disk.set_descriptors(Some(OPEN_MAX));
        let (mut log, recovered) = Log::open(disk.clone(), options).unwrap();
        assert_eq!(recovered.end.position.0, bytes.len() as u64);
        log.append(&[&messages(log.end(), Term(1), 200, 288, 4)]).unwrap();
        log.close().unwrap();
    }
}

#[test]
fn without_a_descriptor_the_log_waits_and_is_as_before() {
    let options = options(Durability::Fsync);
    let (disk, mut log, mut bytes) = filled(&options, 30);
    disk.set_descriptors(Some(0));
    let refused = log.read(Position::START, 1000, &mut Vec::new());
    assert!(matches!(refused, Err(StorageError::NoDescriptor { .. })), "{refused:?}");
    let mut batches = Vec::new();
    // The log uses its prepared segments. Then no further segment can be created.
    let refused = loop {
        let more = messages(log.end(), Term(1), 40, 288, 4);
        match log.append(&[&more]) {
            Ok(()) => batches.push(more),
            Err(error) => break error,
        }
    };
    assert!(matches!(refused, StorageError::NoDescriptor { .. }) && refused.is_temporary(), "{refused:?}");
    log.wait_durable().unwrap();

    disk.set_descriptors(None);
    batches.push(messages(log.end(), Term(1), 40, 288, 5));
    log.append(&[&batches[batches.len() - 1]]).unwrap();
    log.wait_durable().unwrap();
    bytes.extend(batches.concat());
    drop(log);
    disk.lose_power(&mut SplitMix64::new(1));
    let (mut log, _) = Log::open(disk, options).unwrap();
    let mut read = Vec::new();
    log.read(Position::START, usize::MAX, &mut read).unwrap();
    assert!(read == bytes);
}

/// Files are written faster than they are synced. Their number is limited nevertheless.
#[test]
fn a_log_that_outruns_its_disk_waits_for_it() {
    let options = options(Durability::Fsync);
    let disk = SimDisk::new(9);
    Log::format(&mut disk.clone(), &options, UUID).unwrap();
    let (mut log, _) = Log::open(disk.clone(), options).unwrap();
    log.append(&[&new_term(Position::START, Term::NONE, Term(1))]).unwrap();
    for _ in 0..300 {
        log.append(&[&messages(log.end(), Term(1), 20, 288, 3)]).unwrap();
        // The simulated sync never finishes by itself.
        log.start_sync().unwrap();
        assert!(disk.descriptors() < 60, "{} files are open", disk.descriptors());
    }
    assert!(segments(&disk) > 100);
}

/// A segment that was full when its last sync started is closed like any other. Found by the simulator: the next sync expected the segment to be open.
#[test]
fn a_segment_that_a_sync_has_covered_to_its_end_needs_no_other_one() {
    let (disk, mut log, _) = filled(&options(Durability::Fsync), 10);
    disk.set_auto_sync(false);
    log.wait_durable().unwrap();
    for count in (1..6).cycle().take(100) {
        log.append(&[&messages(log.end(), Term(1), count, 288, 3)]).unwrap();
        log.start_sync().unwrap();
        // This frame may start the next segment.
        log.append(&[&messages(log.end(), Term(1), 1, 288, 4)]).unwrap();
        disk.complete_sync();
        log.poll_sync().unwrap();
        for old in 0..6 {
            let at = Position(72 + 336 * 48 * old);
            assert_eq!(log.read(at, 336, &mut Vec::new()).unwrap(), 336);
        }
        log.start_sync().unwrap();
        disk.complete_sync();
        assert_eq!(log.poll_sync().unwrap(), log.end());
    }
}
