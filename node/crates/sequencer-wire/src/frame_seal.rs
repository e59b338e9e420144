//! Checksum of a frame, seeded with its position and term.
//!
//! Invariant: a frame passes verification only at its original position, in its original term. So old bytes in reused space, or bytes copied to a wrong
//! position, never pass as frames of the log. A new-term frame names its own term, and still passes at its old position; there, the chain of terms reveals
//! it.

use crate::frame::COVERED_FROM;
use crate::mutations::{self, Bug};
use crate::{Position, Term, crc};

/// Computes the CRC32C of the 24-byte seed `position | term | length`, followed by the covered bytes of the frame.
///
/// `frame` is the whole frame with padding; `length` is its length without padding.
#[inline]
pub(crate) fn checksum(at: Position, term: Term, length: usize, frame: &[u8]) -> u32 {
    let (at, term) = if mutations::is_active(Bug::GhostFrames) { (0, 0) } else { (at.0, term.0) };
    crc::append_seeded(0, [at, term, length as u64], &frame[COVERED_FROM..])
}
