//! Packs the keys of requests in memory. A service keeps tens of millions of them, and each repeats most of its neighbour and of itself.
//!
//! A packed row has the start of its value and the pieces of its key, each behind its unpacked length in LEB128, and then the pieces of the rest of the value.
//!
//! | first byte | followed by | gives |
//! | --- | --- | --- |
//! | below `FROM_MODEL` | so many bytes | these bytes |
//! | `FROM_MODEL` plus a length | an offset | bytes of the page's model, which is a row like its own |
//! | `FROM_KEY` plus a length | an offset | bytes of its own key |
//! | `UUID`, `HEX` | 16 bytes | their digits in lower case, with or without the dashes of a UUID, and the zero that ends a text |
//! | `REST` | any bytes | all of them |
//!
//! Invariant: any row unpacks to the bytes that were packed, with any model. Digests and files have only unpacked rows, so this form may change.

use std::cmp::Ordering;

use crate::page::{compare, push_number, split_number, split_row};

const FROM_MODEL: u8 = 0x40;
const FROM_KEY: u8 = 0xc0;
const UUID: u8 = 0xfd;
const HEX: u8 = 0xfe;
const REST: u8 = 0xff;

/// So much of a value can be read without unpacking. It has the time at which the row expires.
const VALUE_START_BYTES: usize = 10;
const WHOLE: &str = "a page has only whole rows";
/// An offset is one byte, so only so much of a model or a key is a source of copies.
const SOURCE_BYTES: usize = 256;
/// The rest of a value is stored as it is, so that a large one costs no more time.
const SEARCHED_BYTES: usize = 320;
/// A one in each byte.
const ONES: u64 = u64::MAX / 0xff;

/// Returns whether a row looks like the key of a request: a tuple of 0 and a text, with bytes that expire. Other tables are faster without packing.
pub(crate) fn is_request(row: &[u8]) -> bool {
    matches!(split_row(row), ([0x50, 0x20, 0x40, ..], [0x92, 0xcf, _, _, _, _, _, _, _, _, 0xc4..=0xc6, ..]))
}

/// For the hash of four bytes, an offset at which a source may have them.
#[derive(Debug)]
struct Offsets([u8; 256]);

impl Offsets {
    fn of(source: &[u8]) -> Self {
        let mut offsets = [0; 256];
        for (offset, word) in source.array_windows().take(SOURCE_BYTES).enumerate() {
            offsets[Self::slot(*word)] = offset as u8;
        }
        Self(offsets)
    }

    #[inline]
    fn slot(word: [u8; 4]) -> usize {
        (u32::from_le_bytes(word).wrapping_mul(0x9e37_79b1) >> 24) as usize
    }

    #[inline]
    fn find(&self, source: &[u8], word: [u8; 4]) -> Option<usize> {
        let offset = usize::from(self.0[Self::slot(word)]);
        (source.get(offset..offset + 4) == Some(&word)).then_some(offset)
    }
}

/// The first bytes of a row, from which other rows copy.
#[derive(Debug)]
pub(crate) struct Model {
    bytes: [u8; SOURCE_BYTES],
    offsets: Offsets,
}

impl Model {
    pub(crate) fn of(row: &[u8]) -> Self {
        let (mut bytes, length) = ([0; SOURCE_BYTES], row.len().min(SOURCE_BYTES));
        bytes[..length].copy_from_slice(&row[..length]);
        Self { bytes, offsets: Offsets::of(&row[..length]) }
    }

    pub(crate) fn pack(&self, row: &[u8]) -> Vec<u8> {
        let (key, value) = split_row(row);
        let (start, value) = value.split_at(value.len().min(VALUE_START_BYTES));
        let mut packed = Vec::with_capacity(row.len() + 32);
        push_number(&mut packed, start.len());
        packed.extend_from_slice(start);
        if let Some(number) = self.push_key(&mut packed, key) {
            packed.extend_from_slice(&number.to_be_bytes());
        }
        let (own, offsets) = (&key[..key.len().min(SOURCE_BYTES)], Offsets::of(key));
        let (searched, rest) = value.split_at(value.len().min(SEARCHED_BYTES));
        let end = push_copies(&mut packed, searched, |word| {
            offsets.find(own, word).map(|at| (FROM_KEY, own, at)).or_else(|| self.find(word))
        });
        packed.push(REST);
        packed.extend_from_slice(end);
        packed.extend_from_slice(rest);
        packed
    }

    #[inline]
    fn find(&self, word: [u8; 4]) -> Option<(u8, &[u8], usize)> {
        self.offsets.find(&self.bytes, word).map(|at| (FROM_MODEL, &self.bytes[..], at))
    }

    /// Appends length and pieces of a key. If it ends with digits, their number is returned, and must follow.
    #[inline]
    fn push_key(&self, packed: &mut Vec<u8>, key: &[u8]) -> Option<u128> {
        push_number(packed, key.len());
        let digits = split_digits(key);
        let end = push_copies(packed, digits.map_or(key, |it| it.0), |word| self.find(word));
        push_plain(packed, end);
        let (_, kind, number) = digits?;
        packed.push(kind);
        Some(number)
    }

    /// Returns a function that compares the key of a packed row with this key.
    #[inline]
    pub(crate) fn order_to(&self, key: &[u8]) -> impl FnMut(&[u8]) -> Ordering {
        let (mut before, mut buffer) = (Vec::with_capacity(key.len() + 8), Vec::new());
        let wanted = self.push_key(&mut before, key);
        move |packed| {
            // Most keys of a page differ only in their digits, whose numbers have the same order.
            let found = split_start(packed).1.split_at_checked(before.len());
            let number = found.filter(|it| it.0.iter().eq(&before)).and_then(|it| it.1.first_chunk());
            match number.zip(wanted) {
                Some((number, wanted)) => u128::from_be_bytes(*number).cmp(&wanted),
                None => compare(split_row(self.unpack(packed, false, &mut buffer)).0, key),
            }
        }
    }

    /// Unpacks a row into a buffer, with or without its value.
    pub(crate) fn unpack<'a>(&self, packed: &[u8], has_value: bool, row: &'a mut Vec<u8>) -> &'a [u8] {
        let (start, rest) = split_start(packed);
        let (key_bytes, pieces) = split_number(rest).expect(WHOLE);
        row.clear();
        row.reserve(SOURCE_BYTES);
        push_number(row, key_bytes);
        let key_start = row.len();
        let pieces = self.push_pieces(row, pieces, key_start, key_start + key_bytes);
        if has_value {
            row.extend_from_slice(start);
            self.push_pieces(row, pieces, key_start, usize::MAX);
        }
        row
    }

    /// Appends the bytes of pieces until the row has a length, and returns the other pieces.
    #[inline]
    fn push_pieces<'a>(
        &self,
        row: &mut Vec<u8>,
        mut pieces: &'a [u8],
        key_start: usize,
        end: usize,
    ) -> &'a [u8] {
        while row.len() < end
            && let Some((&first, rest)) = pieces.split_first()
        {
            let used = match first {
                ..FROM_MODEL => {
                    row.extend_from_slice(&rest[..first.into()]);
                    first.into()
                }
                FROM_MODEL..FROM_KEY => {
                    row.extend_from_slice(&self.bytes[rest[0].into()..][..(first - FROM_MODEL).into()]);
                    1
                }
                FROM_KEY..UUID => {
                    let start = key_start + usize::from(rest[0]);
                    row.extend_from_within(start..start + usize::from(first - FROM_KEY));
                    1
                }
                UUID | HEX => {
                    push_digits(row, rest.first_chunk().expect(WHOLE), first == UUID);
                    16
                }
                REST => {
                    row.extend_from_slice(rest);
                    rest.len()
                }
            };
            pieces = &rest[used..];
        }
        pieces
    }
}

/// Splits a packed row into the start of its value and the rest.
#[inline]
pub(crate) fn split_start(packed: &[u8]) -> (&[u8], &[u8]) {
    split_row(packed)
}

/// Appends the pieces of some bytes up to the last copy, and returns the bytes behind it. `find` gives kind, source and offset of a copy of four bytes.
#[inline]
fn push_copies<'a, 's>(
    packed: &mut Vec<u8>,
    mut bytes: &'a [u8],
    find: impl Fn([u8; 4]) -> Option<(u8, &'s [u8], usize)>,
) -> &'a [u8] {
    while let Some((at, (kind, source, offset))) =
        bytes.array_windows().enumerate().find_map(|(at, word)| Some((at, find(*word)?)))
    {
        let length_max =
            usize::from(if kind == FROM_KEY { UUID - FROM_KEY } else { FROM_KEY - FROM_MODEL }) - 1;
        let before = bytes[..at].iter().rev().zip(source[..offset].iter().rev());
        let back = before.take_while(|(one, other)| one == other).count();
        let (at, offset) = (at - back, offset - back);
        let length = shared_bytes(&bytes[at..], &source[offset..]).min(length_max);
        push_plain(packed, &bytes[..at]);
        packed.extend_from_slice(&[kind + length as u8, offset as u8]);
        bytes = &bytes[at + length..];
    }
    bytes
}

#[inline]
fn push_plain(packed: &mut Vec<u8>, bytes: &[u8]) {
    for piece in bytes.chunks(usize::from(FROM_MODEL) - 1) {
        packed.push(piece.len() as u8);
        packed.extend_from_slice(piece);
    }
}

/// Returns the length of the common prefix.
#[inline]
fn shared_bytes(one: &[u8], other: &[u8]) -> usize {
    let words = one.as_chunks::<8>().0.iter().zip(other.as_chunks::<8>().0);
    let whole = 8 * words.take_while(|(one, other)| one == other).count();
    whole + one[whole..].iter().zip(&other[whole..]).take_while(|(one, other)| one == other).count()
}

/// If a key ends with a text that ends with 32 digits, returns the bytes in front of them, their kind of piece and their number.
#[inline]
fn split_digits(key: &[u8]) -> Option<(&[u8], u8, u128)> {
    let text = key.strip_suffix(&[0])?;
    let (before, kind, starts) = match text.split_last_chunk::<36>() {
        Some((before, uuid)) if [uuid[8], uuid[13], uuid[18], uuid[23]] == *b"----" => {
            (before, UUID, [[0, 4], [9, 14], [19, 24], [28, 32]])
        }
        _ => (text.split_last_chunk::<32>()?.0, HEX, [[0, 4], [8, 12], [16, 20], [24, 28]]),
    };
    let four =
        |at: usize| text[before.len() + at..].first_chunk().map(|it| u64::from(u32::from_be_bytes(*it)));
    let mut number = 0;
    for [high, low] in starts {
        let digits = four(high)? << 32 | four(low)?;
        let nibbles = ((digits & (0xf * ONES)) + 9 * (digits >> 6 & ONES)) & (0xf * ONES);
        if digits_of(nibbles) != digits {
            return None;
        }
        let bytes = (nibbles | nibbles >> 4) & 0x00ff_00ff_00ff_00ff;
        let pairs = (bytes | bytes >> 8) & 0x0000_ffff_0000_ffff;
        number = number << 32 | u128::from((pairs | pairs >> 16) as u32);
    }
    Some((before, kind, number))
}

/// Turns eight bytes below 16 into their digits.
#[inline]
fn digits_of(nibbles: u64) -> u64 {
    let letters = (nibbles + 6 * ONES) >> 4 & ONES;
    nibbles + u64::from(b'0') * ONES + letters * u64::from(b'a' - b'9' - 1)
}

#[inline]
fn push_digits(row: &mut Vec<u8>, bytes: &[u8; 16], has_dashes: bool) {
    for (index, four) in bytes.as_chunks().0.iter().enumerate() {
        let number = u64::from(u32::from_be_bytes(*four));
        let pairs = (number | number << 16) & 0x0000_ffff_0000_ffff;
        let bytes = (pairs | pairs << 8) & 0x00ff_00ff_00ff_00ff;
        let digits = digits_of((bytes | bytes << 4) & (0xf * ONES)).to_be_bytes();
        if has_dashes && matches!(index, 1 | 2) {
            let [a, b, c, d, e, f, g, h] = digits;
            row.extend_from_slice(&[b'-', a, b, c, d, b'-', e, f, g, h]);
        } else {
            row.extend_from_slice(&digits);
        }
    }
    row.push(0);
}
