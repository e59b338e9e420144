//! Undo journal: the values that uncommitted frames replaced in the ledger, so that a truncation of the log can restore them.
//!
//! 1. Every change of the ledger first records the old value, with the position of the frame.
//! 2. When the commit position advances, entries below it are dropped from the front: their frames are never undone.
//! 3. A truncation removes the entries at or past its position from the back, newest first, and restores their values.
//!
//! Invariant: undoing all entries gives the committed state.

use std::collections::VecDeque;
use std::sync::Arc;

use sequencer_wire::{ClusterVersion, Membership, Position};

use super::builds::BuildEntry;
use super::catalogue::Part;
use super::fence::Fence;
use super::groups::Group;
use super::readers::ReaderEntry;
use super::retention::Retention;
use super::schemas::SchemaEntry;
use super::services::ServiceState;
use super::sessions::Session;

/// The old value that a frame replaced.
#[derive(Debug, Clone)]
pub(crate) enum Before {
    /// The window entry that a message replaced.
    Message { session: u32, replaced: Position },
    /// The whole session; `None` if it did not exist.
    Session { id: u32, next_id: u32, session: Option<Box<Session>> },
    /// Cause and digest of the service's previous output, and the sender and cause of the schema's.
    Output {
        service: u32,
        last_cause: Position,
        last_digest: u64,
        schema: u16,
        answered_by: u32,
        answered_to: Position,
    },
    /// The whole service; `None` if it did not exist.
    Service { id: u32, service: Option<Box<ServiceState>> },
    /// The whole role group; `None` if it did not exist.
    Group { id: u32, group: Option<Box<Group>> },
    /// The whole reader; `None` if it did not exist.
    Reader { group: u32, reader: Option<Box<ReaderEntry>> },
    /// A declaration in the catalogue; `None` if it did not exist.
    Part { key: u64, part: Option<Arc<Part>> },
    /// The builds of a program.
    #[expect(clippy::box_collection, reason = "each message has an entry of this size")]
    Builds { key: u64, entries: Box<Vec<BuildEntry>> },
    /// A schema's owner and version.
    Schema { id: u16, entry: SchemaEntry },
    /// The member list, and the end of the frame that held it.
    Members { members: Option<Box<Membership>>, members_end: Position },
    /// Trim floor, stores, pins and restores.
    Retention(Box<Retention>),
    /// Version of the cluster.
    Version(ClusterVersion),
    /// The fence.
    Fence(Option<Fence>),
}

#[derive(Debug, Clone)]
pub(crate) struct Entry {
    pub(crate) at: Position,
    pub(crate) before: Before,
}

/// See the module's description.
#[derive(Debug, Clone, Default)]
pub(crate) struct Journal {
    entries: VecDeque<Entry>,
    /// Commit position: frames below it need no entry.
    committed: Position,
}

impl Journal {
    /// Allocates `entries` entries at once, so that the hot path does not allocate.
    pub(crate) fn reserve(&mut self, entries: usize) {
        self.entries.reserve(entries);
    }

    #[inline]
    pub(crate) fn push(&mut self, at: Position, before: Before) {
        if at >= self.committed {
            self.entries.push_back(Entry { at, before });
        }
    }

    pub(crate) fn forget_below(&mut self, committed: Position) {
        self.committed = self.committed.max(committed);
        if self.entries.back().is_some_and(|entry| entry.at < committed) {
            // Restarts at the front of the allocated memory, so that the part in use stays in the cache.
            self.entries.clear();
            return;
        }
        while self.entries.front().is_some_and(|entry| entry.at < committed) {
            self.entries.pop_front();
        }
    }

    /// Removes and returns the newest entry, if its frame is at or past `to`.
    pub(crate) fn pop_from(&mut self, to: Position) -> Option<Before> {
        if self.entries.back()?.at < to {
            return None;
        }
        self.entries.pop_back().map(|entry| entry.before)
    }

    /// Oldest first.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.entries.iter()
    }

    pub(crate) fn committed(&self) -> Position {
        self.committed
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }
}
