//! Outputs of services: order, duplicates, agreement, epochs and their ends, reports.
//!
//! In: requests at a single leader. Checked: the result of each, with its values.

use crate::kit::desk::{LeaderRequests, message, output};
use sequencer_core::{Outcome, Output, OutputEnd, Progress, Refusal, Request};
use sequencer_wire::{Diverged, Divergence, FrameKind, Frames, LogEnd, Position, Term};

fn at(outcome: Result<Outcome, Refusal>) -> Position {
    match outcome {
        Ok(Outcome::Admitted { at, .. }) => at,
        other => panic!("{other:?}"),
    }
}

/// A single leader with service 7 and one input. Returns the position of the input.
fn serving(agree: u16) -> (LeaderRequests, Position) {
    let mut desk = LeaderRequests::new();
    desk.register(7, agree);
    desk.open("a");
    let input = desk.send(1, 1, 1);
    (desk, input)
}

#[test]
fn outputs_are_admitted_in_order_from_whoever_is_first() {
    let (mut desk, input) = serving(1);
    at(desk.get(Request::Output(output(7, 1, 1, input))));
    let late = Output { replica: 2, ..output(7, 1, 1, input) };
    assert_eq!(desk.get(Request::Output(late)), Ok(Outcome::AlreadyAdmitted { last: 1 }));
    let gap = Refusal::OutputGap { service: 7, epoch: 1, found: 3, expected: 2 };
    assert_eq!(desk.get(Request::Output(output(7, 1, 3, input))), Err(gap));
    let later = desk.send(1, 1, 2);
    at(desk.get(Request::Output(output(7, 1, 2, later))));
    let backward = Refusal::CauseBackward { cause: input, last: later };
    assert_eq!(desk.get(Request::Output(output(7, 1, 3, input))), Err(backward));
    let ahead = Position(1 << 40);
    let committed = desk.node.core.status().commit;
    let refusal = Refusal::NotCommitted { position: ahead, committed };
    assert_eq!(desk.get(Request::Output(output(7, 1, 3, ahead))), Err(refusal));
    let unknown = Refusal::UnknownService { service: 8 };
    assert_eq!(desk.get(Request::Output(output(8, 1, 1, input))), Err(unknown));
}

#[test]
fn a_repeat_with_another_result_is_refused() {
    let (mut desk, input) = serving(1);
    let later = desk.send(1, 1, 2);
    let first = Output { payload: b"skipped", ..output(7, 1, 1, input) };
    at(desk.get(Request::Output(first)));
    for other in [
        Output { payload: b"booked", ..first },
        Output { cause: later, ..first },
        Output { schema_id: first.schema_id + 1, ..first },
        Output { schema_version: first.schema_version + 1, ..first },
    ] {
        let refusal = Refusal::OutputDiffers { service: 7, epoch: 1, k: 1 };
        assert_eq!(desk.get(Request::Output(Output { replica: 2, ..other })), Err(refusal));
    }
}

#[test]
fn where_replicas_must_agree_a_different_one_does_not_count_and_early_ones_wait() {
    let (mut desk, input) = serving(2);
    let from = |k, replica, payload: &'static [u8]| {
        Request::Output(Output { replica, payload, ..output(7, 1, k, input) })
    };
    let voted = |votes| Ok(Outcome::Voted { votes, needed: 2 });
    assert_eq!(desk.get(from(1, 1, b"right")), voted(1));
    assert_eq!(desk.get(from(1, 1, b"right")), voted(1), "a repeat is no second vote");
    assert_eq!(desk.get(from(1, 3, b"wrong")), voted(1));
    // Two replicas send the second output before the first one is admitted. The second output waits for the first.
    assert_eq!(desk.get(from(2, 1, b"next")), voted(1));
    assert_eq!(desk.get(from(2, 2, b"next")), voted(2));
    at(desk.get(from(1, 2, b"right")));
    assert_eq!(desk.node.core.ledger().service(7).map(|service| service.last_k), Some(2));
    assert_eq!(desk.get(from(2, 3, b"next")), Ok(Outcome::AlreadyAdmitted { last: 2 }));
    let far = Refusal::OutputGap { service: 7, epoch: 1, found: 9999, expected: 3 };
    assert_eq!(desk.get(from(9999, 1, b"far")), Err(far));
}

#[test]
fn a_backlog_of_thousands_of_outputs_needs_no_repeat_once_the_second_replica_sends_it() {
    let (mut desk, input) = serving(2);
    let from = |k, replica| Request::Output(Output { replica, ..output(7, 1, k, input) });
    for k in 1..=4000 {
        assert_eq!(desk.get(from(k, 1)), Ok(Outcome::Voted { votes: 1, needed: 2 }));
    }
    for k in 1..=4000 {
        at(desk.get(from(k, 2)));
    }
}

#[test]
fn a_promotion_divides_the_causes_and_waits_for_the_end() {
    let (mut desk, before) = serving(1);
    let switch = at(desk.get(Request::Promote { service: 7, version: 2, at: Position(0) }));
    let after = desk.send(1, 1, 2);
    let outside =
        Refusal::CauseOutside { service: 7, epoch: 1, cause: after, from: Position(72), until: Some(switch) };
    assert_eq!(desk.get(Request::Output(output(7, 1, 1, after))), Err(outside));
    let closed = Refusal::EpochNotOpen { service: 7, found: 2, current: 1 };
    assert_eq!(desk.get(Request::Output(output(7, 2, 1, after))), Err(closed));
    at(desk.get(Request::Output(output(7, 1, 1, before))));
    let end = |epoch, k, at| Request::OutputEnd(OutputEnd { service: 7, epoch, k, at, replica: 1 });
    assert_eq!(desk.get(end(1, 2, after)), Err(Refusal::NoSwitch { service: 7, epoch: 2 }));
    let gap = Refusal::OutputGap { service: 7, epoch: 1, found: 3, expected: 2 };
    assert_eq!(desk.get(end(1, 3, switch)), Err(gap));
    at(desk.get(end(1, 2, switch)));
    let over = Refusal::EpochOver { service: 7, found: 1, current: 2 };
    assert_eq!(desk.get(end(1, 2, switch)), Err(over));
    let outside = Refusal::CauseOutside { service: 7, epoch: 2, cause: before, from: switch, until: None };
    assert_eq!(desk.get(Request::Output(output(7, 2, 1, before))), Err(outside));
    at(desk.get(Request::Output(output(7, 2, 1, after))));
}

#[test]
fn a_repeated_continuation_changes_nothing() {
    let (mut desk, _) = serving(1);
    let request = |version: u64, seen: u32| {
        let mut body = [version.to_le_bytes(), [0; 8], [0; 8]].concat();
        body[16..20].copy_from_slice(&seen.to_le_bytes());
        body
    };
    fn encoded(body: &[u8]) -> Request<'_> {
        Request::Encoded { kind: FrameKind::Promote, source_id: 7, epoch: 0, cause: Position(0), body }
    }
    let changed = |seen, newest| Err(Refusal::EpochChanged { service: 7, seen, newest });
    assert_eq!(desk.get(encoded(&request(2, 0))), changed(0, 1));
    let switch = at(desk.get(encoded(&request(2, 1))));
    let frame =
        Frames::new(&desk.node.stored, Position(0), Term::NONE).flatten().find(|frame| frame.at == switch);
    let sequence = frame.map(|frame| frame.fields.source_sequence);
    assert_eq!(sequence, Some(1), "the frame says that the state continues");
    assert_eq!(desk.get(encoded(&request(2, 1))), changed(1, 2));
    let mut long = request(2, 2);
    long[23] = 1;
    assert!(
        matches!(desk.get(encoded(&long)), Err(Refusal::Malformed(_))),
        "a later release means something else"
    );
}

#[test]
fn switches_queue_are_called_off_ahead_of_time_and_go_back() {
    let (mut desk, _) = serving(1);
    let version =
        |desk: &LeaderRequests| desk.node.core.ledger().service(7).map(|service| service.current.version);
    assert_eq!(
        desk.get(Request::Rollback { service: 7, at: Position(0) }),
        Err(Refusal::NothingToRollBack { service: 7 })
    );
    let end = desk.node.core.status().end.position;
    let passed = Refusal::PositionPassed { at: Position(8), end };
    assert_eq!(desk.get(Request::Promote { service: 7, version: 2, at: Position(8) }), Err(passed));
    let far = Position(1 << 20);
    at(desk.get(Request::Promote { service: 7, version: 2, at: far }));
    let pending = Refusal::SwitchPending { service: 7, epoch: 2, at: far };
    assert_eq!(desk.get(Request::Promote { service: 7, version: 3, at: Position(0) }), Err(pending));
    assert_eq!(
        desk.get(Request::Rollback { service: 7, at: Position(0) }),
        Err(pending),
        "it is ahead: cancel it"
    );
    at(desk.get(Request::Cancel { service: 7, epoch: 2 }));
    assert_eq!(
        desk.get(Request::Cancel { service: 7, epoch: 2 }),
        Err(Refusal::NoSwitch { service: 7, epoch: 2 })
    );
    // The number of a cancelled epoch is not reused. A rollback may come before the end of the epoch.
    let first = at(desk.get(Request::Promote { service: 7, version: 3, at: Position(0) }));
    let second = at(desk.get(Request::Rollback { service: 7, at: Position(0) }));
    let end = |epoch, k, at| Request::OutputEnd(OutputEnd { service: 7, epoch, k, at, replica: 1 });
    at(desk.get(end(1, 1, first)));
    assert_eq!(version(&desk), Some(3));
    at(desk.get(end(3, 1, second)));
    assert_eq!(version(&desk), Some(1));
    assert_eq!(desk.node.core.ledger().service(7).map(|service| service.current.epoch), Some(4));
}

#[test]
fn reports_count_once_and_progress_goes_forward() {
    let (mut desk, input) = serving(1);
    let report = Divergence { replica: 4, what: Diverged::Output, expected: 1, actual: 2 };
    let diverged = Request::Divergence { service: 7, epoch: 1, k: 1, cause: input, report };
    at(desk.get(diverged));
    assert_eq!(desk.get(diverged), Ok(Outcome::AlreadyAdmitted { last: 0 }));
    let progress = |applied| Request::Progress(Progress { service: 7, epoch: 1, applied, k: 0, digest: 5 });
    at(desk.get(progress(input)));
    assert_eq!(desk.get(progress(input)), Ok(Outcome::AlreadyAdmitted { last: input.0 }));
    let committed = desk.node.core.status().commit;
    at(desk.get(progress(committed)));
    assert!(matches!(desk.get(progress(Position(1 << 40))), Err(Refusal::NotCommitted { .. })));
    at(desk.get(Request::Skip { service: 7, position: input, timer: 0 }));
    assert_eq!(
        desk.get(Request::Skip { service: 7, position: input, timer: 0 }),
        Ok(Outcome::AlreadyAdmitted { last: input.0 })
    );
}

#[test]
fn encoded_requests_are_decoded_and_nonsense_is_named() {
    let (mut desk, _) = serving(1);
    let encoded = |kind, body| Request::Encoded { kind, source_id: 7, epoch: 0, cause: Position(0), body };
    let mut body = [0; 16];
    sequencer_wire::Body::Promote(sequencer_wire::Promote { version: 5, at: Position(0) }).encode(&mut body);
    at(desk.get(encoded(FrameKind::Promote, &body)));
    let malformed = desk.get(encoded(FrameKind::Promote, &body[1..]));
    assert!(matches!(malformed, Err(Refusal::Malformed(_))), "{malformed:?}");
    let reserved = desk.get(encoded(FrameKind::Tick, &[]));
    assert_eq!(reserved, Err(Refusal::ReservedKind { kind: FrameKind::Tick }));
}

#[test]
fn an_output_of_an_uncommitted_cause_needs_a_basis_that_the_log_has() {
    for agree in [1, 2] {
        let (mut desk, _) = serving(agree);
        let cause = at(desk.ask(Request::Message(message(1, 1, 2))).result);
        let end = desk.node.core.status().end;
        let mut send =
            |k, basis| desk.ask(Request::OutputAhead { output: output(7, 1, k, cause), basis }).result;
        let is_early = |result| matches!(result, Err(Refusal::NotCommitted { .. }));
        assert!(is_early(send(1, LogEnd { position: cause, ..end })), "the basis ends before the cause");
        assert_eq!(is_early(send(1, end)), agree == 2, "votes count only for committed causes");
        for basis in
            [LogEnd { term: Term(end.term.0 + 1), ..end }, LogEnd { position: Position(1 << 40), ..end }]
        {
            let replaced = Err(Refusal::BasisReplaced { term: basis.term, end: basis.position });
            assert_eq!((send(1, basis), send(2, basis)), (replaced, replaced), "also for a repeat");
        }
    }
}
