//! The core's settings, with their bounds.

pub use sequencer_wire::VOTERS_MAX;
use sequencer_wire::{
    ClusterId, ClusterVersion, FRAME_BYTES_MAX, HEADER_BYTES, Member, MemberRole, Members, Membership, NodeId,
};
use thiserror::Error;

/// Longest election timeout: a longer one is a mistake in the unit.
const ELECTION_TIMEOUT_NS_MAX: u64 = 3_600_000_000_000;
/// Upper limit of `sessions_max`.
const SESSIONS_MAX: usize = 16_000_000;
/// Largest log buffer, in bytes; its memory is allocated at start.
const BUFFER_BYTES_MAX: u64 = 16 << 30;

/// Settings of one member. All members of a cluster use the same timeouts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Config {
    /// Cluster of this node.
    pub cluster: ClusterId,
    /// Id of this node.
    pub id: NodeId,
    /// UUID of this node's data; zeros if it is not known.
    pub data: [u8; 16],
    /// The initial voters, in any order, without duplicates; at most [`VOTERS_MAX`]. The list is the same on all initial members. It is in effect until a
    /// membership frame is in the log; a node that joins later does not need it.
    pub voters: Vec<NodeId>,
    /// Data UUIDs of the initial voters, as far as they are known. While the UUID of a voter is unknown, the loss of its disk is not detected.
    pub identities: Vec<(NodeId, [u8; 16])>,
    /// Newest version at which this node, as the first leader, lets a new cluster begin. A cluster that has begun ignores it.
    pub first_version: ClusterVersion,
    /// Shortest time without a leader before a follower campaigns, in ns. Each wait is random, between one and two times this value.
    pub election_timeout_ns: u64,
    /// Interval between heartbeats of a leader, in ns; at most a third of the election timeout.
    pub heartbeat_ns: u64,
    /// Longest time that a leader waits for other traffic before it notifies followers of a commit with a separate message, in ns; at most one heartbeat
    /// interval.
    pub commit_delay_ns: u64,
    /// Size of one block of the log buffer, in bytes, and so of the largest frame and append message. It must be equal on all members: a member with smaller
    /// blocks could never store a larger frame from its leader.
    pub block_bytes: usize,
    /// Number of blocks in the log buffer. A follower that lags behind the log buffer is served from segments.
    pub blocks: usize,
    /// Unacknowledged bytes in flight to one follower above which the leader sends no more. One block may exceed the limit.
    pub inflight_bytes_max: u64,
    /// Uncommitted bytes above which the leader refuses requests.
    pub uncommitted_bytes_max: u64,
    /// Largest number of sessions, including idle ones.
    pub sessions_max: usize,
    /// Shortest timeout of a session, in ns.
    pub session_timeout_ns_min: u64,
    /// Longest timeout of a session, in ns.
    pub session_timeout_ns_max: u64,
    /// Largest lag at which a learner may become a voter, in bytes.
    pub catch_up_bytes_max: u64,
    /// Snapshot bytes per message.
    pub snapshot_chunk_bytes: usize,
    /// Largest snapshot that this node accepts from a leader, in bytes. The snapshot is held in memory until it is complete.
    pub snapshot_bytes_max: u64,
    /// Seed for election timeouts; different on each node and each start.
    pub seed: u64,
}

/// A setting outside its bounds.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{path} is {found}, but {expected}")]
pub struct ConfigError {
    /// Name of the field.
    pub path: &'static str,
    /// Its value.
    pub found: u64,
    /// The rule that the value breaks.
    pub expected: &'static str,
}

impl Config {
    /// Settings for a cluster on a local network: 300 ms election timeout, 50 ms heartbeats, 32 MiB log buffer.
    pub fn new(cluster: ClusterId, id: NodeId, voters: Vec<NodeId>, seed: u64) -> Self {
        Self {
            cluster,
            id,
            voters,
            election_timeout_ns: 300_000_000,
            heartbeat_ns: 50_000_000,
            commit_delay_ns: 0,
            block_bytes: FRAME_BYTES_MAX,
            blocks: 32,
            inflight_bytes_max: 8 << 20,
            uncommitted_bytes_max: 8 << 20,
            data: [0; 16],
            identities: Vec::new(),
            first_version: ClusterVersion::FIRST,
            sessions_max: 100_000,
            session_timeout_ns_min: 100_000_000,
            session_timeout_ns_max: 3_600_000_000_000,
            catch_up_bytes_max: 1 << 20,
            snapshot_chunk_bytes: 256 << 10,
            snapshot_bytes_max: 256 << 20,
            seed,
        }
    }

    /// Checks every bound.
    ///
    /// # Errors
    /// [`ConfigError`] names the first field that is out of bounds.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let check = |holds: bool, path, found, expected| {
            if holds { Ok(()) } else { Err(ConfigError { path, found, expected }) }
        };
        let voters = self.voters.len();
        check(voters <= VOTERS_MAX, "voters", voters as u64, "a cluster has at most 9 voters")?;
        let mut sorted = self.voters.clone();
        sorted.sort_unstable();
        sorted.dedup();
        check(sorted.len() == voters, "voters", voters as u64, "each voter must be listed once")?;
        let is_zero = |id: &NodeId| id.0 == 0 || id.0 == u32::MAX;
        check(!is_zero(&self.id), "id", u64::from(self.id.0), "ids must be from 1 to 4294967294")?;
        check(!sorted.iter().any(is_zero), "voters", voters as u64, "ids must be from 1 to 4294967294")?;
        check(
            self.session_timeout_ns_min > 0 && self.session_timeout_ns_min <= self.session_timeout_ns_max,
            "session_timeout_ns_min",
            self.session_timeout_ns_min,
            "it must be above 0 and at most session_timeout_ns_max",
        )?;
        check(
            (1..=SESSIONS_MAX).contains(&self.sessions_max),
            "sessions_max",
            self.sessions_max as u64,
            "it must be from 1 to 16 million",
        )?;
        check(
            (1..=sequencer_wire::SNAPSHOT_CHUNK_BYTES_MAX).contains(&self.snapshot_chunk_bytes),
            "snapshot_chunk_bytes",
            self.snapshot_chunk_bytes as u64,
            "it must be from 1 byte to 1 MiB",
        )?;
        check(self.heartbeat_ns > 0, "heartbeat_ns", self.heartbeat_ns, "it must be above 0")?;
        check(
            self.heartbeat_ns <= self.election_timeout_ns / 3,
            "heartbeat_ns",
            self.heartbeat_ns,
            "it must be at most a third of election_timeout_ns, or one lost heartbeat starts an election",
        )?;
        check(
            self.commit_delay_ns <= self.heartbeat_ns,
            "commit_delay_ns",
            self.commit_delay_ns,
            "it must be at most heartbeat_ns",
        )?;
        check(
            self.election_timeout_ns <= ELECTION_TIMEOUT_NS_MAX,
            "election_timeout_ns",
            self.election_timeout_ns,
            "it must be at most an hour",
        )?;
        let block = self.block_bytes as u64;
        check(
            (256..=FRAME_BYTES_MAX as u64).contains(&block) && block.is_multiple_of(8),
            "block_bytes",
            block,
            "it must be a multiple of 8 from 256 to the largest frame",
        )?;
        check(
            block.saturating_mul(self.blocks as u64) <= BUFFER_BYTES_MAX,
            "blocks",
            self.blocks as u64,
            "blocks * block_bytes must be at most 16 GiB",
        )?;
        check(
            self.buffer_bytes_sure() >= self.uncommitted_bytes_max.saturating_add(2 * block),
            "blocks",
            self.blocks as u64,
            "half of the blocks must have space for uncommitted_bytes_max and two more blocks",
        )?;
        check(
            self.uncommitted_bytes_max >= block,
            "uncommitted_bytes_max",
            self.uncommitted_bytes_max,
            "it must be at least the size of one block",
        )?;
        check(
            self.inflight_bytes_max >= block,
            "inflight_bytes_max",
            self.inflight_bytes_max,
            "it must be at least the size of one block",
        )
    }

    /// Bytes that always fit into the log buffer, whatever the frame sizes. Two neighbouring blocks together hold more than the size of one block, because
    /// the first frame of the second did not fit into the first.
    pub(crate) fn buffer_bytes_sure(&self) -> u64 {
        (self.blocks as u64 / 2).saturating_mul(self.block_bytes as u64)
    }

    /// Approximate number of frames that can be uncommitted at one time.
    pub(crate) fn journal_entries(&self) -> usize {
        self.uncommitted_bytes_max as usize / HEADER_BYTES + 64
    }

    /// The initial member list, in effect until a membership frame is in the log.
    pub fn founders(&self) -> Membership {
        let mut ids = self.voters.clone();
        ids.sort_unstable();
        let mut members = Members::new();
        for id in &ids {
            let known = self.identities.iter().find(|(known, _)| known == id);
            let data = known.map_or([0; 16], |(_, data)| *data);
            members.push(Member { id: *id, role: MemberRole::Voter, data });
        }
        Membership { next_id: NodeId(ids.last().map_or(1, |last| last.0 + 1)), members }
    }
}
