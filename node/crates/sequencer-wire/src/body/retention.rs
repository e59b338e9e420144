//! Body of frames that limit how far the log is trimmed.

use super::layout::{
    BodyError, FieldLayout, Given, Layout, Shape, Source, Value, ValueError, chosen, number,
};
use crate::bytes::{put, u64_at};
use crate::{FrameKind, Position};

/// Change of the part of the log that must be retained.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Retention {
    /// The archive contains everything before a position.
    Archived {
        /// End of the archived part.
        to: Position,
    },
    /// A reader needs the log from a position on.
    Pin {
        /// Id of the pin.
        id: u64,
        /// First position that the reader needs.
        position: Position,
        /// Maximum part of the log that the pin retains, in bytes before the end of the log.
        bytes_max: u64,
    },
    /// A reader no longer needs the log.
    Unpin {
        /// Id of the pin.
        id: u64,
    },
}

const WORDS: [&str; 3] = ["archived", "pin", "unpin"];

impl Retention {
    /// Returns the number of the variant, position, bytes and id; values that the variant lacks are 0.
    fn parts(self) -> (u8, u64, u64, u64) {
        match self {
            Self::Archived { to } => (0, to.0, 0, 0),
            Self::Pin { id, position, bytes_max } => (1, position.0, bytes_max, id),
            Self::Unpin { id } => (2, 0, 0, id),
        }
    }

    fn of((what, position, bytes_max, id): (u8, u64, u64, u64)) -> Self {
        match what {
            0 => Self::Archived { to: Position(position) },
            1 => Self::Pin { id, position: Position(position), bytes_max },
            _ => Self::Unpin { id },
        }
    }
}

/// ```text
/// 0 what u8 | 1 seven bytes 0 | 8 position u64 | 16 bytes u64 | 24 pin id u64
/// ```
/// `archived` uses the position, `pin` all three fields, and `unpin` the id; the others are reserved.
impl<'a> Layout<'a> for Retention {
    const FIXED: usize = 32;
    const VARIES: bool = false;

    fn read(source: &Source<'a>) -> Result<Self, BodyError> {
        let what = source.bytes[0];
        source.require(usize::from(what) < WORDS.len(), "what", u64::from(what))?;
        source.zeros(1, 7)?;
        let without_meaning: &[usize] = match what {
            0 => &[16, 24],
            1 => &[],
            _ => &[8, 16],
        };
        without_meaning.iter().try_for_each(|at| source.zeros(*at, 8))?;
        let [position, bytes_max, id] = [8, 16, 24].map(|at| u64_at(source.bytes, at));
        Ok(Self::of((what, position, bytes_max, id)))
    }

    fn size(&self) -> usize {
        Self::FIXED
    }

    fn write(&self, into: &mut [u8]) {
        let (what, position, bytes_max, id) = self.parts();
        put(into, 0, u64::from(what).to_le_bytes());
        put(into, 8, position.to_le_bytes());
        put(into, 16, bytes_max.to_le_bytes());
        put(into, 24, id.to_le_bytes());
    }

    fn list(&self, into: &mut Vec<(&'static str, Value<'a>)>) {
        let (what, position, bytes_max, id) = self.parts();
        into.push(("what", Value::Word(WORDS[usize::from(what)])));
        let numbers = [("position", position), ("bytes_max", bytes_max), ("id", id)];
        into.extend(numbers.map(|(name, number)| (name, Value::Number(number))));
    }

    fn make(kind: FrameKind, given: Given<'_, 'a>) -> Result<Self, ValueError> {
        let what = chosen(kind, given, "what", &WORDS)?;
        let [position, bytes_max, id] = ["position", "bytes_max", "id"].map(|name| number(kind, given, name));
        Ok(Self::of((what, position?, bytes_max?, id?)))
    }

    fn describe(into: &mut Vec<FieldLayout>) {
        let field =
            |name, at, bytes, shape, about| FieldLayout { name, at, bytes, shape, not_zero: None, about };
        into.extend([
            field("what", 0, 1, Shape::Choice { called: "what", words: WORDS.to_vec() }, " Kind of the request or report."),
            field("", 1, 7, Shape::Reserved, "reserved"),
            field("position", 8, 8, Shape::Number, " The log before this position is archived, or no longer needed; reserved for `unpin`. The record `archive_ended` reserves one position."),
            field("bytes_max", 16, 8, Shape::Number, " Maximum part of the log that the pin retains, in bytes before the end of the log; reserved except for `pin`."),
            field("id", 24, 8, Shape::Number, " Id of the pin; reserved for `archived`. Records reserve the two highest ids."),
        ]);
    }
}
