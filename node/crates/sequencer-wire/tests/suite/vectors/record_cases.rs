//! Cases of `records.json`. `tests/released/test_records.py` checks that 0.2.0 writes the same bytes.

use sequencer_wire::{
    Carrier, Continuation, Encoded, Lease, LogVersion, Named, NamedRequest, Position, Promote, Record,
    RecordEnvelope, Return, Service, ServiceName, StartState,
};
use serde_json::{Value, json};

use super::frame_cases::hex;
use crate::support::body_json;

/// Returns one example of each record.
pub(crate) fn records() -> Vec<Record<'static>> {
    let bank =
        Service { version: 1, hold_bytes_max: 1 << 30, tick_ns: 60_000_000_000, agree: 1, name: "bank" };
    let at = Position::START;
    vec![
        Record::LeaseTaken(Lease { timeout_ns: 30_000_000_000, name: "operator" }),
        Record::ServiceDeleted(Service { hold_bytes_max: 0, ..bank }),
        Record::ArchiveReader(bank),
        Record::ArchiveEnded,
        Record::ClusterReplaced,
        Record::ClusterReopened,
        Record::GatewaysOff,
        Record::GatewaysOn,
        Record::TakeOver,
        Record::Continuation(Promote { version: 2, at }),
        Record::Return(Return { version: 1, runner: 2, at, state: StartState::Continued }),
        Record::Unknown(RecordEnvelope { record_type: u32::MAX, needs: 255, body: b"fields" }),
    ]
}

/// Returns one example of each named request.
pub(crate) fn requests() -> Vec<NamedRequest<'static>> {
    let (bank, version) = (ServiceName { name: "bank" }, LogVersion { code: 1, runner: 2 }.number());
    vec![
        NamedRequest::FindRegistration,
        NamedRequest::DeleteService(bank),
        NamedRequest::DeclareArchiveReader(bank),
        NamedRequest::Continue(Continuation { version, at: Position::START, seen: 2 }),
        NamedRequest::TakeOver,
        NamedRequest::TakeOverIfReported,
    ]
}

/// Returns the case of each variant, from its example.
fn cases<'a, T: Named<'a>>(examples: &[T], encode: fn(&T) -> Encoded) -> Vec<Value> {
    let cases = T::VARIANTS.iter().map(|variant| {
        let example = examples.iter().find(|example| example.variant() == variant);
        let example = example.unwrap_or_else(|| panic!("add an example of {} to {}", variant.name, file!()));
        let Encoded { kind, sequence, body } = encode(example);
        let mut case = json!({
            "name": variant.name,
            "about": variant.about.trim(),
            "since": variant.since,
            "kind": kind as u8,
            "kind_name": kind.name(),
            "sequence": sequence,
            "hex": hex(&body),
            "decoded": body_json::fields(example.values()),
        });
        match variant.carrier {
            Carrier::Reserved(_, values) => case["reserved"] = values.into(),
            Carrier::Typed(record_type) => {
                case["type"] = record_type.into();
                case["fields"] = T::describe(variant.name).iter().map(body_json::field).collect();
            }
        }
        case
    });
    cases.collect()
}

/// Returns the content of the file.
pub(crate) fn made() -> Value {
    json!({
        "about": "Records and named requests; docs/reference/wire.md explains them. Numbers reach to 2^64 - 1.",
        "records": cases(&records(), Record::encode),
        "requests": cases(&requests(), NamedRequest::encode),
    })
}
