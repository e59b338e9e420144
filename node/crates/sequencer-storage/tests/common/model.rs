//! A log on a simulated disk, together with a simple reference model: the appended bytes, the acknowledged position, and the saved hard state. After every
//! opening the log is compared with the model.
//!
//! These properties hold after any series of calls, stops, crashes, power losses and (if allowed) flipped bits:
//! 1. The log is a prefix of the appended or installed bytes, from its start on. It holds whole frames only, and has the same term table.
//! 2. All acknowledged bytes are there. With flipped bits some may be missing; then a claim reaches at least as far, and reports whether a change of
//!    membership may be missing.
//! 3. The hard state is the last saved one, or the one whose save was interrupted.
//! 4. A claim is kept until the log has reached it. A log that is not clean has a claim that covers its intent.
//! 5. The log starts at the position of the last trim or installation, or at its earlier start if that call was interrupted.
//! 6. The newest snapshot is recovered as it was saved. With flipped bits it may be an older one, or none if the log begins at 0.
//! 7. The log reports no uncommitted byte as committed, and reports everything before a snapshot as committed.
//!
//! The log is opened at its newest snapshot. The part that was not read is verified afterwards, as in a running node. If that finds damage, the log is opened
//! again, and properties 1 to 7 must hold then.

macro_rules! ensure {
    ($condition:expr, $($text:tt)+) => {
        if !$condition {
            return Err(format!($($text)+));
        }
    };
}

mod checks;
mod snapshots;
mod steps;

use std::cell::Cell;

use sequencer_storage::{DiskError, Durability, HardState, Log, Options, SimDisk, SplitMix64, StorageError};
use sequencer_wire::{Frames, LogEnd, Position, Term, TermTable};

use super::{UUID, options};

/// Number of step kinds, for tests that choose a kind at random.
pub(crate) const STEP_KINDS: u8 = 112;

/// One step: its kind, and the seed for its details.
#[derive(Copy, Clone, Debug)]
pub(crate) struct Step {
    pub(crate) kind: u8,
    pub(crate) seed: u64,
}

/// The interrupted operation. The next opening may find it done or not done.
#[derive(Clone, Debug)]
enum Pending {
    Nothing,
    Append(Vec<u8>),
    Save(HardState),
    Snapshot(LogEnd),
    Trim,
    /// The log before the position of the installed snapshot.
    Install(Vec<u8>),
}

pub(crate) struct Model {
    pub(crate) disk: SimDisk,
    log: Option<Log<SimDisk>>,
    options: Options,
    flips_allowed: bool,
    flips: u64,
    rng: SplitMix64,
    /// The whole history up to the end of the log. The log holds it from `start` on.
    content: Vec<u8>,
    start: usize,
    /// Content of each snapshot, and the terms of the log before it.
    tables: Vec<(Vec<u8>, TermTable)>,
    /// Ends of the snapshots that were saved and not trimmed, ascending. The log may have removed some from the middle.
    snapshots: Vec<LogEnd>,
    /// Nothing before this position is ever truncated.
    committed: usize,
    /// Content of the log when acknowledged bytes were lost. A peer uses it for the repair.
    peer: Option<Vec<u8>>,
    acknowledged: LogEnd,
    /// Set while acknowledged bytes are missing: a truncation to this position has shown that the bytes behind it are not committed.
    cut_to: usize,
    hard_state: HardState,
    pending: Pending,
    /// Whether the last opening was clean.
    clean: bool,
    /// The node refused to start, for a valid reason.
    pub(crate) refused: bool,
    /// Number of openings with a doubtful or damaged log.
    pub(crate) not_clean: u64,
    /// Number of openings that did not read the whole log.
    pub(crate) partial: Cell<u64>,
    /// Number of times that damage was found after such an opening.
    pub(crate) found_later: Cell<u64>,
    /// After a stop, the caller does the crash and the opening.
    pub(crate) stay_down: bool,
}

type Checked = Result<(), String>;

fn table(bytes: &[u8]) -> (TermTable, Vec<usize>) {
    let (mut terms, mut ends) = (TermTable::new(), vec![0]);
    for frame in Frames::new(bytes, Position::START, Term::NONE) {
        let frame = frame.expect("the twin holds whole frames");
        terms.record(&frame);
        ends.push(frame.end().0 as usize);
    }
    (terms, ends)
}

impl Model {
    pub(crate) fn new(seed: u64, durability: Durability, flips_allowed: bool) -> Self {
        let disk = SimDisk::new(seed);
        let options = options(durability);
        Log::format(&mut disk.clone(), &options, UUID).unwrap();
        let (log, _) = Log::open(disk.clone(), options.clone()).unwrap();
        Self {
            disk,
            log: Some(log),
            options,
            flips_allowed,
            flips: 0,
            rng: SplitMix64::new(seed ^ 0x5eed),
            content: Vec::new(),
            start: 0,
            tables: Vec::new(),
            snapshots: Vec::new(),
            committed: 0,
            clean: true,
            peer: None,
            acknowledged: LogEnd::default(),
            cut_to: usize::MAX,
            hard_state: HardState::default(),
            pending: Pending::Nothing,
            refused: false,
            not_clean: 0,
            partial: Cell::new(0),
            found_later: Cell::new(0),
            stay_down: false,
        }
    }

    /// Returns an independent copy in the state after a crash.
    pub(crate) fn fork(&self) -> Self {
        Self {
            disk: self.disk.fork(),
            log: None,
            options: self.options.clone(),
            rng: self.rng.clone(),
            content: self.content.clone(),
            tables: self.tables.clone(),
            snapshots: self.snapshots.clone(),
            peer: self.peer.clone(),
            pending: self.pending.clone(),
            partial: self.partial.clone(),
            found_later: self.found_later.clone(),
            ..*self
        }
    }

    /// Whether a stop has happened that the caller must handle.
    pub(crate) fn is_down(&self) -> bool {
        self.log.is_none()
    }

    /// Sets the seed for all random choices that follow.
    pub(crate) fn reseed(&mut self, seed: u64) {
        self.rng = SplitMix64::new(seed);
    }

    pub(crate) fn step(&mut self, step: Step) -> Checked {
        if self.refused {
            return Ok(());
        }
        self.rng = SplitMix64::new(step.seed);
        match step.kind % STEP_KINDS {
            0..=34 => self.append(),
            35..=46 => self.try_step(|log| log.start_sync().map(drop)),
            47..=60 => {
                self.disk.complete_sync();
                self.try_step(|log| log.poll_sync().map(drop))
            }
            61..=66 => self.try_step(|log| log.wait_durable().map(drop)),
            67..=72 => self.cut(),
            73..=78 => self.save(),
            79..=80 => self.read(),
            81..=83 => self.crash(false),
            84..=88 => self.crash(true),
            89..=92 => {
                self.disk.stop_after(1 + self.rng.below(12));
                Ok(())
            }
            93..=95 => self.flip(),
            96..=98 => self.try_step(Log::maintain),
            99 => self.close(),
            100..=103 => self.save_snapshot(),
            104..=106 => self.trim(),
            107..=109 => self.install(),
            _ => self.note_commit(),
        }
    }

    /// Runs a call. After a stop it crashes the process and opens the log again; any other unexpected result is an error. Returns whether the call was
    /// completed.
    fn call(
        &mut self,
        call: impl FnOnce(&mut Log<SimDisk>) -> Result<(), StorageError>,
    ) -> Result<bool, String> {
        let mut log = self.log.take().expect("a log is open between steps");
        match call(&mut log) {
            Ok(()) => {
                self.log = Some(log);
                self.acknowledge();
                Ok(true)
            }
            Err(StorageError::Disk(DiskError::Stopped)) => {
                let after = log.append(&[&[1, 2, 3]]);
                ensure!(after == Err(StorageError::Poisoned), "after a disk error: {after:?}");
                drop(log);
                if self.stay_down {
                    return Ok(false);
                }
                let power = self.options.durability == Durability::Fsync && self.rng.coin();
                self.crash(power)?;
                Ok(false)
            }
            Err(StorageError::DamagedFrame { .. }) if self.flips > 0 => {
                self.log = Some(log);
                Ok(false)
            }
            // The verification in the background has found a damaged header. The node ends, and opens its log again.
            Err(StorageError::Corruption { offset: 0, .. }) if self.flips > 0 => {
                drop(log);
                if !self.stay_down {
                    self.crash(false)?;
                }
                Ok(false)
            }
            Err(error) => Err(format!("unexpected error: {error:?}")),
        }
    }

    fn try_step(&mut self, call: impl FnOnce(&mut Log<SimDisk>) -> Result<(), StorageError>) -> Checked {
        self.call(call).map(drop)
    }

    fn acknowledge(&mut self) {
        if let Some(log) = &self.log
            && log.durable() > self.acknowledged.position
        {
            let position = log.durable();
            self.acknowledged = LogEnd { term: log.terms().term_before(position), position };
            self.cut_to = usize::MAX;
        }
    }

    pub(crate) fn crash(&mut self, power: bool) -> Checked {
        self.log = None;
        if power && self.options.durability == Durability::Memory {
            self.disk.lose_power(&mut self.rng);
            let rebooted = Options { boot_id: super::OTHER_BOOT, ..self.options.clone() };
            let outcome = Log::open(self.disk.clone(), rebooted).map(drop);
            let expected = Err(StorageError::MemoryLost { node: self.options.node });
            ensure!(outcome == expected || self.flips > 0, "after a reboot in memory mode: {outcome:?}");
            self.refused = true;
            return Ok(());
        }
        self.fall(power);
        self.reopen()
    }

    /// Crashes without opening the log again.
    pub(crate) fn fall(&mut self, power: bool) {
        self.log = None;
        if power {
            self.disk.lose_power(&mut self.rng);
        } else {
            self.disk.crash_process();
        }
    }
}
