//! Administrative commands of clients, with their identities, until the surrounding process has logged them.

use std::sync::{Arc, Mutex, PoisonError};

use sequencer_core::{Outcome, Refusal};
use sequencer_protocol::Command;
use sequencer_wire::{Body, FrameKind, Named, Record};
use serde_json::{Value, json};

/// Largest number of waiting entries. Refused commands get only half of the places, so that they cannot hide accepted ones.
const ENTRIES_MAX: usize = 4096;

/// See the module's description. The reader holds the lock only to swap the list.
#[derive(Clone, Default)]
pub(crate) struct Audit(Arc<Mutex<Waiting>>);

#[derive(Default)]
struct Waiting {
    entries: Vec<Value>,
    dropped: u64,
}

impl Audit {
    pub(crate) fn note(&self, identity: &str, command: &Command<'_>, result: &Result<Outcome, Refusal>) {
        let Ok(kind) = FrameKind::try_from(command.kind) else { return };
        let is_typed = kind == FrameKind::ClusterVersion;
        let record = Record::of(&Body::ClusterVersion(command.body), command.epoch, 0).filter(|_| is_typed);
        let is_routine = kind == FrameKind::Progress
            || matches!(
                record,
                Some(
                    Record::ExportWanted(_)
                        | Record::ExportPart(_)
                        | Record::Exported(_)
                        | Record::Stored(_)
                        | Record::ReaderCursor(_)
                        | Record::Declared(_)
                        | Record::Build(_)
                )
            );
        let (outcome, position, limit) = match result {
            Ok(Outcome::Admitted { at, .. }) if !is_routine => ("admitted", Some(at), ENTRIES_MAX),
            Err(refusal @ (Refusal::NotPermitted { .. } | Refusal::ReservedKind { .. })) => {
                (refusal.kind(), None, ENTRIES_MAX / 2)
            }
            _ => return,
        };
        let mut waiting = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if waiting.entries.len() < limit {
            let action = record.map_or_else(|| format!("{kind:?}"), |record| record.variant().name.into());
            let source = command.source_id;
            waiting.entries.push(json!({"identity": identity, "action": action, "source": source, "outcome": outcome, "position": position}));
        } else {
            waiting.dropped += 1;
        }
    }

    /// Returns the waiting entries as a JSON array.
    pub(crate) fn take(&self) -> Vec<u8> {
        let Waiting { mut entries, dropped } =
            std::mem::take(&mut *self.0.lock().unwrap_or_else(PoisonError::into_inner));
        entries.extend((dropped > 0).then(|| json!({"dropped": dropped})));
        Value::from(entries).to_string().into_bytes()
    }
}
