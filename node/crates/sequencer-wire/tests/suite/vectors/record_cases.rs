//! Cases of `records.json`. `tests/released/upgrade/test_formats.py` checks that the latest release reads and writes the same bytes.

use sequencer_wire::{
    ActiveImage, Carrier, Continuation, Converted, Encoded, ExportPart, ExportPlace, ExportPurpose,
    ExportWanted, Exported, GatewayTrouble, Lease, LogVersion, Named, NamedRequest, Objection, Position,
    Promote, Record, RecordEnvelope, RestoreMode, RestoreRecord, Return, Service, ServiceName, StartState,
    StoreName, Stored, SwitchKind, SwitchMethod, SwitchRecord, Text, Void, VoidReason, Withdrawal,
};
use sequencer_wire::{Declared, PartKind, SchemaReleased, Undeclared};
use sequencer_wire::{Lookup, OrderKind, ReaderCursor, ReaderOrder, ReaderState};
use serde_json::{Value, json};

use super::frame_cases::hex;
use crate::support::body_json;

/// Returns one example of each record.
pub(crate) fn records() -> Vec<Record<'static>> {
    let bank =
        Service { version: 1, hold_bytes_max: 1 << 30, tick_ns: 60_000_000_000, agree: 1, name: "bank" };
    let (at, request, code) = (Position::START, Position(4096), Text("5d41402a"));
    let store = Text("s3://backups/bank");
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
        Record::Switch(SwitchRecord {
            seen: 2,
            kind: SwitchKind::Rollback,
            method: SwitchMethod::Transfer,
            votes: 2,
            version: 1,
            continues: 2,
            timeout_ns: 60_000_000_000,
            code,
            image: Text("bank:1"),
            previous_image: Text("bank:2"),
            may_lose: Text("Bank.fees"),
            schemas: &[7, 0, 1, 0, 2, 0],
        }),
        Record::ExportWanted(ExportWanted { purpose: ExportPurpose::Base, version: 2 }),
        Record::ExportPart(ExportPart { request, replica: 1, hash: 9, offset: 0, data: b"state" }),
        Record::Exported(Exported {
            request,
            replica: 1,
            epoch: 2,
            position: request,
            k: 17,
            digest: 8,
            size: 5,
            hash: 9,
            seconds_ns: 1_000_000,
            place: ExportPlace::Log,
            problem: Text(""),
        }),
        Record::Converted(Converted { request, epoch: 3, version: 1, start: request, digest: 10 }),
        Record::Void(Void { request, reason: VoidReason::Failed, text: Text("no store") }),
        Record::Objection(Objection {
            version: 2,
            count: 3,
            cause: request,
            epoch: 1,
            code,
            text: Text("outputs differ"),
        }),
        Record::Withdrawal(Withdrawal { version: 2, is_withdrawn: 1, image: Text("bank:2") }),
        Record::Image(ActiveImage { epoch: 1, image: Text("bank:1") }),
        Record::StoreAdded(StoreName { store }),
        Record::Stored(Stored { first: at, end: request, store }),
        Record::StoreReleased(StoreName { store }),
        Record::Restored(RestoreRecord {
            position: request,
            start: Position(1 << 42),
            mode: RestoreMode::Replacement,
            ancestor: Text("00112233-4455-6677-8899-aabbccddeeff"),
        }),
        Record::ReaderCursor(ReaderCursor {
            session: 3,
            role_epoch: 2,
            rewind: Position(1024),
            obeyed: Position(2048),
            cursor: request,
            waiting_ns: 1_700_000_000_000_000_000,
            problem_at: Position(8192),
            state: ReaderState::Stopped,
            reads_archive: 1,
            name: Text("report"),
            problem: Text("no such table"),
            data: b"offsets",
        }),
        Record::ReaderOrder(ReaderOrder { position: request, kind: OrderKind::Skip, name: Text("report") }),
        Record::Declared(Declared {
            digest: 0x0123_4567_89ab_cdef,
            epoch: 1,
            part: PartKind::Service,
            name: Text("bank"),
            entries: b"\x07\0\x01\0\x01\x02\0\0\0{}",
        }),
        Record::Undeclared(Undeclared { part: PartKind::Gateway }),
        Record::SchemaReleased(SchemaReleased { schema: 7 }),
        Record::ServicesExpected(sequencer_wire::Expectation {
            stored_to: at,
            has_history: 1,
            names: Text("bank,shop"),
            ids: &[7, 0, 0, 0, 9, 0, 0, 0],
        }),
        Record::ExpectationWithdrawn,
        Record::Build(sequencer_wire::Build {
            build: 0x5d41_402a_bc4b_2a77,
            checked_from: at,
            compared: 1000,
            catalogue_at: request,
            digest: 0x0123_4567_89ab_cdef,
            epoch: 1,
            part: PartKind::Service,
            name: Text("bank"),
            entries: b"",
        }),
        Record::Fenced,
        Record::FenceLifted(sequencer_wire::FenceReport {
            fence: at,
            asked_ns: 1_700_000_000_000_000_000,
            skipped: store,
        }),
        Record::InvariantsChecked(sequencer_wire::InvariantsChecked {
            position: request,
            held_at: at,
            epoch: 1,
            halts: 1,
            violated: Text("bank.adds_up"),
        }),
        Record::ViolationAccepted(sequencer_wire::ViolationAccepted { report: request }),
        Record::RepairWanted(sequencer_wire::RepairWanted {
            version: 4,
            position: at,
            epoch: 3,
            compares: 1,
        }),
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
        NamedRequest::FindBase,
        NamedRequest::Lookup(Lookup { topic: Text("reader"), key: Text("report") }),
        NamedRequest::ReportGateway(GatewayTrouble {
            halted_at: Position(4096),
            schema_id: 7,
            group: Text("web"),
            name: Text("a"),
            halt: Text("too long"),
            save_failure: Text(""),
        }),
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
