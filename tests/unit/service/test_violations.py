"""Invariants of active replicas: a violation halts all of them at one frame, and the advised steps lead out of it.

Input: deposits that create or remove a cent, consents, switches and restarts. Checked: the answers and records in the
log, and the status. The node, hosts, kernels and files are real.
"""

import dataclasses
import errno
import mmap
import os
import random
from unittest.mock import Mock

import pytest
from sequencer._problems import problem_of
from sequencer._records._switch_records import Converted, InvariantsChecked, ViolationAccepted, Withdrawal
from sequencer.errors import FailedError
from sequencer.monitoring import Check, Verdict, diagnose
from sequencer.replay import ClusterLog, Replayer
from sequencer.service import Mode, _invariant_watch
from sequencer.state_machine import StateMachine, handles, invariant, migrates, on_timer
from sequencer.types import FrameKind
from support.machines.bank import SERVICE, Balance, Deposit
from support.machines.strict_till import admin_of, answers, codes, wait_for_answers
from support.machines.switching_bank import SwitchingBank
from support.processes.dev_cluster import wait_for

BUG, CORRECTION, LATE_BUG = 13, 0, 17
ADDS_UP = "Till.adds_up"
GATE = []


class Right(StateMachine, name="Till"):
    cents: int = 0
    deposited: int = 0

    @handles(Deposit)
    def deposit(self, deposit, ctx):
        self.deposited += deposit.cents
        self.cents = self.deposited if deposit.cents == CORRECTION else self.cents + deposit.cents
        ctx.emit(Balance(self.cents))

    @invariant
    def adds_up(self):
        assert self.cents == self.deposited, "a secret"


class Creating(Right, name="Till"):
    @handles(Deposit)
    def deposit(self, deposit, ctx):
        self.cents += deposit.cents == BUG
        if deposit.cents == LATE_BUG:
            ctx.schedule("late", at=ctx.time_ns + 10**10)
        super().deposit(deposit, ctx)

    @on_timer("late")
    def late(self, ctx):
        self.cents += 1


class Repairing(Right, name="Till"):
    @migrates(from_version=1)
    def repair(self, before: Right):
        self.cents = self.deposited


@pytest.fixture
def make_bank(tmp_path):
    banks = []

    def make(**options):
        banks.append(SwitchingBank(tmp_path, **options))
        banks[0].start_version(Creating, 1)
        return banks[0], admin_of(banks[0])[1]

    yield make
    banks[0].kill()


def wait_for_halt(bank, version=1):
    hosts = [one.host for number, one in bank.replicas.items() if number // 10 == version]
    bank.cluster.run_until(lambda: all(host.mode is Mode.STOPPED for host in hosts))
    bank.cluster.run(3)
    at, report = bank.records(InvariantsChecked)[-1]
    assert {host.halt.position for host in hosts} == {at}
    return report


def halted(make_bank):
    bank, till = make_bank()
    good = bank.deposit(1)
    bank.cluster.run(5)
    bad = bank.deposit(BUG)
    report = wait_for_halt(bank)
    assert good < report.held_at <= bad < report.position
    bank.deposit(100)
    assert wait_for_answers(bank, 2) == [1, 15]
    return bank, till


def test_a_violation_halts_the_service_until_it_is_accepted_and_warns_until_it_is_corrected(make_bank):
    bank, till = halted(make_bank)
    health, (report_at, report) = till.health(), bank.records(InvariantsChecked)[0]
    assert (health.state, till.status().connected[0].halt.code) == ("halted", "invariant_violated")
    assert ADDS_UP in health.why and str(report.held_at) in health.why and "a secret" not in health.why
    commands = [step.command for step in health.problem.steps]
    assert commands == ["replay", "service canary start", "service promote", "service resume"]
    for number in (10, 11):
        bank.restart(number, loses_disk=number == 11)
    wait_for_halt(bank)
    for consent in ([], ["Till.other"]):
        with pytest.raises(FailedError) as raised:
            till.resume(accept=consent)
        assert problem_of(raised.value).code == "violation_needs_consent"
    assert answers(bank) == [1, 15]

    words = health.problem.steps[-1].arguments
    till.resume(accept=[words[words.index("--accept") + 1]])
    assert wait_for_answers(bank, 3) == [1, 15, 115]
    bank.restart(11, loses_disk=True)
    bank.deposit(1)
    assert wait_for_answers(bank, 4)[-1] == 116
    bank.cluster.run(5)
    assert (till.health().state, codes(till)) == ("up", ["invariant_violated"])
    assert all(one.host.invariants.violated == (ADDS_UP,) for one in bank.replicas.values())
    assert [one.report for _, one in bank.records(ViolationAccepted)] == [report_at]

    bank.deposit(CORRECTION)
    bank.cluster.run_until(lambda: not codes(till))
    bank.deposit(BUG)
    wait_for_halt(bank)
    assert [(one.names, one.halts) for _, one in bank.records(InvariantsChecked)] == [
        ((ADDS_UP,), 1),
        ((), 0),
        ((ADDS_UP,), 1),
    ]
    replayed = Replayer([Creating], service=SERVICE, version=1).run(
        ClusterLog(bank.cluster.connection, bank.cluster.environment)
    )
    assert (replayed.difference, replayed.outputs) == (None, 6)


def test_corrected_code_is_promoted_at_the_halt_and_goes_on_after_the_consent(make_bank):
    bank, till = halted(make_bank)
    bank.start_version(Right, 2, standby=True)
    till.canary(2).promote(timeout_s=30, wait_s=0)
    assert wait_for_halt(bank, 2).epoch > 1
    till.resume(accept=[ADDS_UP])
    bank.deposit(BUG)
    bank.deposit(CORRECTION)
    assert wait_for_answers(bank, 5) == [1, 15, 115, 128, 127]
    bank.cluster.run_until(lambda: not codes(till))


def test_a_migration_that_corrects_the_state_needs_no_consent(make_bank):
    bank, till = halted(make_bank)
    bank.start_version(Repairing, 2, standby=True)
    assert isinstance(bank.switch(2), Converted)
    assert wait_for_answers(bank, 3) == [1, 15, 114]
    bank.restart(21, loses_disk=True)
    bank.cluster.run(5)
    assert (till.health().state, till.health().replicas, codes(till)) == ("up", [20, 21], [])
    with pytest.raises(FailedError) as raised:
        till.resume(accept=[ADDS_UP])
    assert problem_of(raised.value).code == "nothing_to_accept"


def test_a_version_that_computes_the_state_again_takes_over_at_the_halt(make_bank):
    bank, till = halted(make_bank)
    bank.start_version(Right, 2)
    bank.switch_by_frame(2)
    till.take_over(wait_s=0)
    bank.cluster.run_until(lambda: till.health().replicas == [20, 21] and len(bank.outputs()) == 3)
    assert (answers(bank), till.status().diverged) == ([1, 15, 114], ())


def test_a_violation_by_a_timer_is_found_without_another_input(make_bank):
    bank, _ = make_bank()
    bank.deposit(LATE_BUG)
    bank.cluster.run(15)
    assert not bank.records(InvariantsChecked)
    # Any frame fires the timer, and this one is no input.
    bank.append(Withdrawal(version=9, is_withdrawn=True))
    assert wait_for_halt(bank).names == (ADDS_UP,)


@pytest.mark.parametrize("can_fork", [False, True])
def test_a_check_without_a_result_is_unknown_to_doctor_until_one_succeeds(make_bank, monkeypatch, can_fork):
    def fork(real=os.fork):
        if not can_fork:
            raise OSError(errno.ENOMEM, "no memory")
        if (process := real()) == 0:
            os._exit(1)
        os.waitid(os.P_PID, process, os.WEXITED | os.WNOWAIT)
        return process

    bank, till = make_bank()
    admin, watch = admin_of(bank)[0], bank.replicas[10].host.invariants
    with monkeypatch.context() as patch:
        patch.setattr(os, "fork", fork)
        patch.setattr(watch, "_environment", dataclasses.replace(watch._environment, forks=True))
        bank.deposit(1)
        bank.cluster.run_until(lambda: codes(till))
        found = diagnose(admin.connection, checks=[Check.SERVICES], environment=admin.environment)
    verdicts = {one.code: one.verdict for one in found.findings}
    assert verdicts["invariants_unchecked"] is Verdict.UNKNOWN and not found.is_healthy
    # The rest until the next check grows with the time of the fork, and so with the size of this process.
    bank.cluster.jump(3600)
    bank.cluster.run_until(lambda: not codes(till) and not watch.is_failing)


class Slow(Creating, name="Till"):
    @invariant
    def adds_up(self):
        while self.deposited == 2 and not GATE[0][0]:
            pass
        return self.deposited < 100

    @invariant
    def is_exact(self):
        return self.cents == self.deposited


@pytest.mark.parametrize(("cents", "violated"), [(BUG, "Till.is_exact"), (100, ADDS_UP)])
def test_an_overdue_invariant_is_named_delays_no_other_and_still_counts(
    tmp_path, monkeypatch, cents, violated
):
    def after_a_step(condition):
        return lambda: bank.cluster.run(0.5) or condition() or None

    # A copy closes all files, but it shares this memory.
    GATE[:], bank, warning = [mmap.mmap(-1, 1)], SwitchingBank(tmp_path), Mock()
    watch, other = (host.invariants for host in bank.start_version(Slow, 1))
    monkeypatch.setattr(other, "turn", Mock())
    try:
        bank.deposit(1)
        bank.cluster.run(5)
        monkeypatch.setattr(_invariant_watch._LOG, "warning", warning)
        monkeypatch.setattr(watch, "_environment", dataclasses.replace(watch._environment, forks=True))
        bank.deposit(1)
        bank.cluster.run_until(lambda: watch._lanes[""].copies.is_running)
        wait_for(lambda: watch.turn(0, may_check=False) or watch._lanes[""].running or None, "its start")
        bank.cluster.run_until(lambda: watch.is_failing)
        assert warning.mock_calls[0].kwargs["extra"]["facts"] == {"runs": ADDS_UP}
        bank.deposit(cents)
        GATE[0][0] = violated == ADDS_UP
        wait_for(after_a_step(lambda: bank.records(InvariantsChecked)), "the report")
        assert watch.violated == (violated,)
    finally:
        watch.close()
        bank.kill()


def test_an_older_epoch_goes_on_with_a_finding(make_bank):
    bank, till = make_bank(cluster_version=5)
    bank.deposit(BUG)
    bank.cluster.run_until(lambda: codes(till) == ["invariant_violated"])
    bank.deposit(1)
    assert wait_for_answers(bank, 2) == [14, 15]
    assert not bank.records(InvariantsChecked)


@pytest.mark.parametrize("seed", range(4))
def test_no_input_behind_a_report_is_answered_before_its_acceptance(make_bank, seed):
    bank, till = make_bank(seed=seed)
    dice, deposits = random.Random(seed), 0  # noqa: S311

    def resume():
        if till.health().state == "halted":
            try:
                till.resume(accept=[ADDS_UP])
            except FailedError as error:
                assert problem_of(error).code == "nothing_to_accept"  # noqa: PT017

    for _ in range(40):
        match dice.randrange(8):
            case 0:
                bank.restart(dice.choice((10, 11)), loses_disk=dice.random() < 0.5)
            case 1:
                resume()
            case 2:
                bank.replicas[dice.choice((10, 11))].host.save()
            case _:
                bank.deposit(dice.choice((1, BUG, CORRECTION)))
                deposits += 1
        bank.cluster.run(dice.choice((0.01, 0.5, 2.5)))
    for _ in range(deposits):
        if len(bank.outputs()) == deposits:
            break
        resume()
        bank.cluster.run(3)
    assert len(bank.outputs()) == deposits
    accepted = {one.report: at for at, one in bank.records(ViolationAccepted)}
    halts = [at for at, one in bank.records(InvariantsChecked) if one.halts]
    assert halts and not bank.log.frames(kind=FrameKind.DIVERGENCE_REPORT)
    for output in bank.log.frames(kind=FrameKind.OUTPUT):
        assert all(accepted.get(at, output.at) < output.at for at in halts if at < output.cause)
