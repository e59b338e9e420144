//! What can be wrong with a message that is not garbled.

use crate::Dictionary;

/// A value of SessionRejectReason (373).
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)]
pub enum Reason {
    #[error("is not in the dictionary")]
    InvalidTag = 0,
    #[error("is required")]
    MissingTag = 1,
    #[error("does not belong to this type of message")]
    ForeignTag = 2,
    #[error("has no value")]
    EmptyValue = 4,
    #[error("has a value that is not allowed")]
    WrongValue = 5,
    #[error("has the wrong format")]
    WrongFormat = 6,
    #[error("is not that of this session")]
    WrongCompId = 9,
    #[error("is not accurate")]
    WrongTime = 10,
    #[error("names no message of the dictionary")]
    InvalidType = 11,
    #[error("appears more than once")]
    RepeatedTag = 13,
    #[error("is out of order: the header comes first, and the trailer last")]
    MisplacedTag = 14,
    #[error("is out of order in its repeating group")]
    MisplacedInGroup = 15,
    #[error("differs from the number of entries in its group")]
    WrongCount = 16,
    #[error("is not the version of this session")]
    WrongVersion = 18,
}

/// The first fault of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fault {
    /// What is wrong.
    pub reason: Reason,
    /// The field; 0 if its tag is no positive number.
    pub tag: u32,
}

impl Reason {
    pub(crate) fn at(self, tag: u32) -> Fault {
        Fault { reason: self, tag }
    }
}

impl Fault {
    /// Returns a sentence that names the field. It never contains a value, which might be a password.
    pub fn describe(self, dictionary: &Dictionary) -> String {
        let Self { reason, tag } = self;
        match dictionary.field(tag) {
            Some(field) => format!("{} ({tag}) {reason}.", field.name),
            None if tag == 0 => "A field does not begin with a positive number and '='.".to_owned(),
            None => format!("Tag {tag} {reason}."),
        }
    }
}
