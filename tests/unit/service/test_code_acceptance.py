"""Changed code of the same version passes only with evidence, also in an empty directory.

Input: real replicas on a stepped cluster, with and without a store, and a new pod with equal, harmless or wrong code.
Checked: wrong code is never ready and leaves no trace, the running replica keeps answering, and harmless code passes.
"""

import re
import shutil
from pathlib import Path
from unittest import mock

import pytest
from sequencer._records._switch_records import SwitchMethod
from sequencer.backup import LogArchive, SnapshotStore
from sequencer.errors import FailedError
from sequencer.hosting.snapshots import list_snapshots
from sequencer.object_store import ObjectStore
from sequencer.service import Mode
from sequencer.service._check_extent import OUTPUTS_MIN
from sequencer.service._code_acceptance import PATIENCE_S
from sequencer.service._divergence import DivergenceError
from sequencer.service._readiness import ReadyState
from sequencer.state_machine import Context, Kernel, StateMachine, handles, migrates
from sequencer.types import FrameKind, Term
from support.machines.bank import SERVICE, Deposit
from support.machines.switching_bank import POISON, FeeTill, FreeTill, HaltingTill, SwitchingBank
from support.stepped.backup import Backup


class SameTill(FreeTill, name="Till"):
    """Another build with the same behaviour."""


class SameFeeTill(FeeTill, name="Till"):
    """Another build with the same behaviour."""


class InventingTill(FeeTill, name="Till"):
    """Another conversion."""

    @migrates(from_version=2)
    def convert(self, before: FeeTill) -> None:
        self.cents += 1


class Points(StateMachine):
    """Has no outputs, so only a digest shows what it has computed."""

    factor = staticmethod(lambda: 1)

    def __init__(self) -> None:
        self.points = 0

    @handles(Deposit)
    def add(self, deposit: Deposit, ctx: Context) -> None:
        self.points += self.factor() * deposit.cents // (deposit.cents != POISON)


class SamePoints(Points, name="Points"):
    """Another build with the same behaviour."""


class DoublePoints(Points, name="Points"):
    """Another rule."""

    factor = staticmethod(lambda: 2)


@pytest.fixture
def bank(tmp_path):
    bank = SwitchingBank(tmp_path, hold_bytes=0)
    bank.options = {"check_code": True}
    yield bank
    bank.kill()


def outcome(bank, machine, number=11, **options):
    """Start a replica, and return its error; None if it passes. It must not be ready before that."""
    host = bank.start(machine, number, may_fail=True, **options)
    program = bank.replicas[number].program

    def is_decided():
        assert host.ready_state is not ReadyState.READY or host.mode is Mode.RUNNING
        return program.error or host.mode in (Mode.RUNNING, Mode.STOPPED)

    bank.cluster.run_until(is_decided)
    assert not bank.log.frames(kind=FrameKind.DIVERGENCE_REPORT)
    if program.error:
        bank.kill(number)
    return program.error


def is_refused(error):
    return isinstance(error, DivergenceError) and "has changed, and differs" in str(error)


def now_s(bank):
    return bank.cluster.environment.clock.monotonic()


def with_store(bank, machine=FreeTill, name="store"):
    """Run replica 10 with a store, and return a function that stores a snapshot."""
    url = str(bank.directory / name)
    bank.options["stores"] = (url,)
    assert outcome(bank, machine, 10) is None
    store = SnapshotStore(ObjectStore(url), cluster=bank.cluster.connection.cluster, service=SERVICE)

    def store_snapshot():
        bank.cluster.run(0.1)
        at = bank.mark()
        bank.cluster.run_until(lambda: any(one.position > at for one in store.newest()))

    return store_snapshot


def delete_older_snapshots(bank):
    (url,) = bank.options["stores"]
    store = SnapshotStore(ObjectStore(url), cluster=bank.cluster.connection.cluster, service=SERVICE)
    for one in list(store.newest())[1:]:
        store.delete(one)


# An empty directory behind a stored snapshot.


@pytest.mark.parametrize("runs_alone", [False, True])
def test_the_check_begins_in_front_of_a_stored_snapshot(bank, runs_alone):
    store_snapshot = with_store(bank)
    bank.deposit(100)
    store_snapshot()
    if runs_alone:
        bank.kill(10, loses_disk=True)
    assert is_refused(outcome(bank, FeeTill))
    assert is_refused(outcome(bank, FeeTill)), "also with the snapshots that the first attempt has fetched"
    assert outcome(bank, SameTill) is None
    bank.deposit(100)
    bank.check_books()


def test_without_older_log_only_the_build_of_the_snapshot_starts(bank, caplog):
    store_snapshot = with_store(bank)
    bank.deposit(100)
    floor = bank.cluster.end_segment()
    store_snapshot()
    bank.cluster.trim(floor)
    bank.kill(10, loses_disk=True)
    error = outcome(bank, FeeTill, 12)
    assert isinstance(error, FailedError) and "cannot be checked" in str(error)
    assert outcome(bank, FreeTill) is None
    assert "reached no output" in caplog.text


@pytest.mark.parametrize("is_archived", [False, True])
def test_the_check_goes_back_as_far_as_the_log_reaches(bank, is_archived):
    store_snapshot = with_store(bank)
    floor = bank.cluster.end_segment()
    store_snapshot()
    bank.deposit(100)
    store_snapshot()
    store_snapshot()
    start = bank.cluster.trim(floor)
    if is_archived:
        archive = LogArchive(ObjectStore(bank.options["stores"][0]), cluster=bank.cluster.connection.cluster)
        archive.save(bank.log.data[:start], 0, Term(0))
    assert is_refused(outcome(bank, FeeTill, 12))
    assert outcome(bank, SameTill) is None


@pytest.mark.parametrize("snapshots", [1, 3])
def test_a_new_pod_of_the_same_build_is_compared_with_the_last_output(bank, monkeypatch, snapshots):
    store_snapshot = with_store(bank)
    bank.deposit(100)
    for _ in range(snapshots):
        store_snapshot()
    bank.kill(10, loses_disk=True)
    with monkeypatch.context() as variable:
        variable.setattr(FreeTill, "fee", FeeTill.fee)
        assert is_refused(outcome(bank, FreeTill))
        assert is_refused(outcome(bank, FreeTill)), (
            "also with the snapshots that the first attempt has fetched"
        )
    assert outcome(bank, FreeTill, 12) is None
    bank.deposit(100)
    bank.check_books()


def test_a_lost_pod_comes_back_with_a_variable_that_has_changed_in_its_directory(bank, monkeypatch):
    store_snapshot = with_store(bank)
    bank.deposit(100)
    store_snapshot()
    monkeypatch.setattr(FreeTill, "fee", FeeTill.fee)
    bank.deposit(100)
    store_snapshot()
    bank.kill(10, loses_disk=True)
    assert outcome(bank, FreeTill) is None
    assert bank.balances() == [100, 199]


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
    (wrong,) = list_snapshots(host.snapshots.directory.path)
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
    assert "snapshot of another replica" in str(bank.replicas[11].program.error)
    bank.kill(11)
    shutil.copy(list_snapshots(healthy.path)[0], empty.path)
    assert outcome(bank, FreeTill) is None


@pytest.mark.parametrize("snapshots", [1, 2])
def test_a_new_pod_without_outputs_is_compared_with_the_last_digest(bank, monkeypatch, caplog, snapshots):
    store_snapshot = with_store(bank, Points)
    for _ in range(snapshots):
        bank.deposit(100)
        store_snapshot()
    bank.kill(10, loses_disk=True)
    with monkeypatch.context() as variable:
        variable.setattr(Points, "factor", staticmethod(DoublePoints.factor))
        assert is_refused(outcome(bank, Points))
    caplog.clear()
    assert outcome(bank, Points) is None
    assert ("reached no output" in caplog.text) == (snapshots == 2), "only if it has left out some of the log"


def test_each_refusal_leaves_its_state_and_the_first_one_stays(bank, caplog):
    caplog.set_level("INFO")
    store_snapshot = with_store(bank, Points)
    bank.deposit(100)
    store_snapshot()
    saved = []
    for factor in (2, 3, 4):
        with mock.patch.object(DoublePoints, "factor", staticmethod(lambda factor=factor: factor)):
            bank.start(DoublePoints, 11, may_fail=True)
            bank.cluster.run_until(lambda: bank.replicas[11].program.error)
            with pytest.raises(DivergenceError), bank.replicas[11].resources:
                raise bank.replicas[11].program.error
            bank.kill(11)
        path = Path(re.findall(r"replay MODULE:CLASS --version 1 --diverged (\S+)`", caplog.text)[-1])
        saved.append((path, path.read_bytes()))
    assert len({data for _, data in saved}) == 3
    assert saved[0][0].read_bytes() == saved[0][1]


def test_a_lost_pod_is_not_compared_with_log_from_before_the_check_of_its_build(bank, monkeypatch):
    store_snapshot = with_store(bank)
    bank.deposit(7)
    store_snapshot()
    for _ in range(OUTPUTS_MIN):
        bank.deposit(1)
    bank.check_books()
    monkeypatch.setattr(SameTill, "fee", lambda _, cents: int(cents == 7))
    assert outcome(bank, SameTill, 11) is None
    bank.kill(10)
    store_snapshot()
    bank.kill(11, loses_disk=True)
    delete_older_snapshots(bank)
    assert outcome(bank, SameTill, 12) is None


def test_the_check_of_a_lost_pod_loads_only_one_more_snapshot(bank):
    store_snapshot = with_store(bank)
    for _ in range(2):
        bank.deposit(100)
        for _ in range(3):
            store_snapshot()
    bank.kill(10, loses_disk=True)
    with mock.patch.object(Kernel, "restore", wraps=Kernel.restore) as loads:
        assert outcome(bank, FreeTill, replicas=1) is None
    assert 2 <= loads.call_count <= 3, (
        "the newest, the one before the output, and that one again for the digest"
    )


@pytest.mark.parametrize(("store_bytes", "is_read"), [(4096, False), (2**20, True)])
def test_the_check_of_a_lost_pod_reads_no_long_log(bank, store_bytes, is_read):
    store_snapshot = with_store(bank)
    for _ in range(200):
        bank.deposit(1)
    bank.check_books()
    bank.deposit(1)
    store_snapshot()
    bank.kill(10, loses_disk=True)
    delete_older_snapshots(bank)
    assert outcome(bank, FreeTill, snapshot_bytes=4096, store_bytes=store_bytes) is None
    assert (bank.replicas[11].host.inputs >= 200) == is_read


@pytest.mark.parametrize("changes_build", [False, True])
def test_the_gap_of_a_restore_does_not_count_as_checked_log(bank, monkeypatch, changes_build):
    backup = Backup(bank.directory)
    backup.cluster = bank.cluster
    backup.start("regular")
    store_snapshot = with_store(bank, name="regular")
    bank.deposit(100)
    store_snapshot()
    backup.publish()
    bank.kill(10, loses_disk=True)
    backup.program.kill()
    backup.restore()
    with monkeypatch.context() as variable:
        if not changes_build:
            variable.setattr(FreeTill, "fee", FeeTill.fee)
        assert is_refused(outcome(bank, FeeTill if changes_build else FreeTill))
    assert outcome(bank, SameTill if changes_build else FreeTill, 12) is None


@pytest.mark.parametrize("has_output", [False, True])
def test_a_check_warns_if_the_promoted_version_has_no_output_yet(bank, caplog, has_output):
    bank.start_version(FreeTill, 1)
    bank.deposit(100)
    bank.start_version(FeeTill, 2, standby=True)
    bank.switch(2)
    if has_output:
        bank.deposit(100)
    bank.check_books()
    caplog.clear()
    assert outcome(bank, SameFeeTill, 29) is None
    assert ("reached no output" in caplog.text) != has_output


def test_a_version_that_has_halted_at_its_base_starts_in_an_empty_directory(bank):
    bank.start_version(HaltingTill, 1)
    poison = bank.deposit(POISON)
    bank.cluster.run_until(lambda: set(bank.modes().values()) == {Mode.STOPPED})
    bank.start_version(HaltingTill, 2, standby=True)
    assert bank.switch(2).start == poison
    bank.kill(loses_disk=True)
    assert outcome(bank, HaltingTill, 20) is None


# An epoch that has begun without a digest, and has no base yet.


def converted_in_process(bank):
    """Switch to version 2 and then to version 3, whose only replica has a snapshot from in between."""
    bank.start_version(FreeTill, 1)
    bank.deposit(100)
    bank.start_version(FeeTill, 2, previous={1: [FreeTill]})
    host = bank.start(FeeTill, 30, previous={1: [FreeTill], 2: [FeeTill]})
    bank.switch(2, method=SwitchMethod.IN_PROCESS)
    bank.deposit(100)
    bank.check_books()
    host.save()
    bank.switch(3, method=SwitchMethod.IN_PROCESS, votes=1)
    bank.cluster.run_until(lambda: bank.whereabouts().builds)
    return host


@pytest.mark.parametrize("machine", [FeeTill, SameFeeTill, FreeTill])
def test_a_check_from_in_front_of_the_conversion_needs_no_code_of_earlier_versions(bank, machine):
    host = converted_in_process(bank)
    bank.deposit(100)
    bank.check_books()
    if machine is SameFeeTill:
        host.save()
    bank.kill()
    assert bank.whereabouts().base is None
    error = outcome(bank, machine, 30, previous={2: [FeeTill]})
    if machine is FreeTill:
        assert is_refused(error)
    else:
        assert error is None
        bank.deposit(100)
        bank.check_books()


@pytest.mark.parametrize("stops_cleanly", [False, True])
def test_another_build_that_converts_the_state_again_needs_a_digest(bank, stops_cleanly):
    host = converted_in_process(bank)
    if stops_cleanly:
        host.save()
    bank.kill()
    error = outcome(bank, InventingTill, 30, previous={2: [FeeTill]})
    assert is_refused(error) if stops_cleanly else "cannot be checked" in str(error)
    promoted = bank.start(FeeTill, 30, previous={2: [FeeTill]})
    bank.cluster.run_until(lambda: promoted.ready_state is ReadyState.READY)
    assert outcome(bank, SameFeeTill, 31, previous={1: [FreeTill], 2: [FeeTill]}) is None
    bank.deposit(100)
    bank.check_books()


@pytest.mark.parametrize("is_interrupted", [False, True])
def test_another_build_that_recomputes_the_state_needs_a_digest(bank, is_interrupted):
    bank.start_version(Points, 1)
    bank.deposit(100)
    bank.cluster.run(1.5)
    bank.start_version(Points, 2, recomputes=True)
    bank.switch_by_frame(2)
    bank.cluster.run_until(lambda: bank.whereabouts().epochs[0].number == 2 and bank.whereabouts().builds)
    bank.kill(loses_disk=is_interrupted)
    if is_interrupted:
        checking = bank.start(DoublePoints, 20, recomputes=True)
        bank.cluster.run(PATIENCE_S / 2)
        assert checking.mode is Mode.CHECKING
        checking.save()
        bank.kill()
        assert not list_snapshots(bank.directory / "20"), "every build would trust that state"
    assert "cannot be checked" in str(outcome(bank, DoublePoints, 20, recomputes=True))
    promoted = bank.start(Points, 20, recomputes=True)
    bank.cluster.run_until(lambda: promoted.ready_state is ReadyState.READY)


@pytest.mark.parametrize("recomputes", [False, True])
def test_the_check_of_a_recomputed_state_goes_back_in_front_of_its_epoch(bank, recomputes):
    bank.start_version(Points, 1)
    bank.deposit(100)
    hosts = bank.start_version(Points, 2, recomputes=True)
    # A canary in Rust, or of an earlier release, takes snapshots before its epoch.
    hosts[0].snapshots.is_recounting = False
    hosts[0].save()
    bank.switch_by_frame(2)
    bank.cluster.run_until(lambda: hosts[0].mode is Mode.RUNNING)
    bank.cluster.run(1.5)
    bank.kill(20)
    assert is_refused(outcome(bank, DoublePoints, 20, recomputes=recomputes))


# Only the state differs.


@pytest.mark.parametrize("checks_code", [False, True])
def test_changed_code_must_match_a_fresh_digest_of_the_running_replica(bank, checks_code):
    old = bank.start(Points, 10, check_code=checks_code)
    bank.cluster.run(1.5)
    bank.deposit(100)
    assert is_refused(outcome(bank, DoublePoints))
    assert not list_snapshots(bank.directory / "11"), "correct code must not start from that state"
    began_s = now_s(bank)
    assert outcome(bank, SamePoints, 12) is None
    assert now_s(bank) - began_s < PATIENCE_S and old.mode is Mode.RUNNING


def test_the_build_of_an_older_stored_snapshot_needs_that_digest_too(bank):
    with_store(bank, Points)()
    bank.kill(10, loses_disk=True)
    bank.start(DoublePoints, 10, check_code=False)
    bank.deposit(100)
    assert is_refused(outcome(bank, Points))


def test_an_election_does_not_end_the_wait_for_the_digest(bank):
    bank.start(Points, 10)
    bank.cluster.run(1.5)
    bank.deposit(100)
    bank.pause(10)
    new = bank.start(DoublePoints, 11, may_fail=True)
    bank.cluster.run_until(lambda: bank.log.frames(kind=FrameKind.SNAPSHOT_MARKER))
    bank.cluster.kill_node()
    bank.cluster.run(2 * PATIENCE_S)
    bank.cluster.start_node()
    assert new.mode is Mode.CHECKING
    bank.pause(10, is_paused=False)
    bank.cluster.run_until(lambda: bank.replicas[11].program.error)
    assert is_refused(bank.replicas[11].program.error)


def test_the_time_of_the_others_begins_when_the_marker_is_in_the_log(bank):
    bank.start(Points, 10)
    bank.cluster.run(1.5)
    new = bank.start(SamePoints, 11)
    request, delayed = new.requests.request_marker, []
    new.requests.request_marker = lambda: delayed.append(request)
    bank.cluster.run(2 * PATIENCE_S)
    assert new.mode is Mode.CHECKING and len(delayed) == 1
    request()
    bank.cluster.run_until(lambda: new.mode is Mode.RUNNING, 1.0)


def test_a_replica_that_answers_and_omits_a_digest_is_asked_again(bank):
    old = bank.start(FreeTill, 10)
    bank.deposit(1)
    bank.cluster.run(0.1)
    tell, old.requests.tell_progress = old.requests.tell_progress, lambda _: None
    new = bank.start(SameTill, 11)
    while len(bank.log.frames(kind=FrameKind.SNAPSHOT_MARKER)) < 2:
        assert new.mode is Mode.CHECKING
        bank.deposit(1)
        bank.cluster.run(0.5)
    old.requests.tell_progress = tell
    bank.deposit(1)
    bank.cluster.run_until(lambda: new.mode is Mode.RUNNING)
    assert len(bank.log.frames(kind=FrameKind.SNAPSHOT_MARKER)) == 3


@pytest.mark.parametrize("keeps_disk", [False, True])
@pytest.mark.parametrize("replicas", [1, 2])
def test_without_a_running_replica_the_newest_digest_of_the_log_counts(bank, replicas, keeps_disk):
    bank.options["replicas"] = replicas
    old = bank.start(Points, 10)
    bank.deposit(100)
    bank.cluster.run(1.5)
    old.save()
    bank.kill(10, loses_disk=not keeps_disk)
    bank.deposit(5)
    assert is_refused(outcome(bank, DoublePoints, 10))
    began_s = now_s(bank)
    assert outcome(bank, SamePoints, 10) is None
    assert (now_s(bank) - began_s < PATIENCE_S) == (replicas == 1)


def test_markers_of_others_do_not_prolong_the_wait_for_a_digest(bank):
    bank.start(Points, 10)
    bank.deposit(100)
    bank.cluster.run(1.5)
    bank.kill(10, loses_disk=True)
    new = bank.start(Points, 10)
    for _ in range(4):
        bank.cluster.run(PATIENCE_S / 2)
        bank.mark()
    assert new.mode is Mode.RUNNING


def test_a_halted_service_is_compared_with_its_newest_digest(bank):
    old = bank.start(Points, 10)
    bank.deposit(100)
    bank.cluster.run(1.5)
    bank.deposit(POISON)
    bank.cluster.run_until(lambda: old.mode is Mode.STOPPED)
    assert is_refused(outcome(bank, DoublePoints))
    assert outcome(bank, SamePoints) is None
    assert not bank.log.frames(kind=FrameKind.SNAPSHOT_MARKER)


def test_the_first_replicas_of_a_service_wait_for_nobody(bank):
    began_s = now_s(bank)
    bank.start_version(FreeTill, 1)
    assert now_s(bank) - began_s < PATIENCE_S and not bank.log.frames(kind=FrameKind.SNAPSHOT_MARKER)
