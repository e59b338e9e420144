"""Runs a real Kafka broker for tests, from jars that Maven fetches into `.cache/kafka` at first use.

A start takes several seconds of CPU time, so the tests of a file share one broker, and each has topics of its own.
"""

import base64
import functools
import json
import os
import secrets
import shutil
import signal
import socket
import subprocess
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclOperation,
    AclPermissionType,
    AdminClient,
    NewTopic,
    ResourcePatternType,
    ResourceType,
)
from sequencer.local.setup import free_ports
from support.processes import maven
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.needs import need

from e2e.cluster.cache import REPOSITORY, key_of

USER, PASSWORD = "tester", "password-of-the-tester"
"""The account for `Broker.sasl_address`. It has no permissions until a test grants them."""
_CACHE = REPOSITORY / ".cache" / "kafka"
_POM = Path(__file__).with_name("pom.xml")
_START_S = 300
_QUIET = {"log_level": 0, "reconnect.backoff.max.ms": 200, "enable.metrics.push": False}
_UNVERIFIED = ("-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote")
"""A start loads thousands of classes. The JVM warns of this option on standard output."""
_PROPERTIES = f"""
process.roles=broker,controller
node.id=0
controller.quorum.voters=0@127.0.0.1:{{2}}
listeners=OPEN://127.0.0.1:{{0}},LOGIN://127.0.0.1:{{1}},CONTROLLER://127.0.0.1:{{2}}
advertised.listeners=OPEN://127.0.0.1:{{0}},LOGIN://127.0.0.1:{{3}}
listener.security.protocol.map=OPEN:PLAINTEXT,LOGIN:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT
inter.broker.listener.name=OPEN
controller.listener.names=CONTROLLER
sasl.enabled.mechanisms=PLAIN,OAUTHBEARER
listener.name.login.oauthbearer.sasl.jaas.config=\\
    org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="broker";
listener.name.login.oauthbearer.connections.max.reauth.ms=3600000
listener.name.login.plain.sasl.jaas.config=\\
    org.apache.kafka.common.security.plain.PlainLoginModule required user_{USER}="{PASSWORD}";
authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer
super.users=User:ANONYMOUS
log.dirs={{data}}
num.network.threads=1
num.io.threads=2
offsets.topic.replication.factor=1
offsets.topic.num.partitions=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
transaction.state.log.num.partitions=1
group.initial.rebalance.delay.ms=0
log.cleaner.backoff.ms=500
log.cleaner.dedupe.buffer.size=4194304
log.index.size.max.bytes=262144
broker.heartbeat.interval.ms=500
broker.session.timeout.ms=3000
controller.quorum.election.timeout.ms=100
"""


class Broker:
    """A Kafka cluster of one broker, which can be killed and started again with its data.

    Args:
        is_frugal: Start fast and take little CPU time. A benchmark wants False, for the optimizing compiler.

    Attributes:
        address: The value for `bootstrap.servers`; connections there may do everything.
        sasl_address: The same for logins with SASL/PLAIN, or with a `token`.
    """

    def __init__(self, directory: Path, *, is_frugal: bool = True) -> None:
        ports = free_ports(3)
        self.address = f"127.0.0.1:{ports[0]}"
        self._directory, self._is_frugal = directory, is_frugal
        self._process: subprocess.Popen[bytes] | None = None
        shutil.copytree(_fetched() / "data", directory / "data")
        self._ports, self.sasl_port = ports, ports[1]
        self.advertise(self.sasl_port)

    def advertise(self, port: int) -> None:
        """From the next start on, send the clients that log in to this port, at which a proxy may listen."""
        self.sasl_address = f"127.0.0.1:{port}"
        _write_properties(self._directory, [*self._ports, port])

    @property
    def pid(self) -> int:
        """Process id of the running broker."""
        assert self._process is not None
        return self._process.pid

    def start(self, *, wait: bool = True) -> None:
        """Start the broker, and wait until it answers."""
        command = _java(_fetched(), "kafka.Kafka", self._directory / "properties", is_frugal=self._is_frugal)
        with (self._directory / "broker.log").open("ab") as log:
            self._process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        if wait:
            self.wait()

    def wait(self) -> None:
        """Wait until the broker answers."""
        deadline = time.monotonic() + _START_S
        while True:
            is_alive = self._process is not None and self._process.poll() is None
            assert is_alive and time.monotonic() < deadline, (self._directory / "broker.log").read_text()
            with socket.socket() as probe:
                if probe.connect_ex(("127.0.0.1", self._ports[0])) == 0:
                    break
            time.sleep(0.1)
        self.admin.list_topics(timeout=_START_S)

    def stop(self) -> None:
        """Kill the broker, also a paused one."""
        self.__dict__.pop("admin", None)
        if self._process is not None:
            self._process.kill()
            self._process.wait(WAIT_S)
            self._process = None

    @contextmanager
    def losing(self, *topics: str) -> Iterator[None]:
        """Lose the records that the block adds to partition 0, and begin a new leader epoch, as an unclean election."""
        segments = [self._directory / "data" / f"{topic}-0" / f"{0:020}.log" for topic in topics]
        sizes = {segment: segment.stat().st_size for segment in segments}
        yield
        self.stop()
        for segment, size in sizes.items():
            os.truncate(segment, size)
        self.start()
        wait_for(lambda: all(map(self.partitions, topics)) or None, "the leaders of the partitions")

    def pause(self) -> None:
        """Let the broker accept connections without answering."""
        assert self._process is not None
        self._process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        """End a pause."""
        assert self._process is not None
        self._process.send_signal(signal.SIGCONT)

    @functools.cached_property
    def admin(self) -> AdminClient:
        """A client for administration."""
        return AdminClient({"bootstrap.servers": self.address, **_QUIET})

    def producer(self, **settings: object) -> Producer:
        """Return an idempotent producer. `_` in the name of a setting stands for `.`."""
        given = {name.replace("_", "."): value for name, value in settings.items()}
        return Producer({"bootstrap.servers": self.address, "enable.idempotence": True, **_QUIET, **given})

    def create_topic(self, name: str = "", partitions: int = 1, **settings: str) -> str:
        """Create a topic, and return its name; by default a new one. `_` in the name of a setting stands for `.`."""
        name = name or f"topic-{secrets.token_hex(4)}"
        config = {key.replace("_", "."): value for key, value in settings.items()}
        self.admin.create_topics([NewTopic(name, partitions, 1, config=config)])[name].result(WAIT_S)
        wait_for(lambda: self.partitions(name) == partitions or None, f"the topic {name}")
        return name

    def delete_topic(self, name: str) -> None:
        """Delete a topic."""
        self.admin.delete_topics([name])[name].result(WAIT_S)
        wait_for(lambda: not self.partitions(name) or None, f"the deletion of {name}")

    def partitions(self, topic: str) -> int:
        """Return the number of a topic's partitions that have a leader; 0 if it does not exist."""
        found = self.admin.list_topics(timeout=WAIT_S).topics.get(topic)
        return sum(one.leader >= 0 for one in found.partitions.values()) if found else 0

    def consumer(self, topic: str, **settings: object) -> Consumer:
        """Return a consumer of the committed records of a topic, from its beginning. Close it."""
        given = {name.replace("_", "."): value for name, value in settings.items()}
        fixed = {"bootstrap.servers": self.address, "group.id": "tests", "enable.auto.commit": False}
        consumer = Consumer({**fixed, **_QUIET, **given})
        consumer.assign([TopicPartition(topic, partition, -2) for partition in range(self.partitions(topic))])
        return consumer

    def grant(self, kind: str, name: str, *operations: str) -> None:
        """Permit operations such as `READ` to `USER`, on a resource of a kind such as `TOPIC`."""
        resource = ResourceType[kind], name, ResourcePatternType.LITERAL, f"User:{USER}", "*"
        bindings = [AclBinding(*resource, AclOperation[one], AclPermissionType.ALLOW) for one in operations]
        for future in self.admin.create_acls(bindings).values():
            future.result(WAIT_S)

    def send(self, topic: str, values: Iterable[bytes | None], **fields: object) -> None:
        """Append records, and wait for the broker. `fields` are further arguments of `Producer.produce`."""
        producer, errors = self.producer(), []
        for value in values:
            producer.produce(topic, value, on_delivery=lambda error, _: errors.append(error), **fields)
        assert not producer.flush(WAIT_S) and not any(errors), errors

    def records(self, topic: str) -> list[Message]:
        """Return the committed records of a topic in front of its first open transaction, partition by partition."""
        consumer = self.consumer(topic, enable_partition_eof=True, fetch_wait_max_ms=10)
        found, unread = [], {place.partition for place in consumer.assignment()}
        try:
            while unread:
                record = consumer.poll(WAIT_S)
                assert record is not None, f"the end of {topic}: not within {WAIT_S:.0f} s"
                if (error := record.error()) is None:
                    found.append(record)
                elif error.code() == KafkaError._PARTITION_EOF:
                    unread.discard(record.partition())
        finally:
            consumer.close()
        return sorted(found, key=lambda record: record.partition())


def login(password: str = PASSWORD) -> dict[str, object]:
    """Return the `client` settings of a connector for `Broker.sasl_address`."""
    sasl = {"mechanism": "PLAIN", "username": USER, "password": password}
    return {"security.protocol": "SASL_PLAINTEXT", "sasl": sasl}


def token(life_s: float) -> tuple[str, float]:
    """Return an unsigned token of `USER` and its expiry, as an `oauth_cb` does. The broker ends a session with it."""
    until_s = time.time() + life_s
    parts = (json.dumps(one).encode() for one in ({"alg": "none"}, {"sub": USER, "exp": until_s}))
    return "".join(base64.urlsafe_b64encode(one).decode().rstrip("=") + "." for one in parts), until_s


@contextmanager
def running_broker(directory: Path, *, is_frugal: bool = True) -> Iterator[Broker]:
    """Run a broker with its files in `directory`."""
    broker = Broker(directory, is_frugal=is_frugal)
    try:
        broker.start()
        yield broker
    finally:
        broker.stop()


@pytest.fixture(scope="module")
def broker(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Broker]:
    """Run one broker for all tests of a file."""
    with running_broker(tmp_path_factory.mktemp("kafka")) as running:
        yield running


def _write_properties(directory: Path, ports: list[int]) -> None:
    (directory / "properties").write_text(
        _PROPERTIES.format(*ports, data=directory / "data"), encoding="utf-8"
    )


def _java(jars: Path, main: str, *arguments: object, is_frugal: bool = True) -> list[str]:
    options = (*maven.FRUGAL, *_UNVERIFIED) if is_frugal else ("-XX:+UseSerialGC", "-Xmx1g")
    quiet = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"
    return [need("java", package=maven.JDK), *options, quiet, "-cp", f"{jars}/*", main, *map(str, arguments)]


@functools.cache
def _fetched() -> Path:
    """Return the folder with the jars, and with a formatted data directory, which saves each start a second JVM."""

    def fetch(folder: Path) -> None:
        with maven.fetching(_POM, folder) as repository:
            for jar in repository.rglob("*.jar"):
                shutil.copy(jar, folder)
        _write_properties(folder, [1, 2, 3, 2])
        cluster_id = "c2VxdWVuY2VyLXRlc3RzLQ"
        maven.run(
            _java(folder, "kafka.tools.StorageTool", "format", "-t", cluster_id, "-c", folder / "properties")
        )

    return maven.once(_CACHE, "jars", key_of(_POM), fetch)
