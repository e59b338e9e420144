//! The hot path does not allocate. The test counts the allocations of a log on a real directory, in the steady state of appends and syncs within one segment.
//! It counts only its own thread; the sync thread belongs to the disk.

mod common;
#[path = "../../../testing/counting_allocator.rs"]
mod counting_allocator;

use common::*;
use counting_allocator::allocated;
use sequencer_storage::{Durability, FileDisk, Log, Options};
use sequencer_wire::{Position, Term};

#[test]
fn appends_and_syncs_in_the_steady_state_allocate_nothing() {
    for durability in [Durability::Fsync, Durability::Memory] {
        let directory = tempfile::tempdir().unwrap();
        let options = Options { segment_bytes: 4 << 20, ..options(durability) };
        Log::format(&mut FileDisk::open(directory.path()).unwrap(), &options, UUID).unwrap();
        let (mut log, _) = Log::open(FileDisk::open(directory.path()).unwrap(), options).unwrap();
        log.append(&[&new_term(Position::START, Term::NONE, Term(1))]).unwrap();
        let mut at = log.end();
        let batches: Vec<(Vec<u8>, Vec<u8>)> = (0..200)
            .map(|number| {
                let first = messages(at, Term(1), 8, 288, number);
                let second = messages(at.advanced(first.len() as u64), Term(1), 8, 288, number);
                at = at.advanced((first.len() + second.len()) as u64);
                (first, second)
            })
            .collect();
        let mut counted = 0;
        for (number, (first, second)) in batches.iter().enumerate() {
            let before = allocated();
            log.append(&[first, second]).unwrap();
            log.start_sync().unwrap();
            log.poll_sync().unwrap();
            if number % 10 == 0 {
                log.wait_durable().unwrap();
            }
            // The first rounds allocate the memory that the log reuses.
            if number >= 20 {
                counted += allocated() - before;
            }
        }
        assert_eq!(counted, 0, "{durability:?}");
    }
}
