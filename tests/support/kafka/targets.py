"""Both directions of Kafka as targets of the fault test. The connectors log in, through a proxy."""

import contextlib
import itertools
import signal
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path

import msgspec
from confluent_kafka import Consumer
from sequencer.local import Process, RunningCluster
from support.kafka.broker import PASSWORD, Broker, login
from support.kafka.connectors import Received
from support.readers.faults import Target, register
from support.readers.proxy import Fate, Proxy

_FETCH, _END_TRANSACTION = 1, 26
"""Keys of requests in Kafka's protocol."""
_PARTITIONS = 3
_RECEIVED = 3702


class _KafkaTarget(Target):
    secret = PASSWORD
    _request: int
    """The kind of request that faults strike."""

    def __init__(self, broker: Broker, proxy: Proxy, **config: object) -> None:
        self._broker, self._proxy = broker, proxy
        self.config = {"brokers": broker.sasl_address, "client": login(), "timeout_s": 4, **config}
        self._seen: list[int] = []

    def lose_reply(self) -> None:
        """End the connection in place of the broker's reply."""
        self._strike(lambda: Fate.REPLY_LOST)

    def hang(self) -> None:
        """Swallow a request, and all later ones of its connection."""
        self._strike(lambda: Fate.HANGS)

    def newest(self) -> int:
        """Return the number up to which all have arrived, because partitions keep no order among each other."""
        seen = set(self._read_on())
        return next(number for number in itertools.count(1) if number not in seen) - 1

    def _read_on(self) -> list[int]:
        raise NotImplementedError

    def _strike(self, fault: Callable[[], Fate]) -> None:
        head, client = self._request.to_bytes(2, "big"), f"sequencer.{self.name}".encode()
        self._proxy.arm(lambda request: fault() if request[4:6] == head and client in request else None)
        self._proxy.wait()


class SinkTarget(_KafkaTarget):
    """A topic that a sink writes to."""

    name = "kafka-out"
    reader = "support.kafka.connectors:NumberFeed"
    _request = _END_TRANSACTION
    _is_killed = False

    def __init__(self, broker: Broker, proxy: Proxy, consumer: Consumer) -> None:
        super().__init__(broker, proxy, topic="out")
        self._consumer, self._pauses = consumer, itertools.cycle((Fate.HANGS, Fate.PASSES))

    def take_down(self) -> None:
        """Kill the broker, also for the source. Every other time pause it, which is cheaper than a start."""
        self._is_killed = not self._is_killed
        (self._broker.stop if self._is_killed else self._broker.pause)()

    def bring_up(self) -> None:
        """Let it recover."""
        (self._broker.start if self._is_killed else self._broker.resume)()

    def pause_in_transaction(self, process: Process) -> None:
        """Pause the process with all its records written. Its commit arrives, or else the transaction stays open."""
        fate = next(self._pauses)
        self._strike(lambda: process.send_signal(signal.SIGSTOP) or fate)

    def effects(self) -> list[int]:
        """Return the numbers in the topic, after a check that each partition has the order of the log."""
        records = self._broker.records("out")
        for _, part in itertools.groupby(records, lambda record: record.partition()):
            numbers = [int(record.value()) for record in part]
            assert numbers == sorted(numbers)
        return [int(record.value()) for record in records]

    def _read_on(self) -> list[int]:
        self._seen += [
            int(record.value()) for record in self._consumer.consume(10_000, 0) if not record.error()
        ]
        return self._seen


class SourceTarget(_KafkaTarget):
    """A topic that a source reads. Its effects are commands in the log."""

    name = "kafka-in"
    reader = "support.kafka.connectors:Receiver"
    is_source = True
    _request = _FETCH

    def __init__(self, broker: Broker, proxy: Proxy) -> None:
        super().__init__(broker, proxy, topics=["in"])
        self._producer = broker.producer(message_timeout_ms=0)
        self._position = 0

    def attach(self, cluster: RunningCluster) -> None:
        """Permit the commands."""
        self._cluster = cluster
        register(cluster, _RECEIVED)

    def feed(self, numbers: Sequence[int]) -> None:
        """Write a record for each number, and some that have no command. The producer outlasts an outage."""
        for number in numbers:
            for value in (str(number), *[None] * (number % 7 == 0)):
                self._producer.produce("in", value, partition=number % _PARTITIONS)
        self._producer.poll(0)

    def effects(self) -> list[int]:
        """Return the numbers in the log, after a check that those of each partition have its order."""
        found = self._read_on()
        for partition in range(_PARTITIONS):
            numbers = [number for number in found if number % _PARTITIONS == partition]
            assert numbers == sorted(numbers)
        return found

    def _read_on(self) -> list[int]:
        with self._cluster.connection.client() as client:
            for frame in client.subscribe(self._position, live=False):
                self._position = frame.end
                if frame.schema_id == _RECEIVED:
                    self._seen.append(msgspec.msgpack.decode(frame.payload, type=Received).number)
        return self._seen


@contextlib.contextmanager
def kafka_targets(directory: Path) -> Iterator[list[Target]]:
    """Run a broker and its proxy."""
    broker = Broker(directory)
    with Proxy(broker.sasl_port) as proxy, contextlib.ExitStack() as stack:
        broker.advertise(proxy.port)
        stack.callback(broker.stop)
        broker.start()
        for topic in ("in", "out"):
            broker.create_topic(topic, _PARTITIONS)
        broker.grant("TOPIC", "*", "ALL")
        broker.grant("TRANSACTIONAL_ID", "*", "ALL")
        consumer = stack.enter_context(contextlib.closing(broker.consumer("out")))
        yield [SinkTarget(broker, proxy, consumer), SourceTarget(broker, proxy)]
