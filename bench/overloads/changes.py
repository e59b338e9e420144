"""What callers notice of elections, restarts and promotions, of pending timers, and of a full disk."""

import asyncio
import contextlib
import statistics
import tempfile
import time
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Final

from sequencer.client import Client
from sequencer.local import RunningCluster
from sequencer.local.cluster import data_path
from support.processes.cluster import fill_disk, small_disk

from bench.cluster import until
from bench.overloads.load import WORK_S, End, capacity, count, ending, offer, rounds_for
from bench.versions.bank import Audit, Balance
from bench.versions.client import NAME, open_accounts, sending
from bench.versions.deployment import Deployment, Way, deployment

_CALM_S: Final = 3.0
_ACCOUNTS: Final = 1000
_TIMERS_AT_ONCE: Final = 10_000
_DISK_BYTES: Final = 2 << 30


async def _during(cluster: RunningCluster, change: Callable[[], object]) -> dict[str, object]:
    """Call at half of the capacity from before a change until after it."""
    async with Client.from_directory(cluster.directory) as client:
        session, audit = await client.open_session("half"), Audit(rounds_for(WORK_S))

        def send() -> Awaitable[End]:
            return ending(session.call(NAME, audit, Balance))

        async def run() -> None:
            await asyncio.sleep(_CALM_S)
            await asyncio.to_thread(change)
            await asyncio.sleep(_CALM_S)

        rate = await capacity(send, 3.0) / 2
        changing = asyncio.create_task(run())
        found = await offer(send, rate, changing.done)
        await changing
    ends = {end: count(found, end) for end in ("answered", "shed", "late", "refused")}
    return {"per_s": round(rate, 1), **ends, "longest_s": round(max(one.seconds for one in found), 2)}


def _elect(cluster: RunningCluster) -> None:
    leader = cluster.nodes[cluster.wait_for_leader().node]
    leader.kill()
    cluster.wait_for_leader()
    leader.restart()
    until("all nodes have the log", cluster.is_caught_up)


def _roll(bank: Deployment) -> None:
    for node in bank.cluster.nodes.values():
        node.stop()
        node.restart()
        until("all nodes have the log", bank.cluster.is_caught_up)
    bank.restart(1, lambda _: None)


def _promote(bank: Deployment) -> None:
    bank.start(2)
    bank.promote(2)
    bank.stop(1)


def measure_changes() -> Iterator[dict[str, object]]:
    """Yield the ends of the calls during each change. The only replica restarts too."""
    with deployment(replicas=1, way=Way.TRANSFER) as bank:
        bank.start(1)
        changes = {
            "election": partial(_elect, bank.cluster),
            "rolling restart": partial(_roll, bank),
            "promotion": partial(_promote, bank),
        }
        for name, change in changes.items():
            yield {"row": name} | asyncio.run(_during(bank.cluster, change))


def measure_full_leader() -> Iterator[dict[str, object]]:
    """Yield the ends of the calls while only the disk of the leader fills up."""
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as disks:
        for node in (1, 2, 3):
            disks.enter_context(small_disk(data_path(Path(folder), node), _DISK_BYTES))
        with deployment(Path(folder), replicas=1, way=Way.TRANSFER) as bank:
            bank.start(1)
            full = bank.cluster.wait_for_leader().node

            def fill() -> None:
                fill_disk(data_path(Path(folder), full) / "filler")
                until("another node leads", lambda: bank.cluster.wait_for_leader().node != full)

            yield {"row": "full leader"} | asyncio.run(_during(bank.cluster, fill))


async def _set_timers(cluster: RunningCluster, timers: int) -> None:
    async with Client.from_directory(cluster.directory) as client:
        session = await client.open_session("timers")
        for _ in range(timers // _TIMERS_AT_ONCE):
            await session.call(NAME, Audit(timers=_TIMERS_AT_ONCE), Balance)


def _pause_ms(timers: int) -> float:
    with deployment(replicas=1, way=Way.TRANSFER) as bank:
        bank.start(1)
        open_accounts(bank.cluster.description, _ACCOUNTS)
        asyncio.run(_set_timers(bank.cluster, timers))
        with sending(bank.cluster.description, accounts=_ACCOUNTS, rate=1000) as client:
            bank.start(2)
            promotion = bank.promote(2)
            return client.waits(promotion.began_s - 0.25, time.monotonic() + 0.25).longest


def measure_timers(timers: int, rounds: int) -> Iterator[dict[str, object]]:
    """Yield the longest wait at a promotion without pending timers and with them, from interleaved runs."""
    without, pending = zip(*((_pause_ms(0), _pause_ms(timers)) for _ in range(rounds)), strict=True)
    ratio = round(statistics.median(pending) / statistics.median(without), 2)
    yield {"row": "timers", "without_ms": without, "with_ms": pending, "ratio": ratio}
