//! Consensus on one log of bytes, and the rules for what may enter it, without any I/O: elections, replication, commit, leadership transfer, membership;
//! sessions, outputs, epochs, roles, retention.
//!
//! This crate holds decisions. [`Core::step`] takes an event and the time and returns ordered [`Effects`]; the same events in the same order always give the
//! same effects. Sockets, files, threads, clocks and global randomness do not belong here: they live in `sequencer-runtime` and `sequencer-storage`. The core
//! does not interpret payloads.
//!
//! Reading order: `docs/internals/consensus.md`, then [`Event`], [`Effect`], `election`, `voting`, `follower`, `leader`, `claim`;
//! `docs/internals/exactly-once.md`, then [`Request`], [`Answer`], [`Ledger`], `admission`, `leadership`, `membership`, `snapshot_install`.

mod admission;
mod archived_state;
mod bytes;
mod claim;
mod config;
mod control_frames;
mod core;
mod effect;
mod election;
mod event;
mod fence;
mod follower;
mod leader;
mod leadership;
mod ledger;
mod log_buffer;
mod log_clock;
mod membership;
mod peer;
mod random;
mod refusal;
mod reply;
mod request;
mod snapshot_install;
mod state;
mod status;
mod transfer;
mod versions;
mod voting;

pub use crate::admission::ReplicaBuild;
pub use crate::claim::ClaimMismatch;
pub use crate::config::{Config, ConfigError, VOTERS_MAX};
pub use crate::control_frames::{Admitted, Proposal};
pub use crate::core::Core;
pub use crate::effect::{Effect, Effects, FrameSource, Outgoing};
pub use crate::event::{Event, Now};
pub use crate::fence::SILENCE_NS;
pub use crate::ledger::{
    Base, GROUP_SESSIONS_MAX, Group, HISTORY_MAX, Holder, Ledger, ObjectionEntry, PINS_MAX, PendingSwitch,
    Pin, Restore, Retention, SCHEMA_ID_MAX, STORES_MAX, SWITCHES_MAX, ServiceProgress, ServiceState,
    SnapshotError, StoreHold, Switch, SwitchEntry, SwitchOutcome, Versions, WINDOW, Withdrawn,
};
pub use crate::ledger::{BuildEntry, CataloguePage, READER_SKIPS_MAX, READERS_MAX, ReaderEntry};
pub use crate::ledger::{Expected, Fence};
pub use crate::log_buffer::{LogBuffer, Slices};
pub use crate::log_clock::{CLOCK_SKEW_NS_MAX, LogClock};
pub use crate::membership::PeerRefusal;
pub use crate::refusal::{OrNone, Refusal};
pub use crate::reply::{Answer, Outcome, Telling};
pub use crate::request::{MemberChange, Message, Open, Output, OutputEnd, Progress, Request};
pub use crate::state::{ReplayError, Restored, Snapshot};
pub use crate::status::{Counters, Role, Status};
pub use crate::transfer::TransferError;
pub use crate::versions::Checkpoint;
pub use sequencer_wire::{Claim, HardState};
