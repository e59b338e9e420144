//! Frames with any payload and no effect, with which tests, benchmarks and the simulator fill a log. No request of a client leads here: typed records, which
//! have the same kind of frame, are checked in `admission`.

use sequencer_wire::{FrameKind, Position, Term};

use crate::admission::Head;
use crate::core::Core;
use crate::event::Now;
use crate::refusal::Refusal;

/// A frame to append as it is.
#[derive(Debug, Clone, Copy)]
pub struct Proposal<'a> {
    /// Kind of the frame; only [`FrameKind::ClusterVersion`] is accepted.
    pub kind: FrameKind,
    /// Id of the source.
    pub source_id: u32,
    /// Sequence number at the source.
    pub source_sequence: u64,
    /// Position of the frame that caused it; 0 if none.
    pub cause: Position,
    /// Schema of the payload.
    pub schema_id: u16,
    /// Version of that schema.
    pub schema_version: u16,
    /// Opaque bytes.
    pub payload: &'a [u8],
}

/// Position of an admitted frame. The frame is committed once the commit position reaches `end` while this node still leads in `term`. Until then it may be
/// truncated, and must not be acknowledged to clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Admitted {
    /// Term in which the frame was admitted.
    pub term: Term,
    /// Position of its frame.
    pub at: Position,
    /// End of its frame.
    pub end: Position,
    /// Timestamp of the frame, in ns since the Unix epoch.
    pub timestamp_ns: u64,
}

impl Core {
    /// Appends one frame to the leader's log. The frame leaves the node with the next [`crate::Event::Flush`].
    ///
    /// # Errors
    /// [`Refusal`]; nothing has changed.
    pub fn propose(&mut self, proposal: &Proposal<'_>, now: Now) -> Result<Admitted, Refusal> {
        self.check_leading()?;
        if proposal.kind != FrameKind::ClusterVersion {
            return Err(Refusal::ReservedKind { kind: proposal.kind });
        }
        self.check_room(proposal.payload.len(), true)?;
        let head = Head {
            kind: proposal.kind,
            source_id: proposal.source_id,
            sequence: proposal.source_sequence,
            epoch: 0,
            cause: proposal.cause,
            schema_id: proposal.schema_id,
            schema_version: proposal.schema_version,
        };
        let (at, timestamp_ns) = self.append(&head, proposal.payload, now);
        Ok(Admitted { term: self.term, at, end: self.log.end(), timestamp_ns })
    }
}
