//! Members to which this node connects, their addresses, and the time of the next attempt.
//!
//! Of two members, the one with the higher id connects to the one with the lower id. So two members share one connection, and a joining node needs to know
//! the others' addresses while none of them needs to know its address beforehand. A member's address comes from the configuration, and from the member itself
//! when it connects.
//!
//! A member that has got a new address would wait for ever. So it also connects to those with higher ids, rarely, while they do not connect to it.

use sequencer_protocol::{Hello, Role};
use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{ClusterId, ClusterVersion, NodeId};

/// Shortest and longest delay between two attempts, in ns. The limit is low, so that a returning member or network is used without delay.
const RETRY_NS: std::ops::RangeInclusive<u64> = 10_000_000..=250_000_000;
/// Delay between two attempts to connect to a higher id. If both connect at once, each may close the connection that the other has kept.
const UPWARDS_NS: u64 = 2_000_000_000;

struct Known {
    id: NodeId,
    /// Address from the configuration or from the member itself; empty if unknown.
    address: String,
    /// Attempts since the last connection that worked.
    attempts: u32,
    next_try_ns: u64,
}

/// A connection that is due.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Due<'a> {
    pub(crate) id: NodeId,
    pub(crate) address: &'a str,
    /// Counts up, so that a name with several addresses uses each in turn.
    pub(crate) attempt: usize,
}

/// Identity of this node on all connections to members, and the known members.
pub(crate) struct Peers {
    pub(crate) cluster: ClusterId,
    pub(crate) own: NodeId,
    pub(crate) data: [u8; 16],
    pub(crate) address: String,
    pub(crate) identity: String,
    pub(crate) secret: Option<Vec<u8>>,
    known: Vec<Known>,
}

impl Peers {
    pub(crate) fn new(
        cluster: ClusterId,
        own: NodeId,
        data: [u8; 16],
        address: String,
        credential: Option<(String, Vec<u8>)>,
        configured: &[(NodeId, String)],
    ) -> Self {
        let (identity, secret) =
            credential.map_or((String::new(), None), |(name, secret)| (name, Some(secret)));
        let mut peers = Self { cluster, own, data, address, identity, secret, known: Vec::new() };
        for (id, address) in configured.iter().filter(|(id, _)| *id != own) {
            peers.learn(*id, address);
        }
        peers
    }

    /// Records the address of a member.
    pub(crate) fn learn(&mut self, id: NodeId, address: &str) {
        if address.is_empty() || id == self.own {
            return;
        }
        match self.known.iter_mut().find(|known| known.id == id) {
            Some(known) if known.address == address => {}
            Some(known) => known.address = address.to_owned(),
            None => {
                self.known.push(Known { id, address: address.to_owned(), attempts: 0, next_try_ns: 0 });
            }
        }
    }

    /// Address of a member, or of this node; empty if unknown.
    pub(crate) fn address_of(&self, id: NodeId) -> &str {
        if id == self.own {
            return &self.address;
        }
        self.known.iter().find(|known| known.id == id).map_or("", |known| &known.address)
    }

    /// Connections that are due, except those that `is_unneeded` excludes, for example because they exist.
    pub(crate) fn due(
        &self,
        now_ns: u64,
        is_unneeded: impl Fn(NodeId) -> bool,
    ) -> impl Iterator<Item = Due<'_>> {
        let due =
            self.known.iter().filter(move |known| now_ns >= known.next_try_ns && !is_unneeded(known.id));
        due.map(|known| Due { id: known.id, address: &known.address, attempt: known.attempts as usize })
    }

    /// Notes an attempt; the delay before the next one grows.
    pub(crate) fn tried(&mut self, id: NodeId, now_ns: u64) {
        if let Some(known) = self.known.iter_mut().find(|known| known.id == id) {
            let is_bounded = !mutations::is_active(Bug::DialEverMoreRarely);
            let longest_ns = if is_bounded { *RETRY_NS.end() } else { u64::MAX };
            let wait_ns = (RETRY_NS.start() << known.attempts.min(16)).min(longest_ns);
            let wait_ns = if known.id > self.own { wait_ns.max(UPWARDS_NS) } else { wait_ns };
            known.next_try_ns = now_ns + wait_ns;
            known.attempts = known.attempts.wrapping_add(1);
        }
    }

    /// Notes that a connection opened here carries messages of the member. A connection that is refused after the handshake never gets here, so the delay
    /// between its attempts keeps growing.
    pub(crate) fn works(&mut self, id: NodeId) {
        if let Some(known) = self.known.iter_mut().find(|known| known.id == id) {
            (known.attempts, known.next_try_ns) = (0, 0);
        }
    }

    /// Message with which this node introduces itself.
    pub(crate) fn hello(&self, nonce: [u8; 32]) -> Hello {
        Hello {
            role: Role::Peer,
            supported: ClusterVersion::NEWEST,
            cluster: self.cluster,
            node: self.own,
            data: self.data,
            nonce,
            identity: self.identity.clone(),
            address: self.address.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;

    fn peers(own: u32) -> Peers {
        let configured: Vec<_> = (1..=3).map(|id| (NodeId(id), format!("n{id}:7400"))).collect();
        Peers::new(ClusterId([1; 16]), NodeId(own), [0; 16], format!("n{own}:7400"), None, &configured)
    }

    fn due(peers: &Peers, now_ns: u64) -> Vec<u32> {
        peers.due(now_ns, |id| id > peers.own).map(|due| due.id.0).collect()
    }

    #[test]
    fn the_higher_id_connects_to_the_lower() {
        let mut lowest = peers(1);
        lowest.tried(NodeId(2), 0);
        let upwards = |now_ns| lowest.due(now_ns, |id| id == NodeId(3)).count();
        assert_eq!((upwards(1999 * MS), upwards(2000 * MS)), (0, 1));
        assert_eq!(due(&peers(3), 0), [1, 2]);
        let there: Vec<_> = peers(3).due(0, |id| id == NodeId(1)).map(|due| due.id.0).collect();
        assert_eq!(there, [2]);
    }

    #[test]
    fn attempts_never_pause_for_more_than_a_quarter_of_a_second() {
        let mut peers = peers(2);
        let (mut now_ns, mut waits) = (0, Vec::new());
        for attempt in 0..100 {
            let found: Vec<_> = peers.due(now_ns, |id| id == NodeId(3)).map(|due| due.attempt).collect();
            assert_eq!(found, [attempt]);
            peers.tried(NodeId(1), now_ns);
            let next = (now_ns..).step_by(MS as usize).find(|now| !due(&peers, *now).is_empty());
            waits.push((next.expect("there is another") - now_ns) / MS);
            now_ns = next.expect("there is another");
        }
        assert_eq!(waits[..7], [10, 20, 40, 80, 160, 250, 250]);
        assert_eq!(waits[99], 250);
        peers.works(NodeId(1));
        assert_eq!(due(&peers, now_ns), [1], "a connection that worked is replaced at once");
    }

    #[test]
    fn a_member_says_itself_where_it_listens() {
        let mut peers = peers(3);
        peers.learn(NodeId(1), "elsewhere:1");
        assert_eq!(peers.due(0, |_| false).next().expect("it is due").address, "elsewhere:1");
        assert_eq!((peers.address_of(NodeId(3)), peers.address_of(NodeId(9))), ("n3:7400", ""));
    }
}
