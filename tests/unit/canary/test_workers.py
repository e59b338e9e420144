"""Rounds in real copies of the process, on a log that the active version has answered.

Input: new code that is good, waits, or ends its process. Checked: the caller never waits for that code, and each end of
a worker has the right consequence.
"""

import os
import signal
import time
from dataclasses import replace
from pathlib import Path

import pytest
from sequencer.canary import Trial
from sequencer.canary.differences import What
from sequencer.service import open_replica
from sequencer.service._trial._canary_workers import WorkerProcesses
from sequencer.state_machine import Context, Kernel, handles, migrates
from support.expected import expect
from support.machines.bank import SERVICE, Bank, Deposit, Till


def ending(number):
    class Ending(Till, name="Till"):
        @handles(Deposit)
        def deposit(self, deposit: Deposit, ctx: Context) -> None:
            signal.signal(signal.SIGUSR1, signal.SIG_DFL)
            os.kill(os.getpid(), number)

    return Ending


class Miscounting(Till, name="Till"):
    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        super().deposit(deposit, ctx)
        self.cents += 1


class Spinning(Till, name="Till"):
    @handles(Deposit)
    def deposit(self, deposit: Deposit, ctx: Context) -> None:
        while True:
            pass


class NeverConverting(Till, name="Till"):
    @migrates(from_version=1)
    def forward(self, before: Till) -> None:
        while True:
            pass


CONVERSIONS = []
"""A copy of the process changes only its own list."""


class Noting(Till, name="Till"):
    @migrates(from_version=1)
    def forward(self, before: Till) -> None:
        CONVERSIONS.append(before.cents)


class Run:
    def __init__(self, directory, new, workers):
        self.bank, self.now_s, self.workers = Bank(directory), 0.0, workers
        self.observer = Kernel([new], service=SERVICE, version=2, previous={1: [Till]}, guard=False)
        self.trial = Trial(SERVICE, [new, Till], clock=lambda: self.now_s, start_worker=workers.start)
        self.read()

    def read(self):
        at = self.observer.position
        frames = self.bank.log.data[at:]
        self.observer.apply_frames(frames, at)
        self.trial.read(self.observer, frames, at)

    def deposit(self):
        self.until(lambda: self.trial.rounds)
        with self.bank.replica(Till, 1) as host:
            self.bank.deposit(5)
            self.bank.run(host)
        self.read()

    def until(self, condition):
        end_s = time.monotonic() + 60
        while not condition():
            assert time.monotonic() < end_s
            self.now_s += 0.01
            self.trial.turn(self.observer)
            time.sleep(0.001)


@pytest.fixture
def start(tmp_path):
    workers, runs = WorkerProcesses(), []
    yield lambda new: runs.append(Run(tmp_path, new, workers)) or runs[0]
    runs[0].trial.restart()
    workers.wait()


@pytest.mark.parametrize(("new", "names"), [(Till, []), (Miscounting, ["Till.cents"])])
def test_a_round_in_a_process_compares_outputs_and_state(start, new, names):
    run = start(new)
    run.deposit()
    run.until(lambda: len(run.trial.rounds) == 2)
    (count,) = run.trial.messages.values()
    assert (count.compared, count.unchecked, list(run.trial.mismatches)) == (1, 0, names)
    assert run.observer.machine(Till).cents == 5


def test_the_caller_does_not_wait_for_a_conversion(start):
    run = start(NeverConverting)
    run.until(lambda: run.now_s > 0.1)
    assert (run.trial.rounds, run.trial.is_busy) == ([], True)


def test_workers_stand_still_during_a_switch_and_go_on_by_themselves(start):
    run = start(NeverConverting)
    run.until(lambda: run.now_s > 0.1)
    (worker,) = run.workers._started

    def is_stopped():
        return "State:\tT" in Path(f"/proc/{worker._process}/status").read_text()

    run.workers.hold(10.0)
    run.until(is_stopped)
    run.workers.turn(10.5)
    assert is_stopped()
    run.workers.turn(11.0)
    run.until(lambda: not is_stopped())


@pytest.mark.parametrize("options", [{"standby": True}, {"previous": {1: [Till]}}])
def test_a_replica_leaves_its_rehearsals_to_copies_of_its_process(tmp_path, options):
    bank, end_s = Bank(tmp_path), time.monotonic() + 60
    old, new = bank.cluster.program(), bank.cluster.program()
    with (
        open_replica(bank.settings(1), [Till], environment=old.environment) as active,
        open_replica(
            bank.settings(2, version=2), [Noting], environment=replace(new.environment, forks=True), **options
        ) as host,
    ):
        for program, one in ((old, active), (new, host)):
            one.begin()
            program.run(one.turn)
        while (rehearsal := host.canary.trial.rehearsal) is None:
            assert time.monotonic() < end_s
            bank.cluster.run(0.01)
            time.sleep(0.001)
    assert (rehearsal.problem, CONVERSIONS) == ("", [])


def test_code_that_hangs_is_a_problem(start):
    run = start(Spinning)
    run.deposit()
    run.now_s += 1
    assert run.trial.overdue_at is not None and not run.trial.problem
    run.now_s += 10
    expect(run.trial.problem)


@pytest.mark.parametrize(("number", "found"), [(signal.SIGUSR1, [What.STOP]), (signal.SIGKILL, [])])
def test_a_crash_is_a_difference_but_a_kill_only_costs_the_round(start, number, found):
    run = start(ending(number))
    run.deposit()
    run.until(lambda: len(run.trial.rounds) == 2)
    assert [one.what for one in run.trial.differences] == found
    assert sum(one.compared for one in run.trial.messages.values()) == len(found)


def test_rounds_that_are_always_killed_are_a_problem(start):
    run = start(ending(signal.SIGKILL))
    for count in (2, 3, 4):
        assert not run.trial.problem
        run.deposit()
        run.until(lambda count=count: len(run.trial.rounds) == count)
    assert not run.trial.differences
    expect(run.trial.problem)


def test_a_worker_frees_its_memory_at_a_low_priority():
    workers = WorkerProcesses()
    worker = workers.start(lambda _: None)
    process = worker._process
    assert os.getpriority(os.PRIO_PROCESS, process) == os.getpriority(os.PRIO_PROCESS, 0)
    worker.close()
    assert os.getpriority(os.PRIO_PROCESS, process) == min(19, os.nice(0) + 10)
    workers.wait()
