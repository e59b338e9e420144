"""Messages per second of each connector, interleaved with loops that use its library directly.

Each run works off a backlog. Its clock starts when the first batch is committed, which leaves out connecting.
"""

import asyncio
import contextlib
import itertools
import statistics
import time
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any, NamedTuple

import asyncpg
import msgspec
from confluent_kafka import Consumer, Producer, TopicPartition
from sequencer.connectors.kafka import SinkSettings, SourceSettings
from sequencer.connectors.kafka._connection import CONSUMER_DEFAULTS
from sequencer.connectors.sql import ProjectionConfig
from sequencer.local import RunningCluster
from sequencer.reader import Reader
from sequencer.reading import ReaderHost, ReaderSettings, run_reader
from support.kafka.broker import Broker
from support.readers.postgres import PostgresServer, fetch

from bench.connector_load.rig import WAIT_S, feed
from bench.connector_load.work import (
    BATCH,
    INSERT,
    PARTITIONS,
    Commands,
    Payment,
    Records,
    Rows,
    decode_json,
    payment,
)

TARGET = 0.7
_names = (f"run-{number}" for number in itertools.count())


class Meter:
    """Times a run from its first batch to the one that completes `count` messages."""

    def __init__(self, count: int) -> None:
        self.count, self.done = count, asyncio.Event()
        self._stamps: list[tuple[int, float, float]] = []

    def note(self, total: int) -> None:
        """Note the number of messages that are committed so far."""
        if total and not self.done.is_set():
            self._stamps[1:] = [(total, time.perf_counter(), time.process_time())]
            if total >= self.count:
                self.done.set()

    def result(self) -> tuple[float, float]:
        """Return messages per second, and the CPU time of this process for each, in microseconds."""
        messages, wall_s, cpu_s = (last - first for first, last in zip(*self._stamps, strict=True))
        return messages / wall_s, cpu_s / messages * 1e6


Side = Callable[[Meter], Awaitable[None]]


class Comparison(NamedTuple):
    """The sides of a row by name, of which the first two are the connector and the bare loop."""

    count: int  # type: ignore[assignment]  # hides a method of tuples
    sides: dict[str, Side]


def compare(comparison: Comparison, rounds: int) -> Iterator[tuple[str, bool]]:
    """Run all sides in turn, after a round that warms them up. Yield lines, each with whether it meets its target."""
    results: dict[str, list[tuple[float, float]]] = {name: [] for name in comparison.sides}

    async def run(side: Side) -> tuple[float, float]:
        meter = Meter(comparison.count)
        async with asyncio.timeout(WAIT_S):
            await side(meter)
        return meter.result()

    for number in range(rounds + 1):
        for name in list(results)[:: 1 if number % 2 else -1]:
            result = asyncio.run(run(comparison.sides[name]))
            results[name] += [result] if number else []
    for index, (name, found) in enumerate(results.items()):
        rates, cpu_us = zip(*found, strict=True)
        line = (
            f"{name:14} {_spread(rates, ',.0f')} messages/s, {statistics.median(cpu_us):.1f} us of CPU each"
        )
        ratios = [own[0] / rate for own, rate in zip(results["connector"], rates, strict=True)]
        is_met = index != 1 or statistics.median(ratios) >= TARGET
        line += f"; the connector has {_spread(ratios, '.2f')} of that" if index else ""
        yield line + (f"  [{'met' if is_met else 'MISSED'}: {TARGET}]" if index == 1 else ""), is_met


def _spread(values: Any, form: str) -> str:  # noqa: ANN401  # any sequence of numbers
    return f"{statistics.median(values):{form}} ({min(values):{form}} to {max(values):{form}})"


async def _connector(cluster: RunningCluster, reader: Reader, name: str, meter: Meter) -> None:
    class Counts(Counter[str]):
        def __setitem__(self, key: str, value: int) -> None:
            super().__setitem__(key, value)
            assert key != "failures", f"{name} has failed"
            if key == "messages":
                meter.note(value)

    def on_start(host: ReaderHost) -> None:
        host.counts = Counts()

    found = cluster.connection
    settings = ReaderSettings(
        cluster=found.cluster, addresses=tuple(found.addresses), name=name, instance="a"
    )
    await run_reader(settings, reader, meter.done, on_start=on_start)


Batches = Callable[[Meter], AsyncIterator[list[tuple[int, Payment]]]]


def _sources(cluster: RunningCluster, count: int) -> dict[str, Batches]:
    """Return the two ways in which a loop gets its messages, with their positions."""
    prepared = [(number, payment(number)) for number in range(count)]

    async def from_log(meter: Meter) -> AsyncIterator[list[tuple[int, Payment]]]:
        batch, total = [], 0
        async with (
            cluster.connection.async_client() as client,
            contextlib.aclosing(client.subscribe_messages(Payment)) as messages,
        ):
            async for received in messages:
                batch.append((int(received.position), received.value))
                if len(batch) == BATCH:
                    yield batch
                    batch, total = [], total + BATCH
                    meter.note(total)
                    if meter.done.is_set():
                        return

    async def from_list(meter: Meter) -> AsyncIterator[list[tuple[int, Payment]]]:
        for at in range(0, count, BATCH):
            yield prepared[at : at + BATCH]
            meter.note(at + BATCH)

    return {"bare loop": from_log, "library alone": from_list}


def to_postgres(
    cluster: RunningCluster, server: PostgresServer, count: int, *, is_distant: bool = False
) -> Comparison:
    """Compare a projection with `executemany` of a prepared statement. The log must have `count` messages."""

    async def connector(meter: Meter) -> None:
        url = await asyncio.to_thread(server.new_schema)
        await _connector(cluster, Rows(ProjectionConfig(database=url)), next(_names), meter)
        assert await fetch(url, "SELECT count(*) FROM payments WHERE number < $1", count) == [(count,)]

    def loop(batches: Batches, *, begins: bool = True) -> Side:
        async def run(meter: Meter) -> None:
            connection = await asyncpg.connect(await asyncio.to_thread(server.new_schema))
            columns = "number bigint PRIMARY KEY, account text, cents bigint, reference text"
            await connection.execute(f"CREATE TABLE payments ({columns})")
            async for batch in batches(meter):
                rows = [(paid.number, paid.account, paid.cents, paid.reference) for _, paid in batch]
                async with connection.transaction() if begins else contextlib.nullcontext():
                    await connection.executemany(INSERT, rows)
            await connection.close()

        return run

    sources = _sources(cluster, count)
    loops = {name: loop(batches) for name, batches in sources.items()}
    if is_distant:
        loops = {"bare loop": loops["bare loop"], "one round trip": loop(sources["bare loop"], begins=False)}
    return Comparison(count, {"connector": connector, **loops})


def to_kafka(cluster: RunningCluster, broker: Broker, count: int) -> Comparison:
    """Compare a sink with a transactional producer. The log must have `count` messages."""

    async def connector(meter: Meter) -> None:
        topic = broker.create_topic(next(_names), PARTITIONS)
        await _connector(cluster, Records(SinkSettings(brokers=broker.address)), topic, meter)

    def loop(batches: Batches) -> Side:
        async def run(meter: Meter) -> None:
            topic, encode = broker.create_topic(next(_names), PARTITIONS), msgspec.json.Encoder().encode
            settings = {"transactional.id": topic, "partitioner": "murmur2_random", "log_level": 0}
            producer = Producer({"bootstrap.servers": broker.address, **settings})
            producer.init_transactions(WAIT_S)
            producer.list_topics(topic)
            async for batch in batches(meter):
                producer.begin_transaction()
                for position, paid in batch:
                    text = str(position)
                    headers: Any = [("sequencer-key", text), ("sequencer-position", text)]
                    producer.produce(topic, encode(paid), paid.account, headers=headers)
                producer.commit_transaction()

        return run

    loops = {name: loop(batches) for name, batches in _sources(cluster, count).items()}
    return Comparison(count, {"connector": connector, **loops})


def from_kafka(cluster: RunningCluster, broker: Broker, count: int) -> Comparison:
    """Compare a source with a consumer that publishes each batch."""

    def backlog() -> str:
        """Fill a topic for one run, because a source stops at the topic of another."""
        topic = broker.create_topic(next(_names), PARTITIONS)
        feed(broker.producer(), topic, range(count))
        return topic

    async def connector(meter: Meter) -> None:
        source = Commands(SourceSettings(brokers=broker.address, topics=(backlog(),)))
        await _connector(cluster, source, next(_names), meter)

    async def loop(meter: Meter) -> None:
        settings = {"bootstrap.servers": broker.address, "group.id": "bench", "enable.auto.commit": False}
        topic, total = backlog(), 0
        with contextlib.closing(Consumer({**CONSUMER_DEFAULTS, **settings})) as consumer:
            consumer.assign([TopicPartition(topic, partition, 0) for partition in range(PARTITIONS)])
            async with (
                cluster.connection.async_client() as client,
                await client.open_session("loop") as session,
            ):
                while not meter.done.is_set():
                    records = consumer.consume(BATCH, 0.01)
                    commands = [decode_json(one.value() or b"") for one in records if one.error() is None]
                    total += len(await session.publish_many(commands))
                    meter.note(total)

    return Comparison(count, {"connector": connector, "bare loop": loop})
