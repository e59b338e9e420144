//! Readers: their cursors, the orders of administrators, and their holds. The ledger has them since cluster version 4.
//!
//! From version 6 on, a gateway group holds the log with a cursor too. Its entry differs only in its data.

use std::sync::Arc;

use sequencer_wire::mutations::{self, Bug};
use sequencer_wire::{OrderKind, Position, ReaderCursor, ReaderOrder, ReaderState};

use super::journal::Before;
use super::{Ledger, push_bounded};

/// Largest number of readers. With the largest data, they add 4.5 MiB to a snapshot.
pub const READERS_MAX: usize = 256;
/// Number of skipped positions that the ledger remembers for a reader. After a rewind, the reader stops again at an older one.
pub const READER_SKIPS_MAX: usize = 64;

/// A gateway group begins its data with these bytes.
const GATEWAY: &[u8] = b"gateway:";

/// One reader, or the hold of a gateway group, under the id of its role group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReaderEntry {
    /// Name of the reader.
    pub name: Arc<str>,
    /// The reader needs no log before this position.
    pub cursor: Position,
    /// Data that belongs to the cursor.
    pub data: Arc<[u8]>,
    /// Whether its instances also read archived log.
    pub reads_archive: bool,
    /// Whether the order `retire` has come after its newest report.
    pub is_retired: bool,
    /// State according to the newest report, as are the next four fields.
    pub state: ReaderState,
    /// Reason why the reader retries or has stopped.
    pub problem: Arc<str>,
    /// Position of the message that has the problem; 0 for none.
    pub problem_at: Position,
    /// Log time of the oldest unfinished message; 0 for none.
    pub waiting_ns: u64,
    /// Position of the newest order on which the instance has acted.
    pub obeyed: Position,
    /// Log time of the newest report; 0 if the reader has never run.
    pub reported_ns: u64,
    /// Position of the newest order; 0 for none.
    pub ordered: Position,
    /// Log time of that order.
    pub ordered_ns: u64,
    /// Position of the newest order `rewind`; 0 for none.
    pub rewind: Position,
    /// Position that this order names.
    pub rewind_to: Position,
    /// Positions of messages to leave out, in the sequence of the orders.
    pub skips: Vec<Position>,
}

impl ReaderEntry {
    /// Whether the data of a cursor is that of a gateway group.
    pub fn is_gateway_data(data: &[u8]) -> bool {
        data.starts_with(GATEWAY)
    }

    /// Whether this is the hold of a gateway group, and no reader.
    pub fn is_gateway(&self) -> bool {
        Self::is_gateway_data(&self.data)
    }

    /// What a sentence calls it, in front of its name.
    pub fn title(&self) -> &'static str {
        if self.is_gateway() { "gateway group" } else { "reader" }
    }

    /// A reader without reports and orders.
    pub fn new(name: &str, cursor: Position) -> Self {
        Self {
            name: name.into(),
            cursor,
            data: Arc::default(),
            reads_archive: false,
            is_retired: false,
            state: ReaderState::Running,
            problem: Arc::default(),
            problem_at: Position(0),
            waiting_ns: 0,
            obeyed: Position(0),
            reported_ns: 0,
            ordered: Position(0),
            ordered_ns: 0,
            rewind: Position(0),
            rewind_to: Position(0),
            skips: Vec::new(),
        }
    }
}

impl Ledger {
    /// A reader at the end of the log, including uncommitted frames.
    pub fn reader(&self, group: u32) -> Option<&ReaderEntry> {
        self.readers.get(&group)
    }

    /// All readers with their groups, in ascending order, at the end of the log.
    pub fn readers(&self) -> impl Iterator<Item = (u32, &ReaderEntry)> {
        self.readers.iter().map(|(group, reader)| (*group, reader))
    }

    /// First position that a reader needs on the members; `None` if it is retired, or finds in a store whatever is trimmed.
    pub fn held_by_reader(&self, reader: &ReaderEntry) -> Option<Position> {
        let is_archived = reader.reads_archive && self.retention.archive_end().is_some();
        let is_released = is_archived || reader.is_retired || mutations::is_active(Bug::TrimAboveReader);
        (!is_released).then_some(reader.cursor.max(self.retention.floor))
    }

    pub(super) fn apply_cursor(&mut self, group: u32, report: &ReaderCursor<'_>, at: Position, time_ns: u64) {
        let reader = self.change_reader(group, report.name.0, at);
        (reader.cursor, reader.data) = (report.cursor, report.data.into());
        (reader.state, reader.problem, reader.problem_at) =
            (report.state, report.problem.0.into(), report.problem_at);
        (reader.waiting_ns, reader.reported_ns) = (report.waiting_ns, time_ns);
        (reader.obeyed, reader.reads_archive) = (report.obeyed, report.reads_archive == 1);
        reader.is_retired = false;
    }

    pub(super) fn apply_order(&mut self, group: u32, order: &ReaderOrder<'_>, at: Position, time_ns: u64) {
        let reader = self.change_reader(group, order.name.0, at);
        (reader.ordered, reader.ordered_ns) = (at, time_ns);
        match order.kind {
            OrderKind::Expect | OrderKind::Retry => {}
            OrderKind::Skip => {
                reader.skips.retain(|known| *known != order.position);
                push_bounded(&mut reader.skips, order.position, READER_SKIPS_MAX);
            }
            OrderKind::Rewind => {
                (reader.cursor, reader.data) = (order.position, Arc::default());
                (reader.rewind, reader.rewind_to) = (at, order.position);
            }
            OrderKind::Retire => reader.is_retired = true,
            OrderKind::Delete => drop(self.readers.remove(&group)),
        }
        if matches!(order.kind, OrderKind::Retire | OrderKind::Delete) {
            self.set_part(at, super::part_key(sequencer_wire::PartKind::Reader, group), None);
        }
    }

    /// Saves the reader in the journal, and creates it with its cursor at this frame if it does not exist.
    fn change_reader(&mut self, group: u32, name: &str, at: Position) -> &mut ReaderEntry {
        let reader = self.readers.get(&group).cloned().map(Box::new);
        self.journal.push(at, Before::Reader { group, reader });
        self.readers.entry(group).or_insert_with(|| ReaderEntry::new(name, at))
    }
}
