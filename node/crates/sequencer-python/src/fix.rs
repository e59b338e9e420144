//! The FIX codec and session logic for `sequencer.fix`.

mod dictionary;
mod encode;
mod session;

use std::borrow::Cow;

pub(crate) use dictionary::FixDictionary;
pub(crate) use session::{FixSession, seal_fix};

/// How a counterparty writes texts and times.
#[derive(Clone, Copy)]
struct Notation {
    is_utf8: bool,
    has_microseconds: bool,
}

impl Notation {
    fn read(self, bytes: &[u8]) -> Cow<'_, str> {
        if self.is_utf8 { String::from_utf8_lossy(bytes) } else { from_latin1(bytes) }
    }

    fn write(self, text: &str) -> Cow<'_, [u8]> {
        if self.is_utf8 { text.as_bytes().into() } else { to_latin1(text) }
    }
}

/// FIX text is Latin-1 by default, so that any bytes survive the way to Python and back.
fn from_latin1(bytes: &[u8]) -> Cow<'_, str> {
    match std::str::from_utf8(bytes) {
        Ok(text) if bytes.is_ascii() => text.into(),
        _ => bytes.iter().map(|byte| char::from(*byte)).collect::<String>().into(),
    }
}

/// Other characters become `?`: text from a service must not be able to stop a session.
fn to_latin1(text: &str) -> Cow<'_, [u8]> {
    match text.is_ascii() {
        true => text.as_bytes().into(),
        false => text.chars().map(|one| u8::try_from(one).unwrap_or(b'?')).collect::<Vec<_>>().into(),
    }
}
