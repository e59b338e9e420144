"""Replicas with the code of the previous version convert its state in their own process.

Input: deposits, `switch` records with the method `in_process`, kills, lost disks, and wrong copies of the old code.
Checked: the books, that no state crosses at the switch, and that the old code is not needed once there is a base.
"""

import json

import msgspec
import pytest
from sequencer._records._switch_records import Converted, ExportPart, SwitchMethod, Void
from sequencer.node.service_view import decode_view, view_command
from sequencer.service import Mode
from sequencer.service._readiness import ReadyState
from sequencer.verdict import ReplicaReport
from support.expected import expect
from support.machines.bank import SERVICE
from support.machines.switching_bank import (
    POISON,
    FeeTill,
    FreeTill,
    HaltingTill,
    OtherwiseTill,
    SwitchingBank,
    UnconvertibleTill,
)

HERE = {"method": SwitchMethod.IN_PROCESS}


@pytest.fixture
def bank(tmp_path):
    bank = SwitchingBank(tmp_path)
    yield bank
    bank.kill()


def prepare(bank, new=FeeTill, old=FreeTill):
    bank.start_version(FreeTill, 1)
    bank.deposit(100)
    bank.check_books()
    bank.start_version(new, 2, previous={1: [old]})


def methods(bank, number):
    bank.cluster.run(0.1)
    view = decode_view(bank.cluster.node.command(json.dumps(view_command(SERVICE)).encode(), 1.0))
    reports = [msgspec.json.decode(one.data, type=ReplicaReport) for one in view.reports if one.data]
    return next((one.methods for one in reports if one.replica == number), ())


@pytest.mark.parametrize("frames_per_event", [1, 3, None])
def test_the_state_is_converted_in_place_forth_and_back(bank, frames_per_event):
    bank.frames_per_event = frames_per_event
    prepare(bank)
    for version in (2, 1, 2):
        at = bank.begin_switch(version, runner=2, **HERE)
        bank.deposit(10)
        assert bank.decision(at).digest == 0
        assert not [one for _, one in bank.records(ExportPart, at) if one.request == at]
        bank.deposit(20)
        bank.check_books()
    assert bank.modes() == {10: Mode.STANDBY, 11: Mode.STANDBY, 20: Mode.RUNNING, 21: Mode.RUNNING}


@pytest.mark.parametrize("rounds", range(0, 12, 2))
def test_the_switch_survives_the_loss_of_the_new_replicas_at_every_step(bank, rounds):
    prepare(bank)
    at = bank.begin_switch(2, **HERE)
    for _ in range(rounds):
        bank.cluster.run(0)
    bank.restart(20, loses_disk=True)
    bank.restart(21)
    bank.deposit(10)
    assert isinstance(bank.decision(at), Converted)
    bank.check_books()


def test_a_replica_without_the_old_code_waits_for_the_base_and_then_needs_no_older_log(tmp_path, request):
    bank = SwitchingBank(tmp_path, hold_bytes=0)
    request.addfinalizer(bank.kill)
    prepare(bank)
    floor = bank.cluster.end_segment()
    bank.switch(2, **HERE)
    bank.pause(20, 21)
    host = bank.start(FeeTill, 22, standby=True)
    bank.cluster.run_until(lambda: host.ready_state is ReadyState.WITHOUT_STATE)
    assert "--previous" in host.problem
    bank.pause(20, 21, is_paused=False)
    bank.cluster.run_until(lambda: host.mode is Mode.RUNNING)
    bank.cluster.trim(floor)
    bank.kill(loses_disk=True)
    bank.start_version(FeeTill, 2)
    bank.deposit(10)
    bank.check_books()


def test_a_canary_without_the_code_of_the_first_version_stands_by_until_there_is_a_base(bank):
    prepare(bank)
    bank.switch(2, **HERE)
    (host, _) = bank.start_version(FeeTill, 3, previous={2: [FeeTill]})
    assert host.is_standby and bank.whereabouts().base is None
    bank.deposit(10)
    bank.cluster.run_until(lambda: "in_process" in methods(bank, 30) and "in_process" in methods(bank, 31))
    assert isinstance(bank.switch(3, **HERE), Converted)
    bank.deposit(20)
    bank.check_books()


def test_after_a_failed_conversion_the_old_version_goes_on_and_the_canary_has_its_state_again(bank):
    prepare(bank, UnconvertibleTill)
    at = bank.begin_switch(2, **HERE)
    bank.deposit(10)
    assert "ZeroDivisionError" in bank.decision(at).text
    bank.check_books()
    host = bank.replicas[20].host
    bank.cluster.run_until(lambda: host.mode is Mode.RUNNING and host.lag_bytes == 0)
    assert host.kernel.machine(FreeTill).cents == 110


def test_old_code_is_used_only_after_it_has_reproduced_a_digest(bank):
    prepare(bank)
    bank.cluster.run_until(lambda: "in_process" in methods(bank, 20))
    assert bank.replicas[20].host.snapshots.marked is not None


def test_a_wrong_copy_of_the_old_code_falls_back_to_a_transfer(bank):
    prepare(bank, old=FeeTill)
    bank.cluster.run(6)
    assert "transfer" in methods(bank, 20) and "in_process" not in methods(bank, 20)
    expect(bank.switch(2, **HERE).text)
    assert isinstance(bank.switch(2), Converted)
    bank.deposit(10)
    bank.check_books()


@pytest.mark.parametrize("copy", [FeeTill, HaltingTill])
def test_a_standby_does_without_old_code_that_differs_from_the_log_or_fails(bank, copy):
    bank.start_version(FreeTill, 1)
    bank.deposit(POISON)
    bank.check_books()
    bank.start_version(FeeTill, 2, previous={1: [copy]}, standby=True)
    bank.cluster.run_until(lambda: bank.modes()[20] is Mode.STANDBY and methods(bank, 21) == ("transfer",))
    assert isinstance(bank.switch(2), Converted)
    bank.restart(20, loses_disk=True)
    bank.kill(21)
    bank.deposit(10)
    bank.check_books()


@pytest.mark.parametrize(("copy", "method"), [(FeeTill, "in_process"), (OtherwiseTill, "transfer")])
def test_a_canary_needs_only_the_version_before_if_that_has_begun_with_a_transfer(bank, copy, method):
    bank.start_version(FreeTill, 1)
    bank.deposit(100)
    bank.start_version(FeeTill, 2, standby=True)
    bank.switch(2)
    bank.deposit(10)
    (host, _) = bank.start_version(FeeTill, 3, previous={2: [copy]})
    assert host.is_standby == (method == "transfer")
    assert isinstance(bank.switch(3, method=SwitchMethod(method)), Converted)
    bank.deposit(20)
    bank.check_books()


def test_a_version_that_halts_returns_to_the_old_code_in_its_process_by_a_transfer(bank):
    prepare(bank, HaltingTill)
    bank.switch(2, **HERE)
    bank.kill(10, 11)
    poison = bank.deposit(POISON)
    assert isinstance(bank.switch(1, runner=2, **HERE), Void)
    assert bank.switch(1, runner=2).start == poison
    bank.deposit(10)
    bank.check_books()
