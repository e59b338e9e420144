"""Measures `once`, and calls with results, each in turn with its peers. Prints lines of JSON."""

import argparse
import asyncio
import contextlib
import gc
import json
import os
import statistics
import tempfile
import uuid
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Final

import msgspec
import psutil
from sequencer import Request, StateMachine
from sequencer.client import Client
from sequencer.state_machine import Kernel
from support.processes.dev_cluster import running

from bench import kernel
from bench.request_load import parts

Figures = dict[str, float]

_PROJECT: Final = """
[tool.sequencer]
services.checkouts = { entrypoints = ["bench.request_load.parts:Checkouts"], clientSchemas = [4, 6, 7] }
readers.cards.entrypoint = "bench.request_load.parts:Cards"
"""


def compare(row: str, sides: Mapping[str, Callable[[], Figures]], rounds: int) -> None:
    """Print the medians of each side, and the rate of the first side relative to it in the same round."""
    found = [{name: measure() for name, measure in sides.items()} for _ in range(rounds)]
    for name in sides:
        ratios = sorted(one[next(iter(sides))]["per_s"] / one[name]["per_s"] for one in found)
        medians = {
            key: round(statistics.median(one[name][key] for one in found), 2) for key in found[0][name]
        }
        spread = [round(one, 2) for one in (ratios[0], statistics.median(ratios), ratios[-1])]
        print(json.dumps({"row": row, "side": name, **medians, "ratio": spread}), flush=True)


@contextlib.contextmanager
def project(*options: str) -> Iterator[None]:
    """Run the service and its reader in a temporary directory, which is the current one meanwhile."""
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        Path("pyproject.toml").write_text(_PROJECT, encoding="utf-8")
        with running(Path(".sequencer"), *options) as cluster:
            cluster.event("ready")
            yield


def handle(machine: type[StateMachine]) -> Figures:
    """Run transfers through a kernel; see `bench.kernel`."""
    transfers = (
        parts.Transfer(Request(str(uuid.uuid4()), f"{n % 1000}"), f"{n % 1000}", "till", 1)
        for n in range(100_000)
    )
    payloads = list(map(msgspec.msgpack.encode, transfers))
    gc.collect()
    return {"per_s": len(payloads) / kernel.measure(payloads, 1000, True, machine)[1]}


def key_bytes(count: int = 300_000) -> int:
    """Return the memory for each UUID with its answer."""
    table = Kernel([parts.Once], service=1, version=1).machine(parts.Once).requests
    before = psutil.Process().memory_info().rss
    for number in range(count):
        key, caller = str(uuid.uuid4()), str(number % 1000)
        # The digest, the mark and the schema come before the answer.
        row = os.urandom(16) + bytes(5) + msgspec.msgpack.encode(parts.Booked(key, caller, number))
        table._put_until((0, caller, key), row, 9, 1)
    return (psutil.Process().memory_info().rss - before) // count


async def call_out(count: int) -> Figures:
    """Let the service make calls through its reader."""
    async with Client.from_directory(".sequencer") as client:
        session = await client.open_session("bench")
        began_s = asyncio.get_running_loop().time()
        await session.call(
            "checkouts", parts.Begin(Request(uuid.uuid4().hex), count), parts.Done, timeout_s=60
        )
        return {"per_s": count / (asyncio.get_running_loop().time() - began_s)}


async def call_bare(count: int) -> Figures:
    """Make the same calls in a loop that keeps nothing."""

    async def work() -> None:
        for _ in range(count // parts.IN_FLIGHT):
            await asyncio.sleep(parts.CALL_S)

    began_s = asyncio.get_running_loop().time()
    await asyncio.gather(*(work() for _ in range(parts.IN_FLIGHT)))
    return {"per_s": count / (asyncio.get_running_loop().time() - began_s)}


def main() -> None:
    """Measure and print."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", help="once or calls; both by default")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--nodes", type=int, default=3)
    wishes = parser.parse_args()
    rows = wishes.rows or ["once", "calls"]
    if "once" in rows:
        print(json.dumps({"row": "once", "bytes_for_each_key": key_bytes()}))
        compare(
            "once",
            {one.__name__: partial(handle, one) for one in (parts.Once, parts.ByHand, parts.ByHandWithLimit)},
            wishes.rounds,
        )
    if "calls" in rows:
        with project(f"--nodes={wishes.nodes}"):
            sides = {one.__name__: lambda one=one: asyncio.run(one(8000)) for one in (call_out, call_bare)}
            compare("calls", sides, wishes.rounds)


if __name__ == "__main__":
    main()
