//! The map, with its digest and its scans.

use std::borrow::Cow;
use std::sync::Arc;

use xxhash_rust::xxh3::xxh3_128;

use crate::page::{Page, number_bytes, row_of, split_row};
use crate::tree::{Node, descend};

/// Summary of some rows, which each write keeps current. It detects faults, and authenticates nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Digest {
    /// Number of rows.
    pub count: u64,
    /// Sum of the XXH3 hashes of the rows.
    pub sum: u128,
    /// Bytes of the rows when they are saved.
    pub bytes: u64,
}

impl Digest {
    pub(crate) fn add(&mut self, row: &[u8]) {
        self.count += 1;
        self.sum = self.sum.wrapping_add(xxh3_128(row));
        self.bytes += (number_bytes(row.len()) + row.len()) as u64;
    }

    fn remove(&mut self, row: &[u8]) {
        self.count -= 1;
        self.sum = self.sum.wrapping_sub(xxh3_128(row));
        self.bytes -= (number_bytes(row.len()) + row.len()) as u64;
    }
}

/// An ordered map from bytes to bytes. A row must have less than 2 GiB.
#[derive(Debug, Clone, Default)]
pub struct Rows {
    pub(crate) root: Arc<Node>,
    pub(crate) digest: Digest,
}

impl Rows {
    /// Returns the summary of all rows.
    #[must_use]
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// Returns whether a clone has all pages of these rows, so that dropping them frees nothing.
    #[must_use]
    pub fn has_clone(&self) -> bool {
        Arc::strong_count(&self.root) > 1
    }

    /// Drops the rows page by page. Behind each page, `after` learns whether a clone keeps it with all below it.
    pub fn free(self, mut after: impl FnMut(bool)) {
        fn free(node: Arc<Node>, after: &mut impl FnMut(bool)) {
            let Some(own) = Arc::into_inner(node) else { return after(true) };
            for child in own.children {
                free(child, after);
            }
            after(false);
        }
        free(self.root, &mut after);
    }

    /// Returns the value of a key.
    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        let mut node = &self.root;
        while !node.children.is_empty() {
            node = &node.children[node.child(key)];
        }
        let page = node.page.prefetch();
        page.find(key).ok().map(|index| match page.row(index) {
            Cow::Borrowed(row) => split_row(row).1.into(),
            Cow::Owned(mut row) => {
                row.drain(..row.len() - split_row(&row).1.len());
                row.into()
            }
        })
    }

    /// Sets the value of a key, or removes it. `replaced` gets the value before, if there was one.
    pub fn set(&mut self, key: &[u8], value: Option<&[u8]>, replaced: impl FnOnce(&[u8])) {
        let row = value.map(|value| row_of(key, value));
        match &row {
            Some(row) => self.digest.add(row),
            None if self.get(key).is_none() => return,
            None => {}
        }
        let upper = Arc::make_mut(&mut self.root).set(key, row.as_deref(), |old| {
            self.digest.remove(old);
            replaced(split_row(old).1);
        });
        if let Some(upper) = upper {
            self.root = Arc::new(Node::above(&[self.root.clone(), Arc::new(upper)], true));
        }
        while let [only] = &self.root.children[..] {
            self.root = only.clone();
        }
    }

    /// Returns the rows from a key on: at least the first ten bytes of each value, and a function that makes its key.
    pub fn peek_from<'a>(
        &'a self,
        start: &'a [u8],
    ) -> impl Iterator<Item = (&'a [u8], impl Fn() -> Vec<u8>)> {
        let mut next = Some(start);
        let pages = std::iter::from_fn(move || {
            let start = next?;
            let found = descend(&self.root, |node| node.child(start));
            next = found.upper;
            Some((&found.leaf.page, found.leaf.page.prefetch().find(start).unwrap_or_else(|index| index)))
        });
        pages.flat_map(|(page, from)| {
            (from..page.len()).map(move |index| (page.value_start(index), move || page.key(index)))
        })
    }

    /// Returns a scan of the rows from `start` up to, but not including, `stop`.
    #[must_use]
    pub fn scan(&self, start: &[u8], stop: Option<&[u8]>, is_reversed: bool) -> Scan {
        let (start, stop) = (start.into(), stop.map(Into::into));
        Scan {
            rows: self.clone(),
            start,
            stop,
            is_reversed,
            leaf: Arc::default(),
            left: 0..0,
            buffer: Vec::new(),
        }
    }
}

/// Reads a range of the rows as they were when it began.
#[derive(Debug)]
pub struct Scan {
    rows: Rows,
    /// The range outside of `leaf`.
    start: Vec<u8>,
    stop: Option<Vec<u8>>,
    is_reversed: bool,
    leaf: Arc<Node>,
    left: std::ops::Range<usize>,
    buffer: Vec<u8>,
}

impl Scan {
    /// Returns key and value of the next row.
    pub fn next_row(&mut self) -> Option<(&[u8], &[u8])> {
        self.next_whole().map(split_row)
    }

    pub(crate) fn next_whole(&mut self) -> Option<&[u8]> {
        while self.left.is_empty() {
            self.turn_page()?;
        }
        let index = if self.is_reversed { self.left.next_back() } else { self.left.next() }?;
        Some(self.leaf.page.read(index, &mut self.buffer))
    }

    fn turn_page(&mut self) -> Option<()> {
        let (start, stop) = (&self.start[..], self.stop.as_deref());
        if stop.is_some_and(|stop| stop <= start) {
            return None;
        }
        let count_before = |page: &Page, key| page.find(key).unwrap_or_else(|index| index);
        let count_to_stop = |page: &Page| stop.map_or(page.len(), |stop| count_before(page, stop));
        let found = descend(&self.rows.root, |node| {
            if self.is_reversed { count_to_stop(&node.page).saturating_sub(1) } else { node.child(start) }
        });
        (self.leaf, self.left) =
            (found.leaf.clone(), count_before(&found.leaf.page, start)..count_to_stop(&found.leaf.page));
        match found.upper {
            _ if self.is_reversed => self.stop = Some(found.lower.to_vec()),
            Some(upper) => self.start = upper.to_vec(),
            None => self.stop = Some(Vec::new()),
        }
        Some(())
    }
}
