//! Abandoned epochs: which version may write in them, from which frame on, and which one ends them.
//!
//! In: outputs, ends, reports and requests to abandon an epoch, from replicas of the old and the next version, in any order. Checked: what a leader admits,
//! that no output of the old version lies behind the frame that abandons its epoch, and that the output sequence has no gap across that frame.

use crate::kit::cases;
use crate::kit::desk::{LeaderRequests, output};
use proptest::prelude::*;
use sequencer_core::{Outcome, Output, OutputEnd, Refusal, Request};
use sequencer_wire::{Diverged, Divergence, EndSequence, LogVersion, OutputSender, Position, Reporter};

const SERVICE: u32 = 7;
const ABANDON: u64 = EndSequence::TakeOver.number();
const ABANDON_IF_REPORTED: u64 = EndSequence::TakeOverIfReported.number();

fn successor_number(replica: u32) -> u32 {
    OutputSender { replica, is_successor: true }.number()
}

fn end(epoch: u32, k: u64, at: Position, replica: u32) -> Request<'static> {
    Request::OutputEnd(OutputEnd { service: SERVICE, epoch, k, at, replica })
}

fn report(replica: u32, cause: Position) -> Request<'static> {
    let report = Divergence { replica, what: Diverged::Output, expected: 1, actual: 2 };
    Request::Divergence { service: SERVICE, epoch: 1, k: 1, cause, report }
}

fn is_admitted(found: Result<Outcome, Refusal>) -> bool {
    matches!(found, Ok(Outcome::Admitted { .. }))
}

/// A service with two inputs, of which the first is answered, and a switch behind them. Returns the leader, the inputs and the switch.
fn halted(agree: u16) -> (LeaderRequests, [Position; 2], Position) {
    let mut desk = LeaderRequests::new();
    desk.register(SERVICE, agree);
    desk.open("a");
    let inputs = [1, 2].map(|sequence| desk.send(1, 1, sequence));
    for replica in 0..u32::from(agree) {
        desk.get(Request::Output(Output { replica, ..output(SERVICE, 1, 1, inputs[0]) }))
            .expect("is admitted");
    }
    let Ok(Outcome::Admitted { at, .. }) =
        desk.get(Request::Promote { service: SERVICE, version: 2, at: Position(0) })
    else {
        panic!("a promotion")
    };
    (desk, inputs, at)
}

#[test]
fn an_epoch_is_abandoned_once_behind_the_switch_and_only_where_a_replica_differs() {
    let mut desk = LeaderRequests::new();
    desk.register(SERVICE, 1);
    desk.open("a");
    let input = desk.send(1, 1, 1);
    let none = Refusal::NoSwitch { service: SERVICE, epoch: 2 };
    assert_eq!(desk.get(end(1, ABANDON, Position(0), 3)), Err(none), "nobody follows");

    // The same version continues in a new epoch, so it ends its own epoch.
    desk.get(Request::Promote { service: SERVICE, version: 1, at: Position(0) }).expect("is admitted");
    assert_eq!(desk.get(end(1, ABANDON, Position(0), 3)), Err(none));

    // So do the replicas that return to older code.
    let (mut desk, _, switch) = halted(1);
    assert!(is_admitted(desk.get(end(1, 2, switch, 1))));
    let version = LogVersion { code: 1, runner: 2 }.number();
    assert!(is_admitted(desk.get(Request::Promote { service: SERVICE, version, at: Position(0) })));
    assert_eq!(
        desk.get(end(0, ABANDON, Position(0), 0)),
        Err(Refusal::NoSwitch { service: SERVICE, epoch: 3 })
    );

    let (mut desk, _, switch) = halted(1);
    let gap = Refusal::OutputGap { service: SERVICE, epoch: 1, found: ABANDON_IF_REPORTED, expected: 2 };
    assert_eq!(desk.get(end(1, ABANDON_IF_REPORTED, switch, 3)), Err(gap), "as released leaders say");
    assert!(is_admitted(desk.get(report(1, input))));
    assert!(is_admitted(desk.get(end(1, ABANDON_IF_REPORTED, switch, 3))));
    let repeat = Ok(Outcome::AlreadyAdmitted { last: 1 });
    assert_eq!(desk.get(end(1, ABANDON_IF_REPORTED, switch, 4)), repeat);
    // Further reports do not evict the one that marks the epoch as abandoned.
    for replica in 10..40 {
        assert_eq!(desk.get(report(replica, input)), Ok(Outcome::AlreadyAdmitted { last: 0 }));
    }
    assert!(desk.node.core.ledger().service(SERVICE).expect("it is known").is_abandoned());

    let (mut desk, ..) = halted(1);
    assert!(
        is_admitted(desk.get(end(0, ABANDON, Position(0), 0))),
        "an operator knows that its replicas are gone"
    );
    let (mut desk, _, _) = halted(1);
    assert!(
        matches!(desk.get(report(Reporter::TakeOver.number(), input)), Err(Refusal::OutOfRange { .. })),
        "no replica has that number"
    );
}

#[test]
fn behind_that_frame_the_next_version_answers_what_is_left_and_ends_the_epoch() {
    let (mut desk, [_, left], switch) = halted(1);
    assert!(is_admitted(desk.get(end(0, ABANDON, Position(0), 0))));
    let over = Refusal::EpochOver { service: SERVICE, found: 1, current: 2 };
    assert_eq!(desk.get(Request::Output(output(SERVICE, 1, 2, left))), Err(over));
    assert_eq!(desk.get(end(1, 2, switch, 1)), Err(over));
    let successor = successor_number(3);
    let rest = Output { replica: successor, ..output(SERVICE, 1, 2, left) };
    assert!(is_admitted(desk.get(Request::Output(rest))));
    assert!(is_admitted(desk.get(end(1, 3, switch, successor))));
    let state = desk.node.core.ledger().service(SERVICE).expect("it is known");
    assert_eq!((state.current.epoch, state.current.version, state.is_abandoned()), (2, 2, false));
}

#[test]
fn votes_of_the_old_version_do_not_count_behind_it() {
    let (mut desk, [_, left], switch) = halted(2);
    // Two old replicas agree on an output that arrives too early, so the leader buffers it.
    for replica in [1, 2] {
        let early = Output { replica, payload: b"old", ..output(SERVICE, 1, 3, left) };
        assert!(matches!(desk.get(Request::Output(early)), Ok(Outcome::Voted { .. })));
    }
    assert!(is_admitted(desk.get(end(0, ABANDON, switch, 0))));
    for replica in [3, 4] {
        let next = Output { replica: successor_number(replica), ..output(SERVICE, 1, 2, left) };
        desk.get(Request::Output(next)).expect("is counted");
    }
    assert_eq!(
        desk.node.core.ledger().service(SERVICE).map(|state| state.last_k),
        Some(2),
        "nothing follows by itself"
    );
}

proptest! {
    #![proptest_config(cases(200))]

    /// In each step one replica sends an output as it computed it, without regard to the outputs of other replicas.
    #[test]
    fn versions_never_mix(steps in prop::collection::vec((0u8..5, 0u64..4), 1..60)) {
        let (mut desk, [_, left], switch) = halted(1);
        let (mut last_k, mut is_abandoned, mut is_ended) = (1, false, false);
        for (what, ahead) in steps {
            let (k, successor) = (last_k + ahead, successor_number(3));
            match what {
                0 | 1 => {
                    let replica = if what == 0 { 1 } else { successor };
                    let sent = Output { replica, ..output(SERVICE, 1, k, left) };
                    if is_admitted(desk.get(Request::Output(sent))) {
                        prop_assert!(!is_ended && k == last_k + 1);
                        prop_assert!(what == 1 || !is_abandoned, "the old version wrote in an epoch that was abandoned");
                        last_k = k;
                    }
                }
                2 | 3 => {
                    let replica = if what == 2 { 1 } else { successor };
                    if is_admitted(desk.get(end(1, k, switch, replica))) {
                        prop_assert!(!is_ended && k == last_k + 1 && (what == 3 || !is_abandoned));
                        is_ended = true;
                    }
                }
                _ => {
                    if is_admitted(desk.get(end(1, ABANDON, switch, successor))) {
                        prop_assert!(!is_abandoned && !is_ended);
                        is_abandoned = true;
                    }
                }
            }
        }
    }
}
