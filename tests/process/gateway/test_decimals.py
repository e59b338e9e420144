"""Gateways add exactly behind the finalization, and old log gives the sums that it has always given.

The node is a real process. The gateways run in the event loop of the test.
"""

import asyncio
import contextlib
import contextvars
from decimal import Decimal, getcontext

import pytest
from sequencer.client import Client
from sequencer.gateway import Gateway, GatewaySettings, GatewayState, Note, State, run_gateway
from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S

ROUNDED, EXACT = Decimal(10**12), Decimal("1000000000000.000000000000000001")


def add():
    return ROUNDED + Decimal("1e-18")


class Adding(Gateway):
    """Adds for each note, and for each client."""

    messages = (Note,)
    sums: State[list[Decimal]]

    def __init__(self, *, needs_history):
        super().__init__()
        self.needs_history, self.sums = needs_history, []

    async def on_start(self):
        def answer(_, writer):
            writer.write(str(add()).encode())
            writer.close()

        self.context = contextvars.copy_context()
        self.server = await asyncio.start_server(answer, sock=self.link.listen("127.0.0.1", 0))

    async def on_stop(self):
        self.server.close()

    def on_log_message(self, message):
        self.sums.append(add())

    async def answer(self):
        reader, writer = await asyncio.open_connection(*self.server.sockets[0].getsockname())
        with contextlib.closing(writer):
            return Decimal((await reader.read()).decode())

    async def add_again(self, begin):
        return [add() async for _ in self.link.read_log(begin, self.link.position)]

    async def note(self):
        position = await self.link.publish(Note(b""))
        await until(lambda: self.link.position > position)
        return position


async def until(holds):
    async with asyncio.timeout(WAIT_S):
        while not holds():  # noqa: ASYNC110  # a gateway has no event for this
            await asyncio.sleep(0.01)


@contextlib.asynccontextmanager
async def active(cluster, group, name, *, needs_history):
    gateway, stopping, hosts = Adding(needs_history=needs_history), asyncio.Event(), []
    settings = GatewaySettings(
        cluster=cluster.name,
        addresses=tuple(cluster.addresses.values()),
        group=group,
        name=name,
        state=cluster.directory / f"{group}-{name}",
        timeout_s=30.0,
    )
    task = asyncio.create_task(run_gateway(settings, gateway, stopping, on_start=hosts.append))
    try:
        await until(lambda: task.done() or (hosts and hosts[0].state is GatewayState.ACTIVE))
        yield gateway
    finally:
        stopping.set()
        await asyncio.wait_for(task, WAIT_S)


@pytest.mark.parametrize("needs_history", [True, False])
def test_each_start_gives_a_message_the_precision_of_its_position(tmp_path, needs_history):
    async def story():
        async with active(cluster, "old", "a", needs_history=needs_history) as gateway:
            first = await gateway.note()
            assert await gateway.answer() == ROUNDED
            await asyncio.to_thread(cluster.finalize)
            await gateway.note()
            assert (gateway.sums, await gateway.answer()) == ([ROUNDED, EXACT], EXACT)
        # The first one has a snapshot, and the second an empty disk.
        for count, name in enumerate("ab", 2):
            async with active(cluster, "old", name, needs_history=needs_history) as gateway:
                await gateway.note()
                assert gateway.sums == [ROUNDED, *[EXACT] * count]
                assert (
                    await gateway.context.run(asyncio.create_task, gateway.add_again(first)) == gateway.sums
                )

        async with (
            Client(list(cluster.addresses.values()), cluster=cluster.name) as client,
            active(cluster, "new", "a", needs_history=needs_history) as gateway,
        ):
            await gateway.note()
            assert gateway.sums == [EXACT]
            async with asyncio.timeout(WAIT_S):
                while not (await client._facts().lookup("reader", "new"))["data"]:  # noqa: ASYNC110  # its hold
                    await asyncio.sleep(0.01)
        # This frame equals that of the finalization.
        await asyncio.to_thread(cluster.tell_leader, "/v1/checkpoint", {})
        async with active(cluster, "new", "b", needs_history=needs_history) as gateway:
            assert gateway.sums == [EXACT]
        assert getcontext().prec == 28

    with Cluster(tmp_path, nodes=1, version=5) as cluster:
        asyncio.run(story())
