"""Filtered subscriptions with real nodes: a filter of schemas in both clients, and the bytes that callers receive.

Nodes, the replica and the sockets are real. `sequencer-protocol/tests/filters.rs` has the seeded test of the filters.
"""

import asyncio
import itertools

import pytest
from sequencer._problems import problem_of
from sequencer.client import Client as AsyncClient
from sequencer.client._batch import select_schemas
from sequencer.client.blocking import Client
from sequencer.errors import RejectedError, SubscriptionEndedError
from sequencer.local.echo_service import NAME
from sequencer.node.config import Durability
from sequencer.service.echo import ECHO_ANSWER, ECHO_MESSAGE, EchoAnswer, EchoMessage
from support.expected import expect_error
from support.processes.cluster import Cluster
from support.processes.services import ReplicaProcess

from bench.caller_bytes import measure


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with Cluster(tmp_path_factory.mktemp("filters"), durability=Durability.MEMORY) as cluster:
        machine = "sequencer.service.native:Echo"
        with ReplicaProcess(cluster, NAME, 1, machine=machine, schemas=(ECHO_MESSAGE,)) as replica:
            replica.wait_until_ready()
            yield cluster


def connect(cluster, kind=Client):
    return kind(list(cluster.addresses.values()), cluster=cluster.name)


def publish(client, name, count):
    """Publish messages for the service between others, and wait for the last answer."""
    with client.open_session(name) as session:
        for number in range(count - 1):
            session.publish_nowait(bytes(5000))
            session.publish_nowait(EchoMessage(b"%d" % number))
        session.call(NAME, EchoMessage(b"last"), EchoAnswer)


def test_a_filter_of_schemas_returns_the_same_frames_as_the_whole_log_has(cluster):
    async def read(schemas):
        async with connect(cluster, AsyncClient) as client:
            return [frame async for frame in client.subscribe(live=False, schemas=schemas)]

    with connect(cluster) as client:
        publish(client, "same", 200)
        batches = list(client.subscribe_batches(live=False))
        for schemas, ids in (
            ([EchoAnswer], {ECHO_ANSWER}),
            ([ECHO_ANSWER, EchoMessage], {ECHO_ANSWER, ECHO_MESSAGE}),
        ):
            expected = [frame for batch in batches for frame in batch.frames() if frame.schema_id in ids]
            assert len(expected) >= 200 * len(ids)
            assert (
                list(client.subscribe(live=False, schemas=schemas)) == asyncio.run(read(schemas)) == expected
            )
            # Batches of object stores are filtered by the client.
            parts = [part for batch in batches for part in select_schemas(batch, ids)]
            assert [frame for part in parts for frame in part.frames()] == expected
        assert list(client.subscribe(live=False, schemas=[999])) == []
        assert list(client.subscribe(None, live=False, schemas=[EchoAnswer])) == []


def test_a_follower_filters_and_its_subscriber_continues_after_a_restart(cluster):
    follower = next(node for node in cluster.running if node != cluster.leader())
    with connect(cluster) as client:
        publish(client, "before", 1)
        known = list(client.subscribe(live=False, schemas=[EchoAnswer]))
        with client.subscribe(known[-1].at, schemas=[EchoAnswer], at=cluster.addresses[follower]) as frames:
            found = [next(frames)]
            publish(client, "live", 50)
            found += itertools.islice(frames, 50)
            cluster.kill(follower)
            publish(client, "missed", 50)
            cluster.start(follower)
            found += itertools.islice(frames, 50)
        assert found == [
            frame for frame in client.subscribe(known[-1].at, live=False) if frame.schema_id == ECHO_ANSWER
        ]


def test_a_wrong_filter_or_position_is_refused(cluster):
    with connect(cluster) as client:
        for schemas in ([], range(1025), [70_000]):
            with expect_error(RejectedError, numbers=True):
                next(client.subscribe(schemas=schemas))
        with pytest.raises(SubscriptionEndedError) as ended:
            next(client.subscribe(8, schemas=[EchoAnswer]))
        assert (ended.value.reason, problem_of(ended.value).code) == ("no_such_position", "no_frame")


def test_each_of_100_callers_receives_at_most_twice_its_answers(cluster):
    ratios = asyncio.run(measure(cluster.addresses[cluster.leader()], cluster.name, callers=100, calls=30))
    assert 1 < min(ratios) <= max(ratios) <= 2
