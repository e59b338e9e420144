//! A service that starts before its registration, because it was announced. See `docs/internals/starts.md`.
//!
//! 1. The owner passes the [`ServiceStart`] before the frame at its `from`. There the engine begins epoch 1, whose start is `at`.
//! 2. Frames before `at` are **history**: they change the state as ever, but their outputs are dropped without being counted.
//! 3. At the last frame of the history, timers run until none is overdue. So a timer that was due before the start has no output either.
//!
//! Invariant: an engine that has not begun exactly at `from` stops at the registration. It never computes the state from a later position.

use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{FrameKind, Position, ServiceStart, frame_bytes};

use super::{Acting, Engine};
use crate::frame_header::Head;
use crate::program::{Program, Trouble};

/// Largest number of rounds of overdue timers at the end of the history. A timer may set itself for the past again and again.
const OVERDUE_ROUNDS_MAX: usize = 100_000;

impl<P: Program> Engine<P> {
    /// Tells the engine where its service starts. Returns false if it has passed that position without beginning there, so that its state is useless.
    #[must_use]
    pub fn begin_at(&mut self, start: ServiceStart) -> bool {
        self.start = Some(start);
        if self.is_registered() { self.began_at(start.at.0) } else { self.position <= start.from.0 }
    }

    /// Returns whether epoch 1 has this start, or is no longer known.
    fn began_at(&self, at: u64) -> bool {
        self.state.epochs.known.iter().all(|epoch| epoch.number != 1 || epoch.start == at)
    }

    /// Returns the start, if the service begins with the frame at this position.
    pub(super) fn start_due(&self, at: u64) -> Option<ServiceStart> {
        self.start.filter(|start| start.from.0 == at && !self.is_registered())
    }

    /// Returns the end of the history, if this position lies in it.
    pub(super) fn history_end(&self, at: u64) -> Option<u64> {
        self.state.epochs.current().filter(|epoch| epoch.number == 1 && at < epoch.start).map(|it| it.start)
    }

    /// Completes a frame of the history, after its timers and handlers have run.
    pub(super) fn finish_history(&mut self, head: &Head<'_>) -> Result<(), Trouble<P::Fault>> {
        let Some(end) = self.history_end(head.at) else { return Ok(()) };
        if head.at + frame_bytes(head.payload.len()) as u64 == end {
            for _ in 0..OVERDUE_ROUNDS_MAX {
                if self.program.due_ns() >= head.time_ns {
                    break;
                }
                self.fire(head.at, head.time_ns)?;
            }
        }
        if !mutations::is_active(Bug::AnswerHistory) {
            self.state.outbox().truncate(0);
        }
        Ok(())
    }

    /// Refuses to go on at a registration that names a start at which this engine has not begun.
    pub(super) fn check_registration(&mut self, head: &Head<'_>) -> Result<(), Trouble<P::Fault>> {
        let is_early = head.kind == FrameKind::ServiceRegistration && Position(head.cause) > Position::START;
        if !is_early || (self.is_registered() && self.began_at(head.cause)) {
            return Ok(());
        }
        self.acting = Acting::frame(head.at, head.schema);
        Err(Trouble::StartsEarlier)
    }
}
