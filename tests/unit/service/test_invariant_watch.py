"""When an active replica checks its invariants, and which position it names as the last good one."""

import itertools
import threading
from types import SimpleNamespace

import pytest
from sequencer._records._switch_records import InvariantsChecked
from sequencer.environment import SYSTEM
from sequencer.hosting.process_copies import CopyOutcome, ProcessCopies
from sequencer.service import _invariant_watch
from sequencer.service._invariant_watch import InvariantWatch
from sequencer.state_machine import StateMachine, handles, invariant
from support.machines.bank import Deposit
from support.machines.switching_bank import SwitchingBank


class Small(StateMachine, name="Till"):
    cents: int = 0

    @handles(Deposit)
    def deposit(self, deposit, ctx):
        self.cents += deposit.cents

    @invariant
    def is_small(self) -> bool:
        return self.cents < 10


@pytest.fixture
def bank(tmp_path):
    bank = SwitchingBank(tmp_path)
    yield bank
    bank.kill()


@pytest.mark.parametrize(("copy_cpu_s", "rest_s"), [(0.012, 2), (0.115, 100)])
def test_only_the_cpu_time_of_a_copy_delays_the_next_check(bank, monkeypatch, copy_cpu_s, rest_s):
    host, _ = bank.start_version(Small, 1)
    # The host is busy: each copy takes a second.
    busy = SimpleNamespace(forks=True, clock=SimpleNamespace(monotonic=lambda: 1.0))
    leader = SimpleNamespace()
    monkeypatch.setattr(_invariant_watch, "Request", lambda *_: None)
    monkeypatch.setattr(_invariant_watch, "thread_cpu_s", itertools.count(0, copy_cpu_s).__next__)
    monkeypatch.setattr(ProcessCopies, "run", lambda *_: True)
    watch = InvariantWatch(leader, host.settings, host.invariants._follower, busy)
    lane = watch._lanes[""]
    watch._check(lane, 0.0)
    watch._finish(lane, CopyOutcome(position=1, result="[]"), 1.0)
    assert lane.due_s == pytest.approx(1 + rest_s)


def test_a_check_that_does_not_end_counts_as_failed(bank, monkeypatch):
    host, _ = bank.start_version(Small, 1)
    monkeypatch.setattr(_invariant_watch, "Request", lambda *_: None)
    monkeypatch.setattr(type(host.kernel), "violations", lambda *_: threading.Event().wait(60))
    watch = InvariantWatch(None, host.settings, host.invariants._follower, SYSTEM)
    try:
        found = [watch.turn(now_s, may_check=True) or watch.is_failing for now_s in (0.0, 10.0, 40.0)]
    finally:
        watch.close()
    assert found == [False, False, True]


def test_a_version_that_returns_names_no_position_of_its_former_epoch(bank):
    bank.start_version(Small, 1)
    bank.deposit(1)
    bank.cluster.run(5)
    bank.start_version(Small, 2, standby=True)
    bank.switch(2)
    bank.deposit(1)
    bank.cluster.run(5)
    bank.deposit(10)
    bank.cluster.run_until(lambda: bank.records(InvariantsChecked))
    bank.switch(1)
    bank.cluster.run_until(lambda: len(bank.records(InvariantsChecked)) > 1)
    assert [bool(one.held_at) for _, one in bank.records(InvariantsChecked)] == [True, False]
