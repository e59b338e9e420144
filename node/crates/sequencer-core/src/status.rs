//! Status and counters of the core.

use sequencer_wire::{Claim, LogEnd, NodeId, Position, Term};

/// The node's role in the current term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Follows a leader, or waits for one.
    Follower,
    /// Requests pre-votes, without changing its term.
    PreCandidate,
    /// Requests votes in a new term.
    Candidate,
    /// Admits messages and replicates them.
    Leader,
    /// Takes no part in the cluster after a storage failure.
    Halted,
}

/// A snapshot of the core's state for operators, metrics and checkers.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Status {
    /// Role of the node.
    pub role: Role,
    /// Current term.
    pub term: Term,
    /// The vote of that term.
    pub vote: Option<NodeId>,
    /// The leader that this node follows; may be the node itself.
    pub leader: Option<NodeId>,
    /// End of the log in memory.
    pub end: LogEnd,
    /// End of the durable log.
    pub durable: LogEnd,
    /// Commit position known to this node.
    pub commit: Position,
    /// Bytes that this node may have acknowledged and lost.
    pub claim: Option<Claim>,
    /// Whether the node has a vote according to the newest member list.
    pub is_voter: bool,
    /// First position of the stored log.
    pub log_start: Position,
    /// Position of the newest saved snapshot, 0 if there is none.
    pub snapshot: Position,
    /// The successor, once the leader has asked it to campaign; admission is closed.
    pub handing_over_to: Option<NodeId>,
    /// Leader: time from the last message of the previous leader until this one admitted requests, in ns; `None` if it followed no leader before.
    pub takeover_ns: Option<u64>,
    /// Lag of the leader's timestamps behind its wall clock, in ns.
    pub clock_held_back_ns: u64,
    /// Lead of the leader's timestamps over its wall clock, in ns, because an earlier leader's clock was ahead.
    pub clock_ahead_ns: u64,
    /// Counters since the start of the process.
    pub counters: Counters,
}

/// Counters since the start of the process; they only grow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Counters {
    /// Rounds of pre-votes started.
    pub pre_votes: u64,
    /// Campaigns started.
    pub campaigns: u64,
    /// Elections won.
    pub elections_won: u64,
    /// Times that a leader stepped down because a majority did not respond.
    pub quorum_lost: u64,
    /// Truncations of an uncommitted tail.
    pub cuts: u64,
    /// Leadership transfers started.
    pub transfers: u64,
    /// Leadership transfers that timed out, after which admission resumed.
    pub transfers_timed_out: u64,
    /// Reads from segments for followers that lag behind the log buffer.
    pub catch_up_reads: u64,
    /// Appends whose frames did not verify; the valid frames before the damage were kept.
    pub damaged_appends: u64,
    /// Frames in appends that exceed this node's block size: its `block_bytes` is too small for the log that it follows.
    pub frames_too_large: u64,
    /// Frames in appends whose kind or version this software does not know: upgrade it.
    pub frames_unsupported: u64,
    /// Messages from nodes outside the cluster, and messages that are invalid in the current state.
    pub dropped_messages: u64,
    /// Snapshot transfers started.
    pub installs_started: u64,
    /// Snapshots that replaced this node's log.
    pub installs: u64,
    /// Received snapshots that were damaged.
    pub snapshots_damaged: u64,
    /// Offered snapshots that exceed this node's limit.
    pub snapshots_too_large: u64,
    /// Claims settled by a leader's log.
    pub claims_repaired: u64,
    /// Claims lowered to the log ends that all voters reported.
    pub claims_settled: u64,
    /// Claims given up on an operator's decision.
    pub claims_given_up: u64,
    /// Jumps of the wall clock, relative to the monotonic clock, beyond the limit.
    pub clock_jumps: u64,
}
