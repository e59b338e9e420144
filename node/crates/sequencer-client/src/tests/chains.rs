//! Calls that follow a chain, against the scripted node of `calls`.
//!
//! In the seeded test, three services answer messages and each other's outputs, late and while connections break. The calls name two of them. The expected
//! events come from a walk over the final log.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use proptest::prelude::*;
use sequencer_wire::{FrameKind, Frames, Position, Term};

use super::bench::record;
use super::calls::{ACCEPTED, OTHER, SESSION, Stage, answered, ended};
use super::world::Told;
use crate::calls::{CallEnd, Expected};
use crate::chain::{CHAIN_OUTPUTS_MAX, ChainEnd, ChainStop, Link, THROUGH_MAX};

const NAMED: [u32; 2] = [7, 8];
const SERVICES: [u32; 3] = [7, 8, 9];

fn expected(through: Vec<u32>, takes_first: bool, timeout: Option<Duration>) -> Expected {
    Expected { service: NAMED[0], through, schemas: vec![ACCEPTED], takes_first, is_early: false, timeout }
}

fn call(stage: &mut Stage, takes_first: bool, timeout: Option<Duration>) -> Option<u64> {
    let (expected, now_ns) = (expected(vec![NAMED[1]], takes_first, timeout), stage.bench.now_ns);
    let number = stage.bench.engine.call(&record(), false, expected, now_ns).ok()?;
    stage.plans.push((NAMED[0], Vec::new()));
    Some(number)
}

/// Appends an output, and returns it.
fn answer(stage: &mut Stage, service: u32, cause: u64, schema_id: u16) -> Link {
    let at = Position(stage.log.len() as u64);
    stage.services.entry(service).or_default().0.push_back((cause, schema_id, 0));
    stage.emit(service);
    Link { at, service, schema_id, cause: Position(cause) }
}

fn chain_ended(number: u64, position: u64, stop: ChainStop, newest: Option<Link>, behind: u32) -> Told {
    ended(number, Some(position), CallEnd::Chain(ChainEnd { stop, newest, behind }))
}

/// Lets the services decide on their outputs for the frames from `read` on. Each choice is used once, so all chains end.
fn react(stage: &mut Stage, read: &mut usize, choices: &mut Vec<u8>) {
    for cause in stage.bounds[*read..stage.bounds.len() - 1].iter().copied() {
        for service in SERVICES {
            let byte = choices.pop().unwrap_or(u8::MAX);
            let schemas: &[u16] = match byte % 16 {
                0 => &[ACCEPTED],
                1 => &[OTHER, ACCEPTED],
                2..6 => &[OTHER],
                _ => &[],
            };
            let outputs = schemas.iter().map(|schema| (cause, *schema, byte));
            stage.services.entry(service).or_default().0.extend(outputs);
        }
    }
    *read = stage.bounds.len() - 1;
}

/// The events that a call must get, by the whole log.
fn walk(stage: &Stage, number: u64, takes_first: bool) -> Vec<Told> {
    let position = stage.positions[number as usize - 1];
    let (mut chain, mut newest, mut told) = (BTreeSet::from([Position(position)]), None, Vec::new());
    for frame in Frames::new(&stage.log, Position::START, Term::NONE).flatten() {
        let (service, schema_id) = (frame.fields.source_id, frame.fields.schema_id);
        if frame.fields.kind == FrameKind::Output
            && NAMED.contains(&service)
            && chain.contains(&frame.fields.cause)
        {
            chain.insert(frame.at);
            newest = Some(Link { at: frame.at, service, schema_id, cause: frame.fields.cause });
            if schema_id == ACCEPTED {
                told.push(answered(number, frame.payload[0], takes_first));
                if takes_first {
                    return told;
                }
            }
        }
    }
    told.push(chain_ended(number, position, ChainStop::Passed, newest, 0));
    told
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, cases: 500, ..ProptestConfig::default() })]

    #[test]
    fn each_call_gets_the_answers_of_its_chain_once(
        steps in prop::collection::vec((0..32u8, 0..6usize), 1..150),
        mut choices in prop::collection::vec(any::<u8>(), 0..400),
    ) {
        let (mut stage, mut takes_first, mut read) = (Stage::new(), Vec::new(), 1);
        stage.remembered = choices.len() as u64 % 3;
        for (step, choice) in steps {
            match step {
                0..3 => takes_first.extend(call(&mut stage, choice < 3, None).map(|_| choice < 3)),
                3 => drop(stage.admit(SESSION + 1, &(7, Vec::new()))),
                4..9 => drop(stage.turn()),
                9..12 => drop(stage.acknowledge()),
                12..18 => stage.deliver(choice),
                18..29 => drop(stage.emit(SERVICES[choice % 3])),
                29..31 => stage.progress(SERVICES[choice % 3]),
                _ => stage.reconnect(),
            }
            react(&mut stage, &mut read, &mut choices);
        }
        stage.settle();
        react(&mut stage, &mut read, &mut choices);
        while SERVICES.into_iter().any(|service| stage.emit(service)) {
            react(&mut stage, &mut read, &mut choices);
        }
        let last = stage.admit(SESSION + 1, &(7, Vec::new()));
        for service in NAMED {
            answer(&mut stage, service, last, ACCEPTED);
        }
        stage.settle();
        let mut found = BTreeMap::<u64, Vec<Told>>::new();
        for told in stage.outcomes() {
            let (Told::CallAnswered { number, .. } | Told::CallEnded { number, .. }) = told else { continue };
            found.entry(number).or_default().push(told);
        }
        let wanted = (1..).zip(takes_first).map(|(number, is_first)| (number, walk(&stage, number, is_first)));
        prop_assert_eq!(found, wanted.collect::<BTreeMap<_, _>>());
        prop_assert!(stage.bench.engine.calls.is_empty());
    }
}

#[test]
fn a_timeout_names_the_newest_output_and_the_services_behind_it() {
    let mut stage = Stage::new();
    call(&mut stage, true, Some(Duration::from_millis(100)));
    stage.settle();
    let newest = answer(&mut stage, 7, 72, OTHER);
    stage.progress(7);
    stage.settle();
    assert_eq!(stage.outcomes(), []);
    stage.bench.pass(100);
    stage.turn();
    assert_eq!(stage.outcomes(), [chain_ended(1, 72, ChainStop::TimedOut, Some(newest), 0b10)]);
}

#[test]
fn an_output_without_a_schema_is_reported_once_and_is_no_part_of_the_chain() {
    let mut stage = Stage::new();
    call(&mut stage, true, Some(Duration::from_secs(10)));
    stage.settle();
    let newest = answer(&mut stage, 7, 72, OTHER);
    answer(&mut stage, 8, newest.at.0, 0);
    stage.settle();
    stage.reconnect();
    stage.settle();
    assert_eq!(stage.bench.engine.calls.front(1), Some(newest.at));
    stage.bench.pass(8000);
    stage.turn();
    let timed_out = chain_ended(1, 72, ChainStop::TimedOut, Some(newest), 0b11);
    assert_eq!(stage.outcomes(), [answered(1, 0, false), timed_out]);
}

#[test]
fn an_endless_chain_ends_its_call() {
    let mut stage = Stage::new();
    call(&mut stage, true, None);
    stage.settle();
    let mut newest = answer(&mut stage, 7, 72, OTHER);
    for index in 1..=CHAIN_OUTPUTS_MAX {
        newest = answer(&mut stage, NAMED[index % 2], newest.at.0, OTHER);
    }
    stage.settle();
    assert_eq!(stage.outcomes(), [chain_ended(1, 72, ChainStop::TooLong, Some(newest), 0b11)]);
    assert!(stage.bench.engine.calls.is_empty());
}

#[test]
fn a_call_with_too_many_services_publishes_nothing() {
    let mut stage = Stage::new();
    let through = (100..).take(THROUGH_MAX + 1).collect();
    assert!(stage.bench.engine.call(&record(), false, expected(through, true, None), 0).is_err());
    assert_eq!(stage.turn(), []);
}
