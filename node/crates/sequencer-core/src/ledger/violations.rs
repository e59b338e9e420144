//! The newest report on the invariants of a service.

use std::sync::Arc;

use sequencer_wire::{InvariantsChecked, Position};

use super::services::ServiceState;

/// The newest `invariants_checked` record of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InvariantReport {
    /// Position of the record.
    pub at: Position,
    /// Epoch of the checked state.
    pub epoch: u32,
    /// Position of that state.
    pub position: Position,
    /// Newest position at which the violated invariants were seen to hold; 0 for none.
    pub held_at: Position,
    /// Names of the violated invariants, separated by commas.
    pub violated: Box<str>,
    /// Names of those that an administrator has accepted. An acceptance outlasts a switch, and ends when its invariant holds again.
    pub accepted: Box<str>,
}

/// Returns the names in a list.
pub(crate) fn names(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').filter(|name| !name.is_empty())
}

impl InvariantReport {
    /// Whether an administrator has accepted the violation of an invariant.
    pub(crate) fn accepts(&self, name: &str) -> bool {
        names(&self.accepted).any(|it| it == name)
    }

    /// Names of the violated invariants that are not accepted.
    pub fn open(&self) -> impl Iterator<Item = &str> {
        names(&self.violated).filter(|name| !self.accepts(name))
    }
}

impl ServiceState {
    /// The report at which the replicas of the current epoch halt.
    pub fn halting_report(&self) -> Option<&InvariantReport> {
        let report = self.versions.invariants.as_ref();
        report.filter(|it| it.epoch == self.current.epoch && it.open().next().is_some())
    }

    pub(super) fn note_check(&mut self, at: Position, check: &InvariantsChecked<'_>) {
        let known = &mut Arc::make_mut(&mut self.versions).invariants;
        let is_accepted = |name: &&str| known.as_ref().is_some_and(|it| it.accepts(name));
        let accepted = names(check.violated.0).filter(is_accepted).collect::<Vec<_>>().join(",").into();
        let InvariantsChecked { epoch, position, held_at, violated, .. } = *check;
        *known =
            Some(InvariantReport { at, epoch, position, held_at, violated: violated.0.into(), accepted });
    }

    /// Returns `None` if the newest report is another one.
    pub(super) fn note_acceptance(&mut self, report: Position) -> Option<()> {
        let known = Arc::make_mut(&mut self.versions).invariants.as_mut().filter(|it| it.at == report)?;
        known.accepted = known.violated.clone();
        Some(())
    }
}
