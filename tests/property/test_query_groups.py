"""The real queries of an HTTP gateway, in virtual time, against a model of a leader and of replicas that lag."""

import asyncio
import itertools
import random
from collections import Counter

import pytest
from sequencer.client._queries import RawAnswer
from sequencer.errors import RejectedError, SequencerError
from sequencer.http_gateway.queries import Queries
from sequencer.http_gateway.refusals import Refusal
from support.virtual_loop import VirtualLoop

TIMEOUT_S, PLACES = 10.0, 32


class Service:
    """The position of the log is the time in microseconds. Each query finds a replica with a lag of its own."""

    def __init__(self, seed, *, lag_s=0.0, work_s=0.0, failing=0.0, gateways=1):
        self.dice = random.Random(seed)  # noqa: S311  # repeatable
        self.lag_s, self.work_s, self.failing = lag_s, work_s, failing
        self.gateways = itertools.cycle([Queries(TIMEOUT_S) for _ in range(gateways)])
        self.places, self.core = asyncio.Semaphore(PLACES), asyncio.Lock()
        self.ends = Counter()

    @staticmethod
    def commit():
        return round(asyncio.get_running_loop().time() * 1e6)

    async def send(self, at_least, timeout_s):
        async with asyncio.timeout(timeout_s), self.places:
            wanted = self.commit() if at_least is None else at_least
            lag = round(self.lag_s * self.dice.uniform(0.95, 1.05) * 1e6)
            await asyncio.sleep(0.001 + max(0, wanted + lag - self.commit()) / 1e6)
            async with self.core:
                await asyncio.sleep(self.work_s)
            if self.dice.random() < self.failing:
                raise RejectedError("failed", kind="query_failed")
            return RawAnswer(max(wanted, self.commit() - lag), 1, 0, 0, 0, b"")

    async def ask(self, caller):
        arrived = self.commit()
        try:
            answer = await next(self.gateways).ask(self.send, caller)
        except (Refusal, TimeoutError, SequencerError) as error:
            self.ends[caller, type(error)] += 1
        else:
            assert answer.position >= arrived
            self.ends[caller, RawAnswer] += 1
        assert self.commit() - arrived <= (TIMEOUT_S + 0.01) * 1e6

    async def offer(self, seconds, rates, *, leaving=0.0):
        until = self.commit() + seconds * 1e6
        async with asyncio.TaskGroup() as group:
            while self.commit() < until:
                await asyncio.sleep(self.dice.expovariate(sum(rates.values())))
                task = group.create_task(self.ask(*self.dice.choices([*rates], [*rates.values()])))
                if self.dice.random() < leaving:
                    asyncio.get_running_loop().call_later(self.dice.uniform(0, 2), task.cancel)
        return self.ends


def run_virtually(run):
    loop = VirtualLoop()
    try:
        return loop.run_until_complete(run())
    finally:
        loop.close()


def play(seed, seconds, rates, *, leaving=0.0, **service):
    async def run():
        return await Service(seed, **service).offer(seconds, rates, leaving=leaving)

    return run_virtually(run)


@pytest.mark.parametrize("seed", range(12))
def test_an_answer_includes_the_log_of_its_arrival_also_if_other_queries_fail_or_leave(seed):
    ends = play(seed, 15, {"ann": 60}, lag_s=(0.05, 1, 4, 12)[seed % 4], failing=0.2, leaving=0.2)
    assert ends.total() > 600


@pytest.mark.parametrize("seed", range(3))
def test_a_backlog_of_commands_costs_no_query(seed):
    ends = play(seed, 15, {f"user-{number}": 2 for number in range(100)}, lag_s=3)
    assert {end for _, end in ends} == {RawAnswer}


@pytest.mark.parametrize("gateways", [1, 2, 3])
@pytest.mark.parametrize("seed", range(6))
def test_heavy_queries_cost_neither_the_capacity_nor_a_light_caller(seed, gateways):
    capacity = (25, 100)[seed % 2]
    ends = play(seed, 30, {"heavy": 3 * capacity, "light": 1}, work_s=1 / capacity, gateways=gateways)
    assert ends.keys() == {("heavy", RawAnswer), ("heavy", Refusal), ("light", RawAnswer)}
    assert ends["heavy", RawAnswer] >= 0.9 * 30 * capacity


def test_a_backlog_of_commands_costs_no_query_after_too_many_queries():
    async def run():
        service = Service(0, work_s=0.04)

        def recover():
            service.work_s, service.lag_s = 0.0, 3

        asyncio.get_running_loop().call_later(15, recover)
        asyncio.get_running_loop().call_later(25, service.ends.clear)
        return await service.offer(45, {"ann": 75})

    assert run_virtually(run).keys() == {("ann", RawAnswer)}
