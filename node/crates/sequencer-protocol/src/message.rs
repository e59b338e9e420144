//! Messages of clients and nodes.
//!
//! ```text
//! head, 16 bytes:  0 u32 bytes of the whole message, a multiple of 8 | 4 u32 crc32c of what follows | 8 u8 kind | 9 three zeros | 12 u32 tag
//! ```
//! The checksum covers everything from byte 8 on, except the frames of a `frames` message, which have their own checksums. The sender of a request chooses
//! the tag, and the answer repeats it.

use sequencer_wire::{NodeId, Position, Term, bytes::u64_at};

use crate::batch::Batch;
use crate::filter::{FilteredRequest, Selected};
use crate::query::{Query, QueryAnswer, QueryAnswered, QueryWanted, Serve};

/// Size of a message's header, in bytes.
pub const HEAD_BYTES: usize = 16;
/// Maximum size of a message, in bytes.
pub const MESSAGE_BYTES_MAX: usize = 2 << 20;
/// Maximum size of a replica's report, in bytes; the leader keeps the newest one of each replica in memory.
pub const REPORT_BYTES_MAX: usize = 256 << 10;
/// Largest sample of a replica, in bytes.
pub const SAMPLE_BYTES_MAX: usize = 32 << 10;
/// Subscribing from this position means from the end of the committed log.
pub const FROM_END: Position = Position(u64::MAX);

/// Kind of a message; the numbers are those on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::FromRepr)]
#[repr(u8)]
pub enum Kind {
    /// First message of the initiator of a connection.
    Hello = 1,
    /// Challenge of the acceptor.
    Challenge = 2,
    /// Proof that the initiator knows the secret.
    Proof = 3,
    /// Proof of the acceptor; the connection is open.
    Welcome = 4,
    /// Refusal of the connection.
    Refused = 5,

    /// Messages or queries of a session.
    Publish = 16,
    /// Outputs of a service.
    Outputs = 17,
    /// Request to open a session.
    Open = 18,
    /// Request to close a session permanently.
    Close = 19,
    /// Heartbeat of a session.
    KeepAlive = 20,
    /// Command: a frame of any other kind that clients may propose.
    Command = 21,
    /// Request for the committed log, starting at a position.
    Subscribe = 22,
    /// End of a subscription.
    Unsubscribe = 23,
    /// Unsequenced query to a service.
    Query = 24,
    /// Offer of a replica to answer unsequenced queries.
    Serve = 25,
    /// Answer of a replica to a query.
    QueryAnswer = 26,
    /// Request for the location of the node's log.
    Locate = 27,
    /// Notice that a subscriber continues in the node's files.
    ReadLocally = 28,
    /// Report of a replica that has halted at an input.
    Halted = 29,
    /// Newest report of a replica.
    Report = 30,
    /// Request for the committed frames that match a filter.
    SubscribeFiltered = 31,
    /// Notice of a replica that it may run ahead.
    Steady = 32,
    /// Outputs of a replica that runs ahead.
    OutputsAhead = 33,
    /// Sample of a replica's performance.
    Sample = 34,
    /// Start or end of a replica's rest.
    Rest = 35,
    /// Notice of a replica about its first timer.
    Timer = 36,

    /// Acknowledgement: messages are committed.
    Admitted = 64,
    /// Answer to any other request, or a refusal.
    Answer = 65,
    /// Committed frames.
    Frames = 66,
    /// Current leader.
    Leader = 67,
    /// End of a subscription by the node.
    Ended = 68,
    /// Query that the leader forwards to a replica.
    QueryWanted = 69,
    /// Answer to a query, for the client.
    QueryAnswered = 70,
    /// Location of the node's log.
    Located = 71,
    /// Committed frames that a filter has selected.
    Selected = 72,
    /// Frames for a replica that runs ahead.
    Uncommitted = 74,
}

/// Request of a client to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ask<'a> {
    /// Consecutive messages, queries or outputs.
    Batch(Batch<'a>),
    /// Opens a session.
    Open(Open<'a>),
    /// Closes a session permanently.
    Close {
        /// Id of the session.
        session: u32,
        /// Epoch of the session.
        epoch: u32,
    },
    /// Heartbeat of a session.
    KeepAlive {
        /// Id of the session.
        session: u32,
        /// Epoch of the session.
        epoch: u32,
    },
    /// Proposes a single frame.
    Command(Command<'a>),
    /// Subscribes to the committed frames from a position on. A connection has one subscription; a new one replaces it.
    Subscribe {
        /// Position of the first frame, or [`FROM_END`].
        from: Position,
    },
    /// Like [`Ask::Subscribe`], with a filter; the answers are [`Tell::Selected`] or [`Tell::Frames`]. Only for nodes that support cluster version 4.
    SubscribeFiltered(FilteredRequest<'a>),
    /// Ends the subscription.
    Unsubscribe,
    /// Sends an unsequenced query to a service. The answer is [`Tell::QueryAnswered`], or a refusal.
    Query(Query<'a>),
    /// Offers to answer unsequenced queries for a service. A connection has one offer; a new one replaces it.
    Serve(Serve),
    /// Answers an unsequenced query.
    QueryAnswer(QueryAnswer<'a>),
    /// Asks where the node's log is; the answer is [`Tell::Located`]. Only for nodes that support cluster version 2.
    Locate,
    /// Ends the subscription, because the client reads the node's files. The node signals new frames until the client subscribes or unsubscribes.
    ReadLocally,
    /// Reports that the replica of this connection's offer has halted. Only for nodes that support cluster version 2.
    Halted {
        /// Position of the input; 0 if the replica runs again.
        at: Position,
        /// The error, for people.
        reason: &'a str,
    },
    /// Replaces the report of the replica of this connection's offer. Only for nodes that support cluster version 3.
    Report {
        /// The replica has no state of the current epoch.
        is_standby: bool,
        /// Up to [`REPORT_BYTES_MAX`] bytes that the leader does not interpret.
        data: &'a [u8],
    },
    /// Says that the replica of this connection's offer answers at the end of the log, and may run ahead. Only for nodes that support cluster version 4.
    Steady {
        /// Ids of the schemas that it handles, with two bytes each; none if the replica is no longer steady.
        schemas: &'a [[u8; 2]],
    },
    /// Says how fast a replica works. It needs no offer, and gets no answer unless it is refused. Only for nodes that support cluster version 4.
    Sample {
        /// Id of the service.
        service: u32,
        /// Up to [`SAMPLE_BYTES_MAX`] bytes of JSON.
        data: &'a str,
    },
    /// Lets the node collect the frames of the subscription for a moment, until one is of interest; `None` ends that, and so does a new subscription. Only for
    /// nodes that support cluster version 5.
    Rest(Option<Interest<'a>>),
    /// Says when the replica of this connection's offer needs a tick. Only for nodes that support cluster version 5.
    Timer {
        /// Its applied position.
        applied: Position,
        /// Log time of its first timer there, in ns.
        due_ns: u64,
    },
}

/// The frames that a resting replica needs at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Interest<'a> {
    /// Id of its service, above 0.
    pub service: u32,
    /// Log time of its first timer, in ns.
    pub timer_ns: u64,
    /// Ids of the schemas that it handles, with two bytes each.
    pub schemas: &'a [[u8; 2]],
}

/// Request to open a session; its class depends on the credentials of the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Open<'a> {
    /// Name of the session; 1 to 64 bytes.
    pub name: &'a str,
    /// Id of the role group; 0 for none.
    pub group: u32,
    /// Timeout in ns of log time: without a message or heartbeat for this long, the session becomes idle.
    pub timeout_ns: u64,
    /// Previous id of the session; 0 for none.
    pub resume: u32,
    /// Last known epoch of the session; 0 for none. With it, the process that has a group's role gets the role back immediately.
    pub epoch: u32,
}

/// Frame that a tool or a replica proposes for the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Command<'a> {
    /// Kind of the frame.
    pub kind: u8,
    /// Id of the frame's source.
    pub source_id: u32,
    /// Epoch of the source.
    pub epoch: u32,
    /// Sequence of the frame.
    pub sequence: u64,
    /// Cause of the frame.
    pub cause: Position,
    /// Number of the replica that sends it; 0 if there is none.
    pub replica: u32,
    /// Payload of the frame.
    pub body: &'a [u8],
}

/// Message of a node to a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tell<'a> {
    /// Acknowledges messages of a session: they are committed.
    Admitted {
        /// Id of the session.
        session: u32,
        /// Epoch in which the messages were sent.
        epoch: u32,
        /// Sequence of the first message.
        first: u64,
        /// Position of each message; 0 if it is no longer known.
        positions: Positions<'a>,
    },
    /// Answers the request with the same tag, by a [`Reply`] in JSON.
    Answer {
        /// Encoded [`Reply`].
        json: &'a [u8],
    },
    /// Committed, whole frames.
    Frames {
        /// Position of the first.
        from: Position,
        /// Term of the frame before it.
        previous: Term,
        /// Commit position, as far as this node knows.
        commit: Position,
        /// Encoded frames; decode them with `sequencer_wire::Frames`.
        frames: &'a [u8],
    },
    /// Committed frames that may match the filter of the subscription.
    Selected(Selected<'a>),
    /// Whole frames that may never be committed; only for a replica that has sent [`Ask::Steady`].
    Uncommitted {
        /// Term of the leader, and of all these frames.
        term: Term,
        /// Position of the first.
        from: Position,
        /// Encoded frames.
        frames: &'a [u8],
    },
    /// Current leader; sent after the handshake and after each change.
    Leader(Leader<'a>),
    /// The node has ended the subscription.
    Ended {
        /// Reason for the end.
        reason: EndReason,
        /// First position in the log, the end of the committed log, or the end of the log that was restored.
        position: Position,
    },
    /// Query that a replica should answer.
    QueryWanted(QueryWanted<'a>),
    /// Answer of a replica to the query with the same tag.
    QueryAnswered(QueryAnswered<'a>),
    /// Answers [`Ask::Locate`].
    Located {
        /// Random number that identifies the node's process.
        token: u64,
        /// Path of the log on the node's host; empty if the client cannot read it there.
        directory: &'a str,
        /// The node leads and has many subscribers, so a client that has a choice should subscribe at another node.
        is_crowded: bool,
        /// The identity may read only some frames, so its subscription has gaps.
        is_filtered: bool,
        /// The node lags behind the leader. If that lasts, it also says so without a request.
        is_behind: bool,
    },
}

/// Current leader, according to one node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Leader<'a> {
    /// Term of the leader.
    pub term: Term,
    /// Id of the leader; `None` while there is none.
    pub id: Option<NodeId>,
    /// Address on which the leader listens; empty if this node does not know it.
    pub address: &'a str,
    /// Whether this node is the leader, and admits requests.
    pub is_here: bool,
}

/// Reason why a subscription ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::FromRepr, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
#[repr(u8)]
pub enum EndReason {
    /// The log was trimmed above the requested position.
    Trimmed = 1,
    /// The position is after the commit position, or not the start of a frame.
    NoSuchPosition = 2,
    /// The node cannot read its log.
    Damaged = 3,
    /// The identity may read nothing. Only connections with TLS have permissions.
    NotPermitted = 4,
    /// A restore has lost the log before the requested position. Only for clients that support cluster version 4.
    Restored = 5,
}

/// List of positions in a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Positions<'a>(pub(crate) &'a [u8]);

impl<'a> Positions<'a> {
    /// Creates the list from little-endian numbers of 8 bytes.
    ///
    /// # Panics
    /// If the length is not a multiple of 8.
    pub fn new(bytes: &'a [u8]) -> Self {
        assert!(bytes.len().is_multiple_of(8), "positions have 8 bytes each");
        Self(bytes)
    }

    /// Returns the number of positions.
    pub fn len(&self) -> usize {
        self.0.len() / 8
    }

    /// Returns whether the list is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns an iterator over the positions.
    pub fn iter(&self) -> impl Iterator<Item = Position> + use<'a> {
        self.0.as_chunks::<8>().0.iter().map(|bytes| Position(u64_at(bytes, 0)))
    }

    /// Returns the encoded positions.
    pub fn as_bytes(&self) -> &'a [u8] {
        self.0
    }
}

/// Answer to a request. In JSON: `{"outcome": "opened", ...}` or `{"refusal": "session_lost", "message": ..., "is_retryable": ..., "facts": {...}}`.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
#[serde(untagged)]
pub enum Reply {
    /// The request was accepted.
    Done(Done),
    /// The request was refused.
    Refused {
        /// Name of the refusal in snake case.
        refusal: String,
        /// Description for users, as one sentence.
        message: String,
        /// Whether the same request may succeed later, at this node or another one.
        is_retryable: bool,
        /// For messages and outputs: sequence of the first one in the batch that was not accepted.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        sequence: Option<u64>,
        /// Additional facts, by name.
        #[serde(default)]
        facts: serde_json::Map<String, serde_json::Value>,
    },
}

/// Result of an accepted request.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[serde(tag = "outcome", rename_all = "snake_case")]
pub enum Done {
    /// The frame is in the log.
    Admitted {
        /// Position of the frame.
        position: u64,
        /// Timestamp of the frame, in ns since the Unix epoch.
        timestamp_ns: u64,
    },
    /// The session is open.
    Opened {
        /// Id of the session.
        session: u32,
        /// Epoch of the session.
        epoch: u32,
        /// Last sequence of the session in the log.
        last_sequence: u64,
        /// Whether the session existed before.
        is_resumed: bool,
        /// Position of the frame that opened it.
        position: u64,
    },
    /// The log already contains the request.
    AlreadyAdmitted {
        /// Last accepted sequence.
        last: u64,
    },
    /// Answer to the request `find_base`; `docs/reference/client-protocol.md` describes its fields.
    Whereabouts(serde_json::Map<String, serde_json::Value>),
    /// Answer to the request `lookup`; its fields depend on the topic.
    Found(serde_json::Map<String, serde_json::Value>),
    /// The heartbeat was accepted.
    Alive,
    /// Other replicas must send an equal output first.
    Voted {
        /// Number of replicas that have sent it so far.
        votes: u16,
        /// Required matching outputs.
        needed: u16,
    },
}
