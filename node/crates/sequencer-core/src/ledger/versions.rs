//! Versions of a service since cluster version 3: its switches, its base, open requests for exports, objections and withdrawn versions.
//!
//! Invariant: frames before the finalization of version 3 leave all of this empty. Snapshots of earlier versions do not contain it, and a member that starts
//! from one must have the same ledger as a member that has read the whole log.

use std::sync::Arc;

use sequencer_wire::{
    ExportPurpose, LogVersion, Position, SchemaLimit, SwitchKind, SwitchMethod, VoidReason,
};

/// Number of switches remembered for each service.
pub const HISTORY_MAX: usize = 128;
/// Number of requests for exports remembered for each service; an older one can no longer be answered.
pub(crate) const REQUESTS_MAX: usize = 8;
/// Number of objections remembered for each service.
pub(crate) const OBJECTIONS_MAX: usize = 16;
/// Number of withdrawn versions remembered for each service.
pub(crate) const WITHDRAWN_MAX: usize = 32;

/// Whether a switch returns to older code. It then lowers the schemas of clients, and withdraws the version that it leaves.
pub(crate) fn goes_back(kind: SwitchKind, version: u64, continues: u64) -> bool {
    match kind {
        SwitchKind::Promotion => false,
        SwitchKind::Rollback | SwitchKind::Rewind => true,
        SwitchKind::Repair => version < continues,
    }
}

/// A switch that waits for `converted` or `void`. Its description is the last entry of the history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PendingSwitch {
    /// Position of the `switch` record.
    pub at: Position,
    /// Number of different replicas that must send an equal `converted`.
    pub votes: u16,
    /// Log time at which the leader makes the switch void.
    pub deadline_ns: u64,
    /// Position of the exported state, once the old version has exported it.
    pub exported: Option<Position>,
}

/// Position from which a replica without state reads the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
pub struct Base {
    /// The export, and every input that it does not include, lie behind this position.
    pub position: Position,
    /// Epoch of the state there.
    pub epoch: u32,
    /// Version of that epoch.
    pub version: u64,
    /// Position of the `switch` or `export_wanted` record that the export answers.
    pub request: Position,
}

/// State of a switch.
#[derive(Debug, Clone, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are those of the records")]
pub enum SwitchOutcome {
    /// The log has not decided it yet.
    Pending,
    /// Its epoch has begun. The digest is 0 for a `promote` or `rollback` frame.
    Converted { time_ns: u64, start: Position, digest: u64 },
    /// It did not happen.
    Void { time_ns: u64, reason: VoidReason, text: Box<str> },
}

impl SwitchOutcome {
    /// Name for tools and documents.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Converted { .. } => "converted",
            Self::Void { .. } => "void",
        }
    }
}

/// One switch in the history of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SwitchEntry {
    /// Position of the record or frame that requested it.
    pub at: Position,
    /// Log time of the request.
    pub time_ns: u64,
    /// Epoch of the new version.
    pub epoch: u32,
    /// The new version, as [`LogVersion`] encodes it.
    pub version: u64,
    /// Version of the code that was active before.
    pub continues: u64,
    /// Direction of the switch.
    pub kind: SwitchKind,
    /// How the new version gets its state.
    pub method: SwitchMethod,
    /// Digest of the code that was approved.
    pub code: Box<str>,
    /// Image of the new version.
    pub image: Box<str>,
    /// Image of the version before.
    pub previous_image: Box<str>,
    /// Its state.
    pub outcome: SwitchOutcome,
}

/// An `export_wanted` record of the current epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ExportRequest {
    pub(crate) at: Position,
    pub(crate) time_ns: u64,
    pub(crate) purpose: ExportPurpose,
    pub(crate) version: u64,
    pub(crate) is_answered: bool,
}

/// The newest objection of the canaries with one code, in one epoch.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
#[expect(missing_docs, reason = "the fields are those of the record")]
pub struct ObjectionEntry {
    pub version: u64,
    pub epoch: u32,
    pub code: Box<str>,
    pub count: u64,
    pub cause: Position,
    pub text: Box<str>,
}

/// A version that was aborted, or that a rollback has left.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct Withdrawn {
    /// Version of the code.
    pub version: u64,
    /// Its image; may be empty.
    pub image: Box<str>,
}

/// See the module's description. A service shares this with its copies in the journal, so a progress frame copies none of it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Versions {
    /// Switches of all methods, oldest first.
    pub history: Vec<Arc<SwitchEntry>>,
    /// A record that describes a `promote` frame, with its end. It counts only if that frame follows at once: a new leader may have truncated it.
    pub(crate) described: Option<(Position, Arc<SwitchEntry>)>,
    /// Schema versions that the target of a pending rollback reads.
    pub(crate) limits: Vec<SchemaLimit>,
    /// Requests for exports, oldest first.
    pub(crate) requests: Vec<ExportRequest>,
    /// `None` if the state is computed from the registration.
    pub base: Option<Base>,
    /// Whether a version that computes its own state has become active since the base.
    pub(crate) is_base_outdated: bool,
    /// Image of the active version; empty if the log does not name it.
    pub image: Box<str>,
    /// Objections, oldest first.
    pub objections: Vec<ObjectionEntry>,
    /// Withdrawn versions, oldest first.
    pub withdrawn: Vec<Withdrawn>,
    /// Start of this cluster's log, if the cluster was restored with this service.
    pub restored_at: Option<Position>,
    /// `None` if the service begins at its registration.
    pub start: Option<sequencer_wire::ServiceStart>,
    /// Number and rules of the first epoch and of those that have not ended, except for lenient ones. Empty before cluster version 5.
    pub rules: Vec<(u32, sequencer_wire::Rules)>,
    /// The newest report on its invariants. `None` before cluster version 6.
    pub invariants: Option<super::violations::InvariantReport>,
    /// Position and timer of the newest skips in strict epochs, oldest first. A replica that starts knows them before it meets their inputs.
    pub final_skips: Vec<(Position, u64)>,
}

impl Versions {
    /// The switch to an epoch, if the history has it.
    pub fn entry(&self, epoch: u32) -> Option<&SwitchEntry> {
        self.history.iter().rev().find(|entry| entry.epoch == epoch).map(Arc::as_ref)
    }

    /// Base of the epoch before the one that a transfer has begun at `base`; `registered` for the first epoch. `None` if it has none, or the history lacks it.
    pub(crate) fn base_before(&self, base: &Base, registered: Position) -> Option<Position> {
        let mut begun =
            self.history.iter().rev().filter(|entry| entry.epoch < base.epoch).filter_map(|entry| {
                let SwitchOutcome::Converted { start, .. } = entry.outcome else { return None };
                Some((entry.method == SwitchMethod::Transfer).then_some(start))
            });
        begun
            .next()
            .unwrap_or(self.history.first().is_some_and(|first| first.epoch == 2).then_some(registered))
    }

    /// Whether replicas may wait for an export instead of having a state: a canary has asked for one, or a state has been converted.
    pub(crate) fn may_have_standbys(&self) -> bool {
        self.base.is_some()
            || self.requests.iter().any(|request| request.purpose != ExportPurpose::Samples)
            || self.history.iter().any(|entry| !entry.method.is_frame())
    }

    /// Adds a switch to the history. The switch that began the `current` epoch stays, because it says to what a rollback returns.
    pub(super) fn add(&mut self, entry: Arc<SwitchEntry>, current: u32) {
        if self.history.len() == HISTORY_MAX {
            self.history.remove(usize::from(self.history[0].epoch == current));
        }
        self.history.push(entry);
    }

    /// Notes how the switch to an epoch has ended. A switch that was requested before cluster version 3 has no entry.
    pub(super) fn decide(&mut self, epoch: u32, outcome: SwitchOutcome) {
        if matches!(outcome, SwitchOutcome::Converted { .. }) {
            self.image = self.entry(epoch).map(|entry| entry.image.clone()).unwrap_or_default();
            self.requests.clear();
        }
        let Some(entry) = self.history.iter_mut().rev().find(|entry| entry.epoch == epoch) else { return };
        Arc::make_mut(entry).outcome = outcome;
        let entry = Arc::clone(entry);
        self.limits.clear();
        let SwitchOutcome::Converted { start, .. } = entry.outcome else { return };
        self.allow(LogVersion::read(entry.version).code, "");
        if goes_back(entry.kind, entry.version, entry.continues) {
            self.withdraw(entry.continues, &entry.previous_image);
        }
        match entry.method {
            SwitchMethod::Transfer => {
                self.move_base(Base { position: start, epoch, version: entry.version, request: entry.at })
            }
            SwitchMethod::FrameRecomputed => self.is_base_outdated = true,
            SwitchMethod::InProcess | SwitchMethod::FrameContinued => {}
        }
    }

    pub(super) fn move_base(&mut self, base: Base) {
        self.base = Some(base);
        self.is_base_outdated = false;
    }

    pub(super) fn withdraw(&mut self, version: u64, image: &str) {
        let withdrawn = Withdrawn { version, image: image.into() };
        self.withdrawn.retain(|known| *known != withdrawn);
        super::push_bounded(&mut self.withdrawn, withdrawn, WITHDRAWN_MAX);
    }

    pub(super) fn allow(&mut self, version: u64, image: &str) {
        self.withdrawn.retain(|known| !known.is_allowed_by(version, image));
    }
}

impl Withdrawn {
    /// Whether a record that allows this version and image again ends this withdrawal.
    pub(crate) fn is_allowed_by(&self, version: u64, image: &str) -> bool {
        self.version == version && (image.is_empty() || *self.image == *image)
    }
}

impl ObjectionEntry {
    /// Whether the objection is of the same canaries as this one.
    pub(crate) fn is_replaced_by(&self, newer: &sequencer_wire::Objection<'_>) -> bool {
        (self.version, self.epoch, &*self.code) == (newer.version, newer.epoch, newer.code.0)
    }
}
