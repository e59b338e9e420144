//! The start of a service that is announced before its registration: the records, and the header fields of that registration.

use crate::body::definitions::body;
use crate::body::layout::{
    BodyError, Field, FieldLayout, Given, Layout, Shape, Source, Text, Value, ValueError,
};
use crate::{FrameKind, Position};

body! {
    /// Announcement of services that are deployed together.
    Expectation<'a> {
        /// With history: the sender has found the log from its beginning up to this position in the stores.
        stored_to: Position,
        /// 1 if the services build their state from the whole log, otherwise 0.
        has_history: u16,
        /// Names of the services, with commas between them.
        names: Text<'a>,
        /// Their ids in the same order, each a u32.
        ids: &'a [u8],
    }
}

impl<'a> Expectation<'a> {
    /// Returns id and name of each service. A name that is missing is empty.
    pub fn services(&self) -> impl Iterator<Item = (u32, &'a str)> + use<'a> {
        let ids = self.ids.as_chunks::<4>().0.iter().map(|id| crate::bytes::u32_at(id, 0));
        let names = self.names.0.splitn(ids.len(), ',').chain(std::iter::repeat(""));
        ids.zip(names)
    }
}

/// Start of a service that was announced. Its first registration has `from` as the source sequence, and `at` as the cause.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ServiceStart {
    /// Position of the first frame that the state depends on: the announcement, or the beginning of the log.
    pub from: Position,
    /// End of the announcement, where epoch 1 begins. Earlier frames cause no outputs.
    pub at: Position,
    /// Version of epoch 1.
    pub version: u64,
}

impl ServiceStart {
    /// Decodes the header of a registration; `None` if the service begins at that frame, or has begun before.
    #[must_use]
    pub fn of_registration(sequence: u64, cause: Position, version: u64) -> Option<Self> {
        (cause > Position::START).then_some(Self { from: Position(sequence), at: cause, version })
    }
}
