//! Messages of a replica: its outputs, its progress, and reports of its own errors.

use sequencer_core::{OutputEnd, Progress};
use sequencer_wire::{EndSequence, OutputSender};

use super::machine::Emitted;
use super::{OTHER, REPORT, Replica, Report};
use crate::actors::{Asked, View};

impl Replica {
    /// Reports the replica's error, until a leader has accepted the report.
    pub(super) fn tell_report(&self, view: &mut View<'_>) {
        if let (Some(report), Some(leader)) = (self.report.filter(|report| !report.is_told), view.leader) {
            let Report { epoch, k, cause, what: report, .. } = report;
            view.send(leader, REPORT, Asked::Divergence { service: self.service, epoch, k, cause, report });
        }
    }

    pub(super) fn send(&mut self, view: &mut View<'_>) {
        let Some(leader) = view.leader else { return };
        let has_changed = self.leader.replace(leader) != Some(leader);
        if has_changed || view.now_ns > self.moved_ns + self.retry_ns {
            // The previous leader may have been lost together with outputs that it had admitted.
            self.outbox.resend();
            self.moved_ns = view.now_ns;
        }
        self.overstep(leader, view);
        let (service, round, basis) = (self.service, self.outbox.round(), self.lookahead.basis());
        for Emitted { epoch, k, cause, schema_id, payload, is_end, .. } in self.outbox.take_due(self.window) {
            let (epoch, k, cause, schema_id) = (*epoch, *k, *cause, *schema_id);
            let is_successor = self.machine.epochs.version_of(epoch) != Some(self.version);
            let replica = OutputSender { replica: self.replica, is_successor }.number();
            let asked = if *is_end {
                Asked::OutputEnd(OutputEnd { service, epoch, k, at: cause, replica })
            } else {
                let (schema_version, payload) = (u16::from(schema_id > 0), payload.clone());
                Asked::Output { service, epoch, k, cause, schema_id, schema_version, payload, replica, basis }
            };
            view.send(leader, round, asked);
        }
    }

    /// Has the previous version's epoch abandoned, whether that version has halted or not.
    pub(super) fn abandon(&self, view: &mut View<'_>) {
        if let (Some((epoch, at)), Some(leader)) = (self.machine.epochs.awaited(self.version), view.leader) {
            let (service, replica) = (self.service, self.replica);
            let end = OutputEnd { service, epoch, k: EndSequence::TakeOver.number(), at, replica };
            view.send(leader, OTHER, Asked::OutputEnd(end));
        }
    }

    /// Sometimes a replica of the old version sends an output beyond its epoch, just before the end. It must have no effect.
    fn overstep(&self, leader: usize, view: &mut View<'_>) {
        let Some(end) = self.outbox.front().filter(|first| first.is_end && !view.is_healed) else { return };
        if view.rng.below(4) == 0 {
            view.stats.hit("outputs after a switch");
            let Emitted { epoch, k, cause, .. } = *end;
            let (service, replica, payload) = (self.service, self.replica, vec![9; 8]);
            let (schema_id, schema_version) = (0, 0);
            let beyond = Asked::Output {
                service,
                epoch,
                k,
                cause,
                schema_id,
                schema_version,
                payload,
                replica,
                basis: None,
            };
            view.send(leader, OTHER, beyond);
        }
    }

    pub(super) fn tell_progress(&mut self, view: &mut View<'_>) {
        let Some((epoch, k)) = self.machine.current() else { return };
        let applied = self.machine.applied;
        let answers = self.machine.epochs.version_of(epoch) == Some(self.version);
        if !answers || applied.0 < self.applied_reported.0 + 2_000 {
            return;
        }
        self.applied_reported = applied;
        let progress = Progress { service: self.service, epoch, applied, k, digest: self.machine.digest };
        if let Some(leader) = view.leader {
            view.send(leader, OTHER, Asked::Progress(progress));
        }
    }
}
