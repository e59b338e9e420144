"""Memory of each connector while its target is down, and the load goes on.

The targets of the sinks are PostgreSQL and a broker. That of the source is a cluster, so it has one of its own, and a
second broker. All three outages run at the same time.
"""

import asyncio
import contextlib
import json
import statistics
import time
from collections.abc import Callable, Iterator

from sequencer.client._facts import ReaderFacts
from sequencer.connectors.kafka._marks import Summary
from sequencer.local import Process, RunningCluster, rss_kib
from support.kafka.broker import Broker
from support.readers.postgres import PostgresServer

from bench.connector_load.rig import WAIT_S, feed, start_broker, start_cluster
from bench.connector_load.work import PARTITIONS, payment

RATE = 5000
GROWTH_MIB_MAX = 2.0
"""Memory is flat if it grows by at most this much from the third quarter of the outage to the last, or from the second
if the outage is long. The buffers of a connector take about ten seconds to fill."""
_STEP_S = 0.1


def outage(server: PostgresServer, broker: Broker, seconds: float) -> Iterator[tuple[str, bool]]:
    """Yield a line for each connector, with whether its memory was flat."""
    with contextlib.ExitStack() as stack:
        cluster, other = start_cluster(stack), start_cluster(stack, nodes=1)
        origin = start_broker(stack, is_frugal=True)
        broker.create_topic("out", PARTITIONS)
        origin.create_topic("in", PARTITIONS)
        processes = {
            "to PostgreSQL": _start(stack, cluster, "Rows", "rows", database=server.new_schema()),
            "to Kafka": _start(stack, cluster, "Records", "out", brokers=broker.address),
            "from Kafka": _start(stack, other, "Commands", "in", brokers=origin.address, topics=["in"]),
        }
        client = stack.enter_context(cluster.connection.client())
        session, producer = stack.enter_context(client.open_session("load")), origin.producer()
        memory_mib: dict[str, list[float]] = {name: [] for name in processes}
        sent = newest = 0

        def sample() -> None:
            for name, process in processes.items():
                process.check()
                memory_mib[name].append(rss_kib(process.pid) / 1024)

        def load(duration_s: float) -> None:
            nonlocal sent, newest
            began = time.monotonic()
            for step in range(1, round(duration_s / _STEP_S) + 1):
                numbers = range(sent, sent := sent + round(RATE * _STEP_S))
                newest = session.publish_many(map(payment, numbers))[-1] or newest
                feed(producer, "in", numbers)
                sample()
                time.sleep(max(began + step * _STEP_S - time.monotonic(), 0))

        def has_caught_up() -> bool:
            sample()
            summary = Summary.decode(_facts(other, "in").data)
            read = sum(sum(topic.next) for topic in summary.offsets.values()) if summary else 0
            return read == sent and all(_facts(cluster, name).cursor > newest for name in ("rows", "out"))

        load(1)
        _wait(has_caught_up, WAIT_S)
        first, before = len(memory_mib["to Kafka"]), sent
        server.crash()
        broker.stop()
        other.nodes[1].kill()
        load(seconds)
        last = len(memory_mib["to Kafka"])
        other.nodes[1].restart()
        server.start()
        broker.start()
        _wait(has_caught_up, WAIT_S + seconds)

    yield f"{seconds:g} s at {RATE:,} messages/s; all {sent - before:,} arrived afterwards", True
    for name, found in memory_mib.items():
        size = (last - first) // 4
        quarters = [statistics.fmean(found[first + size * part :][:size]) for part in range(4)]
        is_flat = quarters[3] - quarters[1 if seconds >= 60 else 2] <= GROWTH_MIB_MAX
        text = ", ".join(f"{one:.1f}" for one in quarters)
        yield (
            f"{name:14} {found[first - 1]:.1f} MiB before; {text} in the quarters of the outage; at most "
            f"{max(found[last:]):.1f} while catching up  [{'met' if is_flat else 'MISSED'}: flat]",
            is_flat,
        )


def _start(
    stack: contextlib.ExitStack, cluster: RunningCluster, cls: str, name: str, **config: object
) -> Process:
    words = ["reader", "run", f"bench.connector_load.work:{cls}", f"--name={name}", "--stop-with-stdin"]
    words += [f"--config-json={json.dumps(config)}", f"--dir={cluster.directory}"]
    process = Process(name, ["sequencer.cli", *words], cluster.directory / f"{name}.log")
    stack.callback(process.kill)
    return process


def _facts(cluster: RunningCluster, name: str) -> ReaderFacts:
    async def look() -> ReaderFacts:
        async with asyncio.timeout(WAIT_S), cluster.connection.async_client() as client:
            return await client._facts().reader(name)

    return asyncio.run(look())


def _wait(look: Callable[[], bool], limit_s: float) -> None:
    deadline = time.monotonic() + limit_s
    while not look():
        assert time.monotonic() < deadline, f"the connectors have not caught up within {limit_s:g} s"
        time.sleep(0.25)
