"""Measures the console beside its peers, in interleaved rounds: a time, a search, a past state, and the leader's CPU.

It prints lines of JSON. The row `time` writes 10 GB into the temporary directory.
"""

import argparse
import asyncio
import contextlib
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Final
from urllib.parse import urlencode

import msgspec
import psutil
from sequencer.admin import Connection
from sequencer.client import Client
from sequencer.replay import ClusterLog
from sequencer.state_machine.log_time import to_datetime
from sequencer.types import Position
from support.console import Console, started
from support.machines.wallets import Paid, Pay
from support.processes.dev_cluster import DevCluster, running

from bench.requests import Figures, compare

_CODE: Final = "support.machines.wallets:Wallets"
_PAYMENTS: Final = 400_000
_SEARCH: Final = "from=0&where=wallet%3Dnobody"
_BROWSERS: Final = 5
_RATE_PER_S: Final = 2000


@contextlib.contextmanager
def cluster(*options: str) -> Iterator[tuple[DevCluster, Console]]:
    """Run a cluster, and a console in a process of its own."""
    with (
        tempfile.TemporaryDirectory() as folder,
        contextlib.chdir(folder),
        running(Path(folder, "cluster"), *options) as dev,
    ):
        dev.event("serving" if _CODE in options else "leader")
        command = [sys.executable, "-m", "sequencer.cli", "console", f"wallets={_CODE}"]
        with started([*command, "--dir", str(dev.directory)]) as console:
            yield dev, console


def timed(work: Callable[[], object], count: int = 1) -> Figures:
    """Return the duration of some work, and its rate if it has `count` items."""
    began_s = time.perf_counter()
    work()
    seconds = time.perf_counter() - began_s
    return {"per_s": count / seconds, "ms": seconds * 1000}


async def fill(dev: DevCluster, size: int) -> list[int]:
    """Append messages of 4 KiB, and return the times of the first and the last one."""
    times = [time.time_ns()]
    async with Client.from_directory(dev.directory) as client, await client.open_session("fill") as session:
        payload = bytes(4096)
        await session.publish_many(payload for _ in range(size // len(payload)))
    return [*times, time.time_ns()]


def find_times(rounds: int) -> None:
    """Compare the first answer of searches from 20 evenly spread times, in a large and in a small log."""

    def search(console: Console, times: list[int]) -> Figures:
        moments = [
            to_datetime(one).isoformat()
            for one in range(times[0], times[1], (times[1] - times[0]) // 21)[1:21]
        ]
        found = timed(
            lambda: [console.html(f"/parts/search?{urlencode({'since': one})}") for one in moments], 20
        )
        return found | {"ms": found["ms"] / 20}

    options = ("--nodes", "1", "--durability", "memory")
    with cluster(*options) as (large, of_large), cluster(*options) as (small, of_small):
        sides = {
            "10 GB": partial(search, of_large, asyncio.run(fill(large, 10**10))),
            "10 MB": partial(search, of_small, asyncio.run(fill(small, 10**7))),
        }
        os.sync()
        compare("time", sides, rounds)


async def pay(dev: DevCluster, numbers: range) -> None:
    """Publish payments to 100,000 wallets, and wait for the answer to the last one."""
    async with Client.from_directory(dev.directory) as client, await client.open_session("till") as session:
        await session.publish_many(Pay(number, f"w{number % 100_000}", 1) for number in numbers)
        await session.call("wallets", Pay(0, "last", 1), Paid, timeout_s=300)


def whole_search(console: Console) -> None:
    """Search the whole log for a wallet that it lacks."""
    _, further = console.search(_SEARCH)
    while further:
        _, further = console.search(further)


def bare_search(connection: Connection) -> None:
    """Search the whole log with a loop that only decodes each message and compares its wallet."""
    decoders: dict[int, Callable[[bytes], Pay | Paid]] = {
        901: msgspec.msgpack.Decoder(Pay).decode,
        902: msgspec.msgpack.Decoder(Paid).decode,
    }
    for frames in ClusterLog(connection).frames_from(Position(0)):
        for frame in frames:
            decode = decoders.get(frame.schema_id)
            if decode and decode(frame.payload).wallet == "nobody":
                raise SystemExit("the log has that wallet")


def past_state(dev: DevCluster, console: Console, rounds: int) -> None:
    """Compare the page of a state with a new process that only replays. Each round has a new position."""
    snapshot = dev.run("service", "snapshot", "wallets", "-o", "json")
    if snapshot.returncode:
        raise SystemExit(snapshot.stderr)
    asyncio.run(pay(dev, range(_PAYMENTS, _PAYMENTS + 100_000)))
    log = ClusterLog(Connection.from_directory(dev.directory))
    positions = [one.at for one in next(log.last_frames(rounds))]

    def page() -> Figures:
        return timed(lambda: console.html(f"/parts/state?service=wallets&at={positions[-1]}"))

    def command() -> Figures:
        code = (
            "import sys; from sequencer.admin import Connection; from sequencer.replay import *; at = int(sys.argv[3]);"
            "replay_service(ClusterLog(Connection.from_directory(sys.argv[1])), [sys.argv[2]], service='wallets',"
            "until=at, snapshot_at_most=at, stored_snapshots='nearest', digests=False); import os; os._exit(0)"
        )
        code = f"from sequencer.hosting.garbage_collection import collect_rarely; collect_rarely(); {code}"
        words = [sys.executable, "-c", code, str(dev.directory), _CODE, str(positions.pop())]
        return timed(partial(subprocess.check_call, words))

    compare("state", {"console": page, "replay": command}, rounds)


def leader_cpu(dev: DevCluster, console: Console, browsers: int) -> Figures:
    """Return the messages for each second of the leader's CPU time, at a steady rate, while some browsers search."""
    stopping, leader = threading.Event(), psutil.Process(dev.pids[dev.leader()])

    def browse() -> None:
        target: str | None = None
        while not stopping.is_set():
            target = console.next_of(console.html(target or f"/parts/search?{_SEARCH}"))[0]

    async def load(seconds: int) -> None:
        async with (
            Client.from_directory(dev.directory) as client,
            await client.open_session("load") as session,
        ):
            began_s = time.monotonic()
            for step in range(seconds * 100):
                await asyncio.sleep(max(0.0, began_s + step / 100 - time.monotonic()))
                await session.publish_many([Pay(step, "load", 1)] * (_RATE_PER_S // 100))

    threads = [threading.Thread(target=browse) for _ in range(browsers)]
    for thread in threads:
        thread.start()
    before_s = sum(leader.cpu_times()[:2])
    asyncio.run(load(10))
    used_s = sum(leader.cpu_times()[:2]) - before_s
    stopping.set()
    for thread in threads:
        thread.join()
    return {"per_s": 10 * _RATE_PER_S / used_s, "cpu_us": used_s / (10 * _RATE_PER_S) * 1e6}


def main() -> None:
    """Run the rows of the command line."""
    parser = argparse.ArgumentParser(prog="python -m bench console", description=__doc__)
    parser.add_argument("rows", nargs="*", help="time, search, state or leader; all by default")
    parser.add_argument("--rounds", type=int, default=5)
    wishes = parser.parse_args()
    rows, rounds = set(wishes.rows or ("time", "search", "state", "leader")), wishes.rounds
    if "time" in rows:
        find_times(rounds)
    if not rows - {"time"}:
        return
    with cluster(_CODE, "--replicas=1", "--client-schema=901") as (dev, console):
        asyncio.run(pay(dev, range(_PAYMENTS)))
        if "search" in rows:
            console.html("/messages")
            first = timed(partial(console.html, "/parts/search?from=0&where=wallet%3Dw7"))
            print(json.dumps({"row": "search", "first_result_ms": round(first["ms"])}))
            bare = partial(bare_search, Connection.from_directory(dev.directory))
            sides = {"console": partial(whole_search, console), "bare": bare}
            compare(
                "search", {name: partial(timed, one, 2 * _PAYMENTS) for name, one in sides.items()}, rounds
            )
        if "state" in rows:
            past_state(dev, console, rounds)
        if "leader" in rows:
            compare(
                "leader",
                {f"{n} browsers": partial(leader_cpu, dev, console, n) for n in (_BROWSERS, 0)},
                rounds,
            )


if __name__ == "__main__":
    main()
