//! The FIX codec and session logic for `sequencer.fix`.

mod dictionary;
mod encode;
mod session;

pub(crate) use dictionary::FixDictionary;
pub(crate) use session::{FixSession, seal_fix};

/// FIX text is Latin-1, so that any bytes survive the way to Python and back.
fn from_latin1(bytes: &[u8]) -> std::borrow::Cow<'_, str> {
    match std::str::from_utf8(bytes) {
        Ok(text) if bytes.is_ascii() => text.into(),
        _ => bytes.iter().map(|byte| char::from(*byte)).collect::<String>().into(),
    }
}

/// Other characters become `?`: text from a service must not be able to stop a session.
fn to_latin1(text: &str) -> std::borrow::Cow<'_, [u8]> {
    match text.is_ascii() {
        true => text.as_bytes().into(),
        false => text.chars().map(|one| u8::try_from(one).unwrap_or(b'?')).collect::<Vec<_>>().into(),
    }
}
