//! Epochs of a service, their versions and their outputs, according to the log alone.
//!
//! 1. The registration begins epoch 1, unless it names an earlier start. A promotion begins the next epoch at its own position or at the one it names, whichever is later. A rollback begins
//!    one in the same way, with the version of the previous epoch.
//! 2. A cancellation removes an epoch that has not begun. The log assigns the numbers, and never uses one twice.
//! 3. An epoch ends when everything before the start of the next one has been applied. It emits no outputs after that.
//! 4. Outputs are counted in every epoch. In epochs of this replica's version, they are also kept until they are read back from the log.
//! 5. A `converted` record begins an epoch whose state comes from an export. The replicas of its version start new engines there. For every other engine,
//!    all known epochs are closed, and the new one belongs to no version that the engine can run.

use sequencer_wire::{LogVersion, Rules};

use crate::outbox::Outbox;

/// Greater than the position of any frame.
pub(crate) const NOWHERE: u64 = u64::MAX;

/// Version of an epoch whose state this engine does not have. No replica runs it.
pub(crate) const NOBODY: u64 = 0;

/// Returns the version whose replicas answer in epochs of `version`.
pub(crate) fn runner_of(version: u64) -> u64 {
    LogVersion::read(version).runner
}

/// One epoch, with its outputs that have not been read back from the log.
///
/// Invariant: record `i` is output `dropped + i + 1`. The first `head` records have been read back from the log; the first `sent`, which are never fewer,
/// have been returned for sending.
#[derive(Debug, Clone, Default)]
pub struct Epoch {
    /// Number of the epoch.
    pub number: u32,
    /// Version that is active in it.
    pub version: u64,
    /// Inputs from this position on belong to the epoch, up to the start of the next one.
    pub start: u64,
    /// Whether it belongs to the version of this replica, also after a return to the code of a previous one.
    pub is_own: bool,
    /// Rules by which it is computed.
    pub rules: Rules,
    /// Outputs that are still needed.
    pub records: Outbox,
    /// Number of outputs before `records`.
    pub dropped: u64,
    /// Number of `records` that have been read back from the log.
    pub head: usize,
    /// Number of `records` that have been returned for sending.
    pub sent: usize,
    /// Start of the next epoch, once this one has ended.
    pub end_at: Option<u64>,
    /// Output sequence of the last frame of this epoch in the log, including its end.
    pub admitted: u64,
    /// Whether the log contains its end, so that the next epoch is open.
    pub is_closed: bool,
    /// Whether its end has been returned for sending.
    pub is_end_sent: bool,
}

impl Epoch {
    /// Returns the output sequence of the last emitted output, without the end.
    pub(crate) fn outputs(&self) -> u64 {
        self.dropped + self.records.len() as u64
    }

    /// Returns the output sequence of the last emitted output, including the end.
    pub(crate) fn emitted(&self) -> u64 {
        self.outputs() + u64::from(self.end_at.is_some())
    }

    /// Returns whether an output with this cause has not been read back from the log.
    pub(crate) fn waits_for(&self, cause: u64) -> bool {
        (self.head..self.records.len()).any(|index| self.records.cause(index) == cause)
    }

    /// Removes outputs with this or a later cause, and then also the end of the epoch.
    pub(crate) fn take_back(&mut self, cause: u64) {
        while !self.records.is_empty() && self.records.cause(self.records.len() - 1) >= cause {
            self.records.truncate(self.records.len() - 1);
            self.end_at = None;
        }
        self.sent = self.sent.min(self.records.len());
        self.head = self.head.min(self.sent);
    }

    /// Returns whether a position lies in this epoch or behind it. The history of a service belongs to its first epoch.
    pub(crate) fn has_begun_at(&self, position: u64) -> bool {
        self.start <= position || self.number == 1
    }

    fn owes_end(&self) -> bool {
        self.end_at.is_some() && !self.is_closed
    }

    /// Returns the number of this version's outputs that have not been read back from the log.
    #[must_use]
    pub fn waiting(&self) -> usize {
        if self.is_own { self.records.len() - self.head + usize::from(self.owes_end()) } else { 0 }
    }

    /// Returns the number of outputs in `waiting` that have not been returned for sending.
    pub(crate) fn unsent(&self) -> usize {
        let owes_end = self.owes_end() && !self.is_end_sent;
        if self.is_own { self.records.len() - self.sent + usize::from(owes_end) } else { 0 }
    }

    /// Sends again from output `k`, or from the first output that has not been read back from the log.
    pub(crate) fn rewind(&mut self, k: u64) {
        let wished = k.saturating_sub(self.dropped + 1).min(self.sent as u64) as usize;
        self.sent = wished.max(self.head).min(self.sent);
        if self.end_at.is_some() && k <= self.emitted() {
            self.is_end_sent = false;
        }
    }

    /// Removes outputs that are no longer needed.
    fn compact(&mut self) {
        let count = if self.is_own { self.head } else { self.records.len() };
        if count > 0 {
            self.records.forget(count);
            self.dropped += count as u64;
            self.head = self.head.saturating_sub(count);
            self.sent = self.sent.saturating_sub(count);
        }
    }
}

/// All epochs that are still needed, in order.
///
/// Invariant: starts and numbers increase strictly. Outputs of the next input belong to `current`.
#[derive(Debug, Clone)]
pub(crate) struct Epochs {
    pub(crate) version: u64,
    pub(crate) known: Vec<Epoch>,
    pub(crate) index: usize,
    /// Whether outputs of `version` are only compared with the log, and never sent.
    pub(crate) is_observer: bool,
    kept: Option<Kept>,
}

/// Outputs that this replica computes, but does not send; see [`Epochs::keep_outputs_of`].
#[derive(Debug, Clone)]
struct Kept {
    /// Number of the epoch; `None` for all such epochs.
    epoch: Option<u32>,
    outputs: Outbox,
    /// Epoch and output sequence of the last kept output.
    last: (u32, u64),
}

/// Epoch of another version that must end before the log accepts outputs of this version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Awaited {
    /// Number of the epoch.
    pub epoch: u32,
    /// Position where it began.
    pub start: u64,
    /// Position where the epoch of this version began.
    pub end: u64,
}

impl Kept {
    /// Adds the outputs of an epoch that are newer than the last kept one.
    fn add(&mut self, epoch: &Epoch) {
        let last = if self.last.0 == epoch.number { self.last.1 } else { 0 };
        let known = last.saturating_sub(epoch.dropped) as usize;
        if known < epoch.records.len() {
            self.outputs.append_from(&epoch.records, known);
            self.last = (epoch.number, epoch.outputs());
        }
    }
}

impl Epochs {
    pub(crate) fn new(version: u64) -> Self {
        Self { version, known: Vec::new(), index: 0, is_observer: false, kept: None }
    }

    /// Returns the epoch of the next input; `None` before the registration.
    pub(crate) fn current(&self) -> Option<&Epoch> {
        self.known.get(self.index)
    }

    /// Returns the start of the epoch after the current one, or `NOWHERE`.
    pub(crate) fn next_start(&self) -> u64 {
        self.known.get(self.index + 1).map_or(NOWHERE, |epoch| epoch.start)
    }

    pub(crate) fn find(&mut self, number: u32) -> Option<&mut Epoch> {
        self.known.iter_mut().find(|epoch| epoch.number == number)
    }

    /// Returns the index of the epoch that is open in the log, if this version is active in it. The open epoch is the first one whose end has not been read.
    pub(crate) fn open_own(&self) -> Option<usize> {
        let begun = self.known.len().min(self.index + 1);
        let open = self.known[..begun].iter().position(|epoch| !epoch.is_closed)?;
        self.known[open].is_own.then_some(open)
    }

    /// Returns the open epoch, if it belongs to another version and the next one, of this version, has begun.
    pub(crate) fn awaited(&self) -> Option<Awaited> {
        let begun = &self.known[..self.known.len().min(self.index + 1)];
        let open = begun.iter().position(|epoch| !epoch.is_closed)?;
        let (before, next) = (&begun[open], begun.get(open + 1)?);
        let is_awaited = !before.is_own && next.is_own;
        is_awaited.then_some(Awaited { epoch: before.number, start: before.start, end: next.start })
    }

    /// Returns the newest epoch that has begun at `position` or begins there; `None` before the registration.
    pub(crate) fn epoch_at(&self, position: u64) -> Option<&Epoch> {
        self.known.iter().rev().find(|epoch| epoch.has_begun_at(position))
    }

    /// Computes the outputs of another version from now on.
    pub(crate) fn act_as(&mut self, version: u64, is_observer: bool) {
        // Outputs that are not in the log yet are needed if their version halts.
        self.compact();
        (self.version, self.is_observer) = (version, is_observer);
        for epoch in &mut self.known {
            epoch.is_own = runner_of(epoch.version) == runner_of(version);
        }
    }

    /// Keeps the outputs that this replica computes for an epoch and does not send, from now on. Digests and snapshots do not contain them.
    pub(crate) fn keep_outputs_of(&mut self, epoch: Option<u32>) {
        self.kept = Some(Kept { epoch, outputs: Outbox::default(), last: (0, 0) });
    }

    /// Returns the outputs kept since the last call.
    pub(crate) fn take_kept(&mut self) -> Outbox {
        self.kept.as_mut().map(|kept| std::mem::take(&mut kept.outputs)).unwrap_or_default()
    }

    /// Removes outputs that are no longer needed.
    pub(crate) fn compact(&mut self) {
        for epoch in &mut self.known {
            if let Some(kept) = &mut self.kept
                && kept.epoch.is_none_or(|number| number == epoch.number)
                && (!epoch.is_own || self.is_observer)
            {
                kept.add(epoch);
            }
            epoch.compact();
        }
    }

    /// Adds an epoch that the log announces.
    pub(crate) fn begin(&mut self, number: u32, version: u64, start: u64, rules: Rules) {
        let is_own = runner_of(version) == runner_of(self.version);
        self.known.push(Epoch { number, version, start, is_own, rules, ..Epoch::default() });
    }

    /// Returns whether an epoch is newer than all known ones. An engine that continues an export may meet the announcements of others behind its start.
    pub(crate) fn is_news(&self, number: u32) -> bool {
        self.known.last().is_some_and(|newest| newest.number < number)
    }

    /// Closes all epochs without sending their outputs, and begins one of no version at a `converted` record.
    pub(crate) fn pass_to(&mut self, number: u32, start: u64, rules: Rules) {
        self.known.truncate(self.index + 1);
        self.begin(number, NOBODY, start, rules);
        self.end_current();
        for epoch in &mut self.known[..self.index] {
            (epoch.head, epoch.sent, epoch.is_closed) = (epoch.records.len(), epoch.records.len(), true);
        }
    }

    /// Returns the version to which a rollback returns: that of the epoch before the newest one.
    pub(crate) fn version_before(&self) -> Option<u64> {
        let [.., before, _] = self.known.as_slice() else { return None };
        Some(before.version)
    }

    /// Removes an epoch that has not begun before `position`.
    pub(crate) fn cancel(&mut self, number: u32, position: u64) {
        self.known.retain(|epoch| epoch.number != number || epoch.start <= position);
    }

    /// Ends the current epoch and begins the next one, after everything before `next_start` has been applied.
    pub(crate) fn end_current(&mut self) {
        let start = self.next_start();
        self.known[self.index].end_at = Some(start);
        self.index += 1;
    }

    /// Removes epochs whose outputs are all in the log, except two: the one before the current, which a `rollback` frame returns to, and the last one with
    /// other code than the current, whose state that code continues. An epoch that has not begun does not count as current, because it may be cancelled.
    pub(crate) fn prune(&mut self) {
        if self.index < 2 {
            return;
        }
        let code = |epoch: &Epoch| LogVersion::read(epoch.version).code;
        let present = code(&self.known[self.index]);
        let continued = self.known[..self.index].iter().rev().find(|epoch| code(epoch) != present);
        let kept = continued.map(|epoch| epoch.number);
        let mut first = 0;
        while first + 1 < self.index && self.known[first].is_closed && self.known[first].waiting() == 0 {
            if Some(self.known[first].number) == kept {
                first += 1;
            } else {
                self.known.remove(first);
                self.index -= 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_epoch_of_another_version_is_awaited_until_its_end_is_read_and_its_outputs_are_kept_on_request() {
        let mut epochs = Epochs::new(2);
        epochs.begin(1, 1, 0, Rules::Lenient);
        epochs.begin(2, 2, 100, Rules::Lenient);
        let schema = crate::machine::Schema { id: 3, version: 1 };
        epochs.known[0].records.push(schema, 8, b"forgotten");
        epochs.compact();
        epochs.keep_outputs_of(Some(1));
        for cause in [16, 24] {
            epochs.known[0].records.push(schema, cause, b"kept");
            epochs.compact();
        }
        assert_eq!(epochs.awaited(), None, "the own one has not begun");
        epochs.end_current();
        assert_eq!(epochs.awaited(), Some(Awaited { epoch: 1, start: 0, end: 100 }));
        let kept = epochs.take_kept();
        let causes: Vec<_> =
            (0..kept.len()).filter_map(|index| kept.record(index)).map(|it| it.cause.0).collect();
        assert_eq!((causes, epochs.known[0].outputs()), (vec![16, 24], 3), "and they are counted as ever");
        assert_eq!(epochs.take_kept().len(), 0);
        epochs.known[0].is_closed = true;
        assert_eq!(epochs.awaited(), None);
    }

    /// The division of the log into batches determines when a replica removes epochs. It must not change the epoch that a rollback returns to.
    #[test]
    fn an_epoch_called_off_leaves_the_one_to_return_to() {
        let mut epochs = Epochs::new(1);
        epochs.begin(1, 1, 0, Rules::Lenient);
        epochs.begin(2, 2, 100, Rules::Lenient);
        epochs.end_current();
        epochs.known[0].is_closed = true;
        epochs.begin(3, 3, 900, Rules::Lenient);
        epochs.prune();
        epochs.cancel(3, 200);
        assert_eq!(epochs.version_before(), Some(1));
    }

    #[test]
    fn a_version_that_is_promoted_again_and_again_remembers_only_the_one_that_it_continues() {
        let mut epochs = Epochs::new(3);
        epochs.begin(1, 1, 0, Rules::Lenient);
        for number in 2..50 {
            epochs.begin(number, u64::from(number.min(3)), u64::from(number) * 100, Rules::Lenient);
            epochs.known[epochs.index].is_closed = true;
            epochs.end_current();
            epochs.prune();
        }
        let known: Vec<_> = epochs.known.iter().map(|epoch| (epoch.number, epoch.version)).collect();
        assert_eq!((known, epochs.index), (vec![(2, 2), (48, 3), (49, 3)], 2));
    }
}
