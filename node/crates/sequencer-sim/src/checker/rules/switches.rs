//! Epochs of one service: the active version from each position on, pending switches, and cancelled ones.

use sequencer_wire::Position;

use super::Broken;
use crate::checker::Verdict;

/// Largest number of switches that wait for the end of the previous epoch.
const WAITING_MAX: usize = 4;

/// An epoch: one version answers all causes from a position on, up to the start of the next epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Epoch {
    pub(super) number: u32,
    pub(super) version: u64,
    pub(super) from: Position,
}

/// All epochs that were not cancelled, in order.
///
/// Invariant: numbers ascend strictly. So do positions, except that a version may halt at its first input and be replaced there.
#[derive(Debug, Clone)]
pub(super) struct Switches {
    epochs: Vec<Epoch>,
    /// Index of the epoch whose outputs are due.
    current: usize,
    /// Highest number that was ever assigned, also to a cancelled epoch.
    newest: u32,
}

impl Switches {
    pub(super) fn new(version: u64, from: Position) -> Self {
        Self { epochs: vec![Epoch { number: 1, version, from }], current: 0, newest: 1 }
    }

    /// The epoch whose outputs are due.
    pub(super) fn current(&self) -> Epoch {
        self.epochs[self.current]
    }

    /// Epochs that wait for the end of the previous one.
    pub(super) fn waiting(&self) -> &[Epoch] {
        &self.epochs[self.current + 1..]
    }

    pub(super) fn newest(&self) -> u32 {
        self.newest
    }

    /// Promotes another version, at the later of `wanted` and the position of the frame.
    pub(super) fn promote(&mut self, number: u32, version: u64, wanted: Position, at: Position) -> Verdict {
        self.begin(Epoch { number, version, from: wanted.max(at) }, at)
    }

    /// Returns to the version of the last epoch but one.
    pub(super) fn rollback(&mut self, number: u32, wanted: Position, at: Position) -> Verdict {
        let before = self.epochs.len().checked_sub(2).map(|index| self.epochs[index].version);
        let Some(version) = before else {
            return Err((
                "a rollback needs a previous version",
                format!("epoch {number} at {at} follows {:?}", self.epochs),
            ));
        };
        self.begin(Epoch { number, version, from: wanted.max(at) }, at)
    }

    /// Uses up a number for a `switch` record.
    pub(super) fn reserve(&mut self, number: u32, at: Position) -> Verdict {
        if number != self.newest + 1 || !self.waiting().is_empty() {
            return Err((
                "epochs of a service increase by one and are never reused",
                format!(
                    "a switch to epoch {number} at {at} follows {}, with {:?}",
                    self.newest,
                    self.waiting()
                ),
            ));
        }
        self.newest = number;
        Ok(())
    }

    /// Begins the epoch of the newest `switch` record.
    pub(super) fn convert(&mut self, number: u32, version: u64, from: Position) -> Verdict {
        if number != self.newest || from < self.current().from {
            return Err((
                "switches have increasing positions",
                format!("epoch {number} from {from} follows {:?}", self.current()),
            ));
        }
        self.current = self.epochs.len();
        self.epochs.push(Epoch { number, version, from });
        Ok(())
    }

    fn begin(&mut self, epoch: Epoch, at: Position) -> Verdict {
        let last = self.epochs[self.epochs.len() - 1];
        if epoch.number != self.newest + 1 {
            return Err((
                "epochs of a service increase by one and are never reused",
                format!("epoch {} at {at} follows {}", epoch.number, self.newest),
            ));
        }
        if epoch.from <= last.from {
            return Err((
                "switches have increasing positions",
                format!("{epoch:?} at {at} does not come after {last:?}"),
            ));
        }
        if self.waiting().len() >= WAITING_MAX {
            return Err((
                "at most four switches are pending",
                format!("{epoch:?} at {at} is added to {:?}", self.waiting()),
            ));
        }
        self.newest = epoch.number;
        self.epochs.push(epoch);
        Ok(())
    }

    /// Cancels a switch before its position.
    pub(super) fn cancel(&mut self, number: u32, at: Position) -> Verdict {
        let waiting = self.waiting().iter().find(|epoch| epoch.number == number);
        if waiting.is_none_or(|epoch| epoch.from <= at) {
            return Err((
                "a switch is cancelled before its position",
                format!("epoch {number} at {at}, but {:?} are pending", self.waiting()),
            ));
        }
        self.epochs.retain(|epoch| epoch.number != number);
        Ok(())
    }

    /// Returns the epoch that has to answer a cause.
    pub(super) fn answers(&self, cause: Position) -> Result<Epoch, Broken> {
        let due = self.epochs.iter().rev().find(|epoch| epoch.from <= cause);
        due.copied().ok_or_else(|| {
            ("10. each cause is answered by its own epoch", format!("{cause} is before {:?}", self.epochs))
        })
    }

    /// Ends the current epoch; the next one must begin at `at`.
    pub(super) fn end(&mut self, at: Position) -> Verdict {
        match self.waiting().first() {
            Some(next) if next.from == at => {
                self.current += 1;
                Ok(())
            }
            next => Err((
                "10. an epoch ends where the next begins",
                format!("{:?} ends for {at}, the next is {next:?}", self.current()),
            )),
        }
    }
}
