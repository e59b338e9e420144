//! Leadership transfer without waiting for an election timeout.
//!
//! 1. The leader stops admitting requests.
//! 2. When the whole log is durable on the target, the leader asks it to campaign at once. In this campaign voters grant their vote although they still hear
//!    the leader.
//! 3. If no higher term appears within an election timeout, the leader admits requests again.
//!
//! Invariant: between the message to the target and the timeout the leader's log does not grow, so the transfer loses no admitted frame.

use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{NodeId, Position};
use thiserror::Error;

use crate::core::Core;
use crate::effect::{Effects, Outgoing};
use crate::event::Now;
use crate::status::Role;

#[derive(Debug, Clone)]
pub(crate) struct Transfer {
    pub(crate) target: NodeId,
    pub(crate) deadline_ns: u64,
    pub(crate) told: bool,
}

/// Reason why a transfer was not started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum TransferError {
    /// Only the leader can transfer leadership.
    #[error("this node is not the leader; known leader: {}", crate::OrNone(*leader))]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// The target is not another voter.
    #[error("node {target} is not another voter of this cluster")]
    NotAVoter {
        /// The requested target.
        target: NodeId,
    },
    /// Another transfer is in progress.
    #[error("leadership is already being transferred to node {target}; wait until this transfer has ended")]
    UnderWay {
        /// Target of that transfer.
        target: NodeId,
    },
}

impl Core {
    /// Starts a transfer of leadership to `target`. [`crate::Status`] shows the outcome: a new term, or admission again.
    ///
    /// # Errors
    /// [`TransferError`]; nothing has changed.
    pub fn transfer_leadership(
        &mut self,
        target: NodeId,
        now: Now,
        effects: &mut Effects,
    ) -> Result<(), TransferError> {
        if self.role != Role::Leader {
            return Err(TransferError::NotLeader { leader: self.leader });
        }
        if !self.peer_index(target).is_some_and(|index| self.peers[index].is_voter) {
            return Err(TransferError::NotAVoter { target });
        }
        if let Some(transfer) = &self.transfer {
            return Err(TransferError::UnderWay { target: transfer.target });
        }
        self.counters.transfers += 1;
        let deadline_ns = now.monotonic_ns + self.config.election_timeout_ns;
        self.transfer = Some(Transfer { target, deadline_ns, told: false });
        self.flush(now, effects);
        self.try_hand_over(effects);
        Ok(())
    }

    /// Asks the target to campaign, once the whole log is durable there.
    pub(crate) fn try_hand_over(&mut self, effects: &mut Effects) {
        let end = self.end();
        let Some(transfer) = self.transfer.as_mut().filter(|transfer| !transfer.told) else { return };
        let target = transfer.target;
        let holds_all = self.peers.iter().any(|peer| peer.id == target && peer.durable == end.position);
        if holds_all || mutations::is_active(Bug::TransferWithoutStop) {
            transfer.told = true;
            self.send(target, Outgoing::TimeoutNow { end }, effects);
        }
    }

    pub(crate) fn expire_transfer(&mut self, now: Now) {
        if self.transfer.as_ref().is_some_and(|transfer| now.monotonic_ns >= transfer.deadline_ns) {
            self.transfer = None;
            self.counters.transfers_timed_out += 1;
        }
    }

    /// Asks the follower with the longest durable log to take over, when this leader cannot continue.
    pub(crate) fn abdicate(&mut self, effects: &mut Effects) {
        let heir = self
            .peers
            .iter()
            .filter(|peer| peer.is_voter)
            .max_by_key(|peer| peer.durable)
            .filter(|peer| peer.durable > Position(0));
        if let Some(heir) = heir {
            let (id, end) = (heir.id, self.log_end_at(heir.durable.min(self.log.end())));
            self.send(id, Outgoing::TimeoutNow { end }, effects);
        }
    }
}
