//! Admission rules for the records about readers.
//!
//! 1. Only the session that holds the role of the reader's group stores a cursor, in the epoch of that role, and only while gateways are on.
//! 2. It must know the newest `rewind`, so that a report that was on its way cannot undo the order.
//! 3. Every admitted report is a new frame, whose position is the fencing token of the instance. Reports and orders are admitted on a full disk too,
//!    because they release log.
//! 4. A reader is deleted or retired only while no instance is active.
//! 5. The hold of a gateway group takes no order but `delete`, and never replaces the cursor of a reader, nor the reverse.
//!
//! Invariant: after an instance has lost the role, or after a `rewind` that it has not seen, it moves no cursor.

use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{
    ClusterVersion, OrderKind, Position, READER_DATA_BYTES_MAX, READER_NAME_BYTES_MAX, ReaderCursor,
    ReaderOrder, Record, group_id,
};

use super::Ruling;
use super::sessions::check_range;
use crate::core::Core;
use crate::event::Now;
use crate::ledger::{READERS_MAX, ReaderEntry};
use crate::refusal::Refusal;
use crate::reply::Outcome;

/// The name of a gateway's session is that of its group, a slash, and at least one more byte.
const GATEWAY_GROUP_BYTES_MAX: usize = 62;

impl Core {
    pub(super) fn admit_cursor(&mut self, group: u32, report: &ReaderCursor<'_>, now: Now) -> Ruling {
        check_range("bytes of the reader's data", report.data.len() as u64, 0, READER_DATA_BYTES_MAX as u64)?;
        let known = self.find_reader(group, report.name.0, ReaderEntry::is_gateway_data(report.data))?;
        if self.is_inactive() {
            return Err(Refusal::ReadersOff);
        }
        self.check_unfenced()?;
        let (session, found) = (report.session, report.role_epoch);
        let (current, holder) = self.ledger.group(group).map_or((0, None), |role| (role.epoch, role.holder));
        if (current, holder) != (found, Some(session)) && !mutations::is_active(Bug::TrustStaleReader) {
            return Err(Refusal::NotActive { session, group, found, current, holder });
        }
        let rewind = known.map_or(Position(0), |reader| reader.rewind);
        if report.rewind != rewind && !mutations::is_active(Bug::UndoRewind) {
            return Err(Refusal::ReaderRewound { found: report.rewind, rewind });
        }
        self.check_committed(report.cursor)?;
        if known.is_none() {
            self.check_new_reader()?;
        }
        self.append_record(group, &Record::ReaderCursor(*report), false, now)
    }

    /// The answer to a repeated `expect` names the cursor.
    pub(super) fn admit_order(&mut self, group: u32, order: &ReaderOrder<'_>, now: Now) -> Ruling {
        let current = self.ledger.version();
        let is_gateway =
            order.kind == OrderKind::Delete && self.ledger.reader(group).is_none_or(ReaderEntry::is_gateway);
        match (order.kind, self.find_reader(group, order.name.0, is_gateway)?) {
            (OrderKind::Expect, Some(known)) => return Ok(Outcome::AlreadyAdmitted { last: known.cursor.0 }),
            (OrderKind::Expect, None) => self.check_new_reader()?,
            (OrderKind::Retire, _) if current < ClusterVersion::STRICT => {
                return Err(Refusal::NotFinalized { needs: ClusterVersion::STRICT.0.into(), current });
            }
            (OrderKind::Delete | OrderKind::Retire, None) => return Ok(Outcome::AlreadyAdmitted { last: 0 }),
            (_, None) => return Err(Refusal::UnknownReader { group }),
            (OrderKind::Delete | OrderKind::Retire, Some(_)) => {
                if let Some(session) = self.ledger.group(group).and_then(|role| role.holder) {
                    return Err(Refusal::ReaderActive { session });
                }
            }
            (OrderKind::Retry, Some(_)) => {}
            (OrderKind::Skip, Some(_)) => self.check_committed(order.position)?,
            (OrderKind::Rewind, Some(known)) => {
                self.check_committed(order.position)?;
                // A trim may have followed the caller's check. Only the caller can check the stores, which may have the log without a hold.
                let floor = self.ledger.retention.floor;
                if order.position < floor && !known.reads_archive {
                    return Err(Refusal::RewindTrimmed { position: order.position, floor });
                }
            }
        }
        self.append_record(group, &Record::ReaderOrder(*order), false, now)
    }

    fn find_reader(&self, group: u32, name: &str, is_gateway: bool) -> Result<Option<&ReaderEntry>, Refusal> {
        let bytes_max = if is_gateway { GATEWAY_GROUP_BYTES_MAX } else { READER_NAME_BYTES_MAX };
        check_range("bytes of the reader's name", name.len() as u64, 1, bytes_max as u64)?;
        let own = group_id(name).into();
        check_range("the group of the reader", group.into(), own, own)?;
        match self.ledger.reader(group) {
            Some(known) if *known.name != *name || known.is_gateway() != is_gateway => {
                Err(Refusal::ReaderTaken { group })
            }
            known => Ok(known),
        }
    }

    fn check_new_reader(&self) -> Result<(), Refusal> {
        if self.ledger.readers.len() >= READERS_MAX {
            return Err(Refusal::TooManyReaders { limit: READERS_MAX });
        }
        Ok(())
    }

    fn check_committed(&self, position: Position) -> Result<(), Refusal> {
        if position > self.commit {
            return Err(Refusal::NotCommitted { position, committed: self.commit });
        }
        Ok(())
    }
}
