"""Operators compete for the Lease in virtual time, while requests are slow, and writes arrive after their timeout."""

import asyncio
import copy
import random

import pytest
from sequencer_operator.kube import Conflict, KubeError, Lease
from support.virtual_loop import VirtualLoop

DURATION_S, LOOK_S = 5.0, 0.1


class Link:
    """One operator's way to the stored Lease. `delay_s` returns the time for each direction."""

    def __init__(self, stored, delay_s):
        self.stored, self.delay_s = stored, delay_s

    async def _ask(self, serve, wait_s):
        loop, answers, there_s = asyncio.get_running_loop(), [], self.delay_s()
        loop.call_later(there_s, lambda: answers.append(serve()))
        trip_s = there_s + self.delay_s()
        await asyncio.sleep(min(trip_s, wait_s))
        if trip_s > wait_s:
            raise KubeError("a request", 0, "timeout")
        return answers[0]

    async def read(self, *_name, wait_s):
        return await self._ask(lambda: copy.deepcopy(self.stored), wait_s)

    async def replace(self, manifest, *, wait_s):
        def write():
            if manifest["metadata"] != self.stored["metadata"]:
                return False
            version = int(manifest["metadata"]["resourceVersion"]) + 1
            self.stored.update(spec=manifest["spec"], metadata={"resourceVersion": str(version)})
            return True

        if not await self._ask(write, wait_s):
            raise Conflict("a write", 409, "modified")


def holders(seconds, delay_s):
    """Return the operators that may act, at each look. `delay_s` gets an operator and the time."""

    async def play():
        stored, now = {"metadata": {"resourceVersion": "1"}}, asyncio.get_running_loop().time
        links = {name: Link(stored, lambda name=name: delay_s(name, now())) for name in "abc"}
        leases = [
            Lease(link, namespace="n", name="l", identity=name, duration_s=DURATION_S, clock=now)
            for name, link in links.items()
        ]
        tasks, seen = [asyncio.create_task(one.run()) for one in leases], []
        while now() < seconds:
            await asyncio.sleep(LOOK_S)
            seen.append("".join(one.identity for one in leases if one.is_held))
        assert not any(one.done() for one in tasks)
        return seen

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(play())


def after(seconds, seen):
    return seen[round(seconds / LOOK_S) :]


@pytest.mark.parametrize("seed", range(10))
def test_two_operators_never_act_at_once(seed):
    dice, scales = random.Random(seed), {}  # noqa: S311

    def delay_s(name, now_s):
        scale_s = scales.setdefault((name, now_s // 20), dice.choice((0.01, 0.01, 1, 5, 60)))
        return 0.001 + scale_s * dice.random() ** 3

    assert set(holders(1500, delay_s)) - {""} in ({*"ab"}, {*"ac"}, {*"bc"}, {*"abc"})


@pytest.mark.parametrize("seed", range(3))
def test_one_operator_keeps_the_lease_while_all_are_starved(seed):
    dice = random.Random(seed)  # noqa: S311
    assert set(after(30, holders(300, lambda *_: dice.uniform(0.2, 1.5)))) in ({"a"}, {"b"}, {"c"})


def test_a_takeover_is_quick_again_after_the_starvation():
    def delay_s(name, now_s):
        if 10 < now_s < 60:
            return 0.8
        return 0.01 if name != "a" else 0.001 if now_s < 120 else 1000

    seen = holders(150, delay_s)
    assert after(119, seen)[0] == "a"
    assert set(after(120 + 2 * DURATION_S, seen)) in ({"b"}, {"c"})
