//! Measures a recorded log in one pass: rates and round trips over time, the slowest chains of causes, and the periods in which inputs waited.
//!
//! Invariant: memory does not depend on the length of the log. Each structure has its bound beside it. This crate reads no file and writes no sentence; the
//! Python package `sequencer.analysis` does both.

mod answers;
mod causes;
mod chains;
mod scan;
mod timeline;
mod waits;

pub use scan::{Measured, Scan};

const SECOND_NS: u64 = 1_000_000_000;
