//! The rows of `Requests`, an expiring table. `kernel/keys.rs` reads it before the methods of a message run, and writes it after them.
//!
//! ```text
//! key                        value                                                 ends
//! (0, caller, key)           digest, 1, schema id, schema version, answer          one lifetime after the answer
//! (0, caller, key)           digest, 0, time of the request, lifetime              never: it has no answer yet
//! (time, caller, key)        nothing; lists such a request by its time             never
//! (-lifetime, caller, "")    number of the caller's keys, end of their count       one lifetime after the first of them
//! ```
//! A value is of the type `bytes`. Digests have 16 bytes, ids and versions 2, and all other numbers 8, in little endian. Times are in ns.
//! In memory, `sequencer-table` packs the rows of the first two kinds, which it knows by their form.

use pyo3::exceptions::PyValueError;
use pyo3::prelude::*;
use sequencer_service::Schema;
use sequencer_table::key::{self, Part, TUPLE};

use super::{TableCore, expiring_row, split_expiring};

/// Identifies the content of a request.
pub(crate) type Digest = [u8; 16];
/// An output, with its payload.
pub(crate) type Answer = (Schema, Vec<u8>);

/// `END_MAX_NS` of `sequencer.state_machine.expiring`.
const NEVER_NS: u64 = i64::MAX as u64;

/// What the table knows of a key.
pub(crate) enum Known {
    Answered(Answer),
    Open { since_ns: u64, keep_ns: u64 },
}

/// The number of a caller's new keys, and the time at which the count begins again.
#[derive(Clone, Copy)]
pub(crate) struct Count {
    pub(crate) keys: u64,
    pub(crate) end_ns: u64,
}

/// The rows of one request, at the time of an input.
pub(crate) struct RequestRows<'a, 'py> {
    pub(crate) table: &'a Bound<'py, TableCore>,
    pub(crate) caller: &'a str,
    pub(crate) key: &'a str,
    pub(crate) now_ns: u64,
}

impl RequestRows<'_, '_> {
    /// Returns the digest and the state of the request; `None` if its key is new.
    pub(crate) fn find(&self) -> PyResult<Option<(Digest, Known)>> {
        self.read(&self.row_key(0, self.key), |value| {
            let (digest, rest) = value.split_first_chunk()?;
            let known = match rest {
                [0, numbers @ ..] => {
                    pair(numbers).map(|(since_ns, keep_ns)| Known::Open { since_ns, keep_ns })?
                }
                [1, a, b, c, d, payload @ ..] => {
                    let (id, version) = (u16::from_le_bytes([*a, *b]), u16::from_le_bytes([*c, *d]));
                    Known::Answered((Schema { id, version }, payload.to_vec()))
                }
                _ => return None,
            };
            Some((*digest, known))
        })
    }

    /// Returns the count of the caller's keys with this lifetime.
    pub(crate) fn count(&self, keep_ns: u64) -> PyResult<Count> {
        let found = self.read(&self.row_key(-i128::from(keep_ns), ""), pair)?;
        let (keys, end_ns) = found.unwrap_or((0, self.end_after(keep_ns)));
        Ok(Count { keys, end_ns })
    }

    /// Adds the key to a count.
    pub(crate) fn add_to(&self, Count { keys, end_ns }: Count, keep_ns: u64) -> PyResult<()> {
        let value = [&(keys + 1).to_le_bytes()[..], &end_ns.to_le_bytes()];
        self.write(self.row_key(-i128::from(keep_ns), ""), &value, end_ns, None)
    }

    /// Stores the request without an answer.
    pub(crate) fn open(&self, digest: &Digest, keep_ns: u64) -> PyResult<()> {
        let since_ns = self.now_ns.max(1);
        let value = [&digest[..], &[0], &since_ns.to_le_bytes(), &keep_ns.to_le_bytes()];
        self.write(self.row_key(0, self.key), &value, NEVER_NS, Some(self.now_ns))?;
        self.write(self.row_key(since_ns.into(), self.key), &[], NEVER_NS, None)
    }

    /// Stores the request with its answer.
    pub(crate) fn close(&self, digest: &Digest, (schema, payload): &Answer, keep_ns: u64) -> PyResult<()> {
        let value = [&digest[..], &[1], &schema.id.to_le_bytes(), &schema.version.to_le_bytes(), payload];
        self.write(self.row_key(0, self.key), &value, self.end_after(keep_ns), Some(self.now_ns))
    }

    /// Stores the answer of a request that waits for one. Returns false if it does not wait.
    pub(crate) fn close_if_open(&self, answer: &Answer) -> PyResult<bool> {
        let Some((digest, Known::Open { since_ns, keep_ns })) = self.find()? else { return Ok(false) };
        TableCore::check_writable(self.table)?;
        TableCore::set(self.table, self.row_key(since_ns.into(), self.key), None);
        self.close(&digest, answer, keep_ns).map(|()| true)
    }

    fn end_after(&self, keep_ns: u64) -> u64 {
        self.now_ns.saturating_add(keep_ns).min(NEVER_NS)
    }

    fn row_key(&self, number: i128, key: &str) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.caller.len() + key.len() + 16);
        bytes.push(TUPLE);
        for part in [Part::Int(number), Part::Text(self.caller), Part::Text(key)] {
            key::push(&mut bytes, part);
        }
        bytes
    }

    /// Decodes the value of a row that has not ended.
    fn read<T>(&self, key: &[u8], decode: impl FnOnce(&[u8]) -> Option<T>) -> PyResult<Option<T>> {
        TableCore::types(self.table)?;
        let content = self.table.get().content();
        let row = content.rows.get(key);
        let row = row.as_deref().map(split_expiring).filter(|(end_ns, _)| self.now_ns < *end_ns);
        let Some((_, encoded)) = row else { return Ok(None) };
        let value = match encoded {
            [0xc4, _, value @ ..] | [0xc5, _, _, value @ ..] | [0xc6, _, _, _, _, value @ ..] => {
                decode(value)
            }
            _ => None,
        };
        value.map(Some).ok_or_else(|| PyValueError::new_err("a row of the requests cannot be decoded"))
    }

    /// Writes a row whose value consists of these parts; see [`TableCore::put`].
    fn write(&self, key: Vec<u8>, parts: &[&[u8]], end_ns: u64, now_ns: Option<u64>) -> PyResult<()> {
        TableCore::check_writable(self.table)?;
        let (mut row, length) = (expiring_row(end_ns), parts.iter().map(|it| it.len()).sum::<usize>());
        // The shortest header of `bytes` in msgpack.
        let (tag, unused) = match length {
            0..=0xff => (0xc4, 3),
            0x100..=0xffff => (0xc5, 2),
            _ => (0xc6, 0),
        };
        row.push(tag);
        row.extend_from_slice(&(length as u32).to_be_bytes()[unused..]);
        for part in parts {
            row.extend_from_slice(part);
        }
        TableCore::put(self.table, key, &row, now_ns);
        Ok(())
    }
}

fn pair(bytes: &[u8]) -> Option<(u64, u64)> {
    let (first, second) = bytes.split_first_chunk()?;
    Some((u64::from_le_bytes(*first), u64::from_le_bytes(second.try_into().ok()?)))
}
