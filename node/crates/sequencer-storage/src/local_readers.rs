//! Readers on a node's host follow the log in its files, so that the node copies no frames for them.
//!
//! 1. The node keeps the start and the readable end of its log in shared memory, and signals each new end on one eventfd for all readers ([`SharedLog`]).
//! 2. A reader gets both descriptors from a Unix socket of the node ([`TailRequest`]). It can write to neither.
//! 3. The reader copies frames out of the segments, and then verifies the copy ([`Tail`]). It holds no lease, so it never delays a trim.
//!
//! Invariant: a reader gets only committed frames, in order and without a gap.
//!
//! - Truncation changes only bytes after the readable end.
//! - A reused segment contains frames of other positions, whose checksums fail here.
//! - An installed snapshot moves the end past frames that were never committed. They still verify in a removed segment that the reader has open. So the node
//!   stores the start before the end, and the reader loads the end before the start, and stops if it is below the start.
//! - A restarted node has new memory, so the end that its old readers see never moves again.

#[cfg(not(target_os = "linux"))]
mod absent;
#[cfg(target_os = "linux")]
mod page;
#[cfg(target_os = "linux")]
mod shared_log;
#[cfg(target_os = "linux")]
mod tail;

#[cfg(not(target_os = "linux"))]
pub use absent::{SharedLog, Tail, TailRequest};
#[cfg(target_os = "linux")]
pub use {
    shared_log::SharedLog,
    tail::{Tail, TailRequest},
};

/// Name of the socket in a node's data directory, for readers in other network namespaces.
pub const SOCKET_FILE: &str = "readers";

/// Name of the abstract socket of the node with this token.
#[cfg(target_os = "linux")]
fn socket_name(token: u64) -> String {
    format!("sequencer/log/{token:016x}")
}
