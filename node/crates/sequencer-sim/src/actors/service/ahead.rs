//! Running ahead: a replica applies the uncommitted frames of any node that believes it leads, with the [`Lookahead`] of real replicas.
//!
//! Safety must not depend on the leader's choice of one runner, so all replicas run ahead here. They also send their outputs to later leaders.

use sequencer_service::Replaced;
use sequencer_wire::{Frames, Position};

use super::Replica;
use crate::actors::View;

impl Replica {
    /// Compares the applied frames with the log up to `served`, and restarts if they were replaced. Returns whether the replica may read on.
    pub(super) fn confirm(&mut self, served: Position, view: &mut View<'_>) -> bool {
        let Some(from) = self.lookahead.unconfirmed_from().map(Position) else { return true };
        // After an election, the subscription often lags, so that the replica meets the next leader with frames that may be lost.
        let is_outdated = self.lookahead.basis().is_some_and(|it| it.term < view.log.terms().last_term());
        if !view.is_healed && is_outdated && view.rng.below(16) > 0 {
            return false;
        }
        if from < served
            && self.lookahead.confirm(from.0, view.log.bytes_between(from, served)) == Err(Replaced)
        {
            view.stats.hit("replicas restarted after running ahead");
            self.restart(view);
        }
        self.lookahead.basis().is_none()
    }

    /// Applies the frames that a leader has behind the replica's position.
    pub(super) fn run_ahead(&mut self, view: &mut View<'_>) {
        let from = self.machine.applied;
        if view.is_healed || self.is_stuck || self.report.is_some() || !self.machine.epochs.is_settled() {
            return;
        }
        let Some((term, bytes)) = (view.uncommitted)(self.service, from) else { return };
        let committed = view.log.terms().term_before(from.min(view.log.end()));
        self.lookahead.offer(term, from.0, &bytes);
        let Some(frames) = self.lookahead.take(from.0, committed).map(<[u8]>::to_vec) else { return };
        view.stats.hit("parts applied ahead");
        // A poisoned frame counts only when the replica meets it again in the committed log.
        let _all =
            Frames::new(&frames, from, term).map_while(Result::ok).all(|frame| self.apply(&frame, view));
    }
}
