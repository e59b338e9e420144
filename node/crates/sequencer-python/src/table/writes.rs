//! Whether the code on this thread may write to tables, and the journal by which its writes are undone.

use std::cell::{Cell, RefCell};
use std::sync::atomic::Ordering;

use pyo3::prelude::*;

use super::{Content, TableCore};

/// What a write has replaced.
pub(super) enum Undo {
    Row(Vec<u8>, Option<Vec<u8>>),
    Cursor(Vec<u8>),
    All(Content),
    Replaced,
}

type Entries = Vec<(Py<TableCore>, Undo)>;

thread_local! {
    static IS_FORBIDDEN: Cell<bool> = const { Cell::new(false) };
    static JOURNAL: RefCell<Option<Entries>> = const { RefCell::new(None) };
}

/// Say whether writes to tables fail on this thread; return the setting before.
#[pyfunction]
pub(crate) fn forbid_writes(is_forbidden: bool) -> bool {
    IS_FORBIDDEN.replace(is_forbidden)
}

/// Runs code that must not write to tables.
#[inline]
pub(crate) fn read_only<T>(run: impl FnOnce() -> T) -> T {
    let before = forbid_writes(true);
    let outcome = run();
    forbid_writes(before);
    outcome
}

pub(super) fn may_write() -> bool {
    !IS_FORBIDDEN.get()
}

pub(super) fn note(table: &Bound<'_, TableCore>, undo: Undo) {
    JOURNAL.with_borrow_mut(|journal| {
        if let Some(entries) = journal {
            entries.push((table.clone().unbind(), undo));
        }
    });
}

/// The writes of some code.
pub(crate) struct Journal(Entries);

impl Journal {
    /// Runs code, and records its writes.
    pub(crate) fn record<T>(run: impl FnOnce() -> T) -> (T, Self) {
        let outer = JOURNAL.replace(Some(Vec::new()));
        let outcome = run();
        (outcome, Self(JOURNAL.replace(outer).unwrap_or_default()))
    }

    pub(crate) fn undo(self) {
        for (table, undo) in self.0.into_iter().rev() {
            let mut content = table.get().content();
            match undo {
                Undo::Row(key, value) => content.rows.set(&key, value.as_deref(), |_| ()),
                Undo::Cursor(cursor) => content.cursor = cursor,
                Undo::All(before) => *content = before,
                Undo::Replaced => table.get().is_replaced.store(false, Ordering::Relaxed),
            }
        }
    }
}
