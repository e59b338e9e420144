//! Admission rules for typed records.
//!
//! Invariant: the log contains a record only behind the finalization of the version that the record needs. So every member that stores the record knows its
//! type. Other readers may be older, and skip it.

use sequencer_wire::{Body, FrameKind, Record, RecordEnvelope};

use super::{Head, Ruling};
use crate::core::Core;
use crate::event::Now;
use crate::refusal::Refusal;

impl Core {
    /// Admits a record in its envelope, if the cluster has the version that it needs, and this leader knows its type.
    pub(super) fn admit_record(&mut self, service: u32, payload: &[u8], now: Now) -> Ruling {
        let envelope = RecordEnvelope::decode(payload)?;
        let current = self.ledger.version();
        if envelope.needs > current.0.into() {
            return Err(Refusal::NotFinalized { needs: envelope.needs, current });
        }
        envelope.open::<Record<'_>>()?;
        if service != 0 {
            self.known_service(service)?;
        }
        let head = Head::of(FrameKind::ClusterVersion, service);
        self.append_encoded(&head, &Body::ClusterVersion(payload), payload, false, now)
    }
}
