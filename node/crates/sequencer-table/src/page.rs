//! Two kilobytes of sorted rows, in one allocation. A row is the length of its key in LEB128, the key, and the value.
//!
//! A leaf with a model stores its rows packed; see `packing.rs`. The methods take and return unpacked rows.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::ops::Range;
use std::sync::Arc;

use crate::packing::{Model, is_request, split_start};

/// A page with several rows is split when it has more bytes.
pub(crate) const PAGE_BYTES: usize = 2048;
/// A page grows in such steps. With smaller ones, most new rows would move it.
const GROWTH_BYTES: usize = 384;

/// Appends a number in LEB128.
pub(crate) fn push_number(bytes: &mut Vec<u8>, mut number: usize) {
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
}

/// Returns the number of bytes that `push_number` appends.
pub(crate) fn number_bytes(number: usize) -> usize {
    (number | 1).ilog2() as usize / 7 + 1
}

/// Splits bytes into the number in LEB128 with which they begin, and the rest.
#[inline]
pub(crate) fn split_number(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let mut number = 0;
    for (index, byte) in bytes.iter().take(5).enumerate() {
        number |= usize::from(byte & 0x7f) << (7 * index);
        if *byte < 0x80 {
            return Some((number, &bytes[index + 1..]));
        }
    }
    None
}

/// Splits bytes that begin with a length into so many bytes and the rest; `None` if they are too short.
#[inline]
pub(crate) fn split_counted(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    split_number(bytes).and_then(|(length, rest)| rest.split_at_checked(length))
}

/// Encodes a row.
pub(crate) fn row_of(key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut row = Vec::with_capacity(5 + key.len() + value.len());
    push_number(&mut row, key.len());
    row.extend_from_slice(key);
    row.extend_from_slice(value);
    row
}

/// Returns key and value of a row of a page.
#[inline]
pub(crate) fn split_row(row: &[u8]) -> (&[u8], &[u8]) {
    match row {
        [length @ ..0x80, rest @ ..] => rest.split_at(usize::from(*length)),
        _ => split_counted(row).expect("a page has only whole rows"),
    }
}

/// Compares as `cmp` does, whose call of `memcmp` costs more than comparing a few words.
#[inline]
pub(crate) fn compare(mut one: &[u8], mut other: &[u8]) -> Ordering {
    while let (Some(left), Some(right)) = (one.split_first_chunk(), other.split_first_chunk()) {
        if left.0 != right.0 {
            return u64::from_be_bytes(*left.0).cmp(&u64::from_be_bytes(*right.0));
        }
        (one, other) = (left.1, right.1);
    }
    one.iter().cmp(other)
}

#[derive(Debug, Clone, Default)]
pub(crate) struct Page {
    bytes: Vec<u8>,
    /// End of each row in `bytes`.
    ends: Vec<u32>,
    /// Pages share it for as long as it suits their rows.
    model: Option<Arc<Model>>,
}

impl Page {
    pub(crate) fn len(&self) -> usize {
        self.ends.len()
    }

    pub(crate) fn size(&self) -> usize {
        self.bytes.len()
    }

    #[inline]
    fn start(&self, index: usize) -> usize {
        index.checked_sub(1).map_or(0, |before| self.ends[before] as usize)
    }

    #[inline]
    fn stored(&self, index: usize) -> &[u8] {
        &self.bytes[self.start(index)..self.ends[index] as usize]
    }

    #[inline]
    pub(crate) fn read<'a>(&'a self, index: usize, buffer: &'a mut Vec<u8>) -> &'a [u8] {
        let stored = self.stored(index);
        self.model.as_ref().map_or(stored, |model| model.unpack(stored, true, buffer))
    }

    #[inline]
    pub(crate) fn row(&self, index: usize) -> Cow<'_, [u8]> {
        let Some(model) = &self.model else { return self.stored(index).into() };
        let mut row = Vec::new();
        model.unpack(self.stored(index), true, &mut row);
        row.into()
    }

    pub(crate) fn key(&self, index: usize) -> Vec<u8> {
        let (stored, mut buffer) = (self.stored(index), Vec::new());
        split_row(self.model.as_ref().map_or(stored, |model| model.unpack(stored, false, &mut buffer)))
            .0
            .to_vec()
    }

    #[inline]
    pub(crate) fn value_start(&self, index: usize) -> &[u8] {
        let stored = self.stored(index);
        if self.model.is_some() { split_start(stored).0 } else { split_row(stored).1 }
    }

    /// Returns a key of a branch, whose page is never packed.
    #[inline]
    pub(crate) fn bound(&self, index: usize) -> &[u8] {
        split_row(self.stored(index)).0
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = Cow<'_, [u8]>> {
        (0..self.len()).map(|index| self.row(index))
    }

    /// Returns the bytes that the page would store for a row.
    #[inline]
    fn pack<'a>(&self, row: &'a [u8]) -> Cow<'a, [u8]> {
        self.model.as_ref().map_or(row.into(), |model| model.pack(row).into())
    }

    /// Makes the middle row the model, if it is the key of a request and that pays for the model, which both halves of a split share.
    pub(crate) fn renew_model(&mut self) {
        let middle = self.row(self.len() / 2);
        if !is_request(&middle) {
            return;
        }
        let mut packed = Self { model: Some(Arc::new(Model::of(&middle))), ..Self::default() };
        // Packing a page takes longer than all writes that have filled it, so one row is tried first.
        let tried = self.len() / 4;
        let saved = self.stored(tried).len().saturating_sub(packed.pack(&self.row(tried)).len());
        if 2 * saved * self.len() > size_of::<Model>() {
            packed.append(self);
            if packed.size() < self.size() {
                *self = packed.part(0..packed.len());
            }
        }
    }

    /// Loads the page into the cache with reads that overlap. A search alone would wait for one miss after the other.
    #[inline]
    pub(crate) fn prefetch(&self) -> &Self {
        let ends =
            self.ends.iter().step_by(16).fold(0, |sum, end| sum ^ end) ^ self.ends.last().unwrap_or(&0);
        let bytes =
            self.bytes.as_chunks::<64>().0.iter().take(PAGE_BYTES / 64).fold(0, |sum, line| sum ^ line[0]);
        std::hint::black_box((ends, bytes));
        self
    }

    /// Returns the index of a key, or the index at which it belongs.
    pub(crate) fn find(&self, key: &[u8]) -> Result<usize, usize> {
        self.find_among(0..self.len(), key)
    }

    /// The same among some of the rows.
    pub(crate) fn find_among(&self, rows: Range<usize>, key: &[u8]) -> Result<usize, usize> {
        match &self.model {
            None => self.search(rows, |row| compare(split_row(row).0, key)),
            Some(model) => self.search(rows, model.order_to(key)),
        }
    }

    #[inline]
    fn search(&self, rows: Range<usize>, mut order: impl FnMut(&[u8]) -> Ordering) -> Result<usize, usize> {
        let (mut low, mut high) = (rows.start, rows.end);
        while low < high {
            let middle = low.midpoint(high);
            match order(self.stored(middle)) {
                Ordering::Less => low = middle + 1,
                Ordering::Equal => return Ok(middle),
                Ordering::Greater => high = middle,
            }
        }
        Err(low)
    }

    /// Replaces no row or one by another one or none.
    pub(crate) fn splice(&mut self, rows: Range<usize>, row: Option<&[u8]>) {
        let row = row.map(|row| self.pack(row));
        let (start, end, new) =
            (self.start(rows.start), self.start(rows.end), row.as_deref().unwrap_or_default());
        let (before, after) = (self.size(), self.size() - (end - start) + new.len());
        // Doubling would leave a third of the memory unused.
        if after > self.bytes.capacity() {
            self.bytes.reserve_exact(after.next_multiple_of(GROWTH_BYTES) - before);
        }
        if after != before {
            self.bytes.resize(after.max(before), 0);
            self.bytes.copy_within(end..before, start + new.len());
            self.bytes.truncate(after);
            self.ends[rows.end..].iter_mut().for_each(|it| *it = (*it as usize + after - before) as u32);
        }
        self.bytes[start..start + new.len()].copy_from_slice(new);
        let new_end = (start + new.len()) as u32;
        match row {
            Some(_) if rows.is_empty() => self.ends.insert(rows.start, new_end),
            Some(_) => self.ends[rows.start] = new_end,
            None => drop(self.ends.drain(rows)),
        }
        if after + 2 * GROWTH_BYTES < self.bytes.capacity() {
            self.bytes.shrink_to(after.next_multiple_of(GROWTH_BYTES));
        }
    }

    /// Appends a row whose key is greater than all others.
    pub(crate) fn push(&mut self, row: &[u8]) {
        let row = self.pack(row);
        self.bytes.extend_from_slice(&row);
        self.ends.push(self.size() as u32);
    }

    /// Returns a page with some of the rows, which has no spare room.
    pub(crate) fn part(&self, rows: Range<usize>) -> Self {
        let start = self.start(rows.start);
        Self {
            bytes: self.bytes[start..self.start(rows.end)].to_vec(),
            ends: self.ends[rows].iter().map(|end| end - start as u32).collect(),
            model: self.model.clone(),
        }
    }

    /// Appends the rows of a page whose keys are greater.
    pub(crate) fn append(&mut self, other: &Self) {
        self.bytes.reserve_exact(other.size());
        other.rows().for_each(|row| self.push(&row));
    }

    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.ends.clear();
    }
}
