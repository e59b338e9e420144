//! Checks the test vectors in `tests/data/wire`, which are for decoders in every language. They must equal the output of this crate for the cases below. The
//! decoder and the slow reference decoder must decode the valid ones as described, and refuse the invalid ones with the named error.
//!
//! `REGENERATE_VECTORS=1` rewrites the files; review the difference before you commit it.

mod body_cases;
mod frame_cases;
mod peer_cases;
pub(crate) mod record_cases;

use std::path::PathBuf;

use crate::support::{body_examples, body_json, build, error_name, twin_body, twin_frame, twin_peer};
use sequencer_wire::{
    Body, ClusterId, FrameKind, Named, NamedRequest, Position, Record, Term, decode_frame, decode_peer,
};
use serde_json::Value;

fn file(name: &str) -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "../../../tests/data/wire", name].iter().collect()
}

/// Returns the content of a file, after comparing it with `made`, or rewriting it on request.
fn compared(name: &str, made: &Value) -> Value {
    let path = file(name);
    if std::env::var("REGENERATE_VECTORS").is_ok_and(|value| value == "1") {
        let text = serde_json::to_string_pretty(made).expect("a JSON value has a text");
        let folder = path.parent().expect("the file is in a folder");
        std::fs::create_dir_all(folder)
            .and_then(|()| std::fs::write(&path, text + "\n"))
            .expect("write the vectors");
    }
    let text = std::fs::read_to_string(&path).expect("read the vectors; REGENERATE_VECTORS=1 makes them");
    let found: Value = serde_json::from_str(&text).expect("the vectors are JSON");
    assert_eq!(found, *made, "{name} differs from the cases; REGENERATE_VECTORS=1 rewrites it");
    found
}

fn bytes(case: &Value) -> Vec<u8> {
    unhex(case["hex"].as_str().expect("hex digits"))
}

fn unhex(digits: &str) -> Vec<u8> {
    let pair = |at: usize| u8::from_str_radix(&digits[at..at + 2], 16).expect("two hex digits");
    (0..digits.len()).step_by(2).map(pair).collect()
}

fn number(case: &Value, field: &str) -> u64 {
    case[field].as_u64().unwrap_or_else(|| panic!("{field} is a number in {case}"))
}

fn list<'a>(file: &'a Value, name: &str) -> &'a [Value] {
    file[name].as_array().expect("a list of cases")
}

#[test]
fn frames() {
    let file = compared("frames.json", &frame_cases::made());
    for case in list(&file, "good") {
        let (bytes, at, previous) = (bytes(case), number(case, "position"), number(case, "previous_term"));
        let frame = decode_frame(&bytes, Position(at), Term(previous));
        let frame = frame.unwrap_or_else(|error| panic!("{}: {error}", case["name"]));
        assert_eq!(frame_cases::described(&frame), case["decoded"], "{}", case["name"]);
        assert!(twin_frame::decode(&bytes, at, previous).is_ok_and(|twin| twin.term == frame.term.0));
        let again = build::frame(at, frame.term.0, &frame.fields, frame.payload);
        assert_eq!(again, frame.bytes, "{}", case["name"]);
        assert!(bytes.starts_with(frame.bytes));
    }
    for case in list(&file, "bad") {
        let (bytes, at, previous) = (bytes(case), number(case, "position"), number(case, "previous_term"));
        let error = decode_frame(&bytes, Position(at), Term(previous)).expect_err("a bad frame");
        assert_eq!(error_name(&error), case["error"], "{}", case["name"]);
        assert_eq!(error.is_damage(), case["is_damage"], "{}", case["name"]);
        let twin = twin_frame::decode(&bytes, at, previous).expect_err("a bad frame");
        assert_eq!(twin, case["error"], "{}", case["name"]);
    }
    for case in list(&file, "crc32c") {
        let crc = number(case, "crc32c") as u32;
        assert_eq!(crate::support::twin_crc::crc32c(bytes(case)), crc);
        assert_eq!(crc32c::crc32c(&bytes(case)), crc);
    }
}

#[test]
fn peer_messages() {
    let file = compared("peer.json", &peer_cases::made());
    let cluster = |case: &Value| {
        let digits = case["cluster"].as_str().expect("hex digits");
        ClusterId(unhex(digits).try_into().expect("16 bytes"))
    };
    for case in list(&file, "good") {
        let bytes = bytes(case);
        let decoded = decode_peer(&bytes, cluster(case));
        let (envelope, message, taken) = decoded.unwrap_or_else(|error| panic!("{}: {error}", case["name"]));
        assert_eq!(taken, bytes.len());
        assert_eq!(peer_cases::described(&envelope, &message), case["decoded"], "{}", case["name"]);
        assert!(
            twin_peer::decode(&bytes, cluster(case).0).is_ok_and(|twin| twin.kind == message.kind() as u8)
        );
        assert_eq!(build::peer_bytes(&envelope, &message), bytes, "{}", case["name"]);
    }
    for case in list(&file, "bad") {
        let bytes = bytes(case);
        let error = decode_peer(&bytes, cluster(case)).expect_err("a bad message");
        assert_eq!(error_name(&error), case["error"], "{}", case["name"]);
        assert_eq!(error.is_damage(), case["is_damage"], "{}", case["name"]);
        let twin = twin_peer::decode(&bytes, cluster(case).0).expect_err("a bad message");
        assert_eq!(twin, case["error"], "{}", case["name"]);
    }
}

#[test]
fn layouts_of_bodies() {
    compared("layouts.json", &body_json::layouts());
}

#[test]
fn each_kind_has_a_good_body_among_the_vectors() {
    let known: Vec<FrameKind> = body_examples::good().iter().map(|(_, body)| body.kind()).collect();
    for kind in FrameKind::ALL {
        assert!(known.contains(&kind), "add a body of kind {kind} to tests/support/body_examples.rs");
    }
}

#[test]
fn bodies() {
    let file = compared("bodies.json", &body_cases::made());
    let kind = |case: &Value| FrameKind::try_from(number(case, "kind") as u8).expect("a known kind");
    for case in list(&file, "good") {
        let (bytes, kind) = (bytes(case), kind(case));
        let body = Body::decode(kind, &bytes).unwrap_or_else(|error| panic!("{}: {error}", case["name"]));
        assert_eq!(body_json::described(&body), case["decoded"], "{}", case["name"]);
        assert_eq!(twin_body::decode(kind as u8, &bytes).as_ref(), Ok(&case["decoded"]), "{}", case["name"]);
        assert_eq!((body.kind(), body_examples::encoded(&body)), (kind, bytes), "{}", case["name"]);
    }
    for case in list(&file, "bad") {
        let (bytes, kind) = (bytes(case), kind(case));
        let error = Body::decode(kind, &bytes).expect_err("a bad body");
        let fault = serde_json::json!({"error": case["error"], "facts": case["facts"]});
        assert_eq!(body_json::fault(&error), fault, "{}", case["name"]);
        assert_eq!(twin_body::decode(kind as u8, &bytes), Err(fault), "{}", case["name"]);
    }
}

#[test]
fn records_and_named_requests() {
    let file = compared("records.json", &record_cases::made());
    let kind = |case: &Value| FrameKind::try_from(number(case, "kind") as u8).expect("a known kind");
    fn check<'a>(found: Option<impl Named<'a>>, case: &Value) {
        let found = found.unwrap_or_else(|| panic!("{} is not recognised", case["name"]));
        assert_eq!(found.variant().name, case["name"]);
        assert_eq!(found.variant().carrier.kind().name(), case["kind_name"]);
        assert_eq!(body_json::fields(found.values()), case["decoded"], "{}", case["name"]);
    }
    for case in list(&file, "records") {
        let bytes = bytes(case);
        let body = Body::decode(kind(case), &bytes).expect("a valid body");
        check(Record::of(&body, 0, number(case, "sequence")), case);
    }
    for case in list(&file, "requests") {
        check(NamedRequest::decode(kind(case), number(case, "sequence"), &bytes(case)), case);
    }
}

#[test]
fn only_bodies_with_reserved_values_are_records() {
    let good = body_examples::good();
    let found = good.iter().filter_map(|(name, body)| Some((*name, Record::of(body, 0, 0)?.variant().name)));
    let expected = [
        ("a session in a group, with the longest name", "lease_taken"),
        ("a promotion", "return"),
        ("a pin", "cluster_replaced"),
        ("a pin is removed", "cluster_reopened"),
    ];
    assert_eq!(found.collect::<Vec<_>>(), expected, "these examples have the highest number in a field");
}
