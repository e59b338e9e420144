"""Overload costs only the excess. The real `Backlog` of each session runs against a model of a service's queue."""

import random
from collections import Counter, deque

import pytest
from sequencer.client._overload import Backlog

TIMEOUT_S, STEP_S, LOOK_STEPS = 10.0, 0.01, 20


class Stage:
    """One service, and callers that each have a session and a rate. A number in a session is a position too."""

    latency_s = 0.0

    def __init__(self, seed, capacity):
        self.dice, self.capacity = random.Random(seed), capacity  # noqa: S311  # repeatable
        self.queue, self.backlogs, self.results = deque(), {}, Counter()
        self.steps = self.end = self.reached = 0
        self.credit = 0.0

    def run(self, seconds, rates, *, is_paused=False):
        """Return how the calls have ended meanwhile, by caller. `rates` are shares of the capacity."""
        self.results = Counter()
        for _ in range(round(seconds / STEP_S)):
            self.steps += 1
            now_s = self.steps * STEP_S
            for (session, caller), rate in rates.items():
                for _ in range(int(rate * self.capacity * STEP_S + self.dice.random())):
                    self.call(session, caller, now_s)
            if not is_paused:
                self.work(now_s)
            if not self.steps % LOOK_STEPS:
                self.look(now_s)
        return self.results

    def call(self, session, caller, now_s):
        backlog = self.backlogs.get(session)
        if backlog and backlog.excess_wait_s(caller, TIMEOUT_S):
            self.results[caller, "shed"] += 1
            return
        self.end += 1
        self.queue.append((self.end, session, caller, now_s))
        if backlog:
            backlog.add(self.end, caller)
            backlog.place(self.end, self.end)

    def work(self, now_s):
        is_due = self.queue and self.queue[0][3] + self.latency_s <= now_s
        self.credit = self.credit + self.capacity * STEP_S * self.dice.uniform(0.5, 1.5) if is_due else 0.0
        while self.queue and self.credit >= 1 and self.queue[0][3] + self.latency_s <= now_s:
            self.credit -= 1
            self.reached, _, caller, sent_s = self.queue.popleft()
            self.results[caller, "answered" if now_s - sent_s <= TIMEOUT_S else "late"] += 1

    def look(self, now_s):
        slow = {one[1] for one in self.queue if now_s - one[3] > LOOK_STEPS * STEP_S} - self.backlogs.keys()
        self.backlogs |= {session: Backlog() for session in slow}
        for position, session, caller, _ in self.queue if slow else ():
            if session in slow:
                self.backlogs[session].add(position, caller, position)
        self.backlogs = {key: it for key, it in self.backlogs.items() if it.look(self.reached, 0, now_s)}


def stage_of(seed):
    return Stage(seed, capacity=(10, 20, 40, 300)[seed % 4])


def check_a_heavy_caller(stage, sessions, light_rate):
    *heavy, light = sessions
    rates = {(one, "heavy"): 3 / len(heavy) for one in heavy} | {(light, "light"): light_rate}
    results = stage.run(60, rates)
    assert results["heavy", "answered"] + results["light", "answered"] >= 0.9 * 60 * stage.capacity
    assert results["light", "answered"] > 0 == results["light", "shed"] + results["light", "late"]
    stage.run(TIMEOUT_S / 2, {})
    assert not stage.queue


@pytest.mark.parametrize("seed", range(8))
@pytest.mark.parametrize("sessions", ["aa", "ab"])
def test_a_heavy_caller_costs_neither_the_capacity_nor_a_light_caller(seed, sessions):
    stage = stage_of(seed)
    check_a_heavy_caller(stage, sessions, 1 / stage.capacity)


@pytest.mark.parametrize("seed", range(6))
@pytest.mark.parametrize("sessions", ["abcd", "abca"])
def test_nor_does_a_heavy_caller_at_three_gateways(seed, sessions):
    check_a_heavy_caller(Stage(seed, capacity=(20, 40, 300)[seed % 3]), sessions, 0.02)


@pytest.mark.parametrize("seed", range(6))
def test_many_light_callers_get_the_capacity(seed):
    stage = stage_of(seed)
    results = stage.run(60, {("a", number): 3 / 200 for number in range(200)})
    assert sum(count for (_, end), count in results.items() if end == "answered") >= 0.9 * 60 * stage.capacity


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("sessions", ["a", "ab"])
def test_only_the_first_of_a_series_of_bursts_costs_a_light_caller(seed, sessions):
    stage, results = Stage(seed, capacity=(5, 10, 40, 300)[seed]), Counter()
    light = {(one, "light"): 0.5 / stage.capacity for one in sessions}
    for number in range(6):
        # Each burst is the work of 16 s.
        found = stage.run(0.1, {(one, "heavy"): 160 / len(sessions) for one in sessions}) + stage.run(
            24, light
        )
        results += found if number else Counter()
    assert results["light", "answered"] > 0 == results["light", "shed"] + results["light", "late"]
    assert results["heavy", "answered"] > 0 == results["heavy", "late"]
    stage.run(40, light)
    assert not any(one.may_shed for one in stage.backlogs.values())


@pytest.mark.parametrize("seed", range(30))
def test_pauses_at_half_of_the_capacity_shed_nothing(seed):
    stage, rates = stage_of(seed), {("a", ""): 0.5}
    stage.latency_s = seed % 2 * 0.4
    stage.run(5, rates)
    for _ in range(3):
        results = stage.run(stage.dice.uniform(0.1, 3), rates, is_paused=True)
        results += stage.run(stage.dice.uniform(1.5, 4), rates)
        assert set(results) == {("", "answered")}


@pytest.mark.parametrize("seed", range(3))
def test_calls_that_have_timed_out_still_count(seed):
    stage, rates = stage_of(seed), {("a", ""): 1.5}
    stage.run(2 * TIMEOUT_S, rates, is_paused=True)
    stage.run(4 * TIMEOUT_S, rates)
    results = stage.run(TIMEOUT_S, rates)
    assert results["", "answered"] >= 0.9 * TIMEOUT_S * stage.capacity


@pytest.mark.parametrize("seed", range(4))
def test_a_long_pause_at_half_of_the_capacity_sheds_nothing(seed):
    stage, rates = stage_of(seed), {("a", ""): 0.5}
    results = stage.run(5, rates) + stage.run(0.7 * TIMEOUT_S, rates, is_paused=True) + stage.run(20, rates)
    assert set(results) == {("", "answered")}


@pytest.mark.parametrize("is_answered", [False, True])
def test_a_service_that_reports_late_sheds_only_if_calls_wait_for_it(is_answered):
    backlog, numbers = Backlog(), range(1, 201)
    for number in numbers:
        backlog.add(number, "", number)
        if is_answered:
            backlog.answer(number)
        backlog.look(number - 50, 0, number / 5)
    assert (backlog.excess_wait_s("", TIMEOUT_S) == 0) is is_answered
