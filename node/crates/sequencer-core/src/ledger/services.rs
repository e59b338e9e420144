//! Services: epochs, the last output admitted in each, and what their replicas reported.

use std::sync::Arc;

use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{LogVersion, Position, Reporter, Rules, SwitchMethod};

use super::versions::{PendingSwitch, SwitchEntry, Versions};

/// Largest number of switches that wait for the end of an earlier epoch: a promotion, its rollback, and both once more.
pub const SWITCHES_MAX: usize = 4;
/// Number of divergence reports remembered for each service.
pub(crate) const REPORTS_MAX: usize = 16;
/// Number of skipped frames remembered for each service.
pub(crate) const SKIPS_MAX: usize = 16;
/// The same for skips in strict epochs. Replicas find older ones in the log, after they have run the handler once.
pub(crate) const FINAL_SKIPS_MAX: usize = 64;

/// Start of an epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Switch {
    /// Number of the epoch.
    pub epoch: u32,
    /// Version whose replicas answer in this epoch.
    pub version: u64,
    /// Position where the epoch begins: causes at or past it belong to the epoch.
    pub at: Position,
}

/// The newest progress frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct ServiceProgress {
    /// Epoch of the report.
    pub epoch: u32,
    /// End of the applied part of the log.
    pub applied: Position,
    /// Last output sequence computed up to that position.
    pub k: u64,
    /// Digest of the state at that position.
    pub digest: u64,
}

/// One service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceState {
    /// Its name.
    pub name: Box<str>,
    /// Number of equal outputs from different replicas that are required to admit one.
    pub agree: u16,
    /// 0 if the service holds no part of the log. For other values see [`ServiceState::held_from`].
    pub hold_bytes_max: u64,
    /// Tick interval: the leader appends a tick when the log has had no frame for this long; 0 for none. [`sequencer_wire::TickInterval`] decodes it.
    pub tick_ns: u64,
    /// The current epoch: its outputs are admitted.
    pub current: Switch,
    /// Previous version, to which a rollback returns.
    pub previous_version: Option<u64>,
    /// Highest epoch ever opened, including cancelled ones.
    pub newest_epoch: u32,
    /// Epochs that wait for the end of the previous one, in order.
    pub switches: Vec<Switch>,
    /// Sequence of the last output admitted in the current epoch.
    pub last_k: u64,
    /// Cause of that output.
    pub last_cause: Position,
    /// Digest of that output, if it was admitted since cluster version 5; otherwise 0.
    pub last_digest: u64,
    /// The newest progress frame.
    pub progress: ServiceProgress,
    /// Epoch and replica of each divergence report, oldest first.
    pub reports: Vec<(u32, u32)>,
    /// Latest cause of a divergence report since cluster version 6; 0 for none.
    pub differed_at: Position,
    /// Positions of frames that the replicas skip, oldest request first.
    pub skips: Vec<Position>,
    /// Position of the newest `skip` frame since cluster version 5; 0 for none.
    pub skipped_at: Position,
    /// First position that the state depends on: the registration, or the `from` of an earlier start. Or else that of the newest snapshot that a marker in the log reports as verified.
    pub verified: Position,
    /// The switch that waits for `converted` or `void`. While there is one, `switches` is empty.
    pub pending: Option<PendingSwitch>,
    /// Past switches, the base, and what else the typed records have said.
    pub versions: Arc<Versions>,
}

impl ServiceState {
    /// End of the causes that belong to the current epoch; `None` if no switch is pending.
    pub fn current_until(&self) -> Option<Position> {
        self.switches.first().map(|next| next.at)
    }

    /// First cause for which the current epoch gets no more outputs; `None` if no switch of any method is under way.
    #[inline]
    pub(crate) fn outputs_until(&self) -> Option<Position> {
        match &self.pending {
            None => self.current_until(),
            // Causes never go back, so this refuses every further output: the export has named the last one.
            Some(PendingSwitch { exported: Some(_), .. })
                if !mutations::is_active(Bug::AnswerAfterExport) =>
            {
                Some(self.last_cause)
            }
            Some(pending) => Some(pending.at),
        }
    }

    /// The switch that waits for `converted` or `void`, with its description.
    pub fn pending_switch(&self) -> Option<(&PendingSwitch, &SwitchEntry)> {
        let (pending, entry) = (self.pending.as_ref()?, self.versions.history.last()?);
        (entry.at == pending.at).then_some((pending, entry))
    }

    /// Switches of all methods whose epochs have not begun, in order.
    pub(crate) fn announced(&self) -> impl Iterator<Item = Switch> {
        let pending =
            self.pending_switch().map(|(_, it)| Switch { epoch: it.epoch, version: it.version, at: it.at });
        self.switches.iter().copied().chain(pending)
    }

    /// Whether the `switch` or `export_wanted` record at a position has its `exported` record; `None` if it is not open.
    pub(crate) fn is_answered(&self, request: Position) -> Option<bool> {
        match self.pending.filter(|pending| pending.at == request) {
            Some(pending) => Some(pending.exported.is_some()),
            None => self.versions.requests.iter().find(|known| known.at == request).map(|it| it.is_answered),
        }
    }

    /// Whether a `converted` record has begun the current epoch. Replicas of releases before 0.3.0 know nothing of such an epoch.
    pub fn is_converted(&self) -> bool {
        self.versions.entry(self.current.epoch).is_some_and(|entry| !entry.method.is_frame())
    }

    /// Rules of the current epoch.
    pub fn rules(&self) -> Rules {
        self.rules_of(self.current.epoch)
    }

    /// Rules of the first epoch, or of one that has not ended.
    pub fn rules_of(&self, epoch: u32) -> Rules {
        self.versions.rules.iter().find(|it| it.0 == epoch).map_or(Rules::Lenient, |it| it.1)
    }

    /// Whether the epoch of the input at a position is strict. Inputs of ended epochs count for the current one.
    pub(crate) fn is_strict_at(&self, position: Position) -> bool {
        let epoch = self.switches.iter().rfind(|it| it.at <= position).unwrap_or(&self.current);
        self.rules_of(epoch.epoch).is_strict()
    }

    /// Whether the log has an output, a progress frame or a base that was computed with the input at a position.
    pub(crate) fn has_passed(&self, position: Position) -> bool {
        let first =
            self.versions.start.filter(|_| self.current.epoch == 1).map_or(self.current.at, |it| it.from);
        position < first
            || (self.last_k > 0 && position <= self.last_cause)
            || position < self.progress.applied
            || self.versions.base.is_some_and(|base| position < base.position)
    }

    /// Whether a replica that has read the log up to a position may have handled an input that a strict epoch skips.
    #[inline]
    pub(crate) fn may_lack_skip(&self, read_to: Position) -> bool {
        read_to <= self.skipped_at && self.skipped_at > Position::START && self.rules().is_strict()
    }

    /// Notes that a frame has announced an epoch that is not lenient.
    pub(super) fn note_rules(&mut self, epoch: u32, rules: Rules) {
        let open: Vec<u32> = self.switches.iter().chain([&self.current]).map(|it| it.epoch).collect();
        let all = &mut Arc::make_mut(&mut self.versions).rules;
        all.retain(|(known, _)| *known == 1 || open.contains(known));
        all.push((epoch, rules));
    }

    /// Notes a `skip` frame since cluster version 5.
    pub(super) fn note_skip(&mut self, at: Position, position: Position, timer: u64) {
        self.skipped_at = at;
        // Of a take-over and a skip, the earlier frame decides. So replicas must meet this one in the log.
        if self.is_strict_at(position) && !self.is_abandoned() {
            let skips = &mut Arc::make_mut(&mut self.versions).final_skips;
            super::push_bounded(skips, (position, timer), FINAL_SKIPS_MAX);
        }
    }

    /// Whether a frame has begun the current epoch with the state of the one before, and the replicas of `version` have no part in it.
    pub(crate) fn is_continued_without(&self, version: u64) -> bool {
        LogVersion::runner_of(version) < LogVersion::runner_of(self.current.version)
            && self.began_by(self.current.epoch, SwitchMethod::FrameContinued)
    }

    /// Whether the own state of a lower version follows the current epoch, whose version has not answered with the continued one.
    pub fn is_passed_over(&self) -> bool {
        self.last_k == 0
            && self.switches.first().is_some_and(|next| {
                self.is_continued_without(next.version)
                    && self.began_by(next.epoch, SwitchMethod::FrameRecomputed)
            })
    }

    fn began_by(&self, epoch: u32, method: SwitchMethod) -> bool {
        self.versions.entry(epoch).is_some_and(|entry| entry.method == method)
    }

    /// Whether the log marks the current epoch as abandoned: its version sends no more outputs.
    pub fn is_abandoned(&self) -> bool {
        self.reports.contains(&(self.current.epoch, Reporter::TakeOver.number()))
    }

    /// Replicas that have reported a divergence in the current epoch.
    pub fn diverged(&self) -> impl Iterator<Item = u32> {
        self.reports.iter().filter_map(|(epoch, replica)| match Reporter::read(*replica) {
            Reporter::Replica(replica) if *epoch == self.current.epoch => Some(replica),
            _ => None,
        })
    }

    /// Whether a replica has reported a divergence in the current epoch.
    pub(crate) fn has_reports(&self) -> bool {
        self.reports.iter().any(|(epoch, _)| *epoch == self.current.epoch)
    }

    /// The newest switch, pending or complete.
    pub(crate) fn newest(&self) -> &Switch {
        self.switches.last().unwrap_or(&self.current)
    }

    /// The version that a rollback from the newest epoch returns to.
    pub(crate) fn version_before_newest(&self) -> Option<u64> {
        match self.switches.len() {
            0 => self.previous_version,
            1 => Some(self.current.version),
            count => Some(self.switches[count - 2].version),
        }
    }

    /// Adds an epoch that begins in the future.
    pub(crate) fn open(&mut self, switch: Switch) {
        self.newest_epoch = switch.epoch;
        self.switches.push(switch);
    }

    /// Ends the current epoch and starts the next one.
    pub(crate) fn advance(&mut self) {
        let next = self.switches.remove(0);
        self.begin(next);
    }

    /// Makes an epoch the current one.
    pub(super) fn begin(&mut self, next: Switch) {
        self.previous_version = Some(self.current.version);
        self.current = next;
        self.last_k = 0;
        self.last_cause = next.at;
        self.last_digest = 0;
    }
}
