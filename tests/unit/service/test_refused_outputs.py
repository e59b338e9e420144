"""Outputs that the leader would refuse: the service halts in front of their input, and can continue.

Input: outputs that are too large, or whose schema has another owner. The node, hosts, kernels and files are real.
"""

from contextlib import suppress
from types import SimpleNamespace

import pytest
from sequencer.service import Mode
from sequencer.state_machine import handles
from sequencer.types import FrameKind
from support.machines.bank import Balance, Deposit
from support.machines.strict_till import SKIPPED, Receipt, Till, admin_of, answers, wait_for_answers
from support.machines.switching_bank import SwitchingBank


@pytest.fixture
def make_bank(tmp_path):
    banks = []

    def make(**options):
        banks.append(SwitchingBank(tmp_path, **options))
        return banks[-1]

    yield make
    for bank in banks:
        bank.kill()


class WordyTill(Till, name="Till"):
    @handles(Deposit)
    def deposit(self, deposit, ctx):
        ctx.emit(Balance(self.cents + deposit.cents))
        self.cents += deposit.cents
        with suppress(Exception):
            if deposit.cents == 7:
                ctx.emit(Receipt("x" * 70_000))


class TrespassingTill(Till, name="Till"):
    @handles(Deposit)
    def deposit(self, deposit, ctx):
        super().deposit(deposit, ctx)
        with suppress(Exception):
            if deposit.cents == 7:
                ctx.emit(Receipt("of a client"))


@pytest.mark.parametrize("is_registered_late", [False, True])
def test_a_service_that_halts_at_the_schema_of_another_owner_continues_after_its_release(
    make_bank, is_registered_late
):
    bank = make_bank()
    admin, till = admin_of(bank)
    if not is_registered_late:
        bank.publish(b"\x80", 499)
    bank.start_version(TrespassingTill, 1)
    bank.publish(b"\x80", 499)
    at = bank.deposit(7)
    bank.cluster.run(5)
    assert {(one.halted_at, "schema release 499" in one.reason) for one in till.status().connected} == {
        (at, True)
    }
    assert not bank.log.frames(kind=FrameKind.OUTPUT)
    admin.schemas.release(499)
    bank.cluster.run_until(lambda: len(bank.log.frames(kind=FrameKind.OUTPUT)) == 2)
    # Without its disk, a replica reads the registration for clients again.
    bank.restart(10, loses_disk=True)
    bank.cluster.run(3)
    assert set(bank.modes().values()) == {Mode.RUNNING}
    assert [one.schema_id for one in bank.log.frames(kind=FrameKind.OUTPUT)] == [402, 499]


@pytest.mark.parametrize("way", ["skip", "switch"])
@pytest.mark.parametrize("machine", [WordyTill, TrespassingTill])
def test_an_output_that_the_leader_would_refuse_halts_the_service_in_front_of_its_input(
    make_bank, machine, way
):
    bank = make_bank()
    _, till = admin_of(bank)
    if machine is TrespassingTill:
        bank.publish(b"\x80", 499)
    bank.start_version(machine, 1)
    at = bank.deposit(7)
    bank.deposit(1)
    bank.cluster.run_until(lambda: set(bank.modes().values()) == {Mode.STOPPED})
    bank.restart(10)
    bank.cluster.run(3)
    assert ({one.halted_at for one in till.status().connected}, answers(bank)) == ({at}, [])
    if way == "skip":
        till.skip(at)
    else:
        bank.start_version(Till, 2, standby=True)
        bank.switch(2)
    assert wait_for_answers(bank, 2) == ([SKIPPED, 1] if way == "skip" else [7, 8])


def test_a_lower_limit_does_not_stop_a_replica_at_an_output_that_the_log_has(make_bank):
    class ChattyTill(Till, name="Till"):
        @handles(Deposit)
        def deposit(self, deposit, ctx):
            ctx.emit(Receipt("x" * 1000 * deposit.cents))

    bank = make_bank()
    bank.start(ChattyTill, 10)
    bank.deposit(9)
    bank.cluster.run_until(lambda: bank.log.frames(kind=FrameKind.OUTPUT))
    bank.kill(loses_disk=True)
    host = bank.start(ChattyTill, 10)
    # The stepped node cannot change its configuration.
    limits = host._follower.limits
    limits._native = SimpleNamespace(payload_bytes_max=4096)
    bank.deposit(1)
    bank.cluster.run_until(lambda: len(bank.log.frames(kind=FrameKind.OUTPUT)) == 2)
    at = bank.deposit(9)
    bank.cluster.run(3)
    assert host.kernel.stopped.position == at
