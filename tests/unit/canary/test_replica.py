"""A replica that is a canary, across restarts and other versions' epochs, on a stepped cluster.

Input: wrong copies of the previous code, faulty versions, long histories and restarts. Checked: what the report says,
and whether it allows a promotion.
"""

import contextlib

import pytest
from sequencer.canary import CanaryState, read_expectation, unmet_for_rollback
from sequencer.canary._report import find_unmet
from sequencer.state_machine import Context, handles
from sequencer.state_machine.versions import LogVersion
from sequencer.types import FrameKind
from support.expected import expect
from support.machines.bank import Bank, Deposit, FragileTill, Till, WrongTill
from support.promotions import brief


class Rounding(Till, name="Till"):
    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        super().deposit(Deposit(deposit.cents - (deposit.cents == 77)), ctx)


class Miscounting(Till, name="Till"):
    """Has the answers of `Till`, but another state."""

    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        super().deposit(deposit, ctx)
        self.seen = True


class Stage(Bank):
    """Runs the active version only while it has something to answer."""

    def __init__(self, directory):
        super().__init__(directory)
        self.frames_per_event = 3

    @contextlib.contextmanager
    def canary(self, machine, previous, *expected, version=2):
        expectations = [read_expectation(text) for text in expected]
        with self.replica(
            machine,
            10 + version,
            version=version,
            previous=previous,
            expectations=expectations,
            recomputes=not previous,
        ) as host:
            self.run(host, seconds=1.2)
            yield host
            host.save()

    def answer(self, *deposits, beside=None, machine=Till, version=1, previous=None):
        """Have the active version answer deposits and markers, and report its digest; then let a canary read that."""
        for cents in deposits:
            self.deposit(cents)
        with self.replica(
            machine, version, version=version, previous=previous or {}, check_code=False
        ) as active:
            self.run(active, seconds=1.5)
        if beside is not None:
            self.run(beside, seconds=1.2)

    def switch(self, *numbers):
        """Promote versions one after another; each active version ends its epoch."""
        active = 1
        for number in numbers:
            self.promote(number)
            self.answer(version=active, previous={older: [Till] for older in range(1, active)})
            active = LogVersion.read(number).runner


@pytest.fixture
def stage(tmp_path):
    return Stage(tmp_path)


def reasons(host):
    """Return the facts of each unmet condition, by its code."""
    return {one.code: one.facts for one in find_unmet(host.canary.report, brief())}


def test_a_copy_that_differs_from_the_log_saves_no_snapshot(stage):
    stage.answer(500)
    with stage.canary(Till, {1: [WrongTill]}) as host:
        assert "copy_differs" in reasons(host)
        expect(host.canary.report.control)
    with stage.canary(Till, {1: [Till]}) as host:
        stage.answer(1, beside=host)
        # The round ends with the queries of the active version.
        stage.answer(beside=host)
        assert (reasons(host), host.kernel.machine(Till).cents) == ({}, 501)


def test_only_an_equal_digest_since_the_start_allows_a_promotion(stage):
    stage.answer(500)
    with stage.canary(Till, {1: [Miscounting]}) as host:
        assert stage.log.frames(kind=FrameKind.SNAPSHOT_MARKER)
        assert "digest_awaited" in reasons(host)
    # No output shows the wrong state in its snapshot.
    with stage.canary(Miscounting, {1: [Miscounting]}) as host:
        stage.answer(1, beside=host)
        assert "copy_differs" in reasons(host)
        expect(host.canary.report.control)


def test_a_difference_outlives_restarts_until_it_is_declared_or_the_code_changes(stage):
    previous = {1: [Till]}
    for machine, expected in ((Rounding, ["Balance.cents=rounding"]), (Till, [])):
        with stage.canary(Rounding, previous) as host:
            stage.answer(77, beside=host)
        for unrelated in ([], ["Receipt=new"]):
            with stage.canary(Rounding, previous, *unrelated) as host:
                assert reasons(host)["answers_differ"] == {"differing": 1}
        with stage.canary(machine, previous, *expected) as host:
            assert (host.canary.report.state, host.canary.report.differing) == (CanaryState.COMPARING, 0)


def test_a_version_that_recomputes_counts_the_same_after_a_restart_and_a_skip(stage):
    stage.answer(1, 77, 2, 3)
    for _ in range(2):
        with stage.canary(Rounding, {}) as host:
            assert reasons(host)["answers_differ"] == {"differing": 3}
    stage.skip(stage.deposit(13))
    stage.answer(4, machine=FragileTill)
    with stage.canary(FragileTill, {}) as host:
        stage.run(host, seconds=1.2)
        assert (reasons(host), host.canary.report.compared >= 5) == ({}, True)


def test_only_the_active_epoch_is_compared(stage):
    both = {1: [Till], 2: [WrongTill]}
    with stage.canary(WrongTill, both, version=3) as early:
        stage.answer(*range(1, 30), beside=early)
        assert early.canary.report.differing
        stage.promote(2)
        stage.answer()
        stage.answer(5, beside=early, machine=WrongTill, version=2, previous={1: [Till]})
        assert (early.canary.report.continues, early.canary.report.differing) == (2, 0)
    with stage.canary(WrongTill, both, version=4) as late:
        stage.run(late, seconds=1.2)
        assert (late.canary.report.state, late.canary.report.differing) == (CanaryState.COMPARING, 0)


@pytest.mark.parametrize(("switches", "target"), [((2, 3, 4), 3), ((2, LogVersion(1, 2).number, 4), 1)])
def test_the_target_of_a_rollback_comes_from_the_log_also_after_a_start_from_a_snapshot(
    stage, switches, target
):
    stage.switch(*switches)
    for _ in range(2):
        with stage.canary(Till, {1: [Till], 2: [Till], 3: [Till]}, version=4) as host:
            assert (host.canary.report.state, host.canary.report.continues) == (CanaryState.ACTIVE, target)


def test_after_two_promotions_of_one_version_the_target_is_the_version_before_both(stage):
    stage.switch(2, 4, 4)
    with stage.canary(Till, {1: [Till], 2: [Till]}, version=4) as host:
        host.canary.way_back.ask()
        stage.run(host, seconds=1.2)
        report = host.canary.report
    assert (report.way_back.version, list(unmet_for_rollback(report, since=0))) == (2, [])
