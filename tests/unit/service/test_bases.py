"""Replicas start after switches: from the base, from snapshots that still count, or as standbys.

Input: a service that has switched, with lost disks, trims, archived log, changed code, and switches by frames. Checked:
the books, and that a start needs nothing older than the base. All parts are real; nothing forks.
"""

import pytest
from sequencer._problems import problem_of
from sequencer._records._switch_records import Converted, ExportWanted
from sequencer.backup import LogArchive, SnapshotStore
from sequencer.hosting.snapshots import list_snapshots
from sequencer.object_store import ObjectStore
from sequencer.service import Mode
from sequencer.service._divergence import DivergenceError
from sequencer.service._readiness import ReadyState
from sequencer.types import FrameKind, Term
from support.expected import expect
from support.machines.bank import SERVICE
from support.machines.switching_bank import POISON, FeeTill, FreeTill, HaltingTill, SwitchingBank


@pytest.fixture
def bank(tmp_path):
    bank = SwitchingBank(tmp_path)
    yield bank
    bank.kill()


def promote(bank, new=FeeTill):
    """Book a deposit that `HaltingTill` would fail at, switch to version 2, and book another one."""
    bank.start_version(FreeTill, 1)
    bank.deposit(POISON)
    bank.start_version(new, 2, standby=True)
    floor = bank.cluster.end_segment()
    assert isinstance(bank.switch(2), Converted)
    bank.deposit(100)
    bank.check_books()
    return floor


@pytest.mark.parametrize("standby", [False, True])
def test_a_replica_without_a_snapshot_needs_only_the_log_from_the_base_on(bank, standby):
    floor = promote(bank, HaltingTill)
    assert bank.cluster.status().services[0].held_from < floor, "a repair of epoch 1 needs its log"
    bank.start_version(HaltingTill, 3, standby=True)
    bank.switch(3)
    bank.cluster.trim(floor)
    bank.kill(loses_disk=True)
    bank.start_version(HaltingTill, 3, standby=standby)
    bank.deposit(10)
    bank.check_books()


def test_a_base_in_archived_log_is_found(tmp_path):
    bank = SwitchingBank(tmp_path, hold_bytes=0)
    promote(bank)
    bank.kill(loses_disk=True)
    base, store = bank.whereabouts().base.position, str(tmp_path / "store")
    archive = LogArchive(ObjectStore(store), cluster=bank.cluster.connection.cluster)
    trimmed_to = bank.cluster.trim()
    archive.save(bank.log.data[base:trimmed_to], base, Term(1))
    bank.start(FeeTill, 22, may_fail=True)
    bank.cluster.run_until(lambda: bank.replicas[22].program.error)
    error = bank.replicas[22].program.error
    expect(error)
    assert problem_of(error).code == "log_is_gone" and f" {base} " in str(error)
    bank.start_version(FeeTill, 2, stores=(store,))
    bank.deposit(10)
    bank.check_books()
    bank.kill()


def test_a_halt_in_archived_log_is_rehearsed_and_corrected(tmp_path):
    bank, store = SwitchingBank(tmp_path, hold_bytes=0), str(tmp_path / "store")
    bank.options = {"stores": (store,)}
    promote(bank, HaltingTill)
    poison = bank.deposit(POISON)
    bank.cluster.run(0.1)
    trimmed_to = bank.cluster.trim()
    archive = LogArchive(ObjectStore(store), cluster=bank.cluster.connection.cluster)
    archive.save(bank.log.data[:trimmed_to], 0, Term(0))
    hosts = bank.start_version(FeeTill, 3, standby=True)
    bank.cluster.run_until(lambda: all(host.canary.report.rounds for host in hosts), 10)
    assert bank.switch(3).start == poison < trimmed_to
    bank.check_books()
    bank.kill()


def test_a_snapshot_of_an_earlier_epoch_is_ignored(bank):
    promote(bank)
    bank.replicas[20].host.save()
    assert isinstance(bank.switch(1), Converted)
    bank.deposit(POISON)
    bank.kill(20, 21)
    bank.start_version(HaltingTill, 2, standby=True)
    assert isinstance(bank.switch(2), Converted)
    bank.kill()
    bank.start(HaltingTill, 20)
    bank.deposit(10)
    bank.check_books()


def test_a_standby_and_an_active_replica_read_nothing_of_earlier_versions(bank):
    bank.start_version(FreeTill, 1)
    read = []
    for version in range(2, 8):
        end = bank.log.end
        hosts = bank.start_version(FeeTill, version, standby=True)
        assert hosts[0].switches._start.end >= end and hosts[0].inputs == 0
        bank.switch(version)
        bank.kill(10 * version - 10, 10 * version - 9)
        bank.deposit(10)
        bank.check_books()
        host = bank.restart(10 * version, loses_disk=True)
        bank.cluster.run_until(lambda: host.ready_state is ReadyState.READY)  # noqa: B023
        read.append(host.inputs)
    assert max(read[2:]) <= max(read[:2])


def test_a_standby_that_is_trimmed_away_goes_on_at_the_end_of_the_log(tmp_path):
    bank = SwitchingBank(tmp_path, hold_bytes=0)
    bank.start_version(FreeTill, 1)
    bank.start_version(FeeTill, 2, standby=True)
    bank.pause(20, 21)
    bank.cluster.cut_connections()
    bank.cluster.trim()
    bank.pause(20, 21, is_paused=False)
    assert isinstance(bank.switch(2), Converted)
    bank.kill()


def test_a_snapshot_is_stored_behind_each_switch_although_its_replica_is_killed(bank):
    url = str(bank.directory / "store")
    bank.options = {"stores": (url,)}
    promote(bank)
    store = SnapshotStore(ObjectStore(url), cluster=bank.cluster.connection.cluster, service=SERVICE)
    bank.kill(21)
    bank.cluster.run_until(lambda: bank.replicas[20].host.snapshots.marked)
    bank.restart(20)
    bank.cluster.run_until(lambda: [one.version for one in store.newest()] == [2])
    markers = len(bank.log.frames(kind=FrameKind.SNAPSHOT_MARKER))
    bank.cluster.run(40)
    assert len(bank.log.frames(kind=FrameKind.SNAPSHOT_MARKER)) == markers


def test_changed_code_is_checked_from_the_base_on(bank):
    bank.options = {"check_code": True}
    promote(bank)
    bank.replicas[20].host.save()
    bank.kill(20)
    (bank.directory / "20" / "code").write_text("of other code")
    bank.start(FreeTill, 20, may_fail=True)
    bank.cluster.run_until(lambda: bank.replicas[20].program.error)
    error = bank.replicas[20].program.error
    assert isinstance(error, DivergenceError) and problem_of(error).code == "code_differs"
    bank.deposit(10)
    bank.check_books()


@pytest.mark.parametrize("restarts", [False, True])
def test_a_rewind_returns_to_the_state_that_the_old_version_has_exported(tmp_path, request, restarts):
    bank = SwitchingBank(tmp_path, hold_bytes=0)
    request.addfinalizer(bank.kill)
    bank.cluster.trim(promote(bank))
    bank.switch_by_frame(1, is_rewind=True)
    for number in (10, 11) if restarts else ():
        bank.restart(number, loses_disk=True)
    bank.deposit(10)
    bank.cluster.run_until(lambda: len(bank.balances()) == 3)
    assert bank.balances() == [13, 112, 123], "version 1 has booked the second deposit by its own rules"
    bank.cluster.run_until(lambda: bank.cluster.status().services[0].base.epoch == 3)
    bank.kill(loses_disk=True)
    bank.start_version(FreeTill, 1)
    bank.deposit(10)
    bank.cluster.run_until(lambda: bank.balances() == [13, 112, 123, 133])


def test_a_halted_version_stands_by_once_the_version_that_took_over_has_a_base(bank):
    promote(bank, HaltingTill)
    poison = bank.deposit(POISON)
    bank.start_version(FeeTill, 3, recomputes=True)
    bank.switch_by_frame(3)
    bank.take_over(2)
    bank.skip(poison)
    bank.cluster.run_until(lambda: bank.modes()[20] is bank.modes()[21] is Mode.STANDBY)
    assert isinstance(bank.switch(2), Converted)
    bank.deposit(10)
    bank.cluster.run_until(lambda: bank.balances()[-1] == 120)
    assert bank.noticed() == [poison]


def test_a_standby_that_is_promoted_by_a_frame_computes_its_own_state(bank):
    bank.start_version(FreeTill, 1)
    bank.deposit(100)
    bank.start_version(FeeTill, 2, standby=True)
    bank.switch_by_frame(2)
    bank.deposit(10)
    bank.cluster.run_until(lambda: bank.balances() == [100, 108])
    bank.cluster.run(5)
    assert bank.whereabouts().base is None, "the next version may want to compute its own state too"


def test_a_version_that_recomputes_goes_on_through_the_transfers_of_others(bank):
    promote(bank)
    (host, _) = bank.start_version(FeeTill, 3, recomputes=True)
    assert isinstance(bank.switch(1), Converted)
    bank.deposit(10)
    bank.switch_by_frame(3)
    bank.deposit(20)
    bank.cluster.run_until(lambda: bank.balances() == [13, 112, 122, 139])
    assert host.mode is Mode.RUNNING


def test_a_standby_sends_nothing_and_does_not_count_as_a_working_replica(bank):
    hosts = bank.start_version(FreeTill, 2, standby=True, client_schemas=(401,))
    end = bank.log.end
    bank.cluster.run(2)
    assert len(bank.log.frames(end)) == len(bank.records(ExportWanted, end))
    assert [host.mode for host in hosts] == [Mode.STANDBY] * 2 and hosts[0].epoch == 1


def recompute_and_change_the_code(bank):
    """Leave replica 20 with one snapshot, at the end of the log, and no base."""
    bank.options = {"check_code": True}
    bank.start_version(FreeTill, 1)
    bank.start_version(FeeTill, 2, recomputes=True)
    bank.switch_by_frame(2)
    bank.deposit(100)
    bank.cluster.run_until(lambda: bank.balances() == [99])
    floor = bank.cluster.end_segment()
    bank.replicas[20].host.save()
    bank.kill()
    for older in list_snapshots(bank.directory / "20")[1:]:
        older.unlink()
    (bank.directory / "20" / "code").write_text("of other code")
    assert bank.whereabouts().base is None
    return floor


def error_of(bank, machine, **options):
    """Start replica 20, and return the error with which it ends; None if it passes its check."""
    host = bank.start(machine, 20, may_fail=True, **options)
    bank.cluster.run_until(lambda: bank.replicas[20].program.error or host.mode is Mode.RUNNING)
    error = bank.replicas[20].program.error
    bank.kill(20)
    return error


def test_changed_code_of_a_recomputed_version_is_checked_although_its_only_snapshot_is_the_newest(bank):
    recompute_and_change_the_code(bank)
    assert isinstance(error_of(bank, FreeTill), DivergenceError)
    assert error_of(bank, FeeTill) is None


def test_changed_code_that_has_no_log_to_compare_fails_until_a_store_has_it(tmp_path):
    bank, store = SwitchingBank(tmp_path, hold_bytes=0), str(tmp_path / "store")
    trimmed_to = bank.cluster.trim(recompute_and_change_the_code(bank))
    assert problem_of(error_of(bank, FeeTill)).code == "code_unchecked"
    archive = LogArchive(ObjectStore(store), cluster=bank.cluster.connection.cluster)
    archive.save(bank.log.data[:trimmed_to], 0, Term(0))
    assert isinstance(error_of(bank, FreeTill, stores=(store,)), DivergenceError)
    assert error_of(bank, FeeTill, stores=(store,)) is None
