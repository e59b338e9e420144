//! A copy of the committed log. Lagging subscribers read from it, because the thread that reads segments for a real node needs real files. Tests also read
//! the part that the node has trimmed.

use sequencer_storage::ReadError;
use sequencer_wire::{Frames, Position, Term};

/// See the module's description.
#[derive(Default)]
pub(crate) struct History {
    /// Committed frames from `first` on.
    pub(crate) bytes: Vec<u8>,
    /// Position at which the log began when the node got its disk.
    pub(crate) first: u64,
    /// Term of the frame before `first`.
    pub(crate) term_before: u64,
    /// Position at which the node's own log begins.
    pub(crate) start: u64,
}

impl History {
    /// Position of the next frame.
    pub(crate) fn end(&self) -> Position {
        Position(self.first + self.bytes.len() as u64)
    }

    /// Frames between two positions, as far as the copy has them.
    pub(crate) fn between(&self, from: Position, to: Position) -> &[u8] {
        let offset = |at: Position| at.min(self.end()).0.saturating_sub(self.first) as usize;
        self.bytes.get(offset(from)..offset(to)).unwrap_or_default()
    }

    /// Reads as `LogReader::read` does. Frames that were committed in the current turn are still missing; the node asks for them again.
    pub(crate) fn read(
        &self,
        from: Position,
        to: Position,
        previous: Term,
        limit_bytes: usize,
        into: &mut Vec<u8>,
    ) -> Result<usize, ReadError> {
        if from.0 < self.start {
            let first = Some(Position(self.start));
            return Err(ReadError::BelowStart { directory: "memory".to_owned(), first, from });
        }
        let mut taken = 0;
        for frame in Frames::new(self.between(from, to), from, previous) {
            // Only the first frame can be invalid, if no frame begins at `from`.
            let damaged = |source| ReadError::Damaged { file: "memory".to_owned(), at: from, source };
            let bytes = frame.map_err(damaged)?.bytes;
            if taken > 0 && taken + bytes.len() > limit_bytes {
                break;
            }
            into.extend_from_slice(bytes);
            taken += bytes.len();
        }
        Ok(taken)
    }
}
