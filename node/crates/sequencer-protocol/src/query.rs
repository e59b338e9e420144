//! Unsequenced queries, which are not in the log. The leader forwards them from a client to a replica, and returns the answer.
//!
//! ```text
//! all of them but `serve`:  0 see below, 16 bytes | 16 u16 schema id | 18 u16 schema version | 20 u32 payload bytes | 24 see below, 16 bytes | 40 the payload
//! query           0 u32 service | 4 u32 timeout in ms | 8 u64 at_least | 24 u8 whether latest | 25 fifteen zeros
//! query_answer    0 u64 id | 8 u64 position | 24 u64 applied | 32 u8 outcome | 33 seven zeros
//! query_wanted    0 u64 id | 8 u64 at_least | 24 u32 timeout in ms | 28 twelve zeros
//! query_answered  0 u64 position | 8 u64 version | 24 u32 replica | 28 twelve zeros
//! serve           0 u32 service | 4 u32 replica | 8 u64 version | 16 u8 whether it answers | 17 seven zeros
//! ```

use sequencer_wire::Position;
use sequencer_wire::bytes::{put, u16_at, u32_at, u64_at};

use crate::error::LinkError;
use crate::message::Kind;
use crate::message_decode::Reader;
use crate::message_encode::begin;

/// Maximum size of a query's payload, in bytes; the leader keeps queries in memory.
pub const QUERY_BYTES_MAX: usize = 64 << 10;
/// Maximum size of an answer's payload, in bytes.
pub const QUERY_ANSWER_BYTES_MAX: usize = 1 << 20;

const HEAD_BYTES: usize = 40;

/// Payload with its schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Content<'a> {
    /// Schema of the payload; 0 for none.
    pub schema_id: u16,
    /// Version of the schema.
    pub schema_version: u16,
    /// Payload; the protocol does not interpret it.
    pub payload: &'a [u8],
}

/// Query of a client to a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Query<'a> {
    /// Id of the service.
    pub service: u32,
    /// Timeout at the leader in ms, starting with the arrival of the query.
    pub timeout_ms: u32,
    /// The state must include the frame that contains this position.
    pub at_least: Position,
    /// Whether the state must also include everything that is committed when the query arrives, as confirmed by a majority.
    pub is_latest: bool,
    /// Schema and payload of the query.
    pub content: Content<'a>,
}

/// Offer of a replica to answer queries from now on, or the end of this offer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Serve {
    /// Id of the service.
    pub service: u32,
    /// Number of the replica.
    pub replica: u32,
    /// Version that the replica runs.
    pub version: u64,
    /// Whether the replica answers queries.
    pub is_open: bool,
    /// Port of the replica's metrics and reports; 0 for none. Earlier releases send 0, and ignore it.
    pub metrics_port: u16,
}

/// Result of a query at a replica; the numbers are those on the wire.
#[derive(Debug, Clone, Copy, PartialEq, Eq, strum::FromRepr, strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
#[repr(u8)]
pub enum QueryOutcome {
    /// The payload is the answer. Any other result has a sentence with the reason instead.
    Answered = 0,
    /// No state machine of the service answers this schema.
    UnknownQuery = 1,
    /// The query cannot be decoded.
    Undecodable = 2,
    /// The method that answers failed.
    QueryFailed = 3,
    /// The service has stopped at an input, on every replica.
    ServiceStopped = 4,
    /// The answer is too large.
    AnswerTooLarge = 5,
    /// Too many queries are waiting at this replica.
    ReplicaBusy = 6,
}

impl QueryOutcome {
    /// Returns whether the same query may be answered later.
    pub fn is_retryable(self) -> bool {
        matches!(self, Self::ServiceStopped | Self::ReplicaBusy)
    }
}

/// Answer of a replica to a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueryAnswer<'a> {
    /// Id that the leader gave the query.
    pub id: u64,
    /// A position inside the newest frame in the state.
    pub position: Position,
    /// The state includes everything before this position.
    pub applied: Position,
    /// Result of the query.
    pub outcome: QueryOutcome,
    /// The answer, or the sentence with the reason.
    pub content: Content<'a>,
}

/// Query that the leader forwards to a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueryWanted<'a> {
    /// Id of the query, which the answer repeats.
    pub id: u64,
    /// The replica must first apply the frame that contains this position.
    pub at_least: Position,
    /// Timeout in ms, after which the client no longer waits for the answer.
    pub timeout_ms: u32,
    /// Schema and payload of the query.
    pub content: Content<'a>,
}

/// Answer to a query, for the client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct QueryAnswered<'a> {
    /// A position inside the newest frame in the state. A later query with this position as `at_least` gets no answer from an older state.
    pub position: Position,
    /// Version of the replica.
    pub version: u64,
    /// Number of the replica.
    pub replica: u32,
    /// Schema and payload of the answer.
    pub content: Content<'a>,
}

fn begin_with(
    into: &mut Vec<u8>,
    kind: Kind,
    tag: u32,
    [first, second, third, fourth]: [u64; 4],
    content: &Content<'_>,
) {
    let at = begin(into, kind, tag, HEAD_BYTES + content.payload.len());
    put(into, at, first.to_le_bytes());
    put(into, at + 8, second.to_le_bytes());
    put(into, at + 16, content.schema_id.to_le_bytes());
    put(into, at + 18, content.schema_version.to_le_bytes());
    put(into, at + 20, (content.payload.len() as u32).to_le_bytes());
    put(into, at + 24, third.to_le_bytes());
    put(into, at + 32, fourth.to_le_bytes());
    into[at + HEAD_BYTES..at + HEAD_BYTES + content.payload.len()].copy_from_slice(content.payload);
}

/// Decodes schema and payload in a body.
fn content_of<'a>(body: &Reader<'a>, limit_bytes: usize) -> Result<Content<'a>, LinkError> {
    body.at_least(HEAD_BYTES)?;
    let bytes = body.bytes;
    let length = u32_at(bytes, 20) as usize;
    if length > limit_bytes {
        return Err(body.wrong("the size of the payload", length as u64));
    }
    body.exactly(HEAD_BYTES + length)?;
    Ok(Content {
        schema_id: u16_at(bytes, 16),
        schema_version: u16_at(bytes, 18),
        payload: &bytes[HEAD_BYTES..HEAD_BYTES + length],
    })
}

pub(crate) fn flag(body: &Reader<'_>, at: usize, field: &'static str) -> Result<bool, LinkError> {
    match body.bytes[at] {
        byte @ 0..=1 => Ok(byte == 1),
        byte => Err(body.wrong(field, u64::from(byte))),
    }
}

/// Combines two halves into a number of eight bytes.
fn halves(low: u32, high: u32) -> u64 {
    u64::from(low) | u64::from(high) << 32
}

impl<'a> Query<'a> {
    pub(crate) fn encode(&self, into: &mut Vec<u8>, tag: u32) {
        let first = halves(self.service, self.timeout_ms);
        let latest = u64::from(self.is_latest);
        begin_with(into, Kind::Query, tag, [first, self.at_least.0, latest, 0], &self.content);
    }

    pub(crate) fn decode(body: &Reader<'a>) -> Result<Self, LinkError> {
        let content = content_of(body, QUERY_BYTES_MAX)?;
        let bytes = body.bytes;
        Ok(Self {
            service: u32_at(bytes, 0),
            timeout_ms: u32_at(bytes, 4),
            at_least: Position(u64_at(bytes, 8)),
            is_latest: flag(body, 24, "the flag for the latest state")?,
            content,
        })
    }
}

impl Serve {
    pub(crate) fn encode(&self, into: &mut Vec<u8>, tag: u32) {
        let at = begin(into, Kind::Serve, tag, 24);
        put(into, at, self.service.to_le_bytes());
        put(into, at + 4, self.replica.to_le_bytes());
        put(into, at + 8, self.version.to_le_bytes());
        into[at + 16] = u8::from(self.is_open);
        put(into, at + 18, self.metrics_port.to_le_bytes());
    }

    pub(crate) fn decode(body: &Reader<'_>) -> Result<Self, LinkError> {
        body.exactly(24)?;
        let bytes = body.bytes;
        Ok(Self {
            service: u32_at(bytes, 0),
            replica: u32_at(bytes, 4),
            version: u64_at(bytes, 8),
            is_open: flag(body, 16, "the flag for an open service")?,
            metrics_port: u16_at(bytes, 18),
        })
    }
}

impl<'a> QueryAnswer<'a> {
    pub(crate) fn encode(&self, into: &mut Vec<u8>, tag: u32) {
        let outcome = self.outcome as u64;
        let numbers = [self.id, self.position.0, self.applied.0, outcome];
        begin_with(into, Kind::QueryAnswer, tag, numbers, &self.content);
    }

    pub(crate) fn decode(body: &Reader<'a>) -> Result<Self, LinkError> {
        let content = content_of(body, QUERY_ANSWER_BYTES_MAX)?;
        let bytes = body.bytes;
        let outcome = QueryOutcome::from_repr(bytes[32])
            .ok_or_else(|| body.wrong("the outcome of a query", u64::from(bytes[32])))?;
        if outcome != QueryOutcome::Answered && std::str::from_utf8(content.payload).is_err() {
            return Err(body.wrong("the text of a refusal", content.payload.len() as u64));
        }
        let (position, applied) = (Position(u64_at(bytes, 8)), Position(u64_at(bytes, 24)));
        Ok(Self { id: u64_at(bytes, 0), position, applied, outcome, content })
    }

    /// Returns the reason why there is no answer; empty if there is one.
    pub fn sentence(&self) -> &'a str {
        match self.outcome {
            QueryOutcome::Answered => "",
            _ => std::str::from_utf8(self.content.payload).unwrap_or_default(),
        }
    }
}

impl<'a> QueryWanted<'a> {
    pub(crate) fn encode(&self, into: &mut Vec<u8>, tag: u32) {
        let timeout = u64::from(self.timeout_ms);
        begin_with(into, Kind::QueryWanted, tag, [self.id, self.at_least.0, timeout, 0], &self.content);
    }

    pub(crate) fn decode(body: &Reader<'a>) -> Result<Self, LinkError> {
        let content = content_of(body, QUERY_BYTES_MAX)?;
        let bytes = body.bytes;
        Ok(Self {
            id: u64_at(bytes, 0),
            at_least: Position(u64_at(bytes, 8)),
            timeout_ms: u32_at(bytes, 24),
            content,
        })
    }
}

impl<'a> QueryAnswered<'a> {
    pub(crate) fn encode(&self, into: &mut Vec<u8>, tag: u32) {
        let replica = u64::from(self.replica);
        let numbers = [self.position.0, self.version, replica, 0];
        begin_with(into, Kind::QueryAnswered, tag, numbers, &self.content);
    }

    pub(crate) fn decode(body: &Reader<'a>) -> Result<Self, LinkError> {
        let content = content_of(body, QUERY_ANSWER_BYTES_MAX)?;
        let bytes = body.bytes;
        Ok(Self {
            position: Position(u64_at(bytes, 0)),
            version: u64_at(bytes, 8),
            replica: u32_at(bytes, 24),
            content,
        })
    }
}
