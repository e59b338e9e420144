"""A cluster and a broker for the benchmark."""

import contextlib
import itertools
import tempfile
from collections.abc import Iterable
from pathlib import Path

import msgspec
from confluent_kafka import Producer
from sequencer._records._bodies import OwnerKind, schema_body
from sequencer.local import ClusterSettings, RunningCluster, run_cluster
from sequencer.types import FrameKind
from support.kafka.broker import Broker, running_broker

from bench.connector_load.work import SCHEMA, payment

WAIT_S = 120.0


def start_cluster(stack: contextlib.ExitStack, nodes: int = 3) -> RunningCluster:
    """Run nodes that sync, and let clients publish the message."""
    cluster = stack.enter_context(run_cluster(settings=ClusterSettings(nodes=nodes)))
    cluster.wait_for_leader(WAIT_S)
    body = schema_body(schema_id=SCHEMA, version=1, owner_kind=OwnerKind.CLASS, owner=0)
    cluster.admin.log.send(FrameKind.SCHEMA_REGISTRATION, body)
    return cluster


def start_broker(stack: contextlib.ExitStack, *, is_frugal: bool) -> Broker:
    """Run a broker."""
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-kafka-")))
    return stack.enter_context(running_broker(directory, is_frugal=is_frugal))


def feed(producer: Producer, topic: str, numbers: Iterable[int]) -> None:
    """Write a record for each number, and wait for the broker."""
    remaining = iter(numbers)
    while part := list(itertools.islice(remaining, 50_000)):
        for paid in map(payment, part):
            producer.produce(topic, msgspec.json.encode(paid), paid.account)
        assert not producer.flush(WAIT_S)
