//! Admission rules for the records about stores and restores.
//!
//! 1. A new store holds the log from the trim floor on.
//! 2. A report moves the hold of its store to its end, but only if it begins at or before the hold. So no hold passes a gap. A report may also move the
//!    hold back: the store has lost something that the nodes still have.
//! 3. The first leader of a restored cluster appends `restored` directly behind its new-term frame. No client can send that record.
//!
//! Invariant: each store with a hold has every byte that is trimmed while it has that hold.

use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{Record, StoreName, Stored, TEXT_BYTES_MAX};

use super::Ruling;
use super::sessions::check_range;
use crate::core::Core;
use crate::event::Now;
use crate::ledger::STORES_MAX;
use crate::refusal::Refusal;
use crate::reply::Outcome;

impl Core {
    /// The answer to a repeat names the position from which the store needs the log.
    pub(super) fn admit_store(&mut self, name: StoreName<'_>, now: Now) -> Ruling {
        let retention = &self.ledger.retention;
        if retention.store(name.store.0).is_some() {
            return Ok(Outcome::AlreadyAdmitted { last: retention.needed_by(name.store.0).0 });
        }
        self.check_new_store(name.store.0)?;
        self.append_record(0, &Record::StoreAdded(name), false, now)
    }

    pub(super) fn admit_stored(&mut self, stored: Stored<'_>, now: Now) -> Ruling {
        let Stored { first, end, store } = stored;
        let retention = &self.ledger.retention;
        match retention.store(store.0) {
            Some(known) if known.end == end => return Ok(Outcome::AlreadyAdmitted { last: end.0 }),
            Some(_) => {}
            None => self.check_new_store(store.0)?,
        }
        if end > self.commit {
            return Err(Refusal::NotCommitted { position: end, committed: self.commit });
        }
        let needed = retention.needed_by(store.0);
        if first > needed && !mutations::is_active(Bug::PassGapOfStore) {
            return Err(Refusal::StoreGap { first, needed });
        }
        self.append_record(0, &Record::Stored(stored), false, now)
    }

    pub(super) fn admit_store_release(&mut self, name: StoreName<'_>, now: Now) -> Ruling {
        let retention = &self.ledger.retention;
        let is_held = match name.store.0 {
            "" => retention.archived.is_some(),
            store => retention.store(store).is_some(),
        };
        if !is_held {
            return Ok(Outcome::AlreadyAdmitted { last: 0 });
        }
        if !name.store.0.is_empty() {
            self.check_stores_dispensable()?;
        }
        self.append_record(0, &Record::StoreReleased(name), false, now)
    }

    /// A fence waits for the stores that have a hold. A release is about disk space, and no consent to act without a store's answer.
    pub(super) fn check_stores_dispensable(&self) -> Result<(), Refusal> {
        self.ledger.fence().map_or(Ok(()), |_| Err(Refusal::SiteFenced))
    }

    fn check_new_store(&self, name: &str) -> Result<(), Refusal> {
        check_range("bytes of the store's name", name.len() as u64, 1, TEXT_BYTES_MAX as u64)?;
        if self.ledger.retention.stores.is_empty() {
            // The first name would take the place of the stores of the restore, for which a fence waits.
            self.check_stores_dispensable()?;
        }
        if self.ledger.retention.stores.len() >= STORES_MAX {
            return Err(Refusal::TooManyStores { limit: STORES_MAX });
        }
        Ok(())
    }

    /// Appends the record `restored`, if the log lacks it. Such a log has only new-term frames, so there is room.
    pub(crate) fn record_restore(&mut self, now: Now) {
        if let Some(restore) = self.ledger.retention.restores.last().filter(|it| !it.is_recorded).cloned() {
            // Without room, the next leader appends it.
            let _ = self.append_record(0, &Record::Restored(restore.record()), false, now);
        }
    }
}
