"""A canary whose log lags. Its sessions and its clock are those of the test, and no cluster runs."""

import asyncio
import itertools
from types import SimpleNamespace

from sequencer.gateway import Gateway, GatewaySettings, GatewayState
from sequencer.gateway._canary import GatewayCanary
from sequencer.gateway._role import Grant, RoleView
from sequencer.gateway._settings import group_id
from support.processes.dev_cluster import WAIT_S

SETTINGS = GatewaySettings(cluster="c", addresses=("a:1",), group="doors", name="new", check_code=True)


def test_a_canary_asks_again_only_after_it_has_read_its_question():
    """Otherwise it is busy with one question while the holder answers the next, and they never compare one."""

    async def story():
        questions, seconds, later = asyncio.Queue(), itertools.count(), asyncio.Event()

        def clock():
            if (now_s := next(seconds)) > 50:
                later.set()
            return now_s

        async def publish(payload):
            questions.put_nowait(payload)
            return 64

        async def open_session():
            return SimpleNamespace(end=None, publish_nowait=publish, close=lambda: asyncio.sleep(0))

        role = RoleView(group_id("doors"))
        role.grant, role.versions.holder = Grant(1, 9, 1), "old"
        member = SimpleNamespace(code="new", state=GatewayState.CANARY)
        canary = GatewayCanary(
            SETTINGS, Gateway(), role, member, messages=int, spawn=asyncio.create_task, clock=clock
        )
        proving = asyncio.create_task(canary.prove(open_session))
        await later.wait()
        assert questions.qsize() == 1
        canary.read(64, questions.get_nowait(), is_of_holder=False)
        await questions.get()
        proving.cancel()

    asyncio.run(asyncio.wait_for(story(), WAIT_S))
