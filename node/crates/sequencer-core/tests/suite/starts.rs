//! Services that are announced before their registration.
//!
//! In: requests at a single leader. Checked: the hold has no gap from the announcement on, history is refused behind a trim, and a snapshot keeps all of it.

use crate::kit::desk::{LeaderRequests, output};
use sequencer_core::{Holder, Outcome, Refusal, Request, Snapshot};
use sequencer_wire::{ClusterVersion, Expectation, Position, Record, Text};

fn finalized() -> LeaderRequests {
    let mut desk = LeaderRequests::new();
    desk.get(Request::Finalize(ClusterVersion::STORES)).expect("the only member supports it");
    desk.open("a");
    desk
}

/// Announces service 7; `stored_to` asks for history.
fn expect(desk: &mut LeaderRequests, names: &str, stored_to: Option<Position>) -> Result<Outcome, Refusal> {
    let (has_history, stored_to) = (stored_to.is_some().into(), stored_to.unwrap_or_default());
    let expectation = Expectation { stored_to, has_history, names: Text(names), ids: &7_u32.to_le_bytes() };
    let envelope = &Record::ServicesExpected(expectation).encode().body;
    desk.get(Request::Record { service: 0, replica: 0, envelope })
}

/// Returns the bytes of a saved snapshot at the end of the log.
fn save(desk: &mut LeaderRequests) -> Vec<u8> {
    desk.node.core.take_snapshot();
    let (end, bytes) = desk.node.core.ready_snapshot().expect("all of it is committed and durable");
    let bytes = bytes.to_vec();
    desk.node.core.note_snapshot(end.position);
    bytes
}

#[test]
fn the_hold_passes_from_the_announcement_to_the_service_which_answers_only_behind_it() {
    let mut desk = finalized();
    let before = desk.send(1, 1, 1);
    let Ok(Outcome::Admitted { at, .. }) = expect(&mut desk, "service", None) else { panic!("it is new") };
    let behind = desk.send(1, 1, 2);
    assert_eq!(expect(&mut desk, "other", None), Err(Refusal::ServiceTaken { service: 7 }));
    for is_registered in [false, true] {
        if is_registered {
            desk.register(7, 1);
        }
        assert_eq!(desk.node.core.oldest_hold(), Some((at, Holder::Service(7))));
        let decoded = Snapshot::decode(&save(&mut desk)).expect("it is whole").ledger;
        assert_eq!(decoded.retention(), desk.node.core.ledger().retention());
        assert_eq!(decoded.service(7), desk.node.core.ledger().service(7));
    }
    let refused = desk.get(Request::Output(output(7, 1, 1, before)));
    assert!(matches!(refused, Err(Refusal::CauseOutside { .. })), "{refused:?}");
    assert!(matches!(desk.get(Request::Output(output(7, 1, 1, behind))), Ok(Outcome::Admitted { .. })));
}

#[test]
fn history_is_refused_if_a_trim_has_passed_what_the_sender_has_found_in_the_stores() {
    let mut desk = finalized();
    let (checked, floor) = (desk.send(1, 1, 1), desk.send(1, 1, 2));
    save(&mut desk);
    desk.get(Request::Trim { floor }).expect("nothing holds the log");
    assert_eq!(expect(&mut desk, "service", Some(checked)), Err(Refusal::HistoryTrimmed { floor }));
    assert_eq!(desk.node.core.oldest_hold(), None);
    expect(&mut desk, "service", Some(floor)).expect("the stores have the rest");
    assert_eq!(desk.node.core.oldest_hold(), Some((Position::START, Holder::Service(7))));
}
