//! Cluster membership: voters, learners, and which peers are accepted.
//!
//! 1. The newest list in the log is in effect from the moment it is appended, until it is truncated. Without a list in the log the voters are those of the
//!    configuration.
//! 2. Elections use the newest list. Commits are counted with the newest list that is durable on the leader's own disk. So every byte that a list counts was
//!    durable on a voter of the list before it (see `docs/internals/membership.md`).
//! 3. A member is identified by its id and the UUID of its data. A known id with another UUID is a member that lost its disk. Its messages are rejected,
//!    because it has forgotten its votes and acknowledgements.
//!
//! Invariant: two lists that are in use at the same time differ by at most one voter, so their majorities overlap.

use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{Member, MemberRole, Members, Membership, NodeId, Position};
use thiserror::Error;

use crate::config::VOTERS_MAX;
use crate::core::Core;
use crate::peer::Peer;

/// Reason for rejecting a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum PeerRefusal {
    /// The id is known with other data.
    #[error(
        "node {id} has the data {found:02x?} instead of {expected:02x?}, so it has lost its disk; add it as a learner with a new id"
    )]
    WrongData {
        /// Id of the peer.
        id: NodeId,
        /// Data UUID in the member list.
        expected: [u8; 16],
        /// Data UUID that the peer presented.
        found: [u8; 16],
    },
    /// The peer was removed from the cluster.
    #[error("node {id} was removed from this cluster; ids are never reused, so give it a new one")]
    Retired {
        /// Id of the peer.
        id: NodeId,
    },
}

/// The voters of one list, stored inline.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Voters {
    ids: [NodeId; VOTERS_MAX],
    count: usize,
}

impl Voters {
    pub(crate) fn of(list: &Members) -> Self {
        let mut voters = Self::default();
        for member in list.as_slice().iter().filter(|member| is_counted(member)) {
            if voters.count < VOTERS_MAX {
                voters.ids[voters.count] = member.id;
                voters.count += 1;
            }
        }
        voters
    }

    pub(crate) fn as_slice(&self) -> &[NodeId] {
        &self.ids[..self.count]
    }

    pub(crate) fn contains(&self, id: NodeId) -> bool {
        self.as_slice().contains(&id)
    }

    pub(crate) fn majority(&self) -> usize {
        self.count / 2 + 1
    }
}

fn is_counted(member: &Member) -> bool {
    member.role == MemberRole::Voter || mutations::is_active(Bug::CountLearners)
}

impl Core {
    /// Whether a connection from `id` with this data UUID is accepted. The runtime checks this at each handshake, and again when the member list changes.
    ///
    /// # Errors
    /// [`PeerRefusal`] names the reason.
    pub fn check_peer(&mut self, id: NodeId, data: [u8; 16]) -> Result<(), PeerRefusal> {
        if mutations::is_active(Bug::ReuseNodeId) {
            return Ok(());
        }
        match self.listed(id) {
            Some(member) if member.data != data && member.data != [0; 16] => {
                Err(PeerRefusal::WrongData { id, expected: member.data, found: data })
            }
            Some(_) => {
                if let Some(index) = self.peer_index(id) {
                    self.peers[index].data = data;
                }
                Ok(())
            }
            // The peer may have been added in a part of the log that this node has not received. Its id is then still free here.
            None if id >= self.next_member_id() => Ok(()),
            None => Err(PeerRefusal::Retired { id }),
        }
    }

    /// Looks up a member in the newest list, and in lists that take effect again when the log is truncated. A node that has appended the removal of a member
    /// must accept that member until the removal is committed: the member may be the leader.
    fn listed(&self, id: NodeId) -> Option<Member> {
        let founder = || self.founders.members.get(id).copied().filter(|_| self.ledger.may_lose_lists());
        self.ledger.listed(id).or_else(founder)
    }

    /// Whether an id belongs to a removed member. Such an id is never used again.
    pub fn is_retired(&self, id: NodeId) -> bool {
        id < self.next_member_id() && self.listed(id).is_none()
    }

    /// The newest member list, in the form of a membership frame.
    pub(crate) fn member_list(&self) -> Membership {
        self.ledger.members().copied().unwrap_or(self.founders)
    }

    /// Lowest id that was never used, according to the newest list.
    pub(crate) fn next_member_id(&self) -> NodeId {
        self.ledger.members().map_or(self.founders.next_id, |list| list.next_id)
    }

    /// Members of the newest list.
    pub fn members(&self) -> Members {
        self.member_list().members
    }

    /// Whether this node has a vote according to the newest list. A node whose data UUID differs from the list has none: it lost its disk, and must not start
    /// a new cluster on the empty one.
    pub fn is_voter(&self) -> bool {
        self.has_vote
    }

    /// Number of voters that make a majority, according to the newest list.
    pub(crate) fn majority(&self) -> usize {
        self.voters.majority()
    }

    /// The voters whose acknowledgements count for commits.
    pub(crate) fn counting_voters(&mut self) -> Voters {
        if self.ledger.members_end() <= self.durable {
            return self.voters;
        }
        match self.ledger.members_by(self.durable) {
            Some(list) => Voters::of(&list.members),
            None => Voters::of(&self.founders.members),
        }
    }

    /// Updates the state derived from the member list, after frames were appended or truncated.
    #[inline]
    pub(crate) fn follow_members(&mut self) {
        if self.members_version != self.ledger.members_version() {
            self.take_members();
        }
    }

    /// Derives voters and peers from the newest list. Peers that remain in the list keep their state.
    pub(crate) fn take_members(&mut self) {
        self.members_version = self.ledger.members_version();
        let list = self.members();
        self.voters = Voters::of(&list);
        let own = self.config.id;
        let is_other = |listed: &[u8; 16]| {
            *listed != self.config.data && *listed != [0; 16] && self.config.data != [0; 16]
        };
        let has_other_data = list.get(own).is_some_and(|member| is_other(&member.data));
        self.has_vote =
            self.voters.contains(own) && (!has_other_data || mutations::is_active(Bug::ReuseNodeId));
        let mut known = std::mem::take(&mut self.peers);
        for member in list.as_slice().iter().filter(|member| member.id != own) {
            let index = known.iter().position(|peer| peer.id == member.id);
            let mut peer = index.map_or_else(
                || {
                    let mut peer = Peer::new(member.id);
                    peer.start_leadership(self.log.end(), 0);
                    peer
                },
                |index| known.swap_remove(index),
            );
            peer.is_voter = self.voters.contains(member.id);
            self.peers.push(peer);
        }
    }

    /// Appends the initial member list with the data UUIDs that the members have presented, once all UUIDs are known and the log holds no list yet. Members
    /// that join later find the list in the log.
    pub(crate) fn record_identities(&mut self, now: crate::event::Now) {
        if self.ledger.members().is_some() {
            return;
        }
        let mut list = self.founders;
        let mut members = Members::new();
        for member in list.members.as_slice() {
            let shown = self.peer_index(member.id).map_or(self.config.data, |index| self.peers[index].data);
            let data = if member.data == [0; 16] { shown } else { member.data };
            if data == [0; 16] {
                return;
            }
            members.push(Member { data, ..*member });
        }
        list.members = members;
        // Without room, the next heartbeat tries again.
        let _ = self.append_members(list, now);
    }

    /// End of the log that is durable on a majority of `voters`.
    pub(crate) fn majority_durable(&self, voters: &Voters, own: Position) -> Position {
        let mut held = [Position(0); VOTERS_MAX];
        for (slot, id) in held.iter_mut().zip(voters.as_slice()) {
            *slot = if *id == self.config.id {
                own
            } else {
                self.peer_index(*id).map_or(Position(0), |index| self.peers[index].durable)
            };
        }
        let held = &mut held[..voters.as_slice().len()];
        held.sort_unstable();
        held.len().checked_sub(voters.majority()).map_or(Position(0), |index| held[index])
    }
}
