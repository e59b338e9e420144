//! Refusals of queries.

use sequencer_core::Refusal;
use sequencer_protocol::{QueryOutcome, Reply, Tell, encode_tell};
use sequencer_wire::{NodeId, Position};
use serde_json::{Map, Value};
use thiserror::Error;

/// Reason why a query was not answered. The query has changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, Error, serde::Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum QueryRefusal {
    /// This node does not lead; the client looks for the leader by itself.
    #[error("this node is not the leader; known leader: {}", sequencer_core::OrNone(*leader))]
    NotLeader { leader: Option<NodeId> },
    /// Too many queries are waiting.
    #[error("{limit} queries are pending, which is the maximum; try again shortly")]
    TooManyQueries { limit: usize },
    /// The waiting queries take too much memory.
    #[error(
        "pending queries and their answers use {limit_bytes} bytes of memory, which is the maximum; try again shortly"
    )]
    NoRoom { limit_bytes: usize },
    /// No suitable replica is connected.
    #[error(
        "no replica of service {service} with version {version} is connected to the leader, or all of them have diverged; start one, or try again"
    )]
    NoReplica { service: u32, version: u64 },
    /// The service is only announced.
    #[error("service {service} is announced, but no replica of it has started; start one, or try again")]
    NotStarted { service: u32 },
    /// The query has timed out.
    #[error(
        "none of the {asked} queried replicas of service {service} has applied position {at_least} and answered in time; \
         use a longer timeout, or check how far the service lags behind"
    )]
    TimedOut { service: u32, at_least: Position, asked: usize },
    /// The client does not read its messages.
    #[error(
        "the client has not read its previous messages, so the answer was dropped; read them, and repeat the query"
    )]
    ClientLags,
    /// Refusal of the replica.
    #[error("{message}")]
    ByReplica {
        #[serde(skip)]
        outcome: QueryOutcome,
        #[serde(skip)]
        message: String,
    },
    /// Refusal of the core.
    #[error("{0}")]
    Core(#[serde(skip)] Refusal),
}

impl From<Refusal> for QueryRefusal {
    fn from(refusal: Refusal) -> Self {
        match refusal {
            Refusal::NotLeader { leader } => Self::NotLeader { leader },
            other => Self::Core(other),
        }
    }
}

impl QueryRefusal {
    fn kind(&self) -> &'static str {
        match self {
            Self::NotLeader { .. } => "not_leader",
            Self::TooManyQueries { .. } | Self::NoRoom { .. } => "too_many_queries",
            Self::NoReplica { .. } | Self::NotStarted { .. } => "no_replica",
            Self::TimedOut { .. } => "query_timed_out",
            Self::ClientLags => "client_lags",
            Self::ByReplica { outcome, .. } => outcome.into(),
            Self::Core(refusal) => refusal.kind(),
        }
    }

    fn is_retryable(&self) -> bool {
        match self {
            Self::ByReplica { outcome, .. } => outcome.is_retryable(),
            Self::Core(refusal) => refusal.is_retryable(),
            _ => true,
        }
    }

    /// Appends the refusal as a reply.
    pub(crate) fn encode(&self, into: &mut Vec<u8>, tag: u32) {
        let facts = match serde_json::to_value(self) {
            // {"no_replica": {"service": 1, ...}}; a refusal without fields is a string.
            Ok(Value::Object(named)) => match named.into_iter().next() {
                Some((_, Value::Object(fields))) => fields,
                _ => Map::new(),
            },
            _ => Map::new(),
        };
        let reply = Reply::Refused {
            refusal: self.kind().to_owned(),
            message: self.to_string(),
            is_retryable: self.is_retryable(),
            sequence: None,
            facts,
        };
        let json = serde_json::to_vec(&reply).expect("a reply can always be encoded as JSON");
        encode_tell(into, tag, &Tell::Answer { json: &json });
    }
}
