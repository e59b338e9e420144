//! Client library of a cluster: a session publishes each record once and in order, a subscription reads the committed log, and a replica sends its outputs.
//! The client restores lost connections by itself. `Engine` and the modules below it decide from values and the given time alone; sockets, the clock and
//! randomness are behind [`System`]. The bytes on the wire belong to `sequencer-protocol`, the rules of admission to `sequencer-core`.

#![forbid(unsafe_code)]

mod acknowledgement;
mod calls;
mod chain;
mod client;
mod commands;
mod connection;
mod connection_state;
mod engine;
mod environment;
mod error;
mod event;
mod local_log;
mod node_messages;
mod outputs;
mod queries;
mod query_offers;
mod refusals;
mod router;
mod send_window;
mod session;
mod session_opening;
mod settings;
mod subscription;
#[cfg(test)]
mod tests;

pub use calls::{CallEnd, Expected};
pub use chain::{CHAIN_OUTPUTS_MAX, ChainEnd, ChainStop, Link, THROUGH_MAX};
pub use client::Client;
pub use environment::{Os, System};
pub use error::{ClientError, Disconnect};
pub use event::{Event, Purpose, Refusal};
pub use local_log::LocalLog;
pub use settings::{OutputSettings, SESSION_WINDOW_BYTES_MAX, SessionSettings, Settings, SubscribeAt};

pub use mio::Waker;
pub use sequencer_sockets::Certificates;

// Types of the protocol that callers need.
pub use sequencer_protocol::{
    Command, Content, Done, EndReason, FILTER_SCHEMAS_MAX, Filter, Leader, Positions, QUERY_ANSWER_BYTES_MAX,
    Query, QueryAnswer, QueryAnswered, QueryOutcome, QueryWanted, Record, Reply, Role, split_record,
};
