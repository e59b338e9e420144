//! Layout of bodies: the macros derive the struct, the encoder, the decoder and the description of a body from one list of fields.
//!
//! The decoder checks in this order, and stops at the first error:
//! 1. The size: it must be exact. If the length varies, it must include at least the fixed part.
//! 2. Each field in the order of the offsets: its value must have a meaning, and the reserved bytes after it must be 0.
//! 3. The variable part: a name (its length, the size, its bytes), texts, members, or opaque bytes.
//!
//! Decoding and encoding do not allocate; descriptions and named values do.

use thiserror::Error;

use super::{Members, NAME_BYTES_MAX};
use crate::bytes::{put, u16_at, u32_at, u64_at};
use crate::{FrameKind, NodeId, Position, Term};

/// Reason why a payload cannot be decoded as a body of its kind. The frame itself is undamaged: other software has written it, or a test.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Error)]
pub enum BodyError {
    /// The payload has another length.
    #[error(
        "The body of a {kind} frame has {found} bytes instead of {expected}; \
         upgrade this software, or report a bug in the writer."
    )]
    Length {
        /// Kind of the frame.
        kind: FrameKind,
        /// Required size in bytes; the minimum if the length varies.
        expected: usize,
        /// Actual size in bytes.
        found: usize,
    },
    /// Reserved bytes are not 0.
    #[error(
        "The body of a {kind} frame has reserved bytes at {at} that are not zero; \
         upgrade this software, or report a bug in the writer."
    )]
    Reserved {
        /// Kind of the frame.
        kind: FrameKind,
        /// Offset in the payload.
        at: usize,
    },
    /// The value of a field has no meaning.
    #[error(
        "The body of a {kind} frame has an invalid {field}: {found}; \
         upgrade this software, or report a bug in the writer."
    )]
    Value {
        /// Kind of the frame.
        kind: FrameKind,
        /// Name of the field.
        field: &'static str,
        /// Value of the field.
        found: u64,
    },
}

/// Value of a field, for tools that access fields by name.
#[expect(clippy::large_enum_variant, reason = "a list of members is a value on the stack, as in `Body`")]
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Value<'a> {
    /// A number, a position or an id.
    Number(u64),
    /// Name of a choice.
    Word(&'a str),
    /// A name.
    Text(&'a str),
    /// Opaque bytes.
    Bytes(&'a [u8]),
    /// Members of the cluster.
    Members(Members),
}

/// A body cannot be created from these values.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("the field {field} of a {kind} frame {problem}")]
pub struct ValueError {
    /// Kind of the frame.
    pub kind: FrameKind,
    /// Name of the field.
    pub field: &'static str,
    /// Problem with its value, as the end of a sentence.
    pub problem: &'static str,
}

/// Shape of a field's content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shape {
    /// An unsigned number.
    Number,
    /// One byte that selects one of these words, starting at 0. Errors call the field `called`.
    Choice {
        /// Name of the field in errors.
        called: &'static str,
        /// Names of the choices.
        words: Vec<&'static str>,
    },
    /// Reserved bytes, which are 0.
    Reserved,
    /// Length of the name at the end of the payload.
    NameLength,
    /// Name up to the end of the payload: 1 to 64 bytes of UTF-8.
    Name,
    /// Length of a text in bytes, at most 1,024. The texts follow the fixed part in the order of their fields, as UTF-8.
    TextLength,
    /// Opaque bytes up to the end of the payload.
    Rest,
    /// Members of 24 bytes each, up to the end of the payload; the field before contains their number.
    Members,
}

/// Description of a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldLayout {
    /// Name of the field; empty for reserved bytes.
    pub name: &'static str,
    /// Offset in the payload.
    pub at: usize,
    /// Size of the field in bytes; 0 if it extends to the end of the payload.
    pub bytes: usize,
    /// Shape of the content.
    pub shape: Shape,
    /// Name of the field in errors, if the value 0 has no meaning.
    pub not_zero: Option<&'static str>,
    /// Meaning of the field.
    pub about: &'static str,
}

/// Function that returns the value of a field by its name.
pub type Given<'g, 'a> = &'g dyn Fn(&str) -> Option<Value<'a>>;

/// Payload that is being decoded.
pub(crate) struct Source<'a> {
    pub(crate) kind: FrameKind,
    pub(crate) bytes: &'a [u8],
}

impl<'a> Source<'a> {
    pub(crate) fn exactly(&self, expected: usize) -> Result<(), BodyError> {
        let (kind, found) = (self.kind, self.bytes.len());
        if found == expected { Ok(()) } else { Err(BodyError::Length { kind, expected, found }) }
    }

    fn at_least(&self, expected: usize) -> Result<(), BodyError> {
        let (kind, found) = (self.kind, self.bytes.len());
        if found >= expected { Ok(()) } else { Err(BodyError::Length { kind, expected, found }) }
    }

    pub(crate) fn zeros(&self, at: usize, count: usize) -> Result<(), BodyError> {
        let is_zero = self.bytes[at..at + count].iter().all(|byte| *byte == 0);
        if is_zero { Ok(()) } else { Err(BodyError::Reserved { kind: self.kind, at }) }
    }

    pub(crate) fn wrong(&self, field: &'static str, found: u64) -> BodyError {
        BodyError::Value { kind: self.kind, field, found }
    }

    pub(crate) fn require(&self, holds: bool, field: &'static str, found: u64) -> Result<(), BodyError> {
        if holds { Ok(()) } else { Err(self.wrong(field, found)) }
    }

    /// Decodes the whole payload as a body.
    pub(crate) fn body<T: Layout<'a>>(&self) -> Result<T, BodyError> {
        if T::VARIES {
            self.at_least(T::FIXED)?
        } else {
            self.exactly(T::FIXED)?
        }
        T::read(self)
    }
}

/// Encoder and decoder for the body of a kind of frame.
pub(crate) trait Layout<'a>: Sized {
    /// Size of the fixed part in bytes.
    const FIXED: usize;
    /// Whether a variable part follows.
    const VARIES: bool;

    /// Decodes a payload that contains at least the fixed part.
    fn read(source: &Source<'a>) -> Result<Self, BodyError>;
    /// Returns the encoded size in bytes.
    fn size(&self) -> usize;
    /// Encodes the body into exactly that many bytes.
    fn write(&self, into: &mut [u8]);
    /// Appends the fields with their names.
    fn list(&self, into: &mut Vec<(&'static str, Value<'a>)>);
    /// Creates a body from named values. They are checked when the encoded body is decoded.
    fn make(kind: FrameKind, given: Given<'_, 'a>) -> Result<Self, ValueError>;
    /// Appends the descriptions of the fields.
    fn describe(into: &mut Vec<FieldLayout>);
}

/// Encoder and decoder for a field. A field that extends to the end of the payload comes last. `read` and `write` get the offset of the field's variable
/// part as `fixed`.
pub(crate) trait Field<'a>: Sized {
    /// Size within the fixed part, in bytes.
    const BYTES: usize;
    /// Whether the field also has a part after the fixed part.
    const VARIES: bool = false;

    fn read(source: &Source<'a>, at: usize, fixed: usize, name: &'static str) -> Result<Self, BodyError>;
    fn write(&self, into: &mut [u8], at: usize, fixed: usize);
    /// Returns the size after the fixed part, in bytes.
    fn rest(&self) -> usize {
        0
    }
    fn list(&self, name: &'static str, into: &mut Vec<(&'static str, Value<'a>)>);
    fn make(kind: FrameKind, given: Given<'_, 'a>, name: &'static str) -> Result<Self, ValueError>;
    fn describe(layout: FieldLayout, fixed: usize, into: &mut Vec<FieldLayout>);
}

/// Returns the number given for a field.
pub(crate) fn number(kind: FrameKind, given: Given<'_, '_>, field: &'static str) -> Result<u64, ValueError> {
    match given(field) {
        Some(Value::Number(number)) => Ok(number),
        Some(_) => Err(ValueError { kind, field, problem: "is not a number" }),
        None => Err(ValueError { kind, field, problem: "is missing" }),
    }
}

/// Returns the index of the word given for a choice.
pub(crate) fn chosen(
    kind: FrameKind,
    given: Given<'_, '_>,
    field: &'static str,
    words: &[&str],
) -> Result<u8, ValueError> {
    let problem = "is not one of its values";
    let found = match given(field) {
        Some(Value::Word(word) | Value::Text(word)) => words.iter().position(|known| *known == word),
        Some(_) => None,
        None => return Err(ValueError { kind, field, problem: "is missing" }),
    };
    found.map(|place| place as u8).ok_or(ValueError { kind, field, problem })
}

macro_rules! numbers {
    ($($type:ty: $bytes:literal, $read:ident, $number:ty, $make:expr, $take:expr;)+) => {$(
        impl<'a> Field<'a> for $type {
            const BYTES: usize = $bytes;

            fn read(source: &Source<'a>, at: usize, _: usize, _: &'static str) -> Result<Self, BodyError> {
                Ok($make($read(source.bytes, at)))
            }

            fn write(&self, into: &mut [u8], at: usize, _: usize) {
                put(into, at, $take(*self).to_le_bytes());
            }

            fn list(&self, name: &'static str, into: &mut Vec<(&'static str, Value<'a>)>) {
                into.push((name, Value::Number(u64::from($take(*self)))));
            }

            fn make(kind: FrameKind, given: Given<'_, 'a>, field: &'static str) -> Result<Self, ValueError> {
                let found = <$number>::try_from(number(kind, given, field)?);
                let found = found.map_err(|_| ValueError { kind, field, problem: "is too large" })?;
                Ok($make(found))
            }

            fn describe(layout: FieldLayout, _: usize, into: &mut Vec<FieldLayout>) {
                into.push(layout);
            }
        }
    )+};
}

numbers! {
    u16: 2, u16_at, u16, |it: u16| it, |it: u16| it;
    u32: 4, u32_at, u32, |it: u32| it, |it: u32| it;
    u64: 8, u64_at, u64, |it: u64| it, |it: u64| it;
    Position: 8, u64_at, u64, Position, |it: Position| it.0;
    Term: 8, u64_at, u64, Term, |it: Term| it.0;
    NodeId: 4, u32_at, u32, NodeId, |it: NodeId| it.0;
}

/// Name: its length is in the fixed part, its bytes are at the end of the payload.
impl<'a> Field<'a> for &'a str {
    const BYTES: usize = 2;
    const VARIES: bool = true;

    fn read(source: &Source<'a>, at: usize, fixed: usize, _: &'static str) -> Result<Self, BodyError> {
        let length = usize::from(u16_at(source.bytes, at));
        source.require((1..=NAME_BYTES_MAX).contains(&length), "name length", length as u64)?;
        source.exactly(fixed + length)?;
        std::str::from_utf8(&source.bytes[fixed..])
            .map_err(|error| source.wrong("name byte", error.valid_up_to() as u64))
    }

    fn write(&self, into: &mut [u8], at: usize, fixed: usize) {
        put(into, at, (self.len() as u16).to_le_bytes());
        into[fixed..].copy_from_slice(self.as_bytes());
    }

    fn rest(&self) -> usize {
        self.len()
    }

    fn list(&self, name: &'static str, into: &mut Vec<(&'static str, Value<'a>)>) {
        into.push((name, Value::Text(self)));
    }

    fn make(kind: FrameKind, given: Given<'_, 'a>, field: &'static str) -> Result<Self, ValueError> {
        match given(field) {
            Some(Value::Text(text)) if text.len() <= NAME_BYTES_MAX => Ok(text),
            Some(Value::Text(_)) => Err(ValueError { kind, field, problem: "has more than 64 bytes" }),
            Some(_) => Err(ValueError { kind, field, problem: "is not a text" }),
            None => Err(ValueError { kind, field, problem: "is missing" }),
        }
    }

    fn describe(layout: FieldLayout, fixed: usize, into: &mut Vec<FieldLayout>) {
        let name = FieldLayout { at: fixed, bytes: 0, shape: Shape::Name, ..layout.clone() };
        into.extend([FieldLayout { shape: Shape::NameLength, about: "bytes of the name", ..layout }, name]);
    }
}

/// Maximum size of a [`Text`], in bytes.
pub const TEXT_BYTES_MAX: usize = 1024;

/// Text of up to [`TEXT_BYTES_MAX`] bytes, which may be empty. Its length is in the fixed part, and a body may have several.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Hash, Default)]
pub struct Text<'a>(pub &'a str);

impl<'a> Field<'a> for Text<'a> {
    const BYTES: usize = 2;
    const VARIES: bool = true;

    fn read(source: &Source<'a>, at: usize, fixed: usize, _: &'static str) -> Result<Self, BodyError> {
        let length = usize::from(u16_at(source.bytes, at));
        source.require(length <= TEXT_BYTES_MAX, "text length", length as u64)?;
        source.at_least(fixed + length)?;
        let text = std::str::from_utf8(&source.bytes[fixed..fixed + length]);
        text.map(Text).map_err(|error| source.wrong("text byte", error.valid_up_to() as u64))
    }

    fn write(&self, into: &mut [u8], at: usize, fixed: usize) {
        put(into, at, (self.0.len() as u16).to_le_bytes());
        into[fixed..][..self.0.len()].copy_from_slice(self.0.as_bytes());
    }

    fn rest(&self) -> usize {
        self.0.len()
    }

    fn list(&self, name: &'static str, into: &mut Vec<(&'static str, Value<'a>)>) {
        into.push((name, Value::Text(self.0)));
    }

    fn make(kind: FrameKind, given: Given<'_, 'a>, field: &'static str) -> Result<Self, ValueError> {
        match given(field) {
            Some(Value::Text(text)) if text.len() <= TEXT_BYTES_MAX => Ok(Text(text)),
            Some(Value::Text(_)) => Err(ValueError { kind, field, problem: "has more than 1,024 bytes" }),
            Some(_) => Err(ValueError { kind, field, problem: "is not a text" }),
            None => Err(ValueError { kind, field, problem: "is missing" }),
        }
    }

    fn describe(layout: FieldLayout, _: usize, into: &mut Vec<FieldLayout>) {
        into.push(FieldLayout { shape: Shape::TextLength, ..layout });
    }
}

/// Opaque bytes up to the end of the payload.
impl<'a> Field<'a> for &'a [u8] {
    const BYTES: usize = 0;
    const VARIES: bool = true;

    fn read(source: &Source<'a>, _: usize, fixed: usize, _: &'static str) -> Result<Self, BodyError> {
        Ok(&source.bytes[fixed..])
    }

    fn write(&self, into: &mut [u8], _: usize, fixed: usize) {
        into[fixed..].copy_from_slice(self);
    }

    fn rest(&self) -> usize {
        self.len()
    }

    fn list(&self, name: &'static str, into: &mut Vec<(&'static str, Value<'a>)>) {
        into.push((name, Value::Bytes(self)));
    }

    fn make(kind: FrameKind, given: Given<'_, 'a>, field: &'static str) -> Result<Self, ValueError> {
        match given(field) {
            Some(Value::Bytes(bytes)) => Ok(bytes),
            Some(_) => Err(ValueError { kind, field, problem: "is not a byte string" }),
            None => Err(ValueError { kind, field, problem: "is missing" }),
        }
    }

    fn describe(layout: FieldLayout, _: usize, into: &mut Vec<FieldLayout>) {
        into.push(FieldLayout { shape: Shape::Rest, ..layout });
    }
}

/// Body that is completely opaque.
impl<'a> Layout<'a> for &'a [u8] {
    const FIXED: usize = 0;
    const VARIES: bool = true;

    fn read(source: &Source<'a>) -> Result<Self, BodyError> {
        Ok(source.bytes)
    }

    fn size(&self) -> usize {
        self.len()
    }

    fn write(&self, into: &mut [u8]) {
        into.copy_from_slice(self);
    }

    fn list(&self, into: &mut Vec<(&'static str, Value<'a>)>) {
        Field::list(self, "bytes", into);
    }

    fn make(kind: FrameKind, given: Given<'_, 'a>) -> Result<Self, ValueError> {
        <Self as Field>::make(kind, given, "bytes")
    }

    fn describe(into: &mut Vec<FieldLayout>) {
        let (shape, about) = (Shape::Rest, "opaque");
        into.push(FieldLayout { name: "bytes", at: 0, bytes: 0, shape, not_zero: None, about });
    }
}
