//! Epochs of a service: which version answers which causes. Each state machine derives this table from the log alone, without any code of the core's ledger.
//!
//! 1. The registration begins epoch 1. A promotion begins the next epoch, at the later of its own position and the one that it names. A rollback does the
//!    same for the version of the last epoch but one.
//! 2. A cancellation removes an epoch that has not begun. The log assigns the numbers, and uses none twice.
//! 3. If the log declares an epoch abandoned, the version of the next epoch ends it.
//! 4. Once everything before the start of the next epoch is applied, an epoch emits its end, and nothing after that.

use sequencer_wire::{Body, Frame, FrameKind, Position};

#[derive(Debug, Clone, PartialEq, Eq)]
struct Epoch {
    number: u32,
    version: u64,
    /// Version that sends the outputs of the epoch from now on.
    writer: u64,
    /// First cause of the epoch; the last one precedes the start of the next epoch.
    from: Position,
    /// Number of emitted outputs, including the end.
    emitted: u64,
    /// Last output sequence that was read in the log.
    admitted: u64,
    has_ended: bool,
}

/// The place of an output in the history of its service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) epoch: u32,
    pub(super) version: u64,
    pub(super) k: u64,
}

/// See the module's description.
///
/// Invariant: positions and numbers ascend strictly.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Epochs {
    service: u32,
    known: Vec<Epoch>,
}

impl Epochs {
    pub(super) fn new(service: u32) -> Self {
        Self { service, known: Vec::new() }
    }

    /// Whether the frames read so far register the service.
    pub(super) fn is_registered(&self) -> bool {
        !self.known.is_empty()
    }

    /// Handles a frame that concerns epochs or admitted outputs.
    pub(super) fn note(&mut self, frame: &Frame<'_>, body: &Body<'_>) {
        if frame.fields.source_id != self.service {
            return;
        }
        let number = frame.fields.epoch;
        match body {
            Body::Service(service) if self.known.is_empty() => self.begin(1, service.version, frame.at),
            Body::Promote(promote) => self.begin(number, promote.version, promote.at.max(frame.at)),
            Body::Rollback(rollback) => {
                if let [.., before, _] = self.known.as_slice() {
                    self.begin(number, before.version, rollback.at.max(frame.at));
                }
            }
            Body::Cancel => self.known.retain(|epoch| epoch.number != number || epoch.from <= frame.at),
            Body::Divergence(report) if report.is_take_over() => {
                if let Some(next) = self.version_after(number)
                    && let Some(epoch) = self.known.iter_mut().find(|epoch| epoch.number == number)
                {
                    epoch.writer = next;
                }
            }
            Body::Output(_) | Body::OutputEnd => {
                if let Some(epoch) = self.known.iter_mut().find(|epoch| epoch.number == number) {
                    epoch.admitted = epoch.admitted.max(frame.fields.source_sequence);
                }
            }
            _ => {}
        }
    }

    fn begin(&mut self, number: u32, version: u64, from: Position) {
        let writer = version;
        self.known.push(Epoch { number, version, writer, from, emitted: 0, admitted: 0, has_ended: false });
    }

    /// Returns the ends that are due once everything before `at` is applied: the place of each end, and the start of the next epoch.
    pub(super) fn take_ends(&mut self, at: Position) -> Vec<(Place, Position)> {
        let mut ends = Vec::new();
        let begins: Vec<Position> = self.known.iter().skip(1).map(|next| next.from).collect();
        for (epoch, next) in self.known.iter_mut().zip(begins) {
            if next <= at && !epoch.has_ended {
                epoch.has_ended = true;
                ends.push((epoch.emit(), next));
            }
        }
        ends
    }

    /// Place of the next output of `cause`; `None` before the service is registered.
    pub(super) fn take_place(&mut self, cause: Position) -> Option<Place> {
        self.known.iter_mut().rev().find(|epoch| epoch.from <= cause).map(Epoch::emit)
    }

    /// Version that answers in an epoch.
    pub(super) fn version_of(&self, number: u32) -> Option<u64> {
        self.known.iter().find(|epoch| epoch.number == number).map(|epoch| epoch.version)
    }

    /// Version that answers in the following epoch.
    pub(super) fn version_after(&self, number: u32) -> Option<u64> {
        let index = self.known.iter().position(|epoch| epoch.number == number)?;
        self.known.get(index + 1).map(|next| next.version)
    }

    /// Version that sends the outputs of an epoch from now on.
    pub(super) fn writer_of(&self, number: u32) -> Option<u64> {
        self.known.iter().find(|epoch| epoch.number == number).map(|epoch| epoch.writer)
    }

    /// Number and end of another version's epoch that blocks a started epoch of `version`, if there is one.
    pub(super) fn awaited(&self, version: u64) -> Option<(u32, Position)> {
        let is_open = |epoch: &Epoch| !epoch.has_ended || epoch.admitted < epoch.emitted;
        let open = self.known.iter().position(is_open)?;
        let (epoch, next) = (&self.known[open], self.known.get(open + 1)?);
        let is_awaited = epoch.has_ended && epoch.version != version && next.version == version;
        is_awaited.then_some((epoch.number, next.from))
    }

    /// Epoch and last output sequence of a state machine that has applied everything before `applied`.
    pub(super) fn current(&self, applied: Position) -> Option<(u32, u64)> {
        let begun = self.known.iter().rev().find(|epoch| epoch.from < applied)?;
        Some((begun.number, begun.emitted))
    }

    /// Whether the service is registered, and no switch lies ahead.
    pub(super) fn is_settled(&self) -> bool {
        self.known.split_last().is_some_and(|(_, earlier)| earlier.iter().all(|epoch| epoch.has_ended))
    }

    /// Whether a version has emitted outputs that were not read in the log yet.
    pub(super) fn owes(&self, version: u64) -> bool {
        self.known.iter().any(|epoch| epoch.writer == version && epoch.admitted < epoch.emitted)
    }
}

impl Epoch {
    fn emit(&mut self) -> Place {
        self.emitted += 1;
        Place { epoch: self.number, version: self.version, k: self.emitted }
    }
}

/// Whether a frame is an output of a service, or the end of one of its epochs.
pub(super) fn is_output_of(service: u32, frame: &Frame<'_>) -> bool {
    matches!(frame.fields.kind, FrameKind::Output | FrameKind::OutputEnd) && frame.fields.source_id == service
}
