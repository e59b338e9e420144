//! A real node and real clients in one thread, on a disk and a network in memory, with a clock that the caller advances. Python tests run replicas, the
//! archiver and administration on it.
//!
//! What belongs here: the surroundings of one voter. What does not: elections, and faults of networks and disks, which belong to `sequencer-sim`.

mod history;
mod network;
mod node;

pub use crate::network::{MemoryStream, MemorySystem};
pub use crate::node::{ADDRESS, MemoryNode};
