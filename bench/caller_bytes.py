"""Counts the bytes that each of many callers receives, relative to the frames of its own answers.

Each caller has a session of its own, and reaches the leader through a relay that counts every byte from the node:
handshake, acknowledgements, answers and reports. Prints one line of JSON.
"""

import argparse
import asyncio
import contextlib
import json
import sys

from sequencer.client import Client
from sequencer.local import ClusterSettings, Echo, run_cluster
from sequencer.local.echo_service import NAME, start_echo
from sequencer.node.config import Durability, Idle
from sequencer.service.echo import EchoAnswer, EchoMessage

MESSAGE = EchoMessage(bytes(284))
ANSWER_BYTES = 48 + 288
"""Size of an answer's frame."""


def main() -> int:
    """Measure and print; the exit status is 1 if a caller has received more than twice its answers."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--callers", type=int, default=100)
    parser.add_argument("--calls", type=int, default=200, help="calls of each caller, one at a time")
    wishes = parser.parse_args()
    with run_cluster(None, ClusterSettings(nodes=3, durability=Durability.MEMORY, idle=Idle.WAIT)) as cluster:
        leader = cluster.wait_for_leader().leader_address or ""
        start_echo(cluster, Echo.PYTHON, 2, idle=Idle.WAIT)
        ratios = asyncio.run(measure(leader, cluster.description.cluster, wishes.callers, wishes.calls))
    run = {"what": "bytes of a caller", "callers": wishes.callers, "calls": wishes.calls}
    print(json.dumps(run | {"least": round(min(ratios), 2), "most": round(max(ratios), 2)}))
    return int(max(ratios) > 2)


async def measure(leader: str, cluster: str, callers: int, calls: int) -> list[float]:
    """Return for each caller the bytes that it has received, divided by those of its answers."""
    # On a busy host, one thread cannot finish all handshakes at once within their timeout.
    together, opening = asyncio.Barrier(callers), asyncio.Semaphore(10)

    async def caller(number: int) -> float:
        relay = _Relay(leader)
        async with await asyncio.start_server(relay.accept, "127.0.0.1", 0) as server:
            address = f"via:127.0.0.1:{server.sockets[0].getsockname()[1]}"
            async with Client([address], cluster=cluster) as client:
                async with opening:
                    session = await client.open_session(f"caller-{number}")
                await together.wait()
                for _ in range(calls):
                    await session.call(NAME, MESSAGE, EchoAnswer, timeout_s=60)
                await together.wait()
            await asyncio.gather(*relay.connections)
        return relay.received_bytes / (calls * ANSWER_BYTES)

    return await asyncio.gather(*map(caller, range(callers)))


class _Relay:
    """Forwards connections to a node, and counts the bytes that it sends."""

    def __init__(self, address: str) -> None:
        self._host, _, self._port = address.rpartition(":")
        self.received_bytes = 0
        self.connections: list[asyncio.Task[None]] = []

    def accept(self, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        self.connections.append(asyncio.create_task(self._serve(requests, client)))

    async def _serve(self, requests: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        replies, node = await asyncio.open_connection(self._host, self._port)
        await asyncio.gather(
            self._copy(requests, node, counts=False), self._copy(replies, client, counts=True)
        )

    async def _copy(
        self, source: asyncio.StreamReader, target: asyncio.StreamWriter, *, counts: bool
    ) -> None:
        with contextlib.closing(target), contextlib.suppress(ConnectionError):
            while data := await source.read(1 << 16):
                self.received_bytes += len(data) if counts else 0
                target.write(data)


if __name__ == "__main__":
    sys.exit(main())
