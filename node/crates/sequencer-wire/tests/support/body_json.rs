//! Bodies, their layouts and the errors of payloads, in the JSON format of the test vectors.

use sequencer_wire::{Body, BodyError, FieldLayout, FrameKind, Member, Shape, Value as Field};
use serde_json::{Map, Value, json};

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

fn member(member: &Member) -> Value {
    json!({"id": member.id.0, "role": member.role.name(), "data": hex(&member.data)})
}

/// Returns the fields of a body by name.
pub(crate) fn described(body: &Body<'_>) -> Value {
    fields(body.values())
}

/// Returns named values as an object.
pub(crate) fn fields(values: Vec<(&str, Field<'_>)>) -> Value {
    let shown = |value| match value {
        Field::Number(number) => json!(number),
        Field::Word(text) | Field::Text(text) => json!(text),
        Field::Bytes(bytes) => json!(hex(bytes)),
        Field::Members(members) => members.as_slice().iter().map(member).collect(),
    };
    values.into_iter().map(|(name, value)| (name.to_owned(), shown(value))).collect()
}

/// Returns the error of a payload, with its name and facts.
pub(crate) fn fault(error: &BodyError) -> Value {
    match *error {
        BodyError::Length { expected, found, .. } => {
            json!({"error": "Length", "facts": {"expected": expected, "found": found}})
        }
        BodyError::Reserved { at, .. } => json!({"error": "Reserved", "facts": {"at": at}}),
        BodyError::Value { field, found, .. } => {
            json!({"error": "Value", "facts": {"field": field, "found": found}})
        }
    }
}

/// Returns the layout of a field.
pub(crate) fn field(field: &FieldLayout) -> Value {
    let mut found = Map::new();
    found.insert("at".to_owned(), json!(field.at));
    let mut put = |name: &str, value: Value| found.insert(name.to_owned(), value);
    if field.bytes > 0 {
        put("bytes", json!(field.bytes));
    }
    if !field.name.is_empty() {
        put("name", json!(field.name));
    }
    if let Some(called) = field.not_zero {
        put("not_zero", json!(called));
    }
    put("about", json!(field.about.trim()));
    let shape = match &field.shape {
        Shape::Number => "number",
        Shape::Choice { called, words } => {
            put("called", json!(called));
            put("words", json!(words));
            "choice"
        }
        Shape::Reserved => "reserved",
        Shape::NameLength => "name_length",
        Shape::Name => "name",
        Shape::TextLength => "text_length",
        Shape::Rest => "rest",
        Shape::Members => "members",
    };
    put("shape", json!(shape));
    Value::Object(found)
}

/// Returns all kinds of frames with the layouts of their bodies.
pub(crate) fn layouts() -> Value {
    let kinds = FrameKind::ALL.map(|kind| {
        let layout = Body::describe(kind);
        json!({
            "kind": kind as u8,
            "name": kind.name(),
            "about": layout.about.trim(),
            "subject": format!("{:?}", kind.subject()).to_lowercase(),
            "header": layout.header,
            "fields": layout.fields.iter().map(field).collect::<Vec<_>>(),
        })
    });
    json!({"about": "Kinds of frames and the layouts of their bodies; docs/reference/wire.md explains them.", "kinds": kinds})
}
