//! Schemas: owner, newest version and newest output of each.

use sequencer_wire::{Position, SchemaOwner};

/// Highest schema id; the table is an array.
pub const SCHEMA_ID_MAX: u16 = 4095;

/// Owner and newest version of a schema; `None` if it is not registered.
pub(crate) type SchemaEntry = Option<(SchemaOwner, u16)>;

/// Sender and cause of the newest output of a schema since cluster version 4. It outlasts a change of the owner. Service 0 means that there is none.
pub(crate) type Answered = (u32, Position);

/// Entries by id, up to the highest registered id.
#[derive(Debug, Clone, Default)]
pub(crate) struct Schemas {
    entries: Vec<SchemaEntry>,
    answered: Vec<Answered>,
}

impl Schemas {
    #[inline]
    pub(crate) fn get(&self, id: u16) -> SchemaEntry {
        self.entries.get(usize::from(id)).copied().flatten()
    }

    /// Sets an entry and returns the previous one.
    pub(crate) fn set(&mut self, id: u16, entry: SchemaEntry) -> SchemaEntry {
        let index = usize::from(id);
        if index >= self.entries.len() {
            self.entries.resize(index + 1, None);
            self.answered.resize(index + 1, Answered::default());
        }
        std::mem::replace(&mut self.entries[index], entry)
    }

    #[inline]
    pub(crate) fn answered(&self, id: u16) -> Answered {
        self.answered.get(usize::from(id)).copied().unwrap_or_default()
    }

    /// Sets the newest output of a registered schema. Bytes without a schema have no owner, so they are left out.
    #[inline]
    pub(crate) fn set_answered(&mut self, id: u16, answered: Answered) {
        if let Some(known) = self.answered.get_mut(usize::from(id)).filter(|_| id != 0) {
            *known = answered;
        }
    }

    /// Registered schemas, ordered by id.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u16, SchemaOwner, u16)> {
        self.entries
            .iter()
            .enumerate()
            .filter_map(|(id, entry)| entry.map(|(owner, version)| (id as u16, owner, version)))
    }
}
