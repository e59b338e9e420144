//! The rows of a state machine's table: an ordered map from bytes to bytes, whose clone costs nothing.
//!
//! Invariant: nothing that a caller can observe depends on where pages begin, or on whether they are packed. Equal rows give equal digests and equal saved bytes, however they were
//! written.

mod builder;
mod changes;
mod heads;
pub mod key;
mod packing;
mod page;
mod rows;
mod saved;
mod tree;

pub use builder::Builder;
pub use rows::{Digest, Rows, Scan};
pub use saved::{Damage, Loader, Saver};
