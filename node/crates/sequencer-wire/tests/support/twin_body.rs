//! Slow reference decoder of bodies: it reads the described fields one by one. Bodies and errors are in the JSON format of the test vectors.

use sequencer_wire::{Body, FieldLayout, FrameKind, Shape};
use serde_json::{Map, Value, json};

use super::twin_crc::number;

fn value(field: &str, found: u64) -> Value {
    json!({"error": "Value", "facts": {"field": field, "found": found}})
}

fn size(expected: usize, found: usize) -> Value {
    json!({"error": "Length", "facts": {"expected": expected, "found": found}})
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Decodes the payload of a frame of this kind, or returns the error.
pub(crate) fn decode(kind: u8, payload: &[u8]) -> Result<Value, Value> {
    let kind = FrameKind::try_from(kind).expect("a known kind");
    let fields = Body::describe(kind).fields;
    let fixed: usize = fields.iter().map(|field| field.bytes).sum();
    let varies = fields.iter().any(|field| field.bytes == 0);
    if payload.len() < fixed || (payload.len() > fixed && !varies) {
        return Err(size(fixed, payload.len()));
    }
    let mut body = Map::new();
    for field in &fields {
        if let Some(found) = read(kind, field, payload, &body)? {
            body.insert(field.name.to_owned(), found);
        }
    }
    body.remove("count");
    Ok(Value::Object(body))
}

fn read(
    kind: FrameKind,
    field: &FieldLayout,
    payload: &[u8],
    before: &Map<String, Value>,
) -> Result<Option<Value>, Value> {
    let bytes = &payload[field.at..field.at + field.bytes];
    let found = if field.bytes <= 8 { number(bytes) } else { 0 };
    let word = |name: &str| before.get(name).and_then(Value::as_str).unwrap_or_default();
    Ok(match &field.shape {
        Shape::Reserved if bytes.iter().any(|byte| *byte != 0) => return Err(reserved(field)),
        Shape::Reserved | Shape::NameLength => None,
        Shape::Choice { called, words } => {
            Some(json!(words.get(found as usize).ok_or_else(|| value(called, found))?))
        }
        Shape::Number => {
            if let (Some(called), 0) = (field.not_zero, found) {
                return Err(value(called, 0));
            }
            // The meaning of these fields depends on an earlier choice.
            match (kind, word("what"), word("owner_kind"), field.name) {
                (FrameKind::SnapshotMarker, "wanted", ..) if found != 0 => {
                    return Err(value("position", found));
                }
                (FrameKind::Retention, what, _, name) if found != 0 => {
                    let has_meaning =
                        what == "pin" || (what == "archived") == (name == "position") && name != "bytes_max";
                    if !has_meaning {
                        return Err(reserved(field));
                    }
                }
                (.., "class", "owner") if found > 0xFFFF => return Err(value("class", found)),
                _ => {}
            }
            Some(json!(found))
        }
        Shape::Name => {
            // The length of the name is in a field of its own.
            let fields = Body::describe(kind).fields;
            let length =
                fields.iter().find(|field| field.shape == Shape::NameLength).expect("it has a length");
            Some(name(&payload[field.at..], number(&payload[length.at..length.at + 2]), field.at)?)
        }
        Shape::TextLength => unreachable!("only typed records have texts"),
        Shape::Rest => Some(json!(hex(&payload[field.at..]))),
        Shape::Members => {
            let number = |name: &str| before[name].as_u64().expect("a number");
            Some(members(&payload[field.at..], number("next_id"), number("count"))?)
        }
    })
}

fn reserved(field: &FieldLayout) -> Value {
    json!({"error": "Reserved", "facts": {"at": field.at}})
}

fn name(rest: &[u8], length: u64, fixed: usize) -> Result<Value, Value> {
    if length == 0 || length > 64 {
        return Err(value("name length", length));
    }
    if rest.len() as u64 != length {
        return Err(size(fixed + length as usize, fixed + rest.len()));
    }
    let name = String::from_utf8(rest.to_vec());
    name.map(Value::from).map_err(|error| value("name byte", error.utf8_error().valid_up_to() as u64))
}

fn members(rest: &[u8], next_id: u64, count: u64) -> Result<Value, Value> {
    if count == 0 || count > 16 {
        return Err(value("count", count));
    }
    if rest.len() as u64 != count * 24 {
        return Err(size(8 + count as usize * 24, 8 + rest.len()));
    }
    let (mut list, mut last, mut voters) = (Vec::new(), 0, 0);
    for (index, member) in rest.chunks(24).enumerate() {
        let id = number(&member[..4]);
        if id <= last || id >= next_id {
            return Err(value("member id", id));
        }
        last = id;
        let role = *["voter", "learner"]
            .get(usize::from(member[4]))
            .ok_or_else(|| value("role", u64::from(member[4])))?;
        if member[5..8] != [0; 3] {
            return Err(json!({"error": "Reserved", "facts": {"at": 8 + index * 24 + 5}}));
        }
        voters += u64::from(role == "voter");
        list.push(json!({"id": id, "role": role, "data": hex(&member[8..])}));
    }
    if voters == 0 || voters > 9 {
        return Err(value("voters", voters));
    }
    Ok(Value::Array(list))
}
