//! The macro that defines records and named requests. From one list of variants it derives the type, the names, and access to the fields by name.

use crate::{Body, BodyError, ClusterVersion, FieldLayout, FrameKind, Given, Value, ValueError};

/// How a variant is encoded.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Carrier {
    /// As reserved values in a frame of this kind. The text names them, for documents.
    Reserved(FrameKind, &'static str),
    /// As a typed record with this type number, which is above 0 and never changes its meaning.
    Typed(u32),
}

/// Description of a record or of a named request.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct Variant {
    /// Name for tools and documents.
    pub name: &'static str,
    /// Cluster version of the release that introduced the variant.
    pub since: ClusterVersion,
    /// Encoding of the variant.
    pub carrier: Carrier,
    /// Meaning of the variant.
    pub about: &'static str,
}

/// Parts of a frame or of a command that encode a variant. The writer chooses the other fields of the header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Encoded {
    /// Kind of the frame.
    pub kind: FrameKind,
    /// Source sequence; 0 unless it is part of the encoding.
    pub sequence: u64,
    /// Payload of the frame.
    pub body: Vec<u8>,
}

impl Encoded {
    /// Encodes a body.
    #[must_use]
    pub fn of(body: &Body<'_>, sequence: u64) -> Self {
        let mut bytes = vec![0; body.payload_bytes()];
        body.encode(&mut bytes);
        Self { kind: body.kind(), sequence, body: bytes }
    }
}

/// An enum whose variants have names, and fields that tools access by name.
pub trait Named<'a>: Sized {
    /// All variants.
    const VARIANTS: &'static [Variant];

    /// Returns the description of this variant.
    fn variant(&self) -> &'static Variant;
    /// Returns the values of the fields, by name.
    fn values(&self) -> Vec<(&'static str, Value<'a>)>;
    /// Creates the variant with this name from the values of its fields; `None` if no variant has the name.
    fn from_values(name: &str, given: Given<'_, 'a>) -> Option<Result<Self, ValueError>>;
    /// Describes the fields of the variant with this name.
    fn describe(name: &str) -> Vec<FieldLayout>;
    /// Encodes the fields one after another.
    fn encode_fields(&self) -> Vec<u8>;
    /// Decodes the result of [`Self::encode_fields`]; `None` if no variant has the name.
    fn decode_fields(name: &str, bytes: &'a [u8]) -> Option<Result<Self, BodyError>>;
}

impl Carrier {
    /// Returns the kind of the frame.
    #[must_use]
    pub const fn kind(self) -> FrameKind {
        match self {
            Self::Reserved(kind, _) => kind,
            Self::Typed(_) => FrameKind::ClusterVersion,
        }
    }
}

/// Defines an enum that implements [`Named`]. Each variant has a name, its cluster version, its carrier, and optionally a struct that `body!` has defined.
macro_rules! named {
    (
        $(#[doc = $about:literal])+
        $name:ident {$(
            $(#[doc = $doc:literal])+
            $variant:ident $(($body:ident: $type:ty))? $text:literal since $since:literal, $carrier:expr;
        )+}
    ) => {
        $(#[doc = $about])+
        #[derive(Copy, Clone, Debug, PartialEq, Eq)]
        pub enum $name<'a> { $($(#[doc = $doc])+ $variant $(($type))?,)+ }

        impl<'a> Named<'a> for $name<'a> {
            const VARIANTS: &'static [Variant] = &[$(
                Variant { name: $text, since: ClusterVersion($since), carrier: $carrier, about: concat!($($doc),+) },
            )+];

            fn variant(&self) -> &'static Variant {
                let name = match self { $(Self::$variant { .. } => $text,)+ };
                Self::VARIANTS.iter().find(|known| known.name == name).expect("the list has every variant")
            }

            fn values(&self) -> Vec<(&'static str, Value<'a>)> {
                let mut into = Vec::new();
                match self { $(Self::$variant $(($body))? => { $(Layout::list($body, &mut into);)? })+ }
                into
            }

            fn from_values(name: &str, given: Given<'_, 'a>) -> Option<Result<Self, ValueError>> {
                let kind = Self::VARIANTS.iter().find(|known| known.name == name)?.carrier.kind();
                match name {
                    $($text => Some(named!(@make $variant $(, <$type as Layout<'a>>::make(kind, given))?)),)+
                    _ => None,
                }
            }

            fn describe(name: &str) -> Vec<FieldLayout> {
                let mut fields = Vec::new();
                match name {
                    $($text => { $(<$type as Layout<'a>>::describe(&mut fields);)? })+
                    _ => {}
                }
                fields
            }

            fn encode_fields(&self) -> Vec<u8> {
                let mut bytes = Vec::new();
                match self {$(
                    Self::$variant $(($body))? => {$(
                        bytes.resize(Layout::size($body), 0);
                        Layout::write($body, &mut bytes);
                    )?}
                )+}
                bytes
            }

            fn decode_fields(name: &str, bytes: &'a [u8]) -> Option<Result<Self, BodyError>> {
                let kind = Self::VARIANTS.iter().find(|known| known.name == name)?.carrier.kind();
                let source = Source { kind, bytes };
                match name {
                    $($text => Some(named!(@decode source, $variant $(, $type)?)),)+
                    _ => None,
                }
            }
        }
    };
    (@make $variant:ident) => { Ok(Self::$variant) };
    (@make $variant:ident, $made:expr) => { $made.map(Self::$variant) };
    (@decode $source:ident, $variant:ident) => { $source.exactly(0).map(|()| Self::$variant) };
    (@decode $source:ident, $variant:ident, $type:ty) => { $source.body::<$type>().map(Self::$variant) };
}

pub(super) use named;
