//! Picks one row of each kind, so that Python need not decode millions of rows that differ only in fields which it does not care about.

use std::collections::HashSet;

use sequencer_table::Rows;

use super::split_expiring;
use crate::kernel::{msgpack_end, msgpack_head};

/// Rows that one call reads; about a millisecond of work.
pub(super) const READ_MAX: usize = 8000;

/// How the values of a table are encoded, and which of their fields do not count.
pub(super) struct Form {
    pub(super) is_expiring: bool,
    /// Whether a value is a pair of a schema id and the value proper.
    pub(super) is_tagged: bool,
    /// Names of fields, in msgpack.
    pub(super) ignored: Vec<Vec<u8>>,
}

impl Form {
    /// Appends all of a value except for the contents of ignored fields; `None` if it has no fields.
    fn kind_of(&self, value: &[u8], kind: &mut Vec<u8>) -> Option<()> {
        let start = if self.is_tagged { msgpack_end(value, 1, 1)? } else { 0 };
        let mut rest =
            value.get(start..).filter(|it| matches!(it.first(), Some(0x80..=0x8f | 0xde | 0xdf)))?;
        let count = msgpack_head(&mut rest)? / 2;
        kind.extend_from_slice(&value[..value.len() - rest.len()]);
        for _ in 0..count {
            let name = msgpack_end(rest, 0, 1)?;
            let end = msgpack_end(rest, name, 1)?;
            let is_ignored = self.ignored.iter().any(|it| *it == rest[..name]);
            kind.extend_from_slice(&rest[..if is_ignored { name } else { end }]);
            rest = &rest[end..];
        }
        Some(())
    }

    /// Returns the first row of up to `count` kinds among some rows from a key on, and the key of the next row.
    pub(super) fn pick(&self, rows: &Rows, start: &[u8], count: usize) -> (Rows, Option<Vec<u8>>) {
        let (mut picked, mut seen, mut kind, mut last) =
            (Rows::default(), HashSet::new(), Vec::new(), Vec::new());
        let (mut scan, mut read) = (rows.scan(start, None, false), 0);
        while let Some((key, row)) = scan.next_row() {
            // Among changes, an empty value marks a removed row.
            if row.is_empty() {
                continue;
            }
            if read == READ_MAX || seen.len() == count {
                return (picked, Some(key.to_vec()));
            }
            read += 1;
            let value = if self.is_expiring { split_expiring(row).1 } else { row };
            kind.clear();
            if self.kind_of(value, &mut kind).is_none() {
                value.clone_into(&mut kind);
            }
            if kind != last && !seen.contains(&kind) {
                seen.insert(kind.clone());
                picked.set(key, Some(row), |_| ());
            }
            std::mem::swap(&mut kind, &mut last);
        }
        (picked, None)
    }
}
