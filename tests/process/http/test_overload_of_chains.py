"""Three ways to overload a real service that no command is sent to: by a chain, by late replies, and by queries."""

import asyncio
from collections import Counter

import pytest
from support.processes.dev_cluster import WAIT_S

from bench.overloads import shedding
from bench.overloads.load import rounds_for

EVERY_S, SHED = 0.02, 10


@pytest.fixture(scope="module")
def port():
    with shedding.project("--nodes=1", "--durability=memory") as found:
        yield found


@pytest.mark.parametrize("name", ["chain", "late-reply", "query"])
def test_the_heavy_caller_is_shed_and_the_service_recovers(port, name):
    async def run():
        async with shedding.open_doors(port) as doors, asyncio.timeout(2 * WAIT_S):
            row, ends = doors.row(name, rounds_for(0.05)), Counter()

            async def one():
                ends.update([await row.heavy()])

            async with asyncio.TaskGroup() as group:
                while ends["shed"] < SHED:
                    group.create_task(one())
                    await asyncio.sleep(EVERY_S)
            while await row.light() != "answered":  # noqa: ASYNC110  # only a request shows it
                await asyncio.sleep(EVERY_S)
            return ends

    assert asyncio.run(run())["answered"] > 0
