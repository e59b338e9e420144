//! What the ledger remembers about the versions of a service.

use super::*;

#[test]
fn the_history_has_frames_too_and_never_loses_the_current_epoch() {
    let (mut bank, service) = (Bank::new(1), BANK);
    bank.complete(switch(1, 1, 2));
    admitted(bank.desk.get(Request::Promote { service, version: 3, at: Position(1 << 30) }));
    admitted(bank.desk.get(Request::Cancel { service, epoch: 3 }));
    assert_eq!(void_reason(bank.state()), Some(VoidReason::Cancelled));
    let at = admitted(bank.desk.get(Request::Rollback { service, at: Position(0) }));
    admitted(bank.desk.get(Request::OutputEnd(OutputEnd { service, epoch: 2, k: 1, at, replica: 1 })));
    let rewind = bank.state().versions.entry(4).expect("the history has it").clone();
    assert_eq!((rewind.kind, rewind.version, rewind.continues), (SwitchKind::Rewind, 1, 2));
    assert_eq!((&*rewind.image, &*rewind.previous_image), ("old", "new"));

    for seen in 4..6 + HISTORY_MAX as u32 {
        let envelope = &Record::Switch(switch(seen, 1, 5)).encode().body;
        let request = admitted(bank.desk.get(Request::Record { service, replica: 0, envelope }));
        admitted(bank.desk.get(Request::Record {
            service,
            replica: 0,
            envelope: &void(request).encode().body,
        }));
    }
    let history = &bank.state().versions.history;
    assert_eq!((history.len(), &*history[0]), (HISTORY_MAX, &rewind));
}

#[test]
fn a_rollback_withdraws_the_version_that_it_leaves_and_the_active_one_is_never_withdrawn() {
    let mut bank = Bank::new(1);
    let withdrawal =
        |version, is_withdrawn| Record::Withdrawal(Withdrawal { version, is_withdrawn, image: Text("") });
    let withdrawn =
        |bank: &Bank| -> Vec<u64> { bank.state().versions.withdrawn.iter().map(|it| it.version).collect() };
    assert_eq!(bank.send(withdrawal(1, 1)), Err(Refusal::VersionActive { service: BANK, version: 1 }));
    admitted(bank.send(withdrawal(2, 1)));
    assert_eq!(bank.send(withdrawal(2, 1)), Ok(Outcome::AlreadyAdmitted { last: 2 }));
    bank.complete(switch(1, 1, 2));
    assert_eq!(withdrawn(&bank), [0; 0]);
    admitted(bank.send(Record::Image(ActiveImage { epoch: 2, image: Text("corrected") })));
    assert_eq!(
        refused(bank.send(Record::Image(ActiveImage { epoch: 1, image: Text("stale") }))),
        "epoch_over"
    );
    bank.complete(SwitchRecord { previous_image: Text(""), ..switch(2, 2, 1) });
    assert_eq!((withdrawn(&bank), &*bank.state().versions.withdrawn[0].image), (vec![2], "corrected"));
    admitted(bank.send(withdrawal(2, 0)));
    assert_eq!(withdrawn(&bank), [0; 0]);
    bank.begin(switch(3, 1, 3));
    assert_eq!(refused(bank.send(withdrawal(3, 1))), "switch_pending");
    assert_eq!(
        refused(bank.send(Record::Image(ActiveImage { epoch: 3, image: Text("late") }))),
        "switch_pending"
    );
}

#[test]
fn the_ledger_keeps_the_highest_count_of_each_objection() {
    let mut bank = Bank::new(1);
    let objection = |code, count| {
        let (code, text) = (Text(code), Text("differs"));
        Record::Objection(Objection { version: 2, count, cause: Position(8), epoch: 1, code, text })
    };
    admitted(bank.send(objection("a", 2)));
    assert_eq!(bank.send(objection("a", 1)), Ok(Outcome::AlreadyAdmitted { last: 2 }));
    admitted(bank.send(objection("b", 1)));
    admitted(bank.send(objection("a", 3)));
    let kept: Vec<_> = bank.state().versions.objections.iter().map(|it| (&*it.code, it.count)).collect();
    assert_eq!(kept, [("b", 1), ("a", 3)]);
}

#[test]
fn a_replaced_cluster_admits_no_order_about_versions() {
    let (mut bank, service, at) = (Bank::new(1), BANK, Position(0));
    bank.complete(switch(1, 1, 2));
    admitted(bank.desk.get(Request::Retain(PinId::Replaced.pin())));
    assert_eq!(bank.send(Record::Switch(switch(2, 2, 3))), Err(Refusal::Replaced));
    let withdrawal = Withdrawal { version: 3, is_withdrawn: 1, image: Text("") };
    assert_eq!(bank.send(Record::Withdrawal(withdrawal)), Err(Refusal::Replaced));
    for request in [
        Request::Promote { service, version: 3, at },
        Request::Continue { service, version: 3, at, seen: 2 },
        Request::Rollback { service, at },
    ] {
        assert_eq!(bank.desk.get(request), Err(Refusal::Replaced));
    }
    admitted(bank.desk.get(Request::Retain(PinId::Replaced.unpin())));
    admitted(bank.desk.get(Request::Promote { service, version: 3, at: Position(1 << 30) }));
    admitted(bank.desk.get(Request::Retain(PinId::Replaced.pin())));
    assert_eq!(bank.desk.get(Request::Cancel { service, epoch: 3 }), Err(Refusal::Replaced));
}

fn repair(seen: u32, continues: u64, version: u64) -> SwitchRecord<'static> {
    SwitchRecord { kind: SwitchKind::Repair, ..switch(seen, continues, version) }
}

#[test]
fn a_repair_may_keep_the_version_and_withdraws_only_one_that_it_leaves_for_older_code() {
    let mut bank = Bank::new(1);
    assert_eq!(refused(bank.send(Record::Switch(repair(1, 1, 2)))), "out_of_range");
    admitted(bank.desk.get(Request::Finalize(ClusterVersion::REPAIRS)));
    let in_process = SwitchRecord { method: SwitchMethod::InProcess, ..repair(1, 1, 2) };
    assert_eq!(refused(bank.send(Record::Switch(in_process))), "out_of_range");
    for (switch, withdrawn) in [(repair(1, 1, 1), &[][..]), (repair(2, 1, 2), &[]), (repair(3, 2, 1), &[2])] {
        let request = bank.complete(switch);
        let versions = &bank.state().versions;
        assert_eq!(versions.base.map(|it| (it.position, it.version)), Some((request, switch.version)));
        assert_eq!(versions.withdrawn.iter().map(|it| it.version).collect::<Vec<_>>(), withdrawn);
    }
    let wanted =
        sequencer_wire::RepairWanted { version: 1, position: bank.registered, epoch: 1, compares: 1 };
    admitted(bank.send(Record::RepairWanted(wanted)));
    bank.begin(switch(4, 1, 3));
    assert_eq!(refused(bank.send(Record::RepairWanted(wanted))), "switch_pending");
}

#[test]
fn a_service_holds_the_base_of_its_previous_epoch() {
    let mut bank = Bank::new(1);
    admitted(bank.desk.get(Request::Finalize(ClusterVersion::REPAIRS)));
    let build =
        sequencer_core::ReplicaBuild { service: BANK, version: None, supported: ClusterVersion::REPAIRS };
    bank.desk.node.core.note_builds(vec![build]);
    let second = bank.complete(switch(1, 1, 2));
    assert_eq!(bank.hold(), bank.registered);
    let request = bank.begin(switch(2, 2, 3));
    admitted(bank.send(void(request)));
    assert_eq!(bank.hold(), bank.registered);
    let fourth = bank.complete(switch(3, 2, 3));
    assert_eq!(bank.hold(), second);
    bank.complete(switch(4, 3, 2));
    assert_eq!(bank.hold(), fourth);
}
