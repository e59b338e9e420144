//! The request `lookup`: a client names a topic and a key, and the leader answers from its ledger, or from the reports of replicas.
//!
//! Invariant: an answer describes only committed state. The leader reads at the end of its log, and sends the answer when that end is committed and a
//! majority has confirmed that it still leads.

use sequencer_core::Refusal;
use sequencer_protocol::Command;
use sequencer_storage::Disk;
use sequencer_wire::{FrameKind, Lookup, NamedRequest};
use serde_json::{Value, json};

use crate::node::ingress::LeaderRequests;
use crate::node::{reader_view, retention, starts};

/// Returns the lookup in a command; `None` for any other command.
pub(crate) fn of<'a>(command: &Command<'a>) -> Option<Lookup<'a>> {
    let kind = FrameKind::ClusterVersion;
    match (command.kind == kind as u8).then(|| NamedRequest::decode(kind, 0, command.body))? {
        Some(NamedRequest::Lookup(lookup)) => Some(lookup),
        _ => None,
    }
}

/// Returns the reply to a lookup, as of the end of the log. Each topic gives a JSON object; `docs/reference/client-protocol.md` lists them.
pub(crate) fn answer<D: Disk>(
    desk: &LeaderRequests<'_, D>,
    lookup: &Lookup<'_>,
    reads_all: bool,
) -> Result<Value, Refusal> {
    let (core, queries) = (desk.replica.core(), &*desk.queries);
    let (topic, key) = (lookup.topic.0, lookup.key.0);
    let mut found = match topic {
        "reader" => reader_view::facts(core, key)?,
        "fence" => retention::fence(desk.limits, core, desk.free_bytes),
        "service" => {
            let id = key.parse().map_err(|_| Refusal::UnknownTopic)?;
            json!({"is_known": starts::name_of(core.ledger(), id).is_some()})
        }
        "replicas" => {
            json!({"replicas": queries.agreements(core, key.parse().map_err(|_| Refusal::UnknownTopic)?)})
        }
        "halt" => {
            let id = key.parse().map_err(|_| Refusal::UnknownTopic)?;
            let halt = queries.halt_of(core, id);
            // The log shows the progress of a service without outputs only rarely.
            let reported = queries.agreements(core, id).iter().map(|it| it.position).max().unwrap_or(0);
            let reached =
                core.ledger().service(id).map(|it| it.last_cause.max(it.progress.applied).0.max(reported));
            // The reason may quote the message of another client.
            let describe =
                |(at, reason)| json!({"position": at, "reason": if reads_all { reason } else { "" }});
            json!({"halt": halt.map(describe), "reached": reached})
        }
        "catalogue" | "inputs" => {
            let from = key.parse().map_err(|_| Refusal::UnknownTopic)?;
            let mut page = core.ledger().catalogue_page(topic == "inputs", from);
            for (service, is_declared) in queries.declaring(core).filter(|_| topic == "catalogue") {
                let list = if is_declared { &mut page.confirmed } else { &mut page.unknown };
                if let Err(at) = list.binary_search(&service) {
                    list.insert(at, service);
                }
            }
            json!(page)
        }
        _ => return Err(Refusal::UnknownTopic),
    };
    found["outcome"] = "found".into();
    Ok(found)
}
