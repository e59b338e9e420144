//! The rows in a file: each one behind its length in LEB128, in the order of the keys. Both directions work in pieces.
//!
//! Invariant: both compute the digest again. Rows that memory or a disk has changed are neither saved nor loaded without an error.

use crate::builder::Builder;
use crate::page::{PAGE_BYTES, push_number, split_counted};
use crate::rows::{Digest, Rows, Scan};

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

    /// Returns the bytes of the pieces that have not been made.
    #[must_use]
    pub fn left(&self) -> u64 {
        self.expected.bytes.saturating_sub(self.found.bytes)
    }

    /// Returns the next piece, of about this size; it is empty at the end.
    ///
    /// # Errors
    /// [`Damage`], at the end.
    pub fn piece(&mut self, bytes: usize) -> Result<Vec<u8>, Damage> {
        let mut piece = Vec::with_capacity(self.left().min((bytes + PAGE_BYTES) as u64) as usize);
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
    built: Builder,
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
            // The digest ignores the order.
            if self.built.last_key().is_some_and(|last| last >= key) {
                return Err(Damage);
            }
            self.built.push_row(row);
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
    pub fn finish(self, expected: Digest) -> Result<Rows, Damage> {
        let rows = self.built.finish();
        if self.rest.is_empty() && rows.digest == expected { Ok(rows) } else { Err(Damage) }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn a_row_that_memory_has_changed_is_not_saved() {
        let mut rows = Rows::default();
        rows.set(b"ann", Some(b"100"), |_| ());
        Arc::make_mut(&mut rows.root).page.splice(0..1, Some(b"\x03ann101"));
        assert_eq!(Saver::new(&rows).piece(1 << 20), Err(Damage));
    }
}
