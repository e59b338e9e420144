"""Measures the exchange's pair of WebSocket gateways: three nodes, two replicas of each service, and clients.

`takeover` kills the active gateway, `handover` makes it hand over, and `failover` kills the leader of the nodes. Each
of them repeats the fault, and measures how long clients wait for a decision while they send continuously. `fanout` lets
thousands of connections follow the market, and checks whether each message reaches them and whether the memory of the
gateways grows. `trip` sends the same orders alternately through the gateway and through the Python client, and measures
the time from the due time of an order to the decision of risk.

`order` sends one order at a time, and measures the time until its execution report; see `PATHS`. It prints one line of
JSON for each run. All processes share the cores of this host.
"""

import argparse
import asyncio
import contextlib
import itertools
import operator
import re
import selectors
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict, deque
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any, Final
from urllib.request import urlopen

import msgspec
from sequencer.client import Client
from sequencer.local import Process, RunningCluster, cpu_s, free_ports

ROOT: Final = Path(__file__).parents[1]
sys.path.insert(0, str(ROOT / "examples/exchange"))

from exchange.answers import percentiles_us  # noqa: E402
from exchange.messages import ExecutionReport, Kind, NewOrder, Side, order_id  # noqa: E402
from exchange.opening import ACCOUNTS  # noqa: E402
from exchange.processes import WAIT_S, running, start, wait_for  # noqa: E402
from exchange.serve import TIMING, gateway, open_exchange, state_at, token, url, wait_for_all  # noqa: E402
from exchange.wire import DECODERS, schema_id_of  # noqa: E402
from exchange.ws.client import WsClient  # noqa: E402
from exchange.ws.direct import LogClient  # noqa: E402
from exchange.ws.load import WsLoad  # noqa: E402
from exchange.ws.protocol import Execution, FromGateway  # noqa: E402

NODES: Final = 3
CROWD: Final = range(1001, 100_000)
"""Accounts that only follow the market."""
KEPT: Final = 64
"""Number of executions and increments that the gateways of `fanout` keep; small enough to be reached at once."""
CHANGES: Final = 1.2
"""Approximate number of market data messages per command."""
WARMUP_S: Final = 0.5
SETTLED: Final = 20
"""Number of decisions that each client must receive between two failures."""
LIMITS: Final = {
    "messages_per_s": 10_000,
    "burst": 10_000,
    "in_flight_max": 10_000,
    "connections_max": 100_000,
}
"""Limits that are high enough for the gateway to refuse nothing."""
PATHS: Final = {
    "log": "the log alone, in a cluster of its own: `sequencer bench`",
    "client": "an order through `sequencer.client`, in an exchange without gateways",
    "gateway": "an order through the active gateway",
    "beside": "an order through `sequencer.client`, while both gateways follow the log",
}
"""What `order` measures. The last one isolates the cost of two more readers, and needs `--beside`."""


@dataclass
class Pair:
    """A pair of gateways.

    Attributes:
        ports: Ports for clients.
        metrics: Ports of their metrics.
    """

    directory: Path
    ports: list[int]
    metrics: list[int]
    gateways: list[Process]
    cluster: RunningCluster
    replicas: list[Process]

    @property
    def urls(self) -> list[str]:
        """URLs of both gateways."""
        return [url(port) for port in self.ports]

    def acting(self) -> int:
        """Wait until one gateway is active and the other one is warm; return the number of the active one."""

        def look() -> int | None:
            states = [state_at(port) for port in self.ports]
            return states.index("active") if set(states) == {"active", "warm"} else None

        return wait_for(look, "one active and one warm gateway")

    def demotions(self) -> int:
        """Return the number of demotions of both gateways since their start."""
        pages = [urlopen(f"http://127.0.0.1:{port}/metrics").read().decode() for port in self.metrics]
        found = [
            re.findall(r"^sequencer_gateway_demotions_total\S* (\S+)$", page, re.MULTILINE) for page in pages
        ]
        return round(sum(float(count) for counts in found for count in counts))


@contextlib.contextmanager
def exchange(accounts: range, *, has_gateways: bool = True, **limits: float) -> Iterator[Pair]:
    """Run an exchange during the block."""
    with (
        tempfile.TemporaryDirectory(prefix="bench-gateway-") as name,
        running(Path(name), NODES, TIMING) as (cluster, replicas),
    ):
        asyncio.run(open_exchange(Path(name)))
        ports = free_ports(4) if has_gateways else []
        pair = Pair(
            Path(name), ports[:2], ports[2:], [], cluster, [one for two in replicas.values() for one in two]
        )
        try:
            for number, port in enumerate(pair.metrics):
                options = ("--metrics", f"127.0.0.1:{port}")
                allowed = (*ACCOUNTS, *accounts)
                pair.gateways.append(
                    gateway(Path(name), number, pair.ports, *options, accounts=allowed, **LIMITS | limits)
                )
            if has_gateways:
                wait_for_all(pair.ports, pair.gateways)
            yield pair
        finally:
            for one in pair.gateways:
                one.stop()


# Takeover, handover and failover.


async def fail(pair: Pair, wishes: argparse.Namespace) -> dict[str, Any]:
    """Repeatedly make the active gateway fail or hand over, or the leader fail, while clients send."""
    stopping, gaps_ms = asyncio.Event(), []
    async with contextlib.AsyncExitStack() as stack:
        clients = [
            await stack.enter_async_context(WsClient(pair.urls, token(account))) for account in ACCOUNTS
        ]
        loads = [WsLoad(client, number) for number, client in enumerate(clients)]
        sending = [asyncio.create_task(load.run(wishes.rate / len(loads), 0, stopping)) for load in loads]
        for _ in range(wishes.times):
            acting = pair.gateways[await asyncio.to_thread(pair.acting)]
            leader = pair.cluster.nodes[(await asyncio.to_thread(pair.cluster.wait_for_leader)).node]
            await _settle(clients, loads)
            for load in loads:
                load.gap_s = 0.0
            welcomes = [client.welcomes for client in clients]
            if wishes.what == "takeover":
                acting.kill()
            elif wishes.what == "failover":
                leader.kill()
            else:
                acting.send_signal(signal.SIGUSR1)
            await _until(partial(_are_welcome_again, clients, welcomes), clients)
            await _settle(clients, loads)
            gaps_ms.append(round(max(load.gap_s for load in loads) * 1000, 1))
            if wishes.what == "takeover":
                await asyncio.to_thread(acting.restart)
            elif wishes.what == "failover":
                leader.restart()
                await asyncio.to_thread(wait_for, pair.cluster.is_caught_up, "all nodes to catch up")
        stopping.set()
        await asyncio.gather(*sending)
    return {
        "gaps_ms": gaps_ms,
        "min_ms": min(gaps_ms),
        "median_ms": statistics.median(gaps_ms),
        "max_ms": max(gaps_ms),
    }


async def _settle(clients: list[WsClient], loads: list[WsLoad]) -> None:
    """Wait until each client has received `SETTLED` more decisions."""
    before = [load.decided for load in loads]
    await _until(
        lambda: all(load.decided >= old + SETTLED for load, old in zip(loads, before, strict=True)), clients
    )


def _are_welcome_again(clients: list[WsClient], before: list[int]) -> bool:
    return all(client.welcomes > count for client, count in zip(clients, before, strict=True))


async def _until(look: Callable[[], bool], clients: list[WsClient]) -> None:
    while not look():
        for client in clients:
            client.check()
        await asyncio.sleep(0.01)


# Fan-out.


async def fan_out(pair: Pair, wishes: argparse.Namespace) -> dict[str, Any]:
    """Let many connections follow the market, and measure the memory of the gateways."""
    events, stopping = list[dict[str, Any]](), asyncio.Event()
    options = {"--first": CROWD[0], "--count": wishes.connections, "--seconds": wishes.seconds}
    words = [str(word) for two in options.items() for word in two]
    words += [word for one in pair.urls for word in ("--url", one)]
    crowd = start("crowd", ["exchange.ws.crowd", *words], pair.directory / "crowd.log", events.append)
    try:
        async with WsClient(pair.urls, token(ACCOUNTS[0])) as client:
            load = WsLoad(client, 1)
            sending = asyncio.create_task(
                load.run(wishes.messages / wishes.connections / CHANGES, 0, stopping)
            )
            memory_mib: dict[str, list[float]] = defaultdict(list)
            active, used_s = pair.gateways[await asyncio.to_thread(pair.acting)], []
            while crowd.poll() is None:
                client.check()
                if events:
                    used_s.append((time.monotonic(), cpu_s(active.pid)))
                    for one in pair.gateways:
                        memory_mib[one.name].append(rss_mib(one.pid))
                await asyncio.sleep(0.5)
            crowd.wait()
            stopping.set()
            await sending
    finally:
        crowd.stop()
    if len(events) < 2:
        raise SystemExit(f"The clients of `fanout` ended without a result:\n{crowd.log_tail()}")
    return events[-1] | {
        "memory_mib_by_quarter": {name: _quarters(found) for name, found in memory_mib.items()},
        "gateway_cores": round((used_s[-1][1] - used_s[0][1]) / (used_s[-1][0] - used_s[0][0]), 2),
        "demotions": pair.demotions(),
        "decisions_ms": {name: trip / 1000 for name, trip in percentiles_us(load.trips_s).items()},
    }


def rss_mib(pid: int) -> float:
    """Return the anonymous memory of a process, in MiB."""
    found = re.search(
        r"^RssAnon:\s+(\d+) kB$", Path(f"/proc/{pid}/status").read_text(encoding="utf-8"), re.MULTILINE
    )
    return int(found[1]) / 1024 if found else 0.0


def _quarters(found: list[float]) -> list[float]:
    size = max(1, len(found) // 4)
    return [round(statistics.fmean(found[at : at + size]), 1) for at in range(0, 4 * size, size)]


# Round trips.


async def trip(pair: Pair, wishes: argparse.Namespace) -> dict[str, Any]:
    """Send the same orders alternately through the gateway and through the client."""
    trips_s: dict[str, list[float]] = defaultdict(list)
    next_key = 1
    for turn in range(wishes.times):
        async with WsClient(pair.urls, token(ACCOUNTS[0])) as through:
            trips_s["gateway"] += await _trips_s(WsLoad(through, turn), wishes)
        async with (
            Client.from_directory(pair.directory) as client,
            await client.open_session("trader", window_messages=10_000) as session,
            LogClient(client, session, ACCOUNTS[1], next_key) as direct,
        ):
            trips_s["client"] += await _trips_s(WsLoad(direct, turn), wishes)
            next_key = direct.next_key
    found = {name: percentiles_us(trips) for name, trips in trips_s.items()}
    return {
        "rtt_us": found,
        "ratio": {name: round(found["gateway"][name] / found["client"][name], 2) for name in found["client"]},
    }


async def _trips_s(load: WsLoad, wishes: argparse.Namespace) -> list[float]:
    await load.run(wishes.rate, WARMUP_S, asyncio.Event())
    load.trips_s.clear()
    await load.run(wishes.rate, wishes.seconds, asyncio.Event())
    return list(load.trips_s)


# One order at a time.

Trip = Callable[[], Awaitable[float]]
"""Sends one order, and returns the time of the wall clock at which its report has arrived."""


async def order(pair: Pair, plain: Pair, wishes: argparse.Namespace) -> bool:
    """Measure all paths in turn, and print each run. Return whether all runs were valid.

    Args:
        plain: An exchange without gateways.
    """
    arrived = asyncio.Queue[float]()

    def on_message(message: FromGateway) -> None:
        if isinstance(message, Execution) and message.event == "entered":
            arrived.put_nowait(time.time())

    async def through_gateway() -> float:
        await through.new(1, "buy", 1, 1)
        return await arrived.get()

    keys, is_valid = itertools.count(1), True
    async with WsClient(pair.urls, token(ACCOUNTS[0]), on_message=on_message, kept=KEPT) as through:
        for path in wishes.times * list(PATHS)[: None if wishes.beside else 3]:
            if path == "log":
                found = await asyncio.to_thread(_log_alone, wishes.seconds)
            elif path == "gateway":
                welcomes = through.welcomes
                found = await _one_by_one(through_gateway, pair, wishes.seconds)
                # After a change of the gateway, the run has measured an outage.
                found["ok"] = through.welcomes == welcomes
            else:
                where = plain if path == "client" else pair
                async with _direct(where, keys) as send:
                    found = await _one_by_one(send, where, wishes.seconds)
            is_valid &= found["ok"]
            print(msgspec.json.encode({"what": "order", "path": path} | found).decode(), flush=True)
    return is_valid


def _log_alone(seconds: float) -> dict[str, Any]:
    options = ["--window=1", "--durability=fsync", f"--warmup={WARMUP_S}", f"--seconds={seconds}"]
    command = [sys.executable, "-m", "sequencer.cli", "bench", *options, "--output=json"]
    output = subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout
    found = msgspec.json.decode(output.splitlines()[-1])
    return {name: found[name] for name in ("received", "rtt_us", "ok")}


@contextlib.asynccontextmanager
async def _direct(pair: Pair, keys: Iterator[int]) -> AsyncIterator[Trip]:
    """Send orders with a session, and read their reports with a subscription."""
    report, account = schema_id_of(ExecutionReport), ACCOUNTS[1]

    async def send() -> float:
        key = next(keys)
        session.publish_nowait(NewOrder(account, key, 1, Side.BUY, Kind.LIMIT, 1, 1, key))
        async for batch in batches:
            for frame in batch.frames():
                found = DECODERS[report](frame.payload) if frame.schema_id == report else None
                if isinstance(found, ExecutionReport) and found.order == order_id(account, key):
                    return time.time()
        raise SystemExit("The subscription has ended.")

    async with (
        Client.from_directory(pair.directory) as client,
        await client.open_session("trader") as session,
        contextlib.aclosing(client.subscribe_batches(await session.publish(b""))) as batches,
    ):
        yield send


async def _one_by_one(send: Trip, pair: Pair, seconds: float) -> dict[str, Any]:
    """Return the times of orders and of their stages, and the CPU time that each kind of process has used for one."""
    groups = {"nodes": pair.cluster.nodes.values(), "replicas": pair.replicas, "gateways": pair.gateways}

    def used_s() -> dict[str, float]:
        found = {name: sum(cpu_s(one.pid) for one in group) for name, group in groups.items()}
        return found | {"client": time.process_time()}

    async def run(span_s: float) -> list[tuple[float, float]]:
        found, end_s = list[tuple[float, float]](), time.time() + span_s
        async with asyncio.timeout(span_s + WAIT_S):
            while (sent_s := time.time()) < end_s:
                found.append((sent_s, await send()))
        return found

    await run(WARMUP_S)
    before_s = used_s()
    trips = await run(seconds)
    cpu_us = {name: round((now_s - before_s[name]) / len(trips) * 1e6) for name, now_s in used_s().items()}
    return {
        "received": len(trips),
        "rtt_us": percentiles_us(arrived_s - sent_s for sent_s, arrived_s in trips),
        "stages_us": await _stages_us(pair, trips),
        "cpu_us": cpu_us,
        "ok": True,
    }


async def _stages_us(pair: Pair, trips: list[tuple[float, float]]) -> dict[str, float]:
    """Divide the newest trips at the timestamps of order and report in the log, and return the median of each stage."""
    admitted_s = {schema_id_of(one): deque[float](maxlen=len(trips)) for one in (NewOrder, ExecutionReport)}
    async with Client.from_directory(pair.directory) as client:
        async for frame in client.subscribe(live=False):
            if frame.schema_id in admitted_s:
                admitted_s[frame.schema_id].append(frame.timestamp_ns / 1e9)
    sent_s, arrived_s = zip(*trips, strict=True)
    stages = itertools.pairwise([sent_s, *admitted_s.values(), arrived_s])
    return {
        name: round(statistics.median(map(operator.sub, ends_s, begins_s, strict=False)) * 1e6, 1)
        for name, (begins_s, ends_s) in zip(("to_leader", "services", "to_client"), stages, strict=True)
    }


def main() -> int:
    """Run the measurement given on the command line."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("what", choices=("takeover", "handover", "failover", "fanout", "trip", "order"))
    parser.add_argument(
        "--rate", type=float, default=1000.0, help="commands per second of all clients; not for `fanout`"
    )
    parser.add_argument(
        "--times", type=int, help="number of failures or of rounds (default: 10; 5 for `order`)"
    )
    parser.add_argument("--beside", action="store_true", help=f"let `order` also measure {PATHS['beside']}")
    parser.add_argument(
        "--seconds",
        type=float,
        help="duration of `fanout` (default: 240) or of each run of `trip` (3) and `order` (2)",
    )
    parser.add_argument("--connections", type=int, default=2000, help="number of connections of `fanout`")
    parser.add_argument(
        "--messages", type=float, default=20_000.0, help="messages per second to all connections of `fanout`"
    )
    wishes = parser.parse_args()
    wishes.seconds = wishes.seconds or {"fanout": 240.0, "order": 2.0}.get(wishes.what, 3.0)
    wishes.times = wishes.times or (5 if wishes.what == "order" else 10)
    if wishes.what == "order":
        with (
            exchange(CROWD[:0], messages_per_s=10**6) as pair,
            exchange(CROWD[:0], has_gateways=False) as plain,
        ):
            return 0 if asyncio.run(order(pair, plain, wishes)) else 1
    measure = {"fanout": fan_out, "trip": trip}.get(wishes.what, fail)
    is_crowded = wishes.what == "fanout"
    crowd = CROWD[: wishes.connections] if is_crowded else CROWD[:0]
    with (
        exchange(crowd, has_gateways=True, **{"kept": KEPT} if is_crowded else {}) as pair,
        # An event loop that uses epoll wakes up to a millisecond late.
        asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(selectors.SelectSelector())) as runner,
    ):
        found = runner.run(measure(pair, wishes))
    print(msgspec.json.format(msgspec.json.encode({"what": wishes.what} | found)).decode())
    return 0


if __name__ == "__main__":
    sys.exit(main())
