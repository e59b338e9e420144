"""What a halt tells an administrator: the failing line, only hints that fit, and the harmless step first."""

from datetime import timedelta

import pytest
from sequencer.service import Mode
from sequencer.state_machine import PoisonError, StateMachine, handles
from sequencer.testing import MemoryLog
from support.machines.bank import Balance, Deposit
from support.machines.strict_till import Till, admin_of, wait_for_answers
from support.machines.switching_bank import SwitchingBank


def due_date(time, days):
    return time + timedelta(days=days)


class Settling(Till, name="Till"):
    @handles(Deposit)
    def deposit(self, deposit, ctx):
        due_date(ctx.time, deposit.cents)
        super().deposit(deposit, ctx)


def test_the_status_names_the_line_and_its_first_steps_lose_nothing(tmp_path):
    bank = SwitchingBank(tmp_path)
    try:
        hosts = bank.start_version(Settling, 1)
        bank.deposit(10**7)
        bank.cluster.run_until(lambda: all(host.mode is Mode.STOPPED for host in hosts))
        bank.cluster.run(2)
        health = admin_of(bank)[1].health()
        assert f"test_halt_status.py, line {due_date.__code__.co_firstlineno + 1}" in health.why
        assert "64 bits" not in health.why
        commands = [step.command for step in health.problem.steps]
        assert commands == ["service canary start", "service promote", "service skip"]
        bank.start_version(Till, 2, standby=True)
        bank.switch(2)
        assert wait_for_answers(bank, 1) == [10**7]
    finally:
        bank.kill()


def test_an_int_that_no_message_holds_gets_its_hint():
    class Large(StateMachine):
        @handles(Deposit)
        def deposit(self, deposit, ctx):
            ctx.emit(Balance(2**70))

    log = MemoryLog()
    log.start(Large)
    with pytest.raises(PoisonError, match="64 bits"):
        log.publish(Deposit(1))
