//! The cost of synced batches, counted on the simulated disk, and crashes around the zeros that small batches write ahead of the log.

use sequencer_storage::{Durability, Log, Options, SimDisk, SplitMix64, StorageError};
use sequencer_wire::{NodeId, Position, Term};

use crate::common::{NODE, UUID, messages, new_term, options};

const TERM: Term = Term(1);
const FRAME_BYTES: u64 = 336;
const SLOT_BYTES: u64 = 1024;
const STRIDE_BYTES: u64 = 128 << 10;

/// A log with fsync durability, and the bytes that were given to it.
struct Writer {
    disk: SimDisk,
    options: Options,
    log: Log<SimDisk>,
    content: Vec<u8>,
}

/// Cost of some batches.
#[derive(Debug, PartialEq, Eq)]
struct Cost {
    operations: u64,
    syncs: u64,
    extending_writes: u64,
    /// Bytes written besides frames and watermark slots.
    extra_bytes: u64,
}

impl Writer {
    fn new(node: NodeId, segment_bytes: u64) -> Self {
        let (disk, options) =
            (SimDisk::new(1), Options { node, segment_bytes, ..options(Durability::Fsync) });
        Log::format(&mut disk.clone(), &options, UUID).unwrap();
        let (mut log, _) = Log::open(disk.clone(), options.clone()).unwrap();
        let content = new_term(Position::START, Term::NONE, TERM);
        log.append(&[&content]).unwrap();
        log.wait_durable().unwrap();
        Self { disk, options, log, content }
    }

    fn sync_batch(&mut self, frames: u64) -> Result<Position, StorageError> {
        let bytes = messages(self.log.end(), TERM, frames as usize, 288, 0xA5);
        self.content.extend_from_slice(&bytes);
        self.log.append(&[&bytes])?;
        self.log.wait_durable()
    }

    /// Syncs one batch for each number of frames.
    fn cost(&mut self, batches: &[u64]) -> Cost {
        let before = self.disk.counters();
        for frames in batches {
            self.sync_batch(*frames).unwrap();
        }
        let after = self.disk.counters();
        let needed: u64 = batches.iter().map(|frames| frames * FRAME_BYTES + SLOT_BYTES).sum();
        Cost {
            operations: after.operations - before.operations,
            syncs: after.syncs - before.syncs,
            extending_writes: after.extending_writes - before.extending_writes,
            extra_bytes: after.written_bytes - before.written_bytes - needed,
        }
    }
}

#[test]
fn few_small_batches_reach_an_unwritten_page() {
    let mut writer = Writer::new(NODE, 2 << 20);
    writer.cost(&[1; 8]);
    // Each batch is larger than a page, and they fill eight strides. A stride takes the batch that enters it, and up to two writes of zeros.
    let cost = writer.cost(&[13; 240]);
    assert!(cost.extending_writes <= 8 * 3, "{cost:?}");
    assert!(cost.extra_bytes <= 8 * STRIDE_BYTES, "{cost:?}");
    assert!(cost.syncs == 240 && cost.operations <= 240 * 3 + 8 * 2, "{cost:?}");
}

#[test]
fn an_idle_log_and_a_heavy_load_write_only_frames_and_slots() {
    for batches in [&[1; 6][..], &[100; 20], &[1, 1, 1, 400].repeat(10)] {
        let cost = Writer::new(NODE, 2 << 20).cost(batches);
        let count = batches.len() as u64;
        assert_eq!((cost.extra_bytes, cost.syncs, cost.operations), (0, count, 3 * count), "{batches:?}");
    }
}

#[test]
fn three_members_write_their_zeros_with_different_batches() {
    let mut writers = [1, 2, 3].map(|id| Writer::new(NodeId(id), 1 << 20));
    let mut with_zeros = 0;
    for batch in 0..200 {
        let members = writers.iter_mut().map(|writer| writer.cost(&[13])).filter(|cost| cost.extra_bytes > 0);
        let members = members.count();
        // All of them begin with the same batch.
        assert!(members <= 1 || batch < 8, "batch {batch}");
        with_zeros += members;
    }
    assert!(with_zeros >= 3 * 6, "{with_zeros}");
}

/// The batches pass the end of a stride, and the end of a segment that is no multiple of a page.
#[test]
fn a_crash_at_any_operation_keeps_every_acknowledged_frame() {
    for stop in 1.. {
        let mut writer = Writer::new(NODE, (60 << 10) + 512);
        writer.disk.stop_after(stop);
        let mut acknowledged = writer.log.durable();
        let outcome = (0..24).try_for_each(|_| writer.sync_batch(11).map(|durable| acknowledged = durable));
        if outcome.is_ok() {
            assert!(stop > 24 * 3, "{stop}");
            return;
        }
        for seed in 0..3 {
            let disk = writer.disk.fork();
            if seed == 0 {
                disk.crash_process();
            } else {
                disk.lose_power(&mut SplitMix64::new(stop ^ (seed << 32)));
            }
            let (mut log, _) = Log::open(disk, writer.options.clone()).unwrap();
            let mut read = Vec::new();
            while log.read(Position(read.len() as u64), 1 << 20, &mut read).unwrap() > 0 {}
            assert!(log.end() >= acknowledged, "stop at {stop}, seed {seed}");
            assert!(read == writer.content[..log.end().0 as usize], "stop at {stop}, seed {seed}");
        }
    }
}
