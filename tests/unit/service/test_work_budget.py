"""Routine work on a large state takes at most 5 % of a core, and replicas of different speeds still compare digests.

Input: the budget with a clock that the test moves, and real kernels that ask it about their regular digests.
"""

import random
from itertools import combinations

import pytest
from sequencer.service._saving._work_budget import WorkBudget
from unit.state_machine.test_keeping import Log, make


class Clock:
    now_s = 1_800_000_000.0

    def monotonic(self):
        return self.now_s

    time = monotonic


def ready(clock, replica=0, replicas=2):
    budget = WorkBudget(clock, replica=replica, replicas=replicas)
    budget.is_routine = True
    return budget


class Asking:
    """Computes the digests that a budget wants, each at once, and charges a fixed cost for them."""

    def __init__(self, budget, cost_s):
        self.wants, self._budget, self._cost_s = budget.wants_digest, budget, cost_s
        self.positions = []

    def begin(self, position):
        self.positions.append(position)
        return "here"

    def end(self, _digest):
        self._budget.note(self._cost_s, has_snapshot=False)


@pytest.mark.parametrize("seed", range(3))
def test_a_slow_replica_computes_some_of_the_digests_of_each_faster_one(seed):
    dice, clock, log = random.Random(seed), Clock(), Log()  # noqa: S311  # a test must be repeatable
    replicas = {
        cost_s: (make(progress_bytes=1 << 30), Asking(ready(clock), cost_s)) for cost_s in (0.1, 1, 5)
    }
    for kernel, asking in replicas.values():
        kernel.copy_with(asking)
    began_s = clock.now_s = clock.now_s + dice.uniform(0, 1000)
    while clock.now_s < began_s + 7200:
        # Some silences span several periods.
        clock.now_s += dice.choice([1, 1, 5, 20, 100])
        log.time_ns = int(clock.now_s * 1e9)
        log.put(1, "x")
        for kernel, _ in replicas.values():
            log.feed(kernel)
    fast, medium, slow = (set(asking.positions) for _, asking in replicas.values())
    assert slow < medium < fast
    assert 7200 / 240 - 1 <= len(slow) <= 7200 / 240 + 2


@pytest.mark.parametrize(("digest_s", "snapshot_s"), [(0.02, 0.05), (0.46, 1.0), (2.5, 12.0), (30.0, 90.0)])
def test_work_that_is_always_due_takes_a_twentieth_of_the_time_and_starves_no_snapshot(digest_s, snapshot_s):
    clock = Clock()
    budget, began_s, step_s = ready(clock), clock.now_s, digest_s / 4
    spent_s = snapshots = 0
    while clock.now_s < began_s + 2000 * snapshot_s:
        period = int(clock.now_s / 30)
        clock.now_s += step_s
        changed = period ^ int(clock.now_s / 30)
        if changed and budget.wants_digest(30 << changed.bit_length() - 1):
            budget.note(digest_s, has_snapshot=False)
            spent_s += digest_s
        elif budget.allows_snapshot:
            budget.note(snapshot_s, has_snapshot=True)
            spent_s, snapshots = spent_s + snapshot_s, snapshots + 1
    assert spent_s <= 0.05 * (clock.now_s - began_s)
    assert snapshots >= 25


def test_the_snapshots_of_replicas_with_similar_costs_never_overlap():
    clock = Clock()
    budgets = {cost_s: ready(clock, number, 3) for number, cost_s in enumerate((2.1, 3.0, 3.9), start=10)}
    for cost_s, budget in budgets.items():
        budget.note(cost_s, has_snapshot=True)
    spans = []
    for _ in range(20_000):
        clock.now_s += 0.1
        for cost_s, budget in budgets.items():
            if budget.allows_snapshot:
                budget.note(cost_s, has_snapshot=True)
                spans.append((clock.now_s, clock.now_s + cost_s))
    assert len(spans) > 40
    assert not [(one, other) for one, other in combinations(spans, 2) if other[0] < one[1]]


def test_a_replica_that_is_not_ready_does_all_work_and_owes_nothing_for_it():
    budget = WorkBudget(Clock(), replica=0, replicas=1)
    budget.note(100, has_snapshot=False)
    assert budget.wants_digest(0) and budget.wants_digest(30) and budget.allows_snapshot
    budget.is_routine = True
    assert budget.is_rested and not budget.wants_digest(30)
