//! Events that a client reports to its caller.

use sequencer_protocol::{Content, EndReason, Leader, Positions, QueryAnswered, QueryWanted, Reply};
use sequencer_wire::{Frame, NodeId, Position, Term};
use serde_json::{Map, Value};

use crate::calls::CallEnd;
use crate::error::Disconnect;

/// Purpose of one of a client's two connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// To the leader: session, commands, outputs and queries, and the subscription if it was requested there.
    Leader,
    /// To any node: the subscription.
    Reader,
}

/// Refusal of a request by the cluster.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Refusal<'a> {
    /// Snake-case name, as in `docs/reference`.
    pub kind: &'a str,
    /// One sentence for people.
    pub message: &'a str,
    /// Whether the same request may succeed later.
    pub is_retryable: bool,
    /// Details by name.
    pub facts: &'a Map<String, Value>,
}

/// Event of a client; borrows from the received message.
///
/// Records have a *number*, counted from 1 in the order of [`crate::Client::publish`] over the whole life of the client. No number is used twice. The
/// sequence in the log differs from the number: it depends on earlier messages of the session, and arrives with the acknowledgement. Each number is reported
/// exactly once, in order: by `Admitted`, `Refused`, `OpenRefused`, `SessionLost` or `Fenced`.
#[derive(Debug)]
pub enum Event<'a> {
    /// A connection is open.
    Connected {
        /// Purpose of the connection.
        purpose: Purpose,
        /// Node at the other end.
        node: NodeId,
        /// Address of the node.
        address: &'a str,
    },
    /// A connection ended, or could not be established.
    Disconnected {
        /// Purpose of the connection.
        purpose: Purpose,
        /// Address of the node.
        address: &'a str,
        /// Reason.
        why: &'a Disconnect,
    },
    /// A node announces the leader.
    Leader {
        /// Purpose of the connection.
        purpose: Purpose,
        /// The announcement.
        leader: Leader<'a>,
    },
    /// The session is open: for the first time, or again after a change of leader. The client resends unacknowledged records by itself.
    Opened {
        /// Id of the session.
        session: u32,
        /// Epoch of the session.
        epoch: u32,
        /// Last sequence of the session in the log.
        last_sequence: u64,
        /// Whether the session existed before.
        is_resumed: bool,
    },
    /// Records are committed.
    Admitted {
        /// Number of the first record.
        first: u64,
        /// Sequence of the first record in the session; those of the others follow.
        sequence: u64,
        /// Position of each record; 0 where it is no longer known.
        positions: Positions<'a>,
    },
    /// A record was refused permanently. Neither this record nor any record published after it is in the log, now or later. The session continues.
    Refused {
        /// Number of the refused record.
        first: u64,
        /// Number of dropped records, including the refused one; 0 if the closing of the session was refused.
        count: u64,
        /// Why the first record was refused; the others would have left a gap.
        refusal: Refusal<'a>,
    },
    /// The first opening of the session was refused. None of the published records is in the log.
    OpenRefused {
        /// Number of the first dropped record.
        first: u64,
        /// Number of dropped records.
        count: u64,
        /// Reason.
        refusal: Refusal<'a>,
    },
    /// The session is gone permanently. These records may or may not be in the log. Do not publish them as new records unless you know that they are not.
    SessionLost {
        /// Id of the session.
        session: u32,
        /// Number of the first record whose outcome is unknown.
        first: u64,
        /// Number of these records.
        count: u64,
        /// Reason.
        refusal: Refusal<'a>,
    },
    /// Another process has opened the session's name. This process must stop. Its last records may or may not be in the log.
    Fenced {
        /// Id of the session.
        session: u32,
        /// Last epoch of this process.
        epoch: u32,
        /// Number of the first record whose outcome is unknown.
        first: u64,
        /// Number of these records.
        count: u64,
    },
    /// An output that a call has caused, with an accepted schema or without a schema.
    CallAnswered {
        /// Number that [`crate::Client::call`] returned.
        number: u64,
        /// Position of the call's message.
        position: Position,
        /// Service that has sent the output.
        service: u32,
        /// Frame that the output answers: the message, or an output of its chain.
        cause: Position,
        /// The output.
        content: Content<'a>,
        /// Whether it ends the call.
        is_last: bool,
    },
    /// A call has ended without its final answer.
    CallEnded {
        /// Number that [`crate::Client::call`] returned.
        number: u64,
        /// Position of the call's message, if it is known.
        position: Option<Position>,
        /// Reason.
        why: CallEnd,
    },
    /// A leader accepts outputs: send all outputs that you have not read in the log, oldest first. The event follows each time a leader is found, and again
    /// for the same leader when it may have lost earlier outputs.
    OutputsWanted {
        /// Term of the leader.
        term: Term,
    },
    /// An output was refused, and with it all outputs behind it. The client accepts no outputs until [`crate::Client::rewind_outputs`] is called.
    OutputsRefused {
        /// Output sequence in the epoch.
        k: u64,
        /// Reason.
        refusal: Refusal<'a>,
    },
    /// The answer to a query.
    QueryAnswered {
        /// Tag that [`crate::Client::ask`] returned.
        tag: u32,
        /// The answer, with the position of the state it describes.
        answered: QueryAnswered<'a>,
    },
    /// A query will not be answered: it is invalid, or no answer was possible in time.
    QueryRefused {
        /// Tag that [`crate::Client::ask`] returned.
        tag: u32,
        /// Reason.
        refusal: Refusal<'a>,
    },
    /// A query timed out.
    QueryTimedOut {
        /// Tag that [`crate::Client::ask`] returned.
        tag: u32,
        /// Reason of the last refusal, if there was one.
        why: Option<Refusal<'a>>,
    },
    /// A leader sends a query to the replica whose outputs are open; reply with [`crate::Client::answer_query`].
    QueryWanted {
        /// The query, and the least position of the state that may answer it.
        wanted: QueryWanted<'a>,
    },
    /// The session is closed, as the caller requested.
    SessionClosed {
        /// Id of the session.
        session: u32,
    },
    /// The reply to a command.
    Answer {
        /// Tag that [`crate::Client::command`] returned.
        tag: u32,
        /// Result of the command.
        reply: &'a Reply,
    },
    /// The connection ended before the reply to a command. The command may or may not be in the log.
    AnswerLost {
        /// Tag that [`crate::Client::command`] returned.
        tag: u32,
    },
    /// Complete committed frames, verified unless the subscription does without. Each event begins where the last one ended. It may hold no frames, and only
    /// report a new commit position.
    Frames {
        /// Position of the first frame.
        from: Position,
        /// Term of the frame before it.
        previous: Term,
        /// Commit position, as far as the node knows.
        commit: Position,
        /// The frames; `sequencer_wire::Frames` iterates over them.
        frames: &'a [u8],
    },
    /// A committed frame that matches the filter of the subscription. Each one is reported once, in the order of the log.
    Selected {
        /// The verified frame.
        frame: Frame<'a>,
        /// Position of the session's message at the start of the frame's chain of causes; for a filter of schemas, that of the frame. If a node of release
        /// 0.2.0 hides the messages from the identity, all outputs that it may read match, and this is their cause.
        origin: Position,
        /// Commit position, as far as the node knows.
        commit: Position,
    },
    /// For [`crate::Filter::SessionEarly`]: an output that the leader has admitted, and whose cause is committed. It is no frame. [`Event::Selected`] follows
    /// when it is committed; if the leader fails first, a replica sends it again, and the event may be repeated.
    Early {
        /// Service that answers.
        service: u32,
        /// Position of the frame that it answers.
        cause: Position,
        /// As in [`Event::Selected`].
        origin: Position,
        /// Schema and payload.
        content: Content<'a>,
    },
    /// For the filter of a session: the service has no further outputs with a cause before this position.
    Passed {
        /// Id of the service.
        service: u32,
        /// The position; it increases with each event of the service.
        before: Position,
    },
    /// A filtered subscription has reported all matching frames before a position. While the log grows, this follows at least once a second.
    Reached {
        /// The position.
        position: Position,
        /// Term of the frame before it.
        previous: Term,
        /// Commit position, as far as the node knows.
        commit: Position,
    },
    /// Complete frames that may never be committed; only for a replica that has called [`crate::Client::report_steady`]. The subscription still delivers
    /// those that are committed.
    Uncommitted {
        /// Position of the first frame.
        from: Position,
        /// Term of the leader, and of all these frames.
        term: Term,
        /// The frames.
        frames: &'a [u8],
    },
    /// The subscription has ended permanently.
    SubscriptionEnded {
        /// Reason.
        reason: EndReason,
        /// First position of the log, the end of the committed log, or the end of the log that was restored.
        position: Position,
    },
}
