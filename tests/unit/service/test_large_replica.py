"""What a replica does to keep a large state affordable. Node, hosts and files are real."""

import weakref
from unittest import mock

import msgspec
import pytest
from sequencer.admin import Admin
from sequencer.service.metrics import ServiceCollector
from sequencer.state_machine import StateMachine, Table, handles
from sequencer.types import FrameKind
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
    old, loader, seen = host.kernel, host.snapshots.loader, []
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


def test_snapshots_and_digests_after_a_silence_wait_for_the_budget(bank):
    host = bank.start(Till, 10, snapshot_bytes=4096, progress_idle_s=0.1)
    bank.deposit(1)
    bank.cluster.run(2)

    def work():
        return host.snapshots._writer.taken, len(bank.log.frames(kind=FrameKind.PROGRESS))

    host.snapshots._budget.note(0.4, has_snapshot=False)
    before = work()
    for _ in range(100):
        bank.deposit(1)
    bank.cluster.run(8)
    assert work() == before
    bank.cluster.run(6)
    assert all(now > then for now, then in zip(work(), before, strict=True))


def test_a_failed_message_is_counted_by_its_method(bank):
    class Shares(StateMachine, name="Till", atomic=True, on_error="refuse"):
        shares: Table[int, int]

        @handles(Deposit)
        def deposit(self, deposit, ctx):
            self.shares[deposit.cents] = 100 // deposit.cents

    host = bank.start(Shares, 10)
    for cents in (0, 4, 0):
        bank.deposit(cents)
    bank.cluster.run(1)
    samples = [one for family in ServiceCollector(host).collect() for one in family.samples]
    (failed,) = (one for one in samples if one.name == "sequencer_service_failed_messages_total")
    assert (failed.labels["method"], failed.value) == (Shares.deposit.__qualname__, 2)
