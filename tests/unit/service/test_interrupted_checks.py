"""No start uses the state that a killed or refused check of the code has computed.

Input: real replicas on a stepped cluster, whose check runs with a wrong variable and does not end well.
Checked: the next start has the snapshots that the first one had, and computes the right state.
"""

import shutil
from pathlib import Path
from unittest import mock

import pytest
from sequencer._problems import problem_of
from sequencer._records._switch_records import Converted
from sequencer.hosting.snapshots import SnapshotDirectory, SnapshotHead, list_snapshots, position_of
from sequencer.service._code_acceptance import PATIENCE_S
from sequencer.service._readiness import ReadyState
from sequencer.service._saving._snapshot_writer import SnapshotWriter
from sequencer.types import FrameKind
from support.expected import expect
from support.machines.code_checks import DoublePoints, Points, SamePoints, is_refused, outcome, with_store
from support.machines.switching_bank import FeeTill, FreeTill, SwitchingBank


@pytest.fixture
def bank(tmp_path):
    bank = SwitchingBank(tmp_path, hold_bytes=0)
    bank.options = {"check_code": True}
    yield bank
    bank.kill()


@pytest.mark.parametrize("end", ["killed", "refused"])
def test_a_check_that_has_not_ended_well_is_repeated_as_in_an_empty_directory(bank, monkeypatch, end):
    store_snapshot = with_store(bank)
    for fee in (FreeTill.fee, FeeTill.fee):
        monkeypatch.setattr(FreeTill, "fee", fee)
        bank.deposit(100)
        store_snapshot()
    bank.kill(10, loses_disk=True)
    if end == "killed":
        host = bank.start(FreeTill, 11)
        bank.cluster.run_until(lambda: host.inputs > 0)
        assert host.snapshots.code.is_new
        bank.kill(11)
    else:
        with monkeypatch.context() as typo:
            typo.setattr(FreeTill, "fee", lambda _, cents: 7)
            assert is_refused(outcome(bank, FreeTill))
    assert outcome(bank, FreeTill) is None
    bank.deposit(100)
    bank.cluster.run_until(lambda: bank.balances() == [100, 199, 298])


@pytest.mark.parametrize("is_stored", [False, True])
@pytest.mark.parametrize("then", ["the same", "corrected", "corrected, without a check"])
def test_no_start_uses_the_state_of_an_interrupted_check(bank, monkeypatch, then, is_stored):
    store_snapshot = with_store(bank, Points)
    bank.deposit(0)
    if is_stored:
        store_snapshot()
    bank.deposit(100)
    bank.cluster.run(2 * PATIENCE_S)
    bank.kill(10, loses_disk=True)
    with monkeypatch.context() as typo:
        typo.setattr(Points, "factor", staticmethod(DoublePoints.factor))
        for _ in range(2):
            host = bank.start(Points, 11)
            bank.cluster.run_until(lambda host=host: host.snapshots.unchecked)
            host.snapshots.finish()
            assert host.snapshots.code.is_new
            bank.kill(11)
        if then == "the same":
            assert is_refused(outcome(bank, Points))
    for _ in range(2):
        assert outcome(bank, Points, check_code="without" not in then) is None
        bank.cluster.run(1)
        assert bank.replicas[11].host.kernel.machines[0].points == 100
        bank.kill(11)


def test_no_start_uses_the_state_of_an_interrupted_long_check(bank, monkeypatch):
    assert outcome(bank, Points, 10) is None
    bank.cluster.run(0.1)
    bank.kill(10, loses_disk=True)
    for _ in range(300):
        bank.deposit(1)
        bank.cluster.run(0.001)
    with monkeypatch.context() as typo:
        typo.setattr(Points, "factor", staticmethod(DoublePoints.factor))
        host = bank.start(Points, 11, snapshot_bytes=4096)
        bank.cluster.run_until(lambda: host.snapshots.taken)
        assert host.snapshots.code.is_new
        bank.kill(11)
    (wrong,) = host.snapshots.directory.paths()
    left = wrong.read_bytes()
    assert outcome(bank, Points, snapshot_bytes=4096) is None
    assert bank.replicas[11].host.kernel.machines[0].points == 300
    assert left not in [one.read_bytes() for one in list_snapshots(wrong.parent)]


def test_a_snapshot_that_is_copied_behind_a_failed_start_is_used(bank):
    assert outcome(bank, FreeTill, 10) is None
    bank.deposit(100)
    floor = bank.cluster.end_segment()
    bank.cluster.run(0.1)
    at, healthy = bank.mark(), bank.replicas[10].host.snapshots.directory
    bank.cluster.run_until(lambda: max(healthy.positions(), default=0) > at)
    bank.cluster.trim(floor)
    empty = bank.start(FreeTill, 11, may_fail=True).snapshots.directory
    bank.cluster.run_until(lambda: bank.replicas[11].program.error)
    expect(error := bank.replicas[11].program.error)
    assert problem_of(error).code == "log_is_gone"
    bank.kill(11)
    shutil.copy(list_snapshots(healthy.path)[0], empty.path)
    assert outcome(bank, FreeTill) is None


def deposit_many(bank, cents=1):
    """Send 600 deposits, with six markers."""
    for _ in range(6):
        for _ in range(100):
            bank.deposit(cents)
            bank.cluster.run(0.001)
        bank.mark()


def points_when_ready(bank, host):
    bank.cluster.run_until(lambda: host.ready_state is ReadyState.READY)
    return host.kernel.machines[0].points


def interrupt_wrong_check(bank, monkeypatch, machine, number, snapshots=5):
    """Kill a replica with a wrong variable once it has taken more snapshots than a directory retains."""
    with monkeypatch.context() as typo:
        typo.setattr(Points, "factor", staticmethod(DoublePoints.factor))
        host = bank.start(machine, number, snapshot_bytes=4096)
        bank.cluster.run_until(lambda: host.snapshots.taken >= snapshots)
        assert host.snapshots.code.is_new
        bank.kill(number)


@pytest.mark.parametrize("checks_code", [False, True])
def test_an_interrupted_check_leaves_the_snapshots_from_before_it(bank, monkeypatch, checks_code):
    """The directory has no record of its code, because the replica has run without the option."""
    assert outcome(bank, Points, 10, check_code=None) is None
    bank.deposit(0)
    at, directory = bank.mark(), bank.replicas[10].host.snapshots.directory
    bank.cluster.run_until(lambda: max(directory.positions(), default=0) > at)
    bank.kill(10)
    before = list_snapshots(directory.path)
    deposit_many(bank)
    interrupt_wrong_check(bank, monkeypatch, Points, 10)
    host = bank.start(Points, 10, check_code=checks_code)
    assert list_snapshots(directory.path) == before
    assert points_when_ready(bank, host) == 600


def test_an_interrupted_check_leaves_nothing_with_the_default_options(bank, monkeypatch):
    """The log names the build, but its first check has begun behind the start of this one."""
    bank.options = {"snapshot_bytes": 4096}
    assert outcome(bank, Points, 10) is None
    deposit_many(bank, cents=0)
    bank.kill(10)
    assert points_when_ready(bank, bank.start(SamePoints, 10)) == 0
    bank.kill(10, loses_disk=True)
    deposit_many(bank)
    interrupt_wrong_check(bank, monkeypatch, SamePoints, 11, snapshots=10)
    assert points_when_ready(bank, bank.start(SamePoints, 11)) == 600


def test_interrupted_checks_do_not_fill_the_disk(bank, monkeypatch):
    assert outcome(bank, Points, 10) is None
    bank.cluster.run(0.1)
    bank.kill(10, loses_disk=True)
    deposit_many(bank)
    interrupt_wrong_check(bank, monkeypatch, Points, 11)
    directory = bank.start(Points, 11).snapshots.directory
    assert not list(directory.path.glob("*snapshot*"))


def test_the_snapshots_of_a_passed_check_stay(bank):
    assert outcome(bank, Points, 10) is None
    bank.cluster.run(0.1)
    bank.kill(10, loses_disk=True)
    deposit_many(bank)
    assert outcome(bank, Points, snapshot_bytes=4096) is None
    snapshots = bank.replicas[11].host.snapshots
    snapshots.finish()
    taken = snapshots.directory.positions()
    bank.kill(11)
    assert taken
    assert bank.start(Points, 11).snapshots.directory.positions() == taken


def test_the_snapshots_of_a_check_stay_if_it_passes_while_another_one_is_being_written(bank):
    assert outcome(bank, Points, 10) is None
    deposit_many(bank)
    with mock.patch.object(SnapshotWriter, "is_busy", new=True):
        assert outcome(bank, Points) is None
        taken = bank.replicas[11].host.snapshots.directory.positions()
        assert taken
        assert list(map(position_of, list_snapshots(bank.directory / "11"))) == taken


def test_a_snapshot_gets_its_normal_name_only_by_confirmation(tmp_path):
    with SnapshotDirectory(tmp_path) as directory:
        directory.is_unchecked = True
        directory.save(SnapshotHead(cluster="c", service=1, name="s", version=1, position=64), b"state")
        directory.is_unchecked = False
        assert (directory.positions(), list_snapshots(tmp_path)) == ([64], [])
        directory.confirm()
    with SnapshotDirectory(tmp_path) as directory:
        assert directory.positions() == [64]


def test_an_interrupted_check_leaves_nothing_that_a_user_would_copy(bank, monkeypatch):
    assert outcome(bank, Points, 10) is None
    bank.cluster.run(0.1)
    bank.kill(10, loses_disk=True)
    deposit_many(bank)
    interrupt_wrong_check(bank, monkeypatch, Points, 11)
    assert not list((bank.directory / "11").glob("snapshot-*"))


def test_snapshots_that_are_copied_behind_an_interrupted_check_stay(bank, monkeypatch):
    assert outcome(bank, Points, 10) is None
    deposit_many(bank, cents=0)
    bank.cluster.run(0.1)
    bank.kill(10)
    interrupt_wrong_check(bank, monkeypatch, Points, 11, snapshots=6)
    copies = [Path(shutil.copy(one, bank.directory / "11")) for one in list_snapshots(bank.directory / "10")]
    assert copies
    assert list_snapshots(bank.start(Points, 11).snapshots.directory.path) == copies


def test_refusals_do_not_fill_the_disk(bank, monkeypatch):
    assert outcome(bank, Points, 10) is None
    bank.deposit(0)
    bank.cluster.run_until(lambda: bank.log.frames(kind=FrameKind.PROGRESS))
    bank.deposit(100)
    bank.cluster.run_until(lambda: bank.replicas[10].host.kernel.machines[0].points)
    monkeypatch.setattr(Points, "factor", staticmethod(DoublePoints.factor))
    assert is_refused(outcome(bank, Points))
    assert not list((bank.directory / "11").glob("*snapshot*"))


def test_a_check_from_the_base_replaces_no_snapshot(bank):
    bank.options = {}
    bank.start_version(FreeTill, 1)
    bank.deposit(100)
    bank.start_version(FeeTill, 2, standby=True)
    assert isinstance(bank.decision(bank.begin_switch(2)), Converted)
    bank.kill(10, 11, 21)
    directory = bank.replicas[20].host.snapshots.directory
    bank.deposit(100)
    at = bank.mark()
    bank.cluster.run_until(lambda: max(directory.positions(), default=0) > at)
    bank.cluster.run(0.1)
    bank.kill(20)
    before = {one: one.stat().st_ino for one in list_snapshots(directory.path)}
    host = bank.start(FeeTill, 20, check_code=True)
    bank.cluster.run_until(lambda: host.snapshots.unchecked & set(map(position_of, before)))
    host.snapshots.finish()
    assert host.snapshots.code.is_new
    bank.kill(20)
    assert bank.start(FeeTill, 20).snapshots.directory.paths() == list(before)
    assert {one: one.stat().st_ino for one in before} == before
