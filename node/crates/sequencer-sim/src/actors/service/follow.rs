//! Reading the log: a replica applies the frames, and removes admitted outputs from its outbox.

use sequencer_wire::{Body, Diverged, Divergence, Frame, FrameKind, Frames, Position};

use super::epochs::is_output_of;
use super::machine::Emitted;
use super::outbox::Seen;
use super::{Replica, Report};
use crate::actors::View;
use crate::checker::{Committed, ServiceModel, hash};
use crate::stats::Stats;

impl Replica {
    /// Reads and applies the next part of the log, from any node that has it.
    pub(super) fn follow(&mut self, view: &mut View<'_>) {
        let Some((mut start, served)) = self.choose_node(view) else { return };
        if !self.confirm(served, view) || self.report.is_some() {
            return;
        }
        if !self.machine.epochs.is_registered() {
            // Frames before the registration do not concern the service, and the log keeps the registration as long as the service has no snapshot.
            let Some(model) = view.rules.service(self.service) else { return };
            self.machine.applied = self.machine.applied.max(model.registered_at);
        }
        let from = self.machine.applied;
        let (mut end, archive_end) = (served, self.archive_end(view));
        if from < start && from < archive_end {
            view.stats.hit("services reading the archive");
            (start, end) = (Position(0), archive_end);
        }
        if from < start {
            // This node has trimmed the required frames. Another node may have them, or a snapshot may replace them.
            if view.readable.iter().flatten().all(|(start, _)| from < *start) {
                view.stats.hit("services behind the trim floor");
                let newest = self.store.borrow().newest(self.version);
                self.start_from(newest);
            }
            return;
        }
        let to =
            if view.is_healed { end } else { Position(end.0.min(from.0 + view.rng.below(self.pace_bytes))) };
        if to <= from {
            return;
        }
        let bytes = view.log.bytes_between(from, to).to_vec();
        for frame in Frames::new(&bytes, from, view.log.terms().term_before(from)).map_while(Result::ok) {
            if !self.apply(&frame, view) {
                if !self.is_stuck {
                    view.stats.hit("services stopped at an input");
                }
                self.is_stuck = true;
                self.look_ahead(served, view.log);
                break;
            }
            self.is_stuck = false;
            if self.report.is_some() {
                view.stats.hit("divergences reported");
                break;
            }
        }
    }

    /// Applies one frame; returns false, without any change, if it is poisoned.
    pub(super) fn apply(&mut self, frame: &Frame<'_>, view: &mut View<'_>) -> bool {
        let mut emitted = Vec::new();
        if !self.machine.apply(frame, &self.skips, &mut emitted) {
            return false;
        }
        self.see(frame, view.now_ns);
        for output in emitted {
            self.take(output);
        }
        self.note_abandoned(frame, view.stats);
        true
    }

    /// End of the archived log that the replica can read; 0 if it reads none.
    pub(super) fn archive_end(&self, view: &View<'_>) -> Position {
        let reads = view.rules.service(self.service).is_some_and(ServiceModel::reads_archive);
        if reads { view.rules.archive_end() } else { Position(0) }
    }

    /// Range of the log that a random node serves. Once all faults are over, a replica avoids nodes that serve no readers, such as removed ones. Most nodes
    /// may have been removed, and asking them again and again would slow the replica down.
    fn choose_node(&self, view: &mut View<'_>) -> Option<(Position, Position)> {
        if !view.is_healed {
            return view.readable[view.rng.below(view.readable.len() as u64) as usize];
        }
        let serving: Vec<_> = view.readable.iter().flatten().copied().collect();
        (!serving.is_empty()).then(|| serving[view.rng.below(serving.len() as u64) as usize])
    }

    /// Searches the rest of the log for skips.
    fn look_ahead(&mut self, end: Position, log: &Committed) {
        let from = self.searched.max(self.machine.applied);
        if from >= end {
            return;
        }
        let bytes = log.bytes_between(from, end);
        for frame in Frames::new(bytes, from, log.terms().term_before(from)).map_while(Result::ok) {
            if frame.fields.kind == FrameKind::Skip && frame.fields.source_id == self.service {
                self.skips.insert(frame.fields.cause);
            }
        }
        self.searched = end;
    }

    /// Queues an output of the state machine; only those of the replica's own version are sent.
    fn take(&mut self, mut output: Emitted) {
        if output.version != self.version {
            return self.outbox.push_other(output);
        }
        self.emitted += 1;
        if self.wrong_after.is_some_and(|after| self.emitted > after) {
            output.payload.push(0xbd);
        }
        self.outbox.push(output);
    }

    /// Handles a frame that abandons an epoch: from there on the version of the next epoch sends its outputs.
    fn note_abandoned(&mut self, frame: &Frame<'_>, stats: &mut Stats) {
        let epoch = frame.fields.epoch;
        let is_own = frame.fields.source_id == self.service;
        if let (true, Ok(Body::Divergence(report))) = (is_own, frame.body())
            && report.is_take_over()
            && let Some(writer) = self.machine.epochs.writer_of(epoch)
        {
            stats.hit("epochs abandoned");
            let was_own = self.machine.epochs.version_of(epoch) == Some(self.version);
            if writer == self.version || was_own {
                self.outbox.hand_over(epoch, writer, writer == self.version);
            }
        }
    }

    /// Handles an output in the log. A matching output leaves the outbox; a different one is a divergence.
    fn see(&mut self, frame: &Frame<'_>, now_ns: u64) {
        if !is_output_of(self.service, frame) {
            return;
        }
        match self.outbox.see(frame) {
            Seen::Other => {}
            Seen::Own => self.moved_ns = now_ns,
            Seen::Differs(Emitted { epoch, k, cause, payload, .. }) => {
                let (expected, actual) = (hash(&payload), hash(frame.payload));
                let what = Divergence { replica: self.replica, what: Diverged::Output, expected, actual };
                self.report = Some(Report { epoch, k, cause, what, is_told: false });
            }
        }
        if frame.fields.kind == FrameKind::OutputEnd {
            // Outputs that were refused because the previous epoch had not ended are due at once.
            self.outbox.resend();
        }
    }
}
