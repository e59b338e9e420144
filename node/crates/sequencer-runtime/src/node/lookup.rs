//! The request `lookup`: a client names a topic and a key, and the leader answers from its ledger.
//!
//! Invariant: an answer describes only committed state. The leader reads at the end of its log, and sends the answer when that end is committed and a
//! majority has confirmed that it still leads.

use sequencer_core::{Core, Refusal};
use sequencer_protocol::Command;
use sequencer_wire::{FrameKind, Lookup, NamedRequest};
use serde_json::Value;

use crate::node::reader_view;

/// Returns the lookup in a command; `None` for any other command.
pub(crate) fn of<'a>(command: &Command<'a>) -> Option<Lookup<'a>> {
    let kind = FrameKind::ClusterVersion;
    match (command.kind == kind as u8).then(|| NamedRequest::decode(kind, 0, command.body))? {
        Some(NamedRequest::Lookup(lookup)) => Some(lookup),
        _ => None,
    }
}

/// Returns the reply to a lookup, as of the end of the log.
pub(crate) fn answer(core: &Core, lookup: &Lookup<'_>) -> Result<Value, Refusal> {
    let mut found = find(core, lookup.topic.0, lookup.key.0)?;
    found["outcome"] = "found".into();
    Ok(found)
}

/// Each topic gives a JSON object; `docs/reference/client-protocol.md` lists them.
fn find(core: &Core, topic: &str, key: &str) -> Result<Value, Refusal> {
    match topic {
        "reader" => reader_view::facts(core, key),
        "catalogue" | "inputs" => {
            let from = key.parse().map_err(|_| Refusal::UnknownTopic)?;
            Ok(serde_json::json!(core.ledger().catalogue_page(topic == "inputs", from)))
        }
        _ => Err(Refusal::UnknownTopic),
    }
}
