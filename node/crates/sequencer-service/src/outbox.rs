//! Outputs of one epoch in a single buffer, encoded as records of the client protocol (docs/reference/client-protocol.md).
//!
//! ```text
//!   bytes   | forgotten | record | record | record |
//!                       ^ offsets[0]               ^ the end
//! ```
//! Each output is encoded directly into the buffer; a batch for sending is one copy of many records.

use std::collections::VecDeque;
use std::ops::Range;

use sequencer_protocol::{RECORD_HEAD_BYTES, Record};
use sequencer_wire::Position;
use sequencer_wire::bytes::{put, u16_at, u32_at, u64_at};

use crate::machine::Schema;

/// Overhead of an output beside its payload, in the size limits of batches.
pub(crate) const OUTPUT_OVERHEAD_BYTES: usize = 48;
const ALIGNMENT: usize = sequencer_wire::ALIGNMENT;

/// Batch of consecutive outputs of one epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OutputBatch<'a> {
    /// Number of the epoch.
    pub epoch: u32,
    /// Output sequence of the first record; it rises by one with each record.
    pub first_k: u64,
    /// Number of records.
    pub count: usize,
    /// Records in the encoding of the client protocol.
    pub records: &'a [u8],
    /// Position where the next epoch begins, if this epoch ends after these records.
    pub end_at: Option<u64>,
}

/// Queue of encoded outputs.
#[derive(Debug, Clone, Default)]
pub struct Outbox {
    bytes: Vec<u8>,
    /// Start of each record, as a byte count that never decreases; `base` is the count at `bytes[0]`.
    offsets: VecDeque<u64>,
    base: u64,
}

impl Outbox {
    /// Returns the number of records.
    #[must_use]
    pub fn len(&self) -> usize {
        self.offsets.len()
    }

    /// Returns whether there are no records.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.offsets.is_empty()
    }

    /// Returns the cause of an existing record.
    pub(crate) fn cause(&self, index: usize) -> u64 {
        u64_at(&self.bytes, self.at(index) + 8)
    }

    /// Appends an output.
    #[inline]
    pub fn push(&mut self, schema: Schema, cause: u64, payload: &[u8]) {
        self.push_with(schema, cause, |bytes| bytes.extend_from_slice(payload));
    }

    #[inline]
    pub(crate) fn push_with(&mut self, schema: Schema, cause: u64, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        let record = Record {
            schema_id: schema.id,
            schema_version: schema.version,
            cause: Position(cause),
            payload: &[],
        };
        self.bytes.extend_from_slice(&record.head());
        write(&mut self.bytes);
        let payload = self.bytes.len() - start - RECORD_HEAD_BYTES;
        put(&mut self.bytes, start, (payload as u32).to_le_bytes());
        self.bytes.resize(self.bytes.len().next_multiple_of(ALIGNMENT), 0);
        self.offsets.push_back(self.base + start as u64);
    }

    /// Puts an output, whose payload consists of these parts, in front of the record with this index.
    pub fn insert(&mut self, index: usize, schema: Schema, cause: u64, parts: &[&[u8]]) {
        let (start, end) = (self.at(index), self.bytes.len());
        self.push_with(schema, cause, |bytes| parts.iter().for_each(|part| bytes.extend_from_slice(part)));
        let size = self.bytes.len() - end;
        self.bytes[start..].rotate_right(size);
        for later in (index + 1..self.len()).rev() {
            self.offsets[later] = self.offsets[later - 1] + size as u64;
        }
    }

    /// Replaces the content by saved records; returns false if they are invalid.
    pub fn load(&mut self, bytes: &[u8], count: u64) -> bool {
        *self = Self { bytes: bytes.to_vec(), ..Self::default() };
        let mut at = 0;
        while at < bytes.len() {
            if bytes.len() - at < RECORD_HEAD_BYTES {
                return false;
            }
            self.offsets.push_back(at as u64);
            at += RECORD_HEAD_BYTES + (u32_at(bytes, at) as usize).next_multiple_of(ALIGNMENT);
        }
        at == bytes.len() && self.offsets.len() as u64 == count
    }

    /// Appends the records of another outbox, starting with index `first`.
    pub fn append_from(&mut self, other: &Self, first: usize) {
        let start = self.base + self.bytes.len() as u64;
        let begin = other.at(first) as u64 + other.base;
        self.offsets.extend(other.offsets.iter().skip(first).map(|offset| offset - begin + start));
        self.bytes.extend_from_slice(other.records(first..other.len()));
    }

    /// Returns all records, in the encoding of the client protocol.
    #[must_use]
    pub fn all(&self) -> &[u8] {
        self.records(0..self.len())
    }

    #[inline]
    fn at(&self, index: usize) -> usize {
        self.offsets.get(index).map_or(self.bytes.len(), |offset| (offset - self.base) as usize)
    }

    /// Returns one record; `None` after the last one.
    #[must_use]
    pub fn record(&self, index: usize) -> Option<Record<'_>> {
        if index >= self.len() {
            return None;
        }
        let head = &self.bytes[self.at(index)..];
        Some(Record {
            schema_id: u16_at(head, 4),
            schema_version: u16_at(head, 6),
            cause: Position(u64_at(head, 8)),
            payload: &head[RECORD_HEAD_BYTES..RECORD_HEAD_BYTES + u32_at(head, 0) as usize],
        })
    }

    /// Returns a range of records, in the encoding of the client protocol.
    #[must_use]
    pub fn records(&self, range: Range<usize>) -> &[u8] {
        &self.bytes[self.at(range.start)..self.at(range.end)]
    }

    /// Returns the number of records, starting at `first`, that fit into `limit_bytes` with their overhead; at least one if there is any.
    pub(crate) fn fitting(&self, first: usize, limit_bytes: usize) -> usize {
        let mut left = limit_bytes;
        let mut count = 0;
        while let Some(offset) = self.offsets.get(first + count) {
            let payload = u32_at(&self.bytes, (offset - self.base) as usize) as usize;
            let Some(rest) = left.checked_sub(payload + OUTPUT_OVERHEAD_BYTES) else { break };
            left = rest;
            count += 1;
        }
        count.max(usize::from(first < self.len()))
    }

    /// Removes the first `count` records.
    pub(crate) fn forget(&mut self, count: usize) {
        self.offsets.drain(..count);
        if self.offsets.is_empty() {
            self.base += self.bytes.len() as u64;
            self.bytes.clear();
            return;
        }
        // Removing more than half of the buffer moves fewer bytes than it frees, so the total cost is linear.
        let dead = self.at(0);
        if dead > self.bytes.len() / 2 {
            self.bytes.drain(..dead);
            self.base += dead as u64;
        }
    }

    /// Removes all but the first `count` records.
    pub fn truncate(&mut self, count: usize) {
        let end = self.at(count);
        self.bytes.truncate(end);
        self.offsets.truncate(count);
    }

    /// Removes the records with this cause from the end.
    pub(crate) fn take_back(&mut self, cause: u64) {
        while !self.is_empty() && self.record(self.len() - 1).is_some_and(|last| last.cause.0 == cause) {
            self.truncate(self.len() - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_as_a_batch_holds_them_however_many_were_forgotten() {
        let schema = Schema { id: 3, version: 2 };
        let mut outbox = Outbox::default();
        let mut kept: VecDeque<(u64, Vec<u8>)> = VecDeque::new();
        for cause in 0..500u64 {
            let payload = vec![cause as u8; (cause * 7 % 41) as usize];
            outbox.push(schema, cause, &payload);
            kept.push_back((cause, payload));
            if cause % 5 == 4 {
                outbox.forget(3);
                kept.drain(..3);
            }
            if cause % 11 == 10 {
                outbox.take_back(cause);
                kept.pop_back();
            }
        }
        let found: Vec<_> = (0..outbox.len())
            .map(|index| outbox.record(index).map(|record| (record.cause.0, record.payload.to_vec())))
            .collect();
        assert_eq!(found, kept.iter().cloned().map(Some).collect::<Vec<_>>());
        assert!(outbox.bytes.len() < 3 * outbox.records(0..outbox.len()).len(), "what is gone is not kept");
        let mut loaded = Outbox::default();
        assert!(loaded.load(outbox.records(0..outbox.len()), outbox.len() as u64));
        assert_eq!(loaded.record(7), outbox.record(7));
        assert!(!loaded.load(&outbox.records(0..2)[..20], 2));
        assert!(loaded.load(outbox.records(0..9), 9));
        loaded.forget(3);
        let count = loaded.len();
        loaded.append_from(&outbox, 2);
        assert_eq!((loaded.len(), loaded.record(count + 5)), (count + outbox.len() - 2, outbox.record(7)));
    }

    #[test]
    fn a_batch_has_what_fits_and_one_in_any_case() {
        let mut outbox = Outbox::default();
        for _ in 0..5 {
            outbox.push(Schema { id: 1, version: 1 }, 8, &[0; 52]);
        }
        assert_eq!([1, 99, 100, 199, 200, 5000].map(|limit| outbox.fitting(0, limit)), [1, 1, 1, 1, 2, 5]);
        assert_eq!(outbox.fitting(5, 100), 0);
    }
}
