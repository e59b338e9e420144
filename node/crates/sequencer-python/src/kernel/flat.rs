//! Recognises the usual payloads of a flat message class, which saves decoding each output once more. `sequencer.state_machine._flat` describes the class.
//!
//! Invariant: the class decodes every payload that matches. A payload that does not match may be valid too, so the caller then asks the decoder.

use pyo3::FromPyObject;

use super::nesting::number;

const INT: u8 = 1;
const FLOAT: u8 = 2;
const TEXT: u8 = 4;
const BYTES: u8 = 8;

/// One field: the bytes in front of its value, the families of msgpack of which it takes any value, and single encoded values that it takes.
#[derive(FromPyObject)]
pub(super) struct Field(Vec<u8>, u8, Vec<Vec<u8>>);

/// Returns whether a payload consists of these fields. No payload does without a field.
#[inline]
pub(super) fn matches(fields: &[Field], payload: &[u8]) -> bool {
    fields.iter().try_fold(payload, behind).is_some_and(<[u8]>::is_empty)
}

#[inline]
fn behind<'a>(rest: &'a [u8], Field(prefix, families, choices): &Field) -> Option<&'a [u8]> {
    let rest = strip(rest, prefix)?;
    behind_value(rest, *families).or_else(|| choices.iter().find_map(|choice| strip(rest, choice)))
}

/// As `strip_prefix`, whose call of `memcmp` costs more than comparing a few bytes.
#[inline]
fn strip<'a>(bytes: &'a [u8], prefix: &[u8]) -> Option<&'a [u8]> {
    let (head, rest) = bytes.split_at_checked(prefix.len())?;
    head.iter().zip(prefix).all(|(one, other)| one == other).then_some(rest)
}

#[inline]
fn behind_value(mut rest: &[u8], families: u8) -> Option<&[u8]> {
    let first = number(&mut rest, 1)?;
    let (family, bytes) = match first {
        0..=0x7f | 0xe0..=0xff => (INT, 0),
        0xcc..=0xd3 => (INT, 1 << (first & 3)),
        0xcb => (FLOAT, 8),
        0xa0..=0xbf => (TEXT, first & 31),
        0xd9..=0xdb => (TEXT, number(&mut rest, 1 << (first - 0xd9))?),
        0xc4..=0xc6 => (BYTES, number(&mut rest, 1 << (first - 0xc4))?),
        _ => return None,
    };
    let (value, rest) = rest.split_at_checked(usize::try_from(bytes).ok()?)?;
    // `msgspec.Raw` may hold any bytes.
    (families & family != 0 && (family != TEXT || value.is_ascii() || str::from_utf8(value).is_ok()))
        .then_some(rest)
}
