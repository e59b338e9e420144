//! Claims: bytes that this node may have acknowledged and can no longer read.
//!
//! On disk, a crash in the middle of a sync looks the same as damage to an acknowledged batch. Storage therefore reports an upper bound of the bytes that may
//! have been acknowledged: the claim. Until the claim is settled, the node
//!
//! 1. never campaigns, since its log may lack committed bytes;
//! 2. votes only for candidates whose log reaches the end of the claim, so every election counts the bytes as if the node still had them;
//! 3. follows and acknowledges like any other node: the bytes that it acknowledges now are readable and durable.
//!
//! A claim is settled when the node's own durable log reaches its end. A leader's log always reaches it, because the leader's term is newer. If no node can
//! become leader, nodes with a claim ask every voter for the end of its log. A committed byte was acknowledged by a majority. Unless every copy of it is
//! damaged, one of the answers reaches it. So once all voters have answered, the claim may be lowered to the highest answer. It may not be lowered while any
//! voter knows of damage to acknowledged bytes, because readable bytes may lie behind that damage.
//!
//! An acknowledgement that the node sent before its crash may still be in flight, and may commit bytes after some voters have answered. Therefore the
//! question carries a new term, like a vote request, and each voter adopts that term before it answers. From then on the voter neither helps to commit bytes
//! of an older term nor leads in one. A leader, or a node that hears from a leader, does not answer: the leader's log settles the claim.
//!
//! If the missing bytes may hold a change of membership, the claim is not lowered at all: the node might not know all voters
//! (`docs/internals/membership.md`).
//!
//! Invariant: every byte of an older term that is or will be committed lies at or below the highest log end in the answers. The commit counted this node and
//! at least one other voter, and that voter had the byte durable before it answered.
//!
//! Source of the idea: Alagappan et al., "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018.

use sequencer_wire::{LogEnd, LogHealth, NodeId, Term};
use thiserror::Error;

use crate::core::Core;
use crate::effect::{Effects, Outgoing};
use crate::event::Now;
use crate::peer::Reported;

/// The newest status inquiry to all voters.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Inquiry {
    nonce: u64,
    /// Responses with an older term are ignored.
    term: Term,
}

/// The claim to give up is not the current one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error(
    "the request names a claim that ends at {asked}, but the end of the current claim is: {}; read the status again",
    crate::OrNone(*stands)
)]
pub struct ClaimMismatch {
    /// End of the claim in the request.
    pub asked: LogEnd,
    /// End of the current claim, if there is one.
    pub stands: Option<LogEnd>,
}

impl Core {
    /// Gives up a claim on an operator's decision. Acknowledged bytes may be lost for good. This is the only way to continue when the copies that could
    /// settle the claim are gone. `end` identifies the claim, so a command that is based on an outdated status does nothing.
    ///
    /// # Errors
    /// [`ClaimMismatch`] when there is another claim or none; nothing has changed.
    pub fn give_up_claim(&mut self, end: LogEnd, effects: &mut Effects) -> Result<(), ClaimMismatch> {
        if self.claim.is_none_or(|claim| claim.end != end) {
            return Err(ClaimMismatch { asked: end, stands: self.claim.map(|claim| claim.end) });
        }
        self.claim = None;
        self.unsaved = true;
        self.counters.claims_given_up += 1;
        self.save(effects);
        Ok(())
    }

    pub(crate) fn settle_claim_by_own_log(&mut self) {
        if self.claim.is_some_and(|claim| self.durable_end() >= claim.end) {
            self.claim = None;
            self.unsaved = true;
            self.counters.claims_repaired += 1;
        }
    }

    /// Asks all voters for the end of their log; [`Core::on_status_response`] compares the answers.
    pub(crate) fn inquire(&mut self, effects: &mut Effects) {
        if self.claim.is_none_or(|claim| claim.damaged || claim.membership) {
            return;
        }
        let nonce = self.random.next();
        let term = Term(self.term.0 + 1);
        self.inquiry = Some(Inquiry { nonce, term });
        for peer in &mut self.peers {
            peer.reported = None;
        }
        self.broadcast(term, Outgoing::StatusRequest { nonce }, effects);
        // A single voter has no other voters to wait for.
        self.settle_claim_by_reports();
    }

    pub(crate) fn on_status_request(
        &mut self,
        from: NodeId,
        term: Term,
        nonce: u64,
        now: Now,
        effects: &mut Effects,
    ) {
        if self.is_leader_alive(now) {
            return;
        }
        self.adopt_higher_term(term, now, effects);
        let health = match self.claim {
            None => LogHealth::Clean,
            Some(claim) if claim.damaged => LogHealth::Damaged,
            Some(_) => LogHealth::Doubtful,
        };
        let last = self.durable_end();
        self.send(from, Outgoing::StatusResponse { nonce, health, last }, effects);
    }

    #[expect(clippy::too_many_arguments, reason = "these are the fields of one message and its context")]
    pub(crate) fn on_status_response(
        &mut self,
        peer: usize,
        term: Term,
        nonce: u64,
        health: LogHealth,
        last: LogEnd,
        now: Now,
        effects: &mut Effects,
    ) {
        self.adopt_higher_term(term, now, effects);
        if self.inquiry.is_some_and(|inquiry| inquiry.nonce == nonce && inquiry.term <= term) {
            self.peers[peer].reported = Some(Reported { last, damaged: health == LogHealth::Damaged });
            self.settle_claim_by_reports();
        }
    }

    fn settle_claim_by_reports(&mut self) {
        let Some(mut claim) = self.claim.filter(|claim| !claim.damaged && !claim.membership) else { return };
        let mut best = self.durable_end();
        for peer in self.peers.iter().filter(|peer| peer.is_voter) {
            match peer.reported {
                Some(reported) if !reported.damaged => best = best.max(reported.last),
                _ => return,
            }
        }
        if best < claim.end {
            claim.end = best;
            self.claim = (best > self.durable_end()).then_some(claim);
            self.unsaved = true;
            self.counters.claims_settled += 1;
        }
    }
}
