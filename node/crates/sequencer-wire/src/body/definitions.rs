//! Macros that define frame kinds, bodies and their choices. From one list of fields they derive the type, the encoder, the decoder and the description.

/// Defines a choice of one byte. The numbers start at 0, have no gaps, and never change their meaning.
macro_rules! choice {
    ($(#[doc = $about:literal])+ $name:ident { $($(#[doc = $doc:literal])+ $word:ident = $number:literal $text:literal,)+ }) => {
        $(#[doc = $about])+
        #[repr(u8)]
        #[derive(Copy, Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum $name { $($(#[doc = $doc])+ $word = $number,)+ }

        impl $name {
            /// All values, in the order of their numbers.
            pub const ALL: &[Self] = &[$(Self::$word,)+];
            /// Names of the values, in the same order.
            pub const NAMES: &[&str] = &[$($text,)+];

            /// Returns the name for logs, metrics and documents.
            #[must_use]
            pub const fn name(self) -> &'static str {
                Self::NAMES[self as usize]
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.name())
            }
        }

        impl TryFrom<u8> for $name {
            /// The unknown byte.
            type Error = u8;

            fn try_from(byte: u8) -> Result<Self, u8> {
                Self::ALL.get(usize::from(byte)).copied().ok_or(byte)
            }
        }

        impl<'a> Field<'a> for $name {
            const BYTES: usize = 1;

            fn read(source: &Source<'a>, at: usize, _: usize, name: &'static str) -> Result<Self, BodyError> {
                Self::try_from(source.bytes[at]).map_err(|byte| source.wrong(name, u64::from(byte)))
            }

            fn write(&self, into: &mut [u8], at: usize, _: usize) {
                into[at] = *self as u8;
            }

            fn list(&self, name: &'static str, into: &mut Vec<(&'static str, Value<'a>)>) {
                into.push((name, Value::Word(self.name())));
            }

            fn make(kind: FrameKind, given: Given<'_, 'a>, name: &'static str) -> Result<Self, ValueError> {
                let place = $crate::body::layout::chosen(kind, given, name, Self::NAMES)?;
                Ok(Self::ALL[usize::from(place)])
            }

            fn describe(layout: FieldLayout, _: usize, into: &mut Vec<FieldLayout>) {
                let shape = Shape::Choice { called: layout.name, words: Self::NAMES.to_vec() };
                into.push(FieldLayout { shape, ..layout });
            }
        }
    };
}

/// Defines a body: a struct whose fields are encoded one after another. `[3 reserved]` declares zeros after a field, `[not zero: "..."]` the name in errors
/// of a field that must not be 0, and `require` a rule for several fields.
macro_rules! body {
    (
        $(#[doc = $about:literal])+
        $name:ident $(<$life:lifetime>)? {
            $(
                $(#[doc = $doc:literal])+
                $field:ident: $type:ty $([$zeros:literal reserved])? $([not zero: $called:literal])?,
            )+
        }
        $(require $it:ident => $holds:expr, $fault:literal, $found:expr;)?
    ) => {
        $(#[doc = $about])+
        #[derive(Copy, Clone, Debug, PartialEq, Eq, Hash)]
        pub struct $name $(<$life>)? { $($(#[doc = $doc])+ pub $field: $type,)+ }

        impl<'a> Layout<'a> for $name $(<$life>)? {
            const FIXED: usize = 0 $(+ <$type as Field<'a>>::BYTES $(+ $zeros)?)+;
            const VARIES: bool = false $(|| <$type as Field<'a>>::VARIES)+;

            fn read(source: &Source<'a>) -> Result<Self, BodyError> {
                let (mut at, mut tail) = (0, Self::FIXED);
                $(
                    let behind = at + <$type as Field<'a>>::BYTES;
                    let reserved = 0 $(+ $zeros)?;
                    // The variable part is checked last.
                    if <$type as Field<'a>>::VARIES {
                        source.zeros(behind, reserved)?;
                    }
                    let $field = <$type as Field<'a>>::read(source, at, tail, stringify!($field))?;
                    tail += Field::rest(&$field);
                    $(source.require(u64::from($field) > 0, $called, 0)?;)?
                    if !<$type as Field<'a>>::VARIES {
                        source.zeros(behind, reserved)?;
                    }
                    at = behind + reserved;
                )+
                debug_assert_eq!(at, Self::FIXED);
                source.exactly(tail)?;
                let body = Self { $($field,)+ };
                $(
                    let $it = &body;
                    source.require($holds, $fault, $found)?;
                )?
                Ok(body)
            }

            fn size(&self) -> usize {
                Self::FIXED $(+ Field::rest(&self.$field))+
            }

            fn write(&self, into: &mut [u8]) {
                into[..Self::FIXED].fill(0);
                let (mut at, mut tail) = (0, Self::FIXED);
                $(
                    Field::write(&self.$field, into, at, tail);
                    at += <$type as Field<'a>>::BYTES $(+ $zeros)?;
                    tail += Field::rest(&self.$field);
                )+
                debug_assert_eq!((at, tail), (Self::FIXED, into.len()));
            }

            fn list(&self, into: &mut Vec<(&'static str, Value<'a>)>) {
                $(Field::list(&self.$field, stringify!($field), into);)+
            }

            fn make(kind: FrameKind, given: Given<'_, 'a>) -> Result<Self, ValueError> {
                Ok(Self { $($field: <$type as Field<'a>>::make(kind, given, stringify!($field))?,)+ })
            }

            fn describe(into: &mut Vec<FieldLayout>) {
                let mut at = 0;
                $(
                    let bytes = <$type as Field<'a>>::BYTES;
                    let not_zero = None $(.or(Some($called)))?;
                    let (name, about) = (stringify!($field), concat!($($doc),+));
                    let layout = FieldLayout { name, at, bytes, shape: Shape::Number, not_zero, about };
                    <$type as Field<'a>>::describe(layout, Self::FIXED, into);
                    at += bytes;
                    $(
                        let reserved = FieldLayout { name: "", at, bytes: $zeros, shape: Shape::Reserved, not_zero: None, about: "reserved" };
                        // The fixed part comes before the variable part.
                        let place = into.iter().position(|known| known.at > at).unwrap_or(into.len());
                        into.insert(place, reserved);
                        at += $zeros;
                    )?
                )+
                debug_assert_eq!(at, Self::FIXED);
            }
        }
    };
}

/// Defines the kinds of frames, each with its number, its name, the meaning of its header, and its body.
macro_rules! frames {
    ($(
        $(#[doc = $about:literal])+
        $number:literal $kind:ident $text:literal $subject:ident ($header:literal) => $variant:ident $(($body:ident: $type:ty))?;
    )+) => {
        /// Kind of a frame. The number is the kind byte of the header, and never changes its meaning.
        #[repr(u8)]
        #[derive(Copy, Clone, PartialEq, Eq, Hash, Debug, PartialOrd, Ord)]
        pub enum FrameKind { $($(#[doc = $about])+ $kind = $number,)+ }

        impl FrameKind {
            /// All kinds, in the order of their numbers.
            pub const ALL: [FrameKind; [$($number),+].len()] = [$(FrameKind::$kind,)+];

            /// Returns the name for logs, metrics and documents.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(FrameKind::$kind => $text,)+ }
            }

            /// Returns the subject of the kind.
            #[must_use]
            pub const fn subject(self) -> Subject {
                match self { $(FrameKind::$kind => Subject::$subject,)+ }
            }

        }

        /// Payload of a frame, by kind.
        #[expect(clippy::large_enum_variant, reason = "a list of members is a value on the stack; a box would allocate")]
        #[derive(Copy, Clone, Debug, PartialEq, Eq)]
        pub enum Body<'a> { $($(#[doc = $about])+ $variant $(($type))?,)+ }

        impl<'a> Body<'a> {
            /// Returns the kind of frame that has this payload.
            #[must_use]
            pub const fn kind(&self) -> FrameKind {
                match self { $(Body::$variant { .. } => FrameKind::$kind,)+ }
            }

            /// Describes the purpose of a kind, the meaning of its header (source; epoch; sequence; cause), and its fields. For tools and documents.
            #[must_use]
            pub fn describe(kind: FrameKind) -> KindLayout {
                #[allow(unused_mut, reason = "some bodies are empty")]
                let mut fields = Vec::new();
                match kind {
                    $(FrameKind::$kind => {
                        $(<$type as Layout<'a>>::describe(&mut fields);)?
                        KindLayout { kind, about: concat!($($about),+), header: $header, fields }
                    })+
                }
            }

            /// Decodes the payload of a frame of this kind.
            ///
            /// # Errors
            /// [`BodyError`]: the payload is not a valid body.
            pub fn decode(kind: FrameKind, payload: &'a [u8]) -> Result<Body<'a>, BodyError> {
                let source = Source { kind, bytes: payload };
                match kind {
                    $(FrameKind::$kind => {
                        $(
                            let $body = source.body::<$type>()?;
                            return Ok(Body::$variant($body));
                        )?
                        #[allow(unreachable_code, reason = "for kinds without a body")]
                        source.exactly(0).map(|()| frames!(@empty $variant $(, $body)?))
                    })+
                }
            }

            /// As [`Self::decode`], for readers that may be older than the writer: fields that a newer release appended are ignored.
            ///
            /// # Errors
            /// As [`Self::decode`].
            pub fn decode_known(kind: FrameKind, payload: &'a [u8]) -> Result<Body<'a>, BodyError> {
                let (fixed, varies) = match kind {
                    $(FrameKind::$kind => (
                        0 $(+ <$type as Layout<'a>>::FIXED)?,
                        false $(|| <$type as Layout<'a>>::VARIES)?,
                    ),)+
                };
                let known = if varies { payload.len() } else { payload.len().min(fixed) };
                Self::decode(kind, &payload[..known])
            }

            /// Creates the payload of a frame of this kind from the values of its fields, by name.
            ///
            /// # Errors
            /// [`ValueError`]: a value is missing or of another type. This does not check whether the values have a meaning; [`Self::decode`] does.
            pub fn from_values(kind: FrameKind, given: Given<'_, 'a>) -> Result<Body<'a>, ValueError> {
                match kind {
                    $(FrameKind::$kind => {
                        $(
                            let $body = <$type as Layout<'a>>::make(kind, given)?;
                            return Ok(Body::$variant($body));
                        )?
                        #[allow(unreachable_code, reason = "for kinds without a body")]
                        Ok(frames!(@empty $variant $(, $body)?))
                    })+
                }
            }

            /// Returns the values of the fields, by name.
            #[must_use]
            pub fn values(&self) -> Vec<(&'static str, Value<'a>)> {
                #[allow(unused_mut, reason = "some bodies are empty")]
                let mut into = Vec::new();
                match self { $(Body::$variant $(($body))? => { $(Layout::list($body, &mut into);)? })+ }
                into
            }

            /// Returns the encoded size in bytes.
            #[must_use]
            pub fn payload_bytes(&self) -> usize {
                match self { $(Body::$variant $(($body))? => 0 $(+ Layout::size($body))?,)+ }
            }

            /// Encodes the body at the start of `into`. This does not check the values: `decode` refuses a name that is too long, or a list of members
            /// without a voter. So decode the result if the values come from outside.
            ///
            /// # Panics
            /// If `into` is shorter than `payload_bytes`.
            pub fn encode(&self, into: &mut [u8]) {
                let into = &mut into[..self.payload_bytes()];
                match self { $(Body::$variant $(($body))? => { $(Layout::write($body, into);)? })+ }
            }
        }
    };
    (@empty $variant:ident) => { Body::$variant };
    (@empty $variant:ident, $body:ident) => { unreachable!("it has a body") };
}

pub(crate) use {body, choice, frames};
