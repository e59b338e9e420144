//! Code shared by the tests: a slow and simple reference decoder for each format, written from `docs/reference/wire.md`, and functions that create and
//! damage input. The reference decoders read the bytes in their own way on purpose, and share no decoding code with the crate.

pub(crate) mod body_examples;
pub(crate) mod body_json;
pub(crate) mod build;
pub(crate) mod fuzz;
pub(crate) mod mutate;
pub(crate) mod properties;
pub(crate) mod twin_body;
pub(crate) mod twin_crc;
pub(crate) mod twin_frame;
pub(crate) mod twin_peer;

use sequencer_wire::WireError;

/// Returns the name of an error's variant, as in the test vectors.
pub(crate) fn error_name(error: &WireError) -> String {
    format!("{error:?}").chars().take_while(|letter| letter.is_alphanumeric()).collect()
}
