//! Full disks, failing operations and failing syncs.

use crate::faults::kit::*;

#[test]
fn a_full_disk_changes_nothing_and_is_tried_again() {
    let (disk, mut log, mut bytes) = filled(30);
    disk.set_free_bytes(Some(SEGMENT * 2 + 100));
    let more = messages(log.end(), Term(1), 150, 288, 5);
    let (end, durable) = (log.end(), log.durable());
    let full = StorageError::Full { name: "spare-2".into(), bytes: SEGMENT };
    assert!(matches!(log.append(&[&more]), Err(StorageError::Full { bytes: SEGMENT, .. })), "{full}");
    assert_eq!((log.end(), log.durable()), (end, durable));
    // Fewer frames still fit into this segment and into the segments that were created.
    let fitting = &more[..336 * 40];
    log.append(&[fitting]).unwrap();
    bytes.extend_from_slice(fitting);
    disk.set_free_bytes(None);
    log.append(&[&more[336 * 40..]]).unwrap();
    bytes.extend_from_slice(&more[336 * 40..]);
    log.wait_durable().unwrap();
    drop(log);
    let (mut log, _) = open(&disk).unwrap();
    let mut read = Vec::new();
    log.read(Position::START, usize::MAX, &mut read).unwrap();
    assert!(read == bytes);
}

#[test]
fn no_room_for_a_spare_is_no_reason_to_stop() {
    let (disk, mut log, _) = filled(3);
    disk.set_free_bytes(Some(10));
    // The file is created in the background; the next call reports the error.
    log.maintain().unwrap();
    assert!(matches!(log.maintain(), Err(StorageError::Full { .. })));
    log.append(&[&messages(log.end(), Term(1), 3, 288, 5)]).unwrap();
    disk.set_free_bytes(None);
    for _ in 0..10 {
        log.maintain().unwrap();
    }
    assert_eq!(disk.clone().list().unwrap().iter().filter(|name| name.starts_with("spare")).count(), 3);
}

#[test]
fn a_failed_sync_stops_the_log_for_good() {
    let (disk, mut log, bytes) = filled(3);
    let durable = log.durable();
    log.append(&[&messages(log.end(), Term(1), 3, 288, 5)]).unwrap();
    disk.fail_next(Operation::Sync);
    log.start_sync().unwrap();
    disk.complete_sync();
    let failed = log.poll_sync();
    assert!(matches!(failed, Err(StorageError::Disk(DiskError::Io { operation: Operation::Sync, .. }))));
    let poisoned = Some(StorageError::Poisoned);
    assert_eq!(log.poll_sync().err(), poisoned);
    assert_eq!(log.start_sync().err(), poisoned);
    assert_eq!(log.wait_durable().err(), poisoned);
    assert_eq!(log.append(&[&[0]]).err(), poisoned);
    assert_eq!(log.cut(Position::START).err(), poisoned);
    assert_eq!(log.read(Position::START, 1, &mut Vec::new()).err(), poisoned);
    assert_eq!(log.save_hard_state(&HardState::default()).err(), poisoned);
    assert_eq!(log.maintain().err(), poisoned);
    assert_eq!(log.durable(), durable);
    assert_eq!(log.close().err(), poisoned);
    // The page cache shows bytes that never reached the disk. The opening makes all bytes durable that it reports as durable.
    let (mut log, recovered) = open(&disk).unwrap();
    assert_eq!(recovered.end.position.0, bytes.len() as u64 + 3 * 336);
    drop(recovered);
    let mut read = Vec::new();
    log.read(Position::START, usize::MAX, &mut read).unwrap();
    for seed in 0..20 {
        let copy = disk.fork();
        copy.lose_power(&mut sequencer_storage::SplitMix64::new(seed));
        let (mut log, _) = open(&copy).unwrap();
        let mut again = Vec::new();
        log.read(Position::START, usize::MAX, &mut again).unwrap();
        assert!(again == read);
    }
}

#[test]
fn every_failing_operation_poisons_and_the_next_life_recovers() {
    for operation in
        [Operation::Write, Operation::Sync, Operation::SyncDir, Operation::Create, Operation::Rename]
    {
        let (disk, mut log, bytes) = filled(3);
        let acknowledged = log.durable();
        disk.fail_next(operation);
        let more = messages(log.end(), Term(1), 50, 288, 9);
        let outcome = log.append(&[&more]).and_then(|()| log.wait_durable());
        assert!(
            matches!(outcome, Err(StorageError::Disk(DiskError::Io { .. }))),
            "{operation:?}: {outcome:?}"
        );
        assert_eq!(log.wait_durable(), Err(StorageError::Poisoned));
        drop(log);
        let (log, recovered) = open(&disk).unwrap();
        assert!(log.end() >= acknowledged && recovered.report.health != LogHealth::Damaged);
        assert!(log.end().0 <= (bytes.len() + more.len()) as u64);
    }
}

#[test]
fn the_second_life_of_a_directory_has_no_dead_handles() {
    let (disk, mut log, _) = filled(3);
    disk.crash_process();
    let stopped = Err(StorageError::Disk(DiskError::Stopped));
    assert_eq!(log.append(&[&messages(log.end(), Term(1), 1, 10, 0)]), stopped);
}

/// A failed sync may drop the header sector of a new segment, while the page cache still shows it. Found by the simulator: the next opening wrote the frames
/// again, but not the header.
#[test]
fn a_segment_header_given_up_by_a_failed_sync_is_written_again() {
    for seed in 0..64 {
        let disk = SimDisk::new(seed);
        Log::format(&mut disk.clone(), &fsync(), UUID).unwrap();
        let (mut log, _) = open(&disk).unwrap();
        let mut bytes = new_term(Position::START, Term::NONE, Term(1));
        bytes.extend(messages(Position(72), Term(1), 20, 288, 3));
        log.append(&[&bytes]).unwrap();
        log.wait_durable().unwrap();
        let more = messages(Position(bytes.len() as u64), Term(1), 30, 288, 4);
        log.append(&[&more]).unwrap();
        assert!(disk.clone().list().unwrap().iter().filter(|name| name.ends_with(".segment")).count() > 1);
        disk.fail_next(Operation::Sync);
        log.wait_durable().unwrap_err();

        let (log, recovered) = open(&disk).unwrap();
        let whole = (bytes.len() + more.len()) as u64;
        assert_eq!(recovered.end.position, Position(whole), "the page cache holds everything");
        drop(log);
        disk.lose_power(&mut SplitMix64::new(seed));
        let (_, recovered) = Log::open(disk.clone(), fsync()).unwrap();
        assert_eq!(recovered.report.health, LogHealth::Clean, "seed {seed}");
        assert_eq!(
            recovered.end.position,
            Position(whole),
            "what opening reported as durable is gone, seed {seed}"
        );
    }
}

/// With memory durability a background sync may fail, and the next process finds the bytes in the page cache, marked as written. A clean stop guarantees that
/// everything is on the disk. Found by the simulator: the clean stop only synced, which did not write these bytes.
#[test]
fn a_clean_stop_with_memory_durability_makes_good_a_sync_that_failed_in_an_earlier_life() {
    for seed in 0..64 {
        let disk = SimDisk::new(seed);
        let memory = options(Durability::Memory);
        Log::format(&mut disk.clone(), &memory, UUID).unwrap();
        let (mut log, _) = Log::open(disk.clone(), memory.clone()).unwrap();
        let mut bytes = new_term(Position::START, Term::NONE, Term(1));
        bytes.extend(messages(Position(72), Term(1), 60, 288, 3));
        disk.fail_next(Operation::Sync);
        log.append(&[&bytes]).unwrap();
        disk.complete_sync();
        log.maintain().unwrap_err();

        disk.crash_process();
        let (log, recovered) = Log::open(disk.clone(), memory.clone()).unwrap();
        assert_eq!(recovered.end.position, Position(bytes.len() as u64));
        log.close().unwrap();
        disk.lose_power(&mut SplitMix64::new(seed));
        let rebooted = Options { boot_id: [9; 16], ..memory };
        let (_, recovered) = Log::open(disk.clone(), rebooted).unwrap();
        assert_eq!(recovered.report.health, LogHealth::Clean, "seed {seed}");
        assert_eq!(recovered.end.position, Position(bytes.len() as u64), "seed {seed}");
    }
}
