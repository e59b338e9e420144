"""Replays of logs in which the version of a service changes. Real replicas on a stepped cluster write the logs."""

import re

import pytest
from sequencer._records._bodies import STANDBYS_CHECKED, rollback_body
from sequencer._records._switch_records import SwitchMethod
from sequencer.cli.app import run
from sequencer.cli.exits import ExitCode
from sequencer.errors import ConfigError, FailedError, StorageError
from sequencer.replay import Omission, RecordedLog, Replayer, What
from sequencer.state_machine import Context, handles
from sequencer.types import FrameKind
from support.expected import expect
from support.logs.switched import BULKY, CODE, SERVICE, Generous, One, Refusing, Strict, Switched, Three, Two
from support.machines.bank import TAKE_OVER_S, Balance, Deposit


def replay(log, code, **options):
    """Replay with the classes of some versions, given as a list of versions or by version."""
    code = {one: CODE[one] for one in code} if isinstance(code, list) else dict(code)
    version, machine = code.popitem()
    previous = {number: [one] for number, one in code.items()}
    return Replayer([machine], service=SERVICE, version=version, previous=previous).run(log, **options)


def compared(report):
    """Return the outputs by epoch, or the reason why an epoch was left out."""
    assert report.is_equal and report.stopped_at is None, report
    return {one.epoch: one.omission or one.outputs for one in report.epochs}


def command(log, machine, *options):
    return run(
        ["replay", f"support.logs.switched:{machine}", "--log", str(log.path), "--service=till", *options]
    )


def expect_report(capsys):
    """Compare a printed report with its counts, but without its positions, and without the line with its speed."""
    expect(re.sub(r"\d{3,}", "#", capsys.readouterr().out.partition("\n")[2]), numbers=True)


@pytest.fixture(scope="module")
def transfers(tmp_path_factory):
    """Versions 1, 2, 1 and 3, with a void switch, a deposit during a switch, and a halt of version 1 at the end."""
    with Switched(tmp_path_factory.mktemp("transfers")) as till:
        till.deposit(5, 6)
        till.start(2, Refusing, standby=True)
        assert till.switch(2) == "Void"
        till.kill(2)
        till.start(2, standby=True)
        till.deposit(7, seconds=0)
        assert till.switch(2) == "Converted"
        till.deposit(10, 10, seconds=6)
        assert till.switch(1) == "Converted"
        till.start(3, standby=True)
        till.deposit(1, 13, 20)
        assert till.switch(3) == "Converted"
        assert till.balances() == [5, 11, 18, 27, 36, 37, 48, 66]
        return till.recorded(), till


def test_all_epochs_are_compared_across_transfers_a_rollback_and_a_halt(transfers):
    report = replay(transfers[0], [1, 2, 3])
    assert compared(report) == {1: 3, 3: 2, 4: 1, 5: 2}
    assert report.outputs == 8 and all(one.digests for one in report.epochs)


def test_each_version_audits_its_own_epochs_alone_and_names_the_others(transfers, capsys):
    log, lacking = transfers[0], Omission.NO_CODE
    assert compared(replay(log, [1])) == {1: 3, 3: lacking, 4: 1, 5: lacking}
    assert compared(replay(log, [2])) == {1: lacking, 3: 2, 4: lacking, 5: lacking}
    assert command(log, "Three", "--version=3") == ExitCode.OK
    expect_report(capsys)
    assert command(log, "Three", "--version=4") == ExitCode.FAILED
    assert command(log, "One", "--previous=2=support.logs.switched:Two") == ExitCode.OK
    capsys.readouterr()
    assert command(log, "One", "--previous=2=support.logs.switched:Three") == ExitCode.DIFFERENT
    expect(out := capsys.readouterr().out)
    assert "--version 2" in out


class Hoarding(One, name="Till"):
    """Has the outputs of version 1, and another state."""

    def __init__(self):
        self.cents, self.notes = 0, b"more"


@pytest.mark.parametrize(
    ("code", "what", "epoch"),
    [
        ({1: One, 2: Generous}, What.DIGEST, 3),
        ({2: Refusing}, What.STOP, 3),
        ({1: One, 2: Three}, What.OUTPUT, 3),
        ({1: Two, 2: Two}, What.OUTPUT, 1),
    ],
)
def test_wrong_code_of_any_version_is_a_difference_in_its_epoch(transfers, code, what, epoch):
    report = replay(transfers[0], code)
    assert (report.difference.what, report.difference.epoch, report.stopped_at) == (what, epoch, None)


def test_the_old_version_must_end_with_the_state_that_was_exported(transfers):
    report = Replayer([Hoarding], service=SERVICE, digests=False).run(transfers[0])
    expect(report.difference.detail)


def test_a_violated_invariant_fails_the_replay(transfers, capsys):
    assert command(transfers[0], "Strict") == ExitCode.DIFFERENT
    assert "is_small" in capsys.readouterr().out
    assert replay(transfers[0], {1: Strict}).difference is None


def test_a_trimmed_log_is_replayed_from_its_first_export(transfers, capsys):
    log, till = transfers
    starts = [one.start for one in replay(log, [1]).epochs]
    report = replay(till.recorded(starts[2]), [1, 2, 3])
    assert compared(report) == {4: 1, 5: 2} and (report.begin, report.is_from_export) == (starts[2], True)
    with pytest.raises(FailedError, match="--version"):
        replay(till.recorded(starts[2]), [2])
    assert command(till.recorded(starts[3]), "Three", "--version=3") == ExitCode.OK
    expect_report(capsys)
    with pytest.raises(ConfigError, match="--store"):
        replay(till.recorded(till.records()[-1][1]), [3])
    assert compared(replay(log, [1, 2, 3], compare_from=starts[3]))[1] is Omission.OUT_OF_RANGE


def test_a_state_is_inspected_only_with_the_code_of_its_epoch(transfers, tmp_path, monkeypatch, capsys):
    log, till = transfers
    monkeypatch.chdir(tmp_path)
    at = till.cluster.log.frames(kind=FrameKind.MESSAGE)[4].at
    assert command(log, "One", f"--test-at={at}") == ExitCode.FAILED
    expect(capsys.readouterr().err)
    assert command(log, "Two", "--version=2", f"--test-at={at}") == ExitCode.OK


def test_inputs_behind_a_pending_switch_belong_to_no_version_yet(tmp_path):
    with Switched(tmp_path) as till:
        till.deposit(5)
        till.switch(2, waits=False)
        till.deposit(13)
        assert compared(replay(till.recorded(), [1])) == {1: 1}


def test_a_large_export_comes_from_the_store_and_a_missing_one_is_an_error(tmp_path):
    with Switched(tmp_path, stores=[str(tmp_path / "store")]) as till:
        till.deposit(BULKY)
        till.start(2, standby=True)
        till.switch(2)
        log = till.recorded()
    report = replay(log, [2])
    assert compared(report) == {1: Omission.NO_CODE, 2: 0} and report.digests
    with pytest.raises(StorageError, match="--store"):
        replay(RecordedLog(log.path), [2])


def test_switches_in_process_are_followed_with_the_old_code_or_from_the_base(tmp_path):
    with Switched(tmp_path) as till:
        till.start(2, previous=[1])
        till.deposit(5, 6)
        assert till.switch(2, SwitchMethod.IN_PROCESS) == "Converted"
        till.deposit(10, seconds=15)
        till.deposit(10)
        assert till.switch(1, SwitchMethod.IN_PROCESS, runner=2) == "Converted"
        till.deposit(3)
        assert till.balances() == [5, 11, 20, 29, 32]
        log = till.recorded()
    assert compared(replay(log, [1, 2])) == {1: 2, 2: 2, 3: 1}
    alone = compared(replay(log, [2]))
    assert alone[1] is alone[3] is Omission.NO_CODE and alone[2] in (1, 2)
    assert replay(log, {1: One, 2: Generous}).difference.epoch == 2


@pytest.mark.parametrize("is_skipped_later", [False, True])
def test_take_overs_are_followed_and_the_outputs_of_all_versions_count(tmp_path, is_skipped_later):
    with Switched(tmp_path, cluster_version=2) as till:
        for version, halting in ((2, 13), (3, 14)):
            till.deposit(5)
            at = till.deposit(halting)
            till.deposit(6)
            till.kill(version - 1)
            till.promote(version)
            till.take_over(version - 1)
            if is_skipped_later:
                till.command(FrameKind.SKIP, cause=at)
            till.start(version, previous=range(1, version))
            till.cluster.run(TAKE_OVER_S)
        till.deposit(7)
        assert till.balances() == [5, 17, 22, 26, 38, 42, 47]
        log = till.recorded()
    assert compared(replay(log, [1, 2, 3])) == {1: 4, 2: 4, 3: 1}

    class Early(One, name="Till"):
        fails_at = 5

    class Cheap(Three, name="Till"):
        fee = 0

    assert replay(log, {1: Early, 2: Two, 3: Three}).difference.what is What.STOP
    wrong = replay(log, {1: One, 2: Two, 3: Cheap}).difference
    assert (wrong.epoch, wrong.computed.fields, wrong.logged.fields) == (2, {"cents": "40"}, {"cents": "38"})


def test_the_outputs_that_a_version_with_its_own_state_has_sent_in_a_take_over_are_compared(tmp_path, capsys):
    with Switched(tmp_path) as till:
        till.deposit(5, 13, 6)
        till.kill(1)
        till.start(2, recomputes=True)
        till.switch(2, SwitchMethod.FRAME_RECOMPUTED, waits=False)
        till.take_over(1)
        till.cluster.run(TAKE_OVER_S)
        assert till.balances() == [5, 16, 21]
        log = till.recorded()
    assert compared(replay(log, [1, 2])) == {1: 4, 2: 0}

    class Rounding(Two, name="Till"):
        """Has the same state as version 2, and differs only in one output."""

        @handles(Deposit)
        def deposit(self, deposit: Deposit, ctx: Context) -> None:
            self.cents += deposit.cents - self.fee
            ctx.emit(Balance(20 if self.cents == 21 else self.cents))

    wrong = replay(log, {1: One, 2: Rounding}).difference
    assert (wrong.epoch, wrong.computed.fields, wrong.logged.fields) == (1, {"cents": "20"}, {"cents": "21"})
    assert command(log, "One") == ExitCode.OK
    expect_report(capsys)


def test_the_state_behind_a_rewind_is_the_last_one_and_a_switch_in_process_continues_it(tmp_path):
    with Switched(tmp_path) as till:
        till.deposit(5)
        till.start(2, recomputes=True)
        till.switch(2, SwitchMethod.FRAME_RECOMPUTED, waits=False)
        till.deposit(6, seconds=1)
        till.command(FrameKind.ROLLBACK, rollback_body(at=0), epoch=STANDBYS_CHECKED)
        till.epoch, till.version = 3, 1
        till.deposit(7, seconds=1)
        kernels = []
        assert replay(till.recorded(), [1, 2], on_end=kernels.append).is_equal
        assert kernels[0].machine(One).cents == till.balances()[-1] == 18
        till.start(3, previous=[1])
        assert till.switch(3, SwitchMethod.IN_PROCESS) == "Converted"
        till.deposit(8)
        assert compared(replay(till.recorded(), [1, 2, 3])) == {1: 2, 2: 2, 3: 1, 4: 1}


def test_a_version_with_its_own_state_is_followed_across_a_transfer_and_a_rewind(tmp_path):
    with Switched(tmp_path) as till:
        till.deposit(5)
        till.start(2, standby=True)
        till.switch(2)
        till.deposit(6)
        till.start(3, recomputes=True)
        till.switch(3, SwitchMethod.FRAME_RECOMPUTED, waits=False)
        till.deposit(7, seconds=1)
        till.command(FrameKind.ROLLBACK, rollback_body(at=0), epoch=STANDBYS_CHECKED)
        till.deposit(8, seconds=2)
        assert till.balances() == [5, 10, 12, 23]
        log = till.recorded()
    assert compared(replay(log, [1, 2, 3])) == {1: 1, 2: 2, 3: 2, 4: 1}

    class Fragile(Three, name="Till"):
        fails_at = 5

    assert replay(log, {3: Fragile}).difference.what is What.STOP


def test_the_summary_does_not_call_a_version_without_outputs_equal(tmp_path, monkeypatch, capsys):
    with Switched(tmp_path) as till:
        till.deposit(5)
        till.start(2, standby=True)
        assert till.switch(2) == "Converted"
        till.cluster.run(6)
        log = till.recorded()
    report = replay(log, [2])
    assert (report.outputs, bool(report.digests)) == (0, True)
    monkeypatch.chdir(tmp_path)
    table = "[tool.sequencer.services.till]\nentrypoints = ['support.logs.switched:Two']\nversion = 2\n"
    (tmp_path / "pyproject.toml").write_text(table)
    assert run(["replay", "--log", str(log.path)]) == ExitCode.FAILED
    expect(capsys.readouterr().out, numbers=True)
