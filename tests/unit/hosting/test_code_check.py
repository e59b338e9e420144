"""Changed code of the same version computes a part of the log again, before it sends anything.

Input: a log that one replica has answered, and a second one that restarts with equal, wrong or repaired code. Checked:
wrong code ends without a trace in the log, and a snapshot that is old enough is retained for the comparison.
"""

from pathlib import Path

from sequencer._problems import problem_of
from sequencer.environment import SYSTEM
from sequencer.hosting.code_check import CodeCheck
from sequencer.hosting.failed_saves import FailedSaves
from sequencer.hosting.snapshots import SnapshotDirectory, SnapshotHead
from sequencer.service import Mode
from sequencer.service._code_acceptance import PATIENCE_S
from sequencer.service._divergence import DivergenceError
from sequencer.types import FrameKind
from support.expected import expect, expect_error
from support.machines.bank import Bank, FragileTill, Till, WrongTill
from support.stepped.cluster import SteppedCluster

# Up to this cluster version, a skip counts only where the handler fails, and the leader accepts any.
NOT_STRICT = 4
CHECKED = {"check_code": True, "snapshot_bytes": 4096}


def answered(path: Path) -> Bank:
    """Return a log that a replica has answered, with several snapshots of the other one."""
    bank = Bank(path)
    with bank.replica(Till, 1, version=1, **CHECKED) as host:
        for cents in range(1, 200):
            bank.deposit(cents)
            bank.turn(host, 2)
            # No snapshot begins while the previous one is written.
            host.snapshots.finish()
        bank.run(host)
    return bank


def test_wrong_code_ends_and_sends_nothing(tmp_path: Path) -> None:
    bank = answered(tmp_path)
    end, balances = bank.log.end, bank.balances()
    with (
        expect_error(DivergenceError) as raised,
        bank.replica(WrongTill, 1, version=1, **CHECKED) as host,
    ):
        bank.run(host)
    assert problem_of(raised.value).code == "code_differs"
    assert bank.log.end == end
    assert bank.balances() == balances
    with bank.replica(Till, 1, version=1, **CHECKED) as host:
        bank.deposit(1000)
        bank.run(host)
    assert bank.balances() == [*balances, 20900, -20900]


def test_code_that_fails_at_a_past_message_stays_unchecked_after_a_restart_and_a_skip(tmp_path):
    bank = Bank(tmp_path, SteppedCluster(cluster_version=NOT_STRICT))
    with bank.replica(Till, 1, version=1, **CHECKED) as host:
        past = bank.deposit(13)
        bank.run(host)
        host.save()
    bank.deposit(1)
    for _ in range(2):
        with bank.replica(FragileTill, 1, version=1, **CHECKED) as host:
            bank.run(host)
            assert bank.balances() == [13]
            assert bank.connected()[0].halted_at == past
            assert bank.connected()[0].reason.startswith("a skip does not help")
            assert bank.connected()[0].halt.code == "handled_elsewhere"
    bank.skip(past)
    with (
        expect_error(DivergenceError) as raised,
        bank.replica(FragileTill, 1, version=1, **CHECKED) as host,
    ):
        bank.run(host)
    assert problem_of(raised.value).code == "code_differs"
    assert bank.balances() == [13]
    assert not bank.log.frames(kind=FrameKind.DIVERGENCE_REPORT)


def test_new_code_waits_at_a_message_that_nobody_has_handled_and_continues_after_the_skip(tmp_path):
    bank = Bank(tmp_path)
    bank.deposit(10)
    poison = bank.deposit(13)
    bank.deposit(1)
    with bank.replica(FragileTill, 1, version=1, **CHECKED) as host:
        bank.run(host)
        assert bank.connected()[0].halted_at == poison
        (halted,) = bank.connected()
        assert halted.halt.code == "input_failed"
        assert halted.reason.startswith(halted.halt.cause)
        expect(halted.reason.removeprefix(halted.halt.cause))
        bank.skip(poison)
        bank.run(host)
        assert bank.connected()[0].halt is None
    assert bank.balances() == [10, 11]


def test_if_the_log_no_longer_reaches_back_the_newest_snapshot_is_used(tmp_path: Path) -> None:
    bank = answered(tmp_path)
    (tmp_path / "1" / "code").write_text("another one")
    with bank.replica(Till, 1, version=1, **CHECKED) as host:
        newest = host.snapshots.position
        assert host.kernel.position < newest
        assert host.mode is Mode.CHECKING
        assert host.snapshots.loader.recover(newest)
        assert host.snapshots.begin().position == newest


def test_a_snapshot_far_enough_before_the_last_one_is_retained(tmp_path: Path) -> None:
    with SnapshotDirectory(tmp_path) as snapshots:
        snapshots.distance = 1000
        for position in (1000, 2000, 3000, 3500, 3600, 3700, 3800):
            head = SnapshotHead(cluster="c", service=9, name="echo", version=1, position=position, schemas={})
            snapshots.save(head, b"kernel")
        assert snapshots.distant() == 2000
        assert snapshots.positions() == [3800, 3700, 2000]


def test_code_is_recorded_when_it_is_accepted(tmp_path: Path) -> None:
    def check(identity):
        return CodeCheck(tmp_path, identity, FailedSaves(SYSTEM.clock))

    assert not check("").is_new
    code = check("a")
    assert code.is_new
    assert check("a").is_new
    code.accept()
    assert (code.is_new, check("a").is_new, check("b").is_new) == (False, False, True)


def test_corrected_code_does_not_answer_a_skipped_message_while_a_copy_computes_its_digest(tmp_path):
    bank = Bank(tmp_path, SteppedCluster(cluster_version=NOT_STRICT))
    bank.deposit(10)
    bank.skip(bank.deposit(13))
    with bank.replica(FragileTill, 1, version=1) as host:
        bank.run(host)
        bank.mark()
        bank.run(host)
    assert bank.log.frames(kind=FrameKind.PROGRESS)
    with (
        expect_error(DivergenceError) as raised,
        bank.replica(Till, 2, version=1, **CHECKED) as host,
    ):
        bank.run(host)
    assert problem_of(raised.value).code == "code_differs"
    assert bank.balances() == [10]
    with bank.replica(FragileTill, 2, version=1, **CHECKED) as host:
        bank.deposit(1)
        bank.run(host, seconds=PATIENCE_S + 1)
    assert bank.balances() == [10, 11]


def test_corrected_code_passes_the_check_at_a_message_whose_skip_is_final(tmp_path):
    bank = Bank(tmp_path)
    bank.deposit(10)
    poison = bank.deposit(13)
    with bank.replica(FragileTill, 1, version=1) as host:
        bank.run(host)
        bank.skip(poison)
        bank.run(host)
        bank.mark()
        bank.run(host)
    with bank.replica(Till, 2, version=1, **CHECKED) as host:
        bank.deposit(1)
        bank.run(host, seconds=PATIENCE_S + 1)
    assert bank.balances() == [10, 11]
