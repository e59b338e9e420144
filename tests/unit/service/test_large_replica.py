"""A replica never holds two states, and gets no query once it has begun to stop. Node, hosts and files are real."""

import weakref
from unittest import mock

import msgspec
import pytest
from sequencer.admin import Admin
from sequencer.state_machine import StateMachine, handles
from support.machines.bank import SERVICE, Balance, Deposit
from support.machines.switching_bank import SwitchingBank


class Purse(msgspec.Struct, weakref=True):
    cents: int = 0


class Till(StateMachine):
    purse: Purse

    def __init__(self):
        self.purse = Purse()

    @handles(Deposit)
    def deposit(self, deposit, ctx):
        self.purse.cents += deposit.cents
        ctx.emit(Balance(self.purse.cents))


@pytest.fixture
def bank(tmp_path):
    bank = SwitchingBank(tmp_path)
    yield bank
    bank.kill()


def test_a_replica_frees_its_state_before_it_loads_another_one(bank):
    host = bank.start(Till, 10)
    bank.deposit(5)
    bank.cluster.run(1)
    old, loader, seen = host.kernel, host.snapshots._loader, []
    purse, load = weakref.ref(old.machine(Till).purse), loader.load
    with mock.patch.object(
        loader, "load", lambda *args, **named: seen.append(purse()) or load(*args, **named)
    ):
        host._follower.try_again()
    assert seen == [None]
    with pytest.raises(ValueError, match="zip"):
        old.snapshot()
    bank.deposit(1)
    bank.cluster.run(1)
    assert bank.balances() == [5, 6]


def test_a_replica_withdraws_its_offer_before_its_last_snapshot(bank):
    first, _ = bank.start(Till, 10), bank.start(Till, 11)
    bank.cluster.run(1)
    service = Admin(bank.cluster.connection, environment=bank.cluster.environment).service(SERVICE)
    assert len(service.status().connected) == 2
    bank.pause(10)
    offering = []

    def save():
        bank.cluster.run(0.05)
        offering.extend(one.replica for one in service.status().connected)

    with mock.patch.multiple(first, begin=mock.DEFAULT, save=save):
        first.run(lambda: True)
    assert offering == [11]
