"""Commands enter the log in steps. None is forgotten, each caller keeps its order, and nothing remains afterwards."""

import asyncio
import random

import pytest
from sequencer.http_gateway.bursts import Bursts


@pytest.mark.parametrize("seed", range(50))
def test_each_command_enters_in_its_order_unless_it_gives_up(seed):
    chance, bursts = random.Random(seed), Bursts(600.0)  # noqa: S311  # seeded
    entered, reached = {"ann": [], "bob": []}, {"ann": 0, "bob": 0}
    inside = dict(reached)

    async def command(caller, number):
        if not bursts.enter(caller):
            await bursts.wait(caller, asyncio.get_running_loop().time() + 600)
        entered[caller].append(number)
        inside[caller] += 1
        is_reached = False
        try:
            assert inside[caller] <= 4 + 2 * reached[caller]
            for _ in range(chance.randrange(30)):
                await asyncio.sleep(0)
            is_reached = chance.random() < 0.3
        finally:
            inside[caller] -= 1
            reached[caller] += is_reached
            bursts.leave(caller, is_reached=is_reached)

    async def story():
        tasks = [asyncio.create_task(command(chance.choice(["ann", "bob"]), one)) for one in range(100)]
        given_up = chance.sample(range(100), 30)
        for one in given_up:
            await asyncio.sleep(0)
            tasks[one].cancel()
        results = await asyncio.gather(*tasks, return_exceptions=True)
        assert {number for number, one in enumerate(results) if one is not None} <= set(given_up)
        assert all(isinstance(one, asyncio.CancelledError | None) for one in results)

    asyncio.run(story())
    assert all(one == sorted(one) for one in entered.values())
    assert not bursts._bursts
