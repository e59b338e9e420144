//! Notices: the outputs without a schema by which a strict service says that it has not handled an input. `sequencer.state_machine.notices` reads them.
//!
//! The payload is a msgpack map. It enters the log and the digests, so its bytes never change. The notice of a message has the tag and the fields of a
//! failed query, so that callers of earlier releases raise an error. The notice of a timer has another tag, because its cause is anybody's frame.

use crate::machine::Schema;
use crate::replica_state::pack_number;

/// Schema of notices, and of the failures of queries.
pub(crate) const NO_SCHEMA: Schema = Schema { id: 0, version: 0 };

/// Returns the notice of a message or a query; `reason` is the word of a [`crate::BadInputReason`].
pub(crate) fn of_input(schema: Schema, reason: &str) -> Vec<u8> {
    let texts = [("type", "query_failed"), ("method", "the service"), ("error", reason), ("reason", reason)];
    map(&texts, &[("schema_id", schema.id.into()), ("schema_version", schema.version.into())])
}

/// Returns whether a payload is the notice of a skipped message or query.
pub(crate) fn is_of_skipped_input(payload: &[u8]) -> bool {
    let like = of_input(NO_SCHEMA, crate::BadInputReason::Skipped.word());
    // The numbers of the schema are the last two values; all bytes in front of the first are fixed.
    payload.starts_with(&like[..like.len() - "schema_version".len() - 3])
}

/// Returns the notice of a skipped firing of a timer.
pub(crate) fn of_timer(timer: u64) -> Vec<u8> {
    map(&[("type", "timer_skipped")], &[("timer", timer)])
}

/// Encodes a map of at most 15 entries, whose texts have at most 31 bytes.
fn map(texts: &[(&str, &str)], numbers: &[(&str, u64)]) -> Vec<u8> {
    let mut packed = vec![0x80 | (texts.len() + numbers.len()) as u8];
    let text = |packed: &mut Vec<u8>, text: &str| {
        packed.push(0xa0 | text.len() as u8);
        packed.extend_from_slice(text.as_bytes());
    };
    for (key, value) in texts {
        text(&mut packed, key);
        text(&mut packed, value);
    }
    for (key, value) in numbers {
        text(&mut packed, key);
        pack_number(&mut packed, *value);
    }
    packed
}
