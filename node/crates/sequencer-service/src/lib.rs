//! State machines in Rust, for services that need the lowest latency.
//!
//! A [`StateMachine`] handles each message of the log and emits outputs through a [`Context`]. A [`Kernel`] runs it over the log, by the same rules as
//! `sequencer.state_machine` for state machines in Python. The engine never reads a clock, a file or a socket. With the feature `python`,
//! [`host!`](crate::host) turns a state machine into a class that `sequencer service` runs; see `docs/guides/native-state-machines.md`.

#![forbid(unsafe_code)]

mod context;
mod echo;
mod engine;
mod epochs;
mod failure;
mod frame_header;
mod ids;
mod kernel;
mod lookahead;
mod machine;
mod meter;
mod native;
mod notice;
mod outbox;
mod program;
#[cfg(feature = "python")]
pub mod python;
mod random;
mod replica_state;
mod snapshot;
mod timers;

pub use context::{Context, Moment, Source};
pub use echo::{ECHO_ANSWER, ECHO_COUNT, ECHO_COUNTED, ECHO_MESSAGE, Echo};
pub use engine::{Change, Copying, Engine, Halt, InputCounts, KernelSettings, Place, Side, Unfit};
pub use epochs::{Awaited, Epoch};
pub use failure::{BadInput, BadInputPolicy, BadInputReason, Failure, Poison, Rejection, Undecodable};
pub use frame_header::Head;
pub use ids::Ids;
pub use kernel::{ApplyError, Continued, Export, Kernel, StateFacts, TransferError, Unanswered};
pub use lookahead::{Lookahead, Replaced, ordinary_prefix};
pub use machine::{BadState, Handled, Invariant, Message, Schema, StateMachine};
pub use meter::{Gauge, Reading, Work};
pub use native::{Fault, Native};
pub use outbox::{Outbox, OutputBatch};
pub use program::{Program, Stop, Trouble};
pub use random::Random;
pub use replica_state::{DifferingOutputs, Divergence, Progress};
pub use sequencer_wire::{Rules, ServiceStart};
pub use snapshot::SnapshotError;
pub use timers::{NEVER_NS, Timer, Timers};
