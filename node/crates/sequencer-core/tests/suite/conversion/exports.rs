//! Exports in the log, and the bases that they give to standbys.

use super::*;

#[test]
fn the_parts_of_an_export_come_from_one_sender_without_gaps() {
    let mut bank = Bank::new(1);
    let (service, request) = (BANK, admitted(bank.send(wanted(ExportPurpose::Rehearsal))));
    let in_log =
        |replica| Record::Exported(Exported { replica, place: ExportPlace::Log, ..exported(request, 0) });
    assert_eq!(refused(bank.send(part(bank.registered, 1, 0))), "no_request");
    admitted(bank.send(part(request, 1, 0)));
    assert_eq!(bank.send(part(request, 1, 0)), Ok(Outcome::AlreadyAdmitted { last: 2 }));
    assert_eq!(
        bank.send(part(request, 1, 4)),
        Err(Refusal::ExportGap { service, request, found: 4, expected: 2 })
    );
    assert_eq!(refused(bank.send(part(request, 1, 64 << 20))), "out_of_range");
    assert_eq!(refused(bank.send(in_log(1))), "export_gap");
    assert_eq!(bank.send(part(request, 2, 0)), Err(Refusal::ExportTaken { service, request, replica: 1 }));
    let restarted = ExportPart { request, replica: 1, hash: 10, offset: 2, data: b"xy" };
    assert_eq!(refused(bank.send(Record::ExportPart(restarted))), "export_taken");

    bank.desk.wait(2100);
    assert_eq!(refused(bank.send(part(request, 2, 2))), "export_gap");
    admitted(bank.send(part(request, 2, 0)));
    assert_eq!(refused(bank.send(part(request, 1, 2))), "export_taken");
    admitted(bank.send(part(request, 2, 2)));
    admitted(bank.send(in_log(2)));
    assert!(matches!(bank.send(part(request, 1, 0)), Ok(Outcome::AlreadyAdmitted { .. })));
    assert_eq!(bank.hold(), bank.registered, "a rehearsal moves nothing");
}

#[test]
fn equal_requests_for_an_export_are_merged_while_one_is_new_and_unanswered() {
    let mut bank = Bank::new(1);
    let first = admitted(bank.send(wanted(ExportPurpose::Rehearsal)));
    assert_eq!(bank.send(wanted(ExportPurpose::Rehearsal)), Ok(Outcome::Repeat { first }));
    admitted(bank.send(wanted(ExportPurpose::Samples)));
    bank.desk.wait(10_100);
    let second = admitted(bank.send(wanted(ExportPurpose::Rehearsal)));
    admitted(bank.send(Record::Exported(exported(second, 0))));
    admitted(bank.send(wanted(ExportPurpose::Rehearsal)));
}

#[test]
fn only_a_whole_export_of_the_current_epoch_moves_the_base() {
    let mut bank = Bank::new(1);
    let stale = admitted(bank.send(wanted(ExportPurpose::Base)));
    bank.complete(SwitchRecord { method: SwitchMethod::InProcess, ..switch(1, 1, 2) });
    assert_eq!(refused(bank.send(Record::Exported(exported(stale, 0)))), "no_request");
    let export = |request| Exported { epoch: 2, ..exported(request, 0) };
    let failed = admitted(bank.send(wanted(ExportPurpose::Base)));
    admitted(bank.send(Record::Exported(Exported { problem: Text("too large"), ..export(failed) })));
    let older = admitted(bank.send(wanted(ExportPurpose::Base)));
    assert_eq!(refused(bank.send(Record::Exported(exported(older, 0)))), "epoch_over");
    let nowhere = Exported { place: ExportPlace::None, ..export(older) };
    assert_eq!(refused(bank.send(Record::Exported(nowhere))), "wrong_export");
    assert_eq!(bank.hold(), bank.registered);

    bank.desk.wait(10_100);
    let newer = admitted(bank.send(wanted(ExportPurpose::Base)));
    admitted(bank.send(Record::Exported(export(newer))));
    assert_eq!(
        refused(bank.send(Record::Exported(export(older)))),
        "wrong_export",
        "the base never goes back"
    );
    assert_eq!(bank.hold(), newer);
    bank.desk.node.core.take_snapshot();
    let (end, _) = bank.desk.node.core.ready_snapshot().expect("all of it is committed and durable");
    bank.desk.node.core.note_snapshot(end.position);
    assert_eq!(refused(bank.desk.get(Request::Trim { floor: newer.advanced(8) })), "trim_held");
    admitted(bank.desk.get(Request::Trim { floor: newer }));
}

#[test]
fn a_version_that_computes_its_own_state_holds_the_whole_log_until_it_has_a_base() {
    let mut bank = Bank::new(1);
    bank.complete(switch(1, 1, 2));
    let early = admitted(bank.send(wanted(ExportPurpose::Base)));
    let described = bank.begin(SwitchRecord { method: SwitchMethod::FrameRecomputed, ..switch(2, 2, 3) });
    let start = bank.state().current_until().expect("a `promote` frame follows");
    assert_eq!((bank.hold(), bank.state().pending), (bank.registered, None));
    assert_eq!(
        refused(bank.send(Record::Exported(Exported { epoch: 2, ..exported(early, 0) }))),
        "switch_pending"
    );
    admitted(bank.desk.get(Request::OutputEnd(OutputEnd {
        service: BANK,
        epoch: 2,
        k: 1,
        at: start,
        replica: 1,
    })));
    let entry = bank.state().versions.entry(3).expect("the history has it");
    assert_eq!((entry.at, &*entry.code, entry.outcome.name()), (described, "code", "converted"));
    assert_eq!(bank.hold(), bank.registered);
    let request = admitted(bank.send(wanted(ExportPurpose::Base)));
    admitted(bank.send(Record::Exported(Exported { epoch: 3, ..exported(request, 0) })));
    assert_eq!(bank.hold(), request);
}

#[test]
fn a_frame_that_could_discard_the_state_of_standbys_needs_a_caller_that_knows_them() {
    fn send(bank: &mut Bank, body: Body<'_>, epoch: u32) -> Ruling {
        let Encoded { kind, body, .. } = Encoded::of(&body, 0);
        bank.desk.get(Request::Encoded { kind, source_id: BANK, epoch, cause: Position(0), body: &body })
    }
    let promote = Body::Promote(sequencer_wire::Promote { version: 3, at: Position(0) });
    let rollback = Body::Rollback(sequencer_wire::Rollback { at: Position(0) });
    let unchecked = Err(Refusal::UncheckedSwitch { service: BANK });

    let mut bank = Bank::new(1);
    admitted(bank.send(wanted(ExportPurpose::Samples)));
    admitted(send(&mut bank, promote, 0));
    admitted(send(&mut bank, rollback, 0));

    let mut bank = Bank::new(1);
    admitted(bank.send(wanted(ExportPurpose::Rehearsal)));
    assert_eq!(send(&mut bank, promote, 0), unchecked);

    for body in [promote, rollback] {
        let mut bank = Bank::new(1);
        bank.complete(switch(1, 1, 2));
        assert_eq!(send(&mut bank, body, 0), unchecked);
        admitted(send(&mut bank, body, 1));
        assert_eq!(bank.state().newest_epoch, 3);
    }

    // The caller has looked before the switch, and has not asked to discard the state.
    let mut bank = Bank::new(1);
    bank.complete(switch(1, 1, 2));
    for body in [rollback, Body::Promote(sequencer_wire::Promote { version: 1, at: Position(0) })] {
        assert_eq!(send(&mut bank, body, 2), Err(Refusal::HasAnswered { service: BANK }));
    }
    admitted(send(&mut bank, promote, 2));
}
