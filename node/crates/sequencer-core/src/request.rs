//! Requests to a leader.

use sequencer_wire::{
    ClusterVersion, Divergence, FrameKind, LogEnd, NodeId, Position, Retention, Schema, Service,
    SnapshotMarker,
};

/// One request to a leader. The result is an [`crate::Answer`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request<'a> {
    /// The next message of a session.
    Message(Message<'a>),
    /// The next message of a session, as a query that a service answers from its state at exactly the message's position.
    Query {
        /// The service that answers the query.
        service: u32,
        /// The message; its payload is the query.
        message: Message<'a>,
    },
    /// Opens a session, or reopens it.
    Open(Open<'a>),
    /// Closes a session for good. The leader forgets its name and its window of recent messages.
    Close {
        /// The session.
        session: u32,
        /// Its epoch.
        epoch: u32,
    },
    /// Keep-alive of a session that has nothing to send.
    KeepAlive {
        /// The session.
        session: u32,
        /// Its epoch.
        epoch: u32,
    },
    /// Closes any session, on an operator's decision.
    Revoke {
        /// The session.
        session: u32,
    },
    /// An output of a service.
    Output(Output<'a>),
    /// An output of a replica that runs ahead, so its cause may be uncommitted, or of one that names the skips that it knows.
    OutputAhead {
        /// The output.
        output: Output<'a>,
        /// Term and end of the last frame that the replica has applied. With the term 0, a committed position up to which it obeys all skips.
        basis: LogEnd,
    },
    /// The last output of an epoch.
    OutputEnd(OutputEnd),
    /// Progress of a service.
    Progress(Progress),
    /// Reports that a replica differs from the log.
    Divergence {
        /// The service.
        service: u32,
        /// Epoch of the replica.
        epoch: u32,
        /// Sequence of the output that differs, or of the last output before the digest that differs.
        k: u64,
        /// Position of the frame that caused the output.
        cause: Position,
        /// The difference.
        report: Divergence,
    },
    /// Registers a schema, raises its version, or changes its owner.
    RegisterSchema(Schema),
    /// Registers a service, or changes its settings.
    RegisterService {
        /// Its id, above 0.
        id: u32,
        /// Name and settings.
        service: Service<'a>,
    },
    /// Releases the retention hold of a service. The service stays registered, and holds the log again once its replicas report progress.
    DeleteService {
        /// The service.
        id: u32,
    },
    /// Switches a service to another version.
    Promote {
        /// The service.
        service: u32,
        /// The new version.
        version: u64,
        /// Position of the switch; the frame's own position if that is later.
        at: Position,
    },
    /// Switches a service to a version that continues the state of the current one, if nobody has switched the service meanwhile.
    Continue {
        /// The service.
        service: u32,
        /// The new version.
        version: u64,
        /// Position of the switch; the frame's own position if that is later.
        at: Position,
        /// The newest epoch that the caller has seen.
        seen: u32,
    },
    /// Cancels a promotion before the log reaches its position.
    Cancel {
        /// The service.
        service: u32,
        /// The epoch to cancel.
        epoch: u32,
    },
    /// Switches a service back to the previous version.
    Rollback {
        /// The service.
        service: u32,
        /// Position of the switch; the frame's own position if that is later.
        at: Position,
    },
    /// Makes every replica of a service skip a frame.
    Skip {
        /// The service.
        service: u32,
        /// Position of the frame.
        position: Position,
        /// In a strict epoch, the id of the timer whose firing at that frame is skipped; 0 for the message in it.
        timer: u64,
    },
    /// Requests a snapshot of a service at the frame's position, or reports that a snapshot was verified.
    Snapshot {
        /// The service.
        service: u32,
        /// Says which of the two.
        marker: SnapshotMarker,
    },
    /// Changes the archived position or a pin.
    Retain(Retention),
    /// Raises the trim floor.
    Trim {
        /// The new trim floor.
        floor: Position,
    },
    /// Changes the member list.
    Member(MemberChange),
    /// Raises the version of the cluster for good.
    Finalize(ClusterVersion),
    /// Makes all members compute the digest of their ledgers at one position.
    Checkpoint,
    /// Appends a typed record.
    Record {
        /// The service that the record concerns.
        service: u32,
        /// Number of the sending replica. It distinguishes the votes for `converted`.
        replica: u32,
        /// The record in its envelope.
        envelope: &'a [u8],
    },
    /// A request of an operator or tool with its body still encoded.
    Encoded {
        /// Kind of the frame.
        kind: FrameKind,
        /// Source id of the frame.
        source_id: u32,
        /// Epoch of the frame.
        epoch: u32,
        /// Cause of the frame.
        cause: Position,
        /// The encoded body.
        body: &'a [u8],
    },
}

/// A message of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Message<'a> {
    /// The session.
    pub session: u32,
    /// Epoch of the session; for a session in a role group, epoch of the role.
    pub epoch: u32,
    /// Sequence of the message: one more than the previous one.
    pub sequence: u64,
    /// Position of the frame that the message answers; 0 if none.
    pub cause: Position,
    /// Schema of the payload; 0 if none.
    pub schema_id: u16,
    /// Version of that schema.
    pub schema_version: u16,
    /// Opaque bytes.
    pub payload: &'a [u8],
}

/// Parameters for opening a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Open<'a> {
    /// Name of the session, 1 to 64 bytes.
    pub name: &'a str,
    /// Class from the caller's credentials; a class can own schemas.
    pub class: u16,
    /// Role group; 0 for none.
    pub group: u32,
    /// Timeout of the session, in ns of log time. A session that is silent for longer becomes idle.
    pub timeout_ns: u64,
    /// Id of the caller's earlier session. The request is refused if the name no longer belongs to that session.
    pub resume: Option<u32>,
    /// The last epoch that the caller received; 0 for none. Only the process that opened the session in an epoch received that epoch.
    pub epoch: u32,
}

/// An output of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Output<'a> {
    /// The service.
    pub service: u32,
    /// Epoch to which the output belongs.
    pub epoch: u32,
    /// Output sequence in the epoch, from 1.
    pub k: u64,
    /// Position of the frame that caused the output.
    pub cause: Position,
    /// Schema of the payload; 0 if none.
    pub schema_id: u16,
    /// Version of that schema.
    pub schema_version: u16,
    /// Opaque bytes.
    pub payload: &'a [u8],
    /// Number of the sending replica, confirmed by its connection. It distinguishes votes when several replicas must agree.
    pub replica: u32,
}

/// The last output of an epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutputEnd {
    /// The service.
    pub service: u32,
    /// The epoch that ends.
    pub epoch: u32,
    /// One more than the last output sequence.
    pub k: u64,
    /// Position where the next epoch begins.
    pub at: Position,
    /// Number of the sending replica.
    pub replica: u32,
}

/// Progress of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Progress {
    /// The service.
    pub service: u32,
    /// The epoch.
    pub epoch: u32,
    /// End of the applied part of the log.
    pub applied: Position,
    /// Last output sequence computed up to that position.
    pub k: u64,
    /// Digest of the state at that position.
    pub digest: u64,
}

/// One change of the member list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberChange {
    /// Adds a node that follows the log without a vote.
    AddLearner {
        /// Id of the node; never used before.
        id: NodeId,
        /// The UUID of its data.
        data: [u8; 16],
    },
    /// Makes a learner that has caught up a voter.
    Promote {
        /// The learner.
        id: NodeId,
    },
    /// Removes a voter or learner for good.
    Remove {
        /// The member; must not be the leader.
        id: NodeId,
    },
}
