//! State of the core outside of a cluster: it follows an archived log, and becomes the beginning of another cluster.
//!
//! A restored cluster continues the ledger of its ancestor, with members, pins and positions of its own. **Invariant: no position of the restored log is one
//! that the ancestor may have used.** So a position, and everything derived from one, such as the ids that services assign, never gets a second meaning, even
//! if the ancestor has acknowledged messages that the archive lacks.

use sequencer_wire::{Frames, LogEnd, Position, RestoreMode, RestoreRecord, Text};

use crate::ledger::encode_snapshot;
use crate::state::{ReplayError, Snapshot};

/// Distance between the archived log of a cluster and the start of a restored one is one to two of these: 2 TiB. No cluster has that much log that is not
/// archived. Ids of services stay below 2^63 for about two thousand restores, one after another.
const RESTORE_STEP_BYTES: u64 = 1 << 41;

impl Snapshot {
    /// Applies whole frames that begin at the end of this state, up to the last one that is not newer than `until_ns`. Returns whether all were applied.
    ///
    /// # Errors
    /// [`ReplayError`]; the frames before the one named are applied.
    pub fn follow(&mut self, frames: &[u8], until_ns: u64) -> Result<bool, ReplayError> {
        // Archived frames are committed, so applying them needs no journal.
        self.ledger.note_committed(self.end.position.advanced(frames.len() as u64));
        for frame in Frames::new(frames, self.end.position, self.end.term) {
            let frame = frame?;
            if frame.fields.timestamp_ns > until_ns {
                return Ok(false);
            }
            self.ledger.apply(&frame).map_err(|error| ReplayError::Body { at: frame.at, error })?;
            self.terms.record(&frame);
            self.last_timestamp_ns = self.last_timestamp_ns.max(frame.fields.timestamp_ns);
            self.end = LogEnd { term: frame.term, position: frame.end() };
        }
        Ok(true)
    }

    /// Encodes the state, so that [`Snapshot::decode`] returns it.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.ledger.encoded_bytes());
        encode_snapshot(&self.ledger, self.end, self.last_timestamp_ns, &self.terms, &mut bytes);
        bytes
    }

    /// First position of a cluster that is restored from a log whose newest known position is `newest`.
    pub fn restored_start(newest: Position) -> Position {
        Position((newest.0 / RESTORE_STEP_BYTES + 2) * RESTORE_STEP_BYTES)
    }

    /// Turns the state into the beginning of another cluster, whose log starts at `start`.
    ///
    /// Sessions, services, schemas and role groups continue, so repeats are recognized. The founders of the new cluster replace the members. Readers of the old
    /// log have no pins in the new one. In a copy, no gateway becomes active: the gateways of the ancestor may still act on the same outside world.
    ///
    /// From cluster version 4 on, the first leader writes `ancestor` and `mode` into the log. So a state that only follows that log needs no ancestor.
    #[must_use]
    pub fn restored_at(mut self, start: Position, mode: RestoreMode, ancestor: Option<&str>) -> Self {
        let position = self.end.position;
        let origin = ancestor.map(|name| RestoreRecord { position, start, mode, ancestor: Text(name) });
        self.ledger.begin_cluster(start, mode != RestoreMode::Replacement, origin.as_ref());
        self.end.position = start;
        self
    }
}
