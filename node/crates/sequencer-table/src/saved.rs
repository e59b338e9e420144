//! The rows in a file: each one behind its length in LEB128, in the order of the keys. Both directions work in pieces.
//!
//! Invariant: both compute the digest again. Rows that memory or a disk has changed are neither saved nor loaded without an error.

use std::sync::Arc;

use crate::page::{PAGE_BYTES, Page, push_number, split_counted};
use crate::rows::{Digest, Rows, Scan};
use crate::tree::{CHILDREN_MAX, Node};

/// The rows are not those that their digest describes.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("its rows do not match their digest")]
pub struct Damage;

/// Encodes the rows as they were when it was made.
#[derive(Debug)]
pub struct Saver {
    scan: Scan,
    expected: Digest,
    found: Digest,
}

impl Saver {
    /// Creates a saver.
    #[must_use]
    pub fn new(rows: &Rows) -> Self {
        Self { scan: rows.scan(&[], None, false), expected: rows.digest, found: Digest::default() }
    }

    /// Returns the next piece, of about this size; it is empty at the end.
    ///
    /// # Errors
    /// [`Damage`], at the end.
    pub fn piece(&mut self, bytes: usize) -> Result<Vec<u8>, Damage> {
        let left = self.expected.bytes.saturating_sub(self.found.bytes);
        let mut piece = Vec::with_capacity(left.min((bytes + PAGE_BYTES) as u64) as usize);
        while piece.len() < bytes {
            let Some(row) = self.scan.next_whole() else {
                return if self.found == self.expected { Ok(piece) } else { Err(Damage) };
            };
            self.found.add(row);
            push_number(&mut piece, row.len());
            piece.extend_from_slice(row);
        }
        Ok(piece)
    }
}

/// Decodes saved rows, which may be cut anywhere.
#[derive(Debug, Default)]
pub struct Loader {
    leaves: Vec<Arc<Node>>,
    /// The last page, which is not in `leaves` yet.
    page: Page,
    digest: Digest,
    /// The beginning of a row.
    rest: Vec<u8>,
}

impl Loader {
    /// Reads the next piece.
    ///
    /// # Errors
    /// [`Damage`].
    pub fn add(&mut self, piece: &[u8]) -> Result<(), Damage> {
        let mut bytes = std::mem::take(&mut self.rest);
        bytes.extend_from_slice(piece);
        let mut left = &bytes[..];
        while let Some((row, rest)) = split_counted(left) {
            let (key, _) = split_counted(row).ok_or(Damage)?;
            if let Some(last) = self.page.len().checked_sub(1) {
                // The digest ignores the order.
                if self.page.key(last) >= key {
                    return Err(Damage);
                }
                if self.page.size() + row.len() > PAGE_BYTES {
                    self.close_page();
                }
            }
            self.page.push(row);
            self.digest.add(row);
            left = rest;
        }
        bytes.drain(..bytes.len() - left.len());
        self.rest = bytes;
        Ok(())
    }

    /// Returns the rows.
    ///
    /// # Errors
    /// [`Damage`]: they have another digest.
    pub fn finish(mut self, expected: Digest) -> Result<Rows, Damage> {
        self.close_page();
        if !self.rest.is_empty() || self.digest != expected {
            return Err(Damage);
        }
        let mut level = self.leaves;
        while level.len() > 1 {
            level = level
                .chunks(CHILDREN_MAX)
                .enumerate()
                .map(|(at, some)| Arc::new(Node::above(some, at == 0)))
                .collect();
        }
        Ok(Rows { root: level.pop().unwrap_or_default(), digest: expected })
    }

    fn close_page(&mut self) {
        self.leaves.push(Arc::new(Node { page: self.page.part(0..self.page.len()), children: Vec::new() }));
        self.page.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_that_memory_has_changed_is_not_saved() {
        let mut rows = Rows::default();
        rows.set(b"ann", Some(b"100"), |_| ());
        Arc::make_mut(&mut rows.root).page.splice(0..1, Some(b"\x03ann101"));
        assert_eq!(Saver::new(&rows).piece(1 << 20), Err(Damage));
    }
}
