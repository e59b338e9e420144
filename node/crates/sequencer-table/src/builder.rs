//! Makes a tree of rows that arrive in the order of their keys.

use std::sync::Arc;

use crate::page::{PAGE_BYTES, Page, row_of, split_row};
use crate::rows::{Digest, Rows};
use crate::tree::{CHILDREN_MAX, Node};

/// See the module's description.
#[derive(Debug, Default)]
pub struct Builder {
    full: Vec<Page>,
    /// The last page, which is not in `full` yet.
    page: Page,
    last_key: Vec<u8>,
    digest: Digest,
}

impl Builder {
    /// Appends a row.
    ///
    /// # Panics
    /// Unless its key is greater than all others.
    pub fn push(&mut self, key: &[u8], value: &[u8]) {
        assert!(self.last_key().is_none_or(|last| last < key), "the keys must rise");
        self.push_row(&row_of(key, value));
    }

    pub(crate) fn last_key(&self) -> Option<&[u8]> {
        (self.digest.count > 0).then_some(&self.last_key)
    }

    pub(crate) fn push_row(&mut self, row: &[u8]) {
        if !self.has_room(row) {
            self.page.renew_model();
            if !self.has_room(row) {
                self.close_page();
            }
        }
        self.page.push(row);
        split_row(row).0.clone_into(&mut self.last_key);
        self.digest.add(row);
    }

    /// Returns the rows.
    #[must_use]
    pub fn finish(mut self) -> Rows {
        self.close_page();
        // Copying a branch writes to each child. Behind a fork, that costs one fault if they are neighbours in memory, and otherwise one for each.
        let mut level: Vec<_> =
            self.full.into_iter().map(|page| Arc::new(Node::new(page, Vec::new()))).collect();
        while level.len() > 1 {
            let parents = level.chunks(CHILDREN_MAX).enumerate().map(|(at, some)| Node::above(some, at == 0));
            level = parents.collect::<Vec<_>>().into_iter().map(Arc::new).collect();
        }
        Rows { root: level.pop().unwrap_or_default(), digest: self.digest }
    }

    fn has_room(&self, row: &[u8]) -> bool {
        self.page.len() == 0 || self.page.size() + row.len() <= PAGE_BYTES
    }

    fn close_page(&mut self) {
        self.full.push(self.page.part(0..self.page.len()));
        self.page.clear();
    }
}
