"""Changed code of the same version passes only with evidence, also in an empty directory.

Input: real replicas on a stepped cluster, with and without a store, and a new pod with equal, harmless or wrong code.
Checked: wrong code is never ready and leaves no trace, the running replica keeps answering, and harmless code passes.
"""

import re
from pathlib import Path
from unittest import mock

import pytest
from sequencer._problems import problem_of
from sequencer._records._switch_records import SwitchMethod
from sequencer.backup import LogArchive, SnapshotStore
from sequencer.errors import FailedError
from sequencer.hosting.snapshots import list_snapshots
from sequencer.object_store import ObjectStore
from sequencer.service import Mode, _code_acceptance
from sequencer.service._check_extent import OUTPUTS_MIN
from sequencer.service._code_acceptance import PATIENCE_S
from sequencer.service._divergence import DivergenceError
from sequencer.service._readiness import ReadyState
from sequencer.state_machine import Kernel
from sequencer.types import FrameKind, Term
from support.expected import expect
from support.machines.bank import SERVICE
from support.machines.code_checks import (
    DoublePoints,
    InventingTill,
    Points,
    SameFeeTill,
    SamePoints,
    SameTill,
    is_refused,
    outcome,
    with_store,
)
from support.machines.switching_bank import POISON, FeeTill, FreeTill, HaltingTill, SwitchingBank
from support.stepped.backup import Backup


@pytest.fixture
def bank(tmp_path):
    bank = SwitchingBank(tmp_path, hold_bytes=0)
    bank.options = {"check_code": True}
    yield bank
    bank.kill()


def now_s(bank):
    return bank.cluster.environment.clock.monotonic()


def delete_older_snapshots(bank):
    (url,) = bank.options["stores"]
    store = SnapshotStore(ObjectStore(url), cluster=bank.cluster.connection.cluster, service=SERVICE)
    for one in list(store.newest())[1:]:
        store.delete(one)


def warnings_of_check(caplog):
    """Return the warnings that the check of the code has logged, one in each line."""
    records = [one for one in caplog.records if one.name == _code_acceptance.__name__]
    return "\n".join(one.message for one in records if one.levelname == "WARNING")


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
    assert isinstance(error, FailedError) and problem_of(error).code == "code_unchecked"
    assert outcome(bank, FreeTill) is None
    expect(warnings_of_check(caplog))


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
    # It warns of missing outputs only with two snapshots, because it has then left out some of the log.
    expect(warnings_of_check(caplog))


@pytest.mark.parametrize("has_digest", [False, True])
def test_another_build_warns_if_no_digest_has_shown_its_state(bank, caplog, has_digest):
    store_snapshot = with_store(bank, Points)
    assert not warnings_of_check(caplog), "the first build has nothing to be compared with"
    bank.deposit(100)
    if has_digest:
        store_snapshot()
    bank.kill(10, loses_disk=True)
    assert outcome(bank, SamePoints) is None
    expect(warnings_of_check(caplog))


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
    warnings = warnings_of_check(caplog)
    assert bool(warnings) != has_output
    if warnings:
        expect(warnings)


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
    assert is_refused(error) if stops_cleanly else problem_of(error).code == "code_unchecked"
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
    assert problem_of(outcome(bank, DoublePoints, 20, recomputes=True)).code == "code_unchecked"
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


@pytest.mark.parametrize("replicas", [1, 2])
@pytest.mark.parametrize("is_ended", [False, True])
def test_a_silent_replica_counts_as_ended_only_once_the_leader_has_lost_it(bank, replicas, is_ended):
    bank.options["replicas"] = replicas
    bank.start(Points, 10)
    bank.cluster.run(1.5)
    bank.pause(10)
    bank.deposit(100)
    new = bank.start(SamePoints if is_ended else DoublePoints, 11, may_fail=True)
    bank.cluster.run(20 * PATIENCE_S)
    assert new.mode is Mode.CHECKING and new.obstacle
    if is_ended:
        bank.kill(10)
        bank.cluster.run_until(lambda: new.mode is Mode.RUNNING, PATIENCE_S)
        assert not new.obstacle
    else:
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
