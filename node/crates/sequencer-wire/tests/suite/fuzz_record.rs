//! Fuzz tests of records and named requests. Input: random payloads of `cluster_version` frames, and damaged examples. Checked: no decoder panics, an envelope
//! is read as `docs/reference/wire.md` describes it, and every decoded variant survives encoding and decoding.

use std::collections::BTreeSet;
use std::panic::AssertUnwindSafe;

use bolero::TypeGenerator;
use sequencer_wire::{Body, Encoded, Named, NamedRequest, Record, RecordEnvelope};

use crate::support::fuzz::bounded;
use crate::support::mutate::{self, Mutation};
use crate::support::twin_crc::number;
use crate::vectors::record_cases;

fn record_in(frame: &Encoded) -> Option<Record<'_>> {
    Record::of(&Body::decode(frame.kind, &frame.body).ok()?, 0, frame.sequence)
}

fn request_in(command: &Encoded) -> Option<NamedRequest<'_>> {
    NamedRequest::decode(command.kind, command.sequence, &command.body)
}

#[test]
fn envelopes() {
    bounded(bolero::check!(), 100_000).for_each(|payload: &[u8]| {
        let expected = (payload.len() >= 8)
            .then(|| (number(&payload[..4]), number(&payload[4..8]), &payload[8..]))
            .filter(|(record_type, needs, _)| *record_type > 0 && *needs > 0);
        let envelope = RecordEnvelope::decode(payload).ok();
        assert_eq!(envelope.map(|it| (u64::from(it.record_type), u64::from(it.needs), it.body)), expected);

        let body = Body::ClusterVersion(payload);
        assert_eq!(
            Record::of(&body, 0, 0).map(|record| record.encode().body),
            expected.map(|_| payload.to_vec())
        );
        assert_eq!(Record::of(&body, 1, 0), None, "only version 0 holds records");
    });
}

#[derive(Debug, Clone, TypeGenerator)]
struct Damaged {
    example: u8,
    sequence: Option<u64>,
    #[generator(bolero::generator::produce::<Vec<Mutation>>().with().len(0..3usize))]
    mutations: Vec<Mutation>,
}

#[test]
fn damaged_examples() {
    let (records, requests) = (record_cases::records(), record_cases::requests());
    let examples: Vec<Encoded> =
        records.iter().map(Record::encode).chain(requests.iter().map(NamedRequest::encode)).collect();
    let mut seen = BTreeSet::new();
    let noted = AssertUnwindSafe(std::cell::RefCell::new(&mut seen));
    bounded(bolero::check!(), 100_000).with_type::<Damaged>().for_each(|input| {
        let mut damaged = examples[usize::from(input.example) % examples.len()].clone();
        damaged.sequence = input.sequence.unwrap_or(damaged.sequence);
        input.mutations.iter().for_each(|mutation| mutate::apply(mutation, &mut damaged.body));
        if let Some(record) = record_in(&damaged) {
            assert_eq!(record_in(&record.encode()), Some(record));
            noted.borrow_mut().insert(record.variant().name);
        }
        if let Some(request) = request_in(&damaged) {
            assert_eq!(request_in(&request.encode()), Some(request));
            noted.borrow_mut().insert(request.variant().name);
        }
    });
    let names = Record::VARIANTS.iter().chain(NamedRequest::VARIANTS).map(|variant| variant.name);
    assert_eq!(seen, names.collect(), "the test must reach every variant");
}
