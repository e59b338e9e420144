//! The events that a world can schedule, and their order.

use std::cmp::Ordering;

use crate::actors::{Asked, Reply};
use crate::profile::Fault;

/// A scheduled event.
#[derive(Debug)]
pub(crate) enum Action {
    /// Delivery of a peer message, with the data UUID that its connection named.
    Deliver {
        from: usize,
        to: usize,
        data: [u8; 16],
        bytes: Vec<u8>,
    },
    /// The connection between two nodes ends, as `from` sees it.
    Disconnect {
        from: usize,
        to: usize,
    },
    Wake {
        node: usize,
        life: u64,
    },
    SyncDone {
        node: usize,
        life: u64,
    },
    Resume {
        node: usize,
    },
    /// A burst of frames that need no session.
    Flood,
    /// Next step of an upgrade to another release.
    Upgrade,
    /// Turn of an actor.
    Act {
        actor: usize,
    },
    /// Arrival of a request at a node.
    Ask {
        actor: usize,
        node: usize,
        tag: u64,
        asked: Box<Asked>,
    },
    /// Arrival of a reply at an actor.
    Reply {
        actor: usize,
        tag: u64,
        reply: Box<Reply>,
    },
    Strike(Fault),
    Ambush {
        node: usize,
        life: u64,
        fault: Fault,
    },
    Calm {
        unblock: bool,
    },
    FreeDisk {
        node: usize,
    },
    Start {
        node: usize,
    },
    CheckServing,
}

/// An action with its due time. Actions with equal due times keep the order in which they were scheduled.
#[derive(Debug)]
pub(super) struct Due {
    pub(super) at_ns: u64,
    pub(super) count: u64,
    pub(super) action: Action,
}

impl PartialEq for Due {
    fn eq(&self, other: &Self) -> bool {
        self.count == other.count
    }
}

impl Eq for Due {}

impl PartialOrd for Due {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Due {
    fn cmp(&self, other: &Self) -> Ordering {
        (self.at_ns, self.count).cmp(&(other.at_ns, other.count))
    }
}
