//! Changes of the program at the start of an epoch, for a version that continues the state of the one before.
//!
//! The owner of such an engine has the code of previous versions as well. It computes each epoch with the code of the version that answers in it, so the state
//! remains a function of the log and the code. The engine tells when the next frame needs other code; the owner then converts the state, and passes the program.
//!
//! While another version answers, the engine is an **observer**: it compares its outputs and digests with the log, and sends nothing.
//!
//! Invariants:
//! 1. Code changes directly before the first frame that belongs to the new epoch, wherever parts of the log end.
//! 2. An observer never sends outputs, progress or reports.
//! 3. No frame behind a return is applied with the withdrawn code. The engine asks for the older program even if the owner lacks it; the owner then stops.
//! 4. The engine stops at a `promote` frame of its own version that gives the state another origin than it has here.

use std::collections::{BTreeMap, BTreeSet};

use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{FrameKind, LogVersion, StartState};

use super::{Engine, table};
use crate::epochs::{NOWHERE, runner_of};
use crate::frame_header::Head;
use crate::program::{Program, Trouble};
use crate::replica_state::{Divergence, Switch};

/// Versions whose code the owner has; empty if it has only that of one version.
#[derive(Debug, Default)]
pub(super) struct Versions {
    known: BTreeSet<u64>,
    wanted: Option<Change>,
    /// Position of the last change.
    changed_at: Option<u64>,
    /// Versions of the changes before the start of an epoch, by position; see [`Engine::change_early`].
    early: BTreeMap<u64, u64>,
}

/// Change of the program that the next frame needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Change {
    /// Version whose program is needed.
    pub version: u64,
    /// Version of the epoch before, whose state continues; `None` at the registration.
    pub before: Option<u64>,
}

impl<P: Program> Engine<P> {
    /// Changes the program at the start of epochs of these versions, from now on.
    pub fn follow_versions(&mut self, known: BTreeSet<u64>, is_observer: bool) {
        self.versions.known = known;
        self.state.epochs.is_observer = is_observer;
    }

    /// Changes to the program of a version from `position` on, although the epoch there belongs to another one, whose program fails at that position.
    ///
    /// The caller ensures that the log abandons that epoch, so that all replicas do the same. Each abandoned epoch may have one such change.
    pub fn change_early(&mut self, position: u64, version: u64) {
        self.versions.early.insert(position, version);
        self.alarm = self.alarm.min(position);
    }

    /// Returns the change that the next frame needs. Frames from `position` on have not been applied.
    #[must_use]
    pub fn wanted_version(&self) -> Option<Change> {
        self.versions.wanted
    }

    /// Continues with the program of another version. Its state is that of the current program at `position`.
    pub fn change_program(
        &mut self,
        version: u64,
        is_observer: bool,
        mut program: P,
        handled: &[u16],
        answered: &[u16],
    ) {
        program.set_ids(self.program.ids());
        self.program = program;
        self.schemas = table(handled, answered);
        self.settings.version = version;
        self.state.epochs.act_as(version, is_observer);
        (self.state.divergence, self.state.following) = (None, 0);
        (self.taken, self.told, self.versions.wanted) = (None, None, None);
        self.versions.changed_at = Some(self.position);
        self.alarm = 0;
    }

    /// Returns the first difference between an observer and the log: its copy of the other version's code is wrong, or that version is not deterministic.
    #[must_use]
    pub fn observed_difference(&self) -> Option<&Divergence> {
        self.state.divergence.as_ref().filter(|_| self.state.epochs.is_observer)
    }

    /// Returns whether a frame belongs to an epoch whose code the owner must pass first.
    pub(super) fn wants_program(&mut self, head: &Head<'_>) -> bool {
        let announced = if head.source == self.settings.service { self.state.announced(head) } else { None };
        let begun = announced.filter(|it| it.start <= head.at).map(|it| it.version);
        let begun = begun.or(self.start_due(head.at).map(|it| it.version));
        self.want(begun.or_else(|| self.version_at(head.at)))
    }

    /// Returns the position of an early change from `from` on, or `NOWHERE`.
    pub(super) fn next_early(&self, from: u64) -> u64 {
        self.versions.early.range(from..).next().map_or(NOWHERE, |(at, _)| *at)
    }

    /// Returns the version of an early change at or before a position, in the epoch of that position.
    fn early_at(&self, position: u64) -> Option<u64> {
        let (from, version) = self.versions.early.range(..=position).next_back()?;
        self.state.epochs.epoch_at(position)?.has_begun_at(*from).then_some(*version)
    }

    /// Returns the version whose program handles the frame at a position.
    fn version_at(&self, position: u64) -> Option<u64> {
        let late = if mutations::is_active(Bug::ContinueLate) { 8 } else { 0 };
        let epoch = self.state.epochs.epoch_at(position.saturating_sub(late))?;
        Some(self.early_at(position).unwrap_or(epoch.version))
    }

    /// Checks the same at the end of a part of the log.
    pub(super) fn wants_program_next(&mut self) {
        self.want(self.version_at(self.position));
    }

    fn want(&mut self, version: Option<u64>) -> bool {
        let own = self.state.epochs.version;
        let is_other = |version: &u64| {
            let LogVersion { code, runner } = LogVersion::read(*version);
            let is_return = code != runner && runner == runner_of(own);
            *version != own && (is_return || self.versions.known.contains(version))
        };
        let before = self.state.epochs.current().map(|epoch| epoch.version);
        self.versions.wanted = version.filter(is_other).map(|version| Change { version, before });
        self.versions.wanted.is_some()
    }

    /// Refuses to go on if a `promote` frame gives this version's state another origin than it has in this engine.
    pub(super) fn check_start(&mut self, head: &Head<'_>) -> Result<(), Trouble<P::Fault>> {
        let promoted = self.state.announced(head).filter(|_| head.kind == FrameKind::Promote);
        let Some(Switch { version, .. }) = promoted else { return Ok(()) };
        let before = self.state.epochs.epoch_at(head.at).map(|epoch| epoch.version);
        let has_changed = self.versions.changed_at == Some(head.at) || self.early_at(head.at).is_some();
        let trouble = match StartState::read(head.sequence) {
            StartState::Continued
                if version == self.settings.version && before != Some(version) && !has_changed =>
            {
                Trouble::Continues
            }
            StartState::Recomputed
                if self.versions.known.iter().copied().map(runner_of).max() == Some(version)
                    && before.map(runner_of) != Some(version)
                    && (has_changed || self.state.epochs.is_observer) =>
            {
                Trouble::Recomputes
            }
            _ => return Ok(()),
        };
        self.acting = super::Acting::frame(head.at, head.schema);
        Err(trouble)
    }
}
