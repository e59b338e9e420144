//! The envelope of typed records. It is the payload of a `cluster_version` frame of version 0, which every release stores and otherwise ignores.
//!
//! ```text
//! 0 record type u32 | 4 cluster version u32 | 8 fields of the record, to the end
//! ```
//!
//! Invariant: the layout of a type never changes; a record with other fields gets another type.

use super::named::{Carrier, Encoded, Named, Variant};
use crate::FrameKind;
use crate::body::definitions::body;
use crate::body::layout::{BodyError, Field, FieldLayout, Given, Layout, Shape, Source, Value, ValueError};

const KIND: FrameKind = FrameKind::ClusterVersion;

body! {
    /// A typed record whose fields are still encoded.
    RecordEnvelope<'a> {
        /// Type of the record.
        record_type: u32 [not zero: "record type"],
        /// Cluster version that the record needs.
        needs: u32 [not zero: "needed version"],
        /// Fields of the record, in the layout of its type.
        body: &'a [u8],
    }
}

impl<'a> RecordEnvelope<'a> {
    /// Decodes the payload of a `cluster_version` frame of version 0.
    ///
    /// # Errors
    /// [`BodyError`]: the payload is no envelope.
    pub fn decode(payload: &'a [u8]) -> Result<Self, BodyError> {
        Source { kind: KIND, bytes: payload }.body()
    }

    /// Encodes the envelope. The epoch of its frame must be 0.
    #[must_use]
    pub fn encode(&self) -> Encoded {
        let mut body = vec![0; self.size()];
        self.write(&mut body);
        Encoded { kind: KIND, sequence: 0, body }
    }

    /// Decodes the record inside.
    ///
    /// # Errors
    /// [`BodyError`]: this software does not know the type, or the version or the fields are not those of the type.
    pub fn open<T: Named<'a>>(&self) -> Result<T, BodyError> {
        let wrong = |field, found: u32| BodyError::Value { kind: KIND, field, found: found.into() };
        let is_own = |known: &&Variant| known.carrier == Carrier::Typed(self.record_type);
        let variant = T::VARIANTS.iter().find(is_own).ok_or(wrong("record type", self.record_type))?;
        if u32::from(variant.since.0) != self.needs {
            return Err(wrong("needed version", self.needs));
        }
        T::decode_fields(variant.name, self.body).expect("the name is that of a variant")
    }
}

/// Encodes a variant whose carrier is [`Carrier::Typed`].
pub(super) fn enclose<'a>(record: &impl Named<'a>, record_type: u32) -> Encoded {
    RecordEnvelope { record_type, needs: record.variant().since.0.into(), body: &record.encode_fields() }
        .encode()
}

#[cfg(test)]
#[allow(unreachable_pub, reason = "the macros define public types")]
mod tests {
    use super::super::named::named;
    use super::*;
    use crate::ClusterVersion;

    body! {
        /// Fields of a record for this test.
        Note<'a> {
            /// A number.
            epoch: u32 [not zero: "epoch"],
            /// A name.
            author: &'a str,
        }
    }

    named! {
        /// Records as a later release would define them.
        Later {
            /// A record with fields.
            Noted(body: Note<'a>) "noted" since 3, Carrier::Typed(1);
            /// A record without fields.
            Paused "paused" since 4, Carrier::Typed(2);
        }
    }

    fn open(payload: &[u8]) -> Result<Later<'_>, BodyError> {
        RecordEnvelope::decode(payload)?.open()
    }

    #[test]
    fn one_variant_defines_encoder_decoder_and_fields() {
        let noted = Later::Noted(Note { epoch: 7, author: "ab" });
        let encoded = enclose(&noted, 1);
        assert_eq!(encoded.body, *b"\x01\0\0\0\x03\0\0\0\x07\0\0\0\x02\0ab");
        assert_eq!(open(&encoded.body), Ok(noted));
        assert_eq!(open(&enclose(&Later::Paused, 2).body), Ok(Later::Paused));

        let values = noted.values();
        assert_eq!(values, [("epoch", Value::Number(7)), ("author", Value::Text("ab"))]);
        let given = |name: &str| values.iter().find(|(known, _)| *known == name).map(|(_, value)| *value);
        assert_eq!(Later::from_values("noted", &given), Some(Ok(noted)));
    }

    #[test]
    fn a_wrong_type_version_or_body_is_an_error() {
        let value = |field, found| Err(BodyError::Value { kind: KIND, field, found });
        assert_eq!(open(b"\x09\0\0\0\x04\0\0\0"), value("record type", 9));
        assert_eq!(open(b"\x02\0\0\0\x03\0\0\0"), value("needed version", 3));
        assert_eq!(open(b"\x01\0\0\0\x03\0\0\0\0\0\0\0\x02\0ab"), value("epoch", 0));
        assert_eq!(
            open(b"\x02\0\0\0\x04\0\0\0x"),
            Err(BodyError::Length { kind: KIND, expected: 0, found: 1 })
        );
        assert_eq!(open(b"\x02\0\0\0"), Err(BodyError::Length { kind: KIND, expected: 8, found: 4 }));
    }
}
