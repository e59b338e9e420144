//! What a node says about readers, as JSON: its part of the status, and the answer to a lookup. Both describe the end of the log.

use sequencer_core::{Core, ReaderEntry, Refusal};
use sequencer_wire::{Position, group_id};
use serde_json::{Value, json};

use crate::node::retention;

/// A reader that publishes commands from the outside world begins its data with these bytes.
const SOURCE: &[u8] = b"source:";

/// Status of all readers.
pub(crate) fn status(core: &Core) -> Value {
    let status = core.status();
    let one = |(group, reader)| {
        let held_from = core.ledger().held_by_reader(reader);
        let mut view = describe(core, group, reader);
        view["held_from"] = json!(held_from);
        view["held_bytes"] = held_from.map_or(0, |from| status.commit.0.saturating_sub(from.0)).into();
        view
    };
    core.ledger().readers().filter(|(_, reader)| !reader.is_gateway()).map(one).collect()
}

/// Everything that an instance of a reader must know, also if the reader has no record yet.
pub(crate) fn facts(core: &Core, name: &str) -> Result<Value, Refusal> {
    let (ledger, group) = (core.ledger(), group_id(name));
    let (known, unknown) = (ledger.reader(group), ReaderEntry::new(name, Position(0)));
    let reader = known.unwrap_or(&unknown);
    if *reader.name != *name {
        return Err(Refusal::ReaderTaken { group });
    }
    let role = ledger.group(group);
    let holder = role.and_then(|role| role.holder);
    let mut view = describe(core, group, reader);
    view["is_known"] = known.is_some().into();
    view["data"] = hex(&reader.data).into();
    view["holder"] = holder.unwrap_or(0).into();
    view["holder_epoch"] = holder.and_then(|id| ledger.session_epoch(id)).unwrap_or(0).into();
    view["role_epoch"] = role.map_or(0, |role| role.epoch).into();
    view["cluster_version"] = json!(ledger.version());
    view["floor"] = json!(ledger.retention().floor);
    view["end"] = json!(core.log_end());
    view["restores"] = retention::restores(core);
    Ok(view)
}

fn describe(core: &Core, group: u32, reader: &ReaderEntry) -> Value {
    let ledger = core.ledger();
    let role = ledger.group(group);
    let holder = role.and_then(|role| ledger.session_name_and_class(role.holder?));
    json!({
        "name": &*reader.name,
        "group": group,
        "cursor": reader.cursor,
        "reads_archive": reader.reads_archive,
        "is_retired": reader.is_retired,
        "is_source": reader.data.starts_with(SOURCE),
        "state": reader.state.name(),
        "problem": &*reader.problem,
        "problem_at": reader.problem_at,
        "waiting_ns": reader.waiting_ns,
        "reported_ns": reader.reported_ns,
        "ordered": reader.ordered,
        "ordered_ns": reader.ordered_ns,
        "obeyed": reader.obeyed,
        "rewind": reader.rewind,
        "rewind_to": reader.rewind_to,
        "skips": reader.skips,
        "holder_name": holder.map_or("", |(name, _)| name),
        "instances": role.map_or(0, |role| role.sessions.len()),
        "vacant_ns": role.map_or(0, |role| role.vacant_until_ns),
        "is_off": core.is_inactive(),
        "is_shut": core.is_shut(),
        "now_ns": core.time_ns(),
    })
}

fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
    digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect()
}
