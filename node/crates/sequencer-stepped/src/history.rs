//! A copy of the committed log. Lagging subscribers read from it, because the thread that reads segments for a real node needs real files. Tests also read
//! the part that the node has trimmed.

use sequencer_storage::ReadError;
use sequencer_wire::{Frames, Position, Term};

/// See the module's description.
#[derive(Default)]
pub(crate) struct History {
    /// Committed frames from position 0 on.
    pub(crate) bytes: Vec<u8>,
    /// Position at which the node's own log begins.
    pub(crate) start: u64,
}

impl History {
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
        let end = self.bytes.len().min(to.0 as usize);
        let mut taken = 0;
        for frame in Frames::new(self.bytes.get(from.0 as usize..end).unwrap_or_default(), from, previous) {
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
