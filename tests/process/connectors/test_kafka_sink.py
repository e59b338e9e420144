"""The Kafka sink on a real broker.

The first tests call a sink as its host does. The others run it in its host against a real node, and follow the advice
of each problem with the real command. test_faults.py has the kills, pauses and outages.
"""

import asyncio
import re

import msgspec
import pytest
from confluent_kafka.admin import (
    AlterConfigOpType,
    ConfigEntry,
    ConfigResource,
    ResourceType,
)
from sequencer.connectors.kafka import KafkaSink, Record, SinkSettings
from sequencer.local import free_ports
from sequencer.reader import Checkpoint, CheckpointMoved, EffectRefused, Retry, StopReading
from support.kafka.broker import broker, login
from support.kafka.connectors import Forwarder, Sent
from support.kafka.fixtures import name, numbers_in, scene, values, wait_for_all
from support.processes.dev_cluster import WAIT_S, wait_for

__all__ = ["broker", "name", "scene"]


@pytest.fixture
def connect(broker, name):
    """Return a function that makes a sink with blocking methods."""
    made = []

    class Blocking:
        def __init__(self, name=name, **settings):
            self.sink = KafkaSink(
                SinkSettings(**{"brokers": broker.address, "timeout_s": WAIT_S, **settings})
            )
            self.sink.name = name
            made.append(self.sink)

        def read(self):
            return asyncio.run(self.sink.read_checkpoint())

        def commit(self, records, expected, new):
            asyncio.run(self.sink.commit(records, expected, new))

    yield Blocking
    for sink in made:
        asyncio.run(sink.close())


def at(position):
    return Checkpoint(cluster="c", position=position, token=1)


def records(topic, *values, key=None):
    return [Record(topic, value, key, []) for value in values]


class TestTransactions:
    def test_a_successor_fences_its_predecessor_and_finds_its_checkpoint(self, broker, connect):
        topic, old, new = broker.create_topic(), connect(), connect()
        assert old.read() is None
        old.commit(records(topic, b"1", b"2"), None, at(8))
        assert new.read() == at(8)
        with pytest.raises(Retry, match=r"(?i)fenced"):
            old.commit(records(topic, b"late"), at(8), at(16))
        with pytest.raises(CheckpointMoved):
            new.commit(records(topic, b"unexpected"), None, at(16))
        new.commit(records(topic, b"3"), at(8), at(16))
        assert connect().read() == at(16)
        wait_for_all(lambda: values(broker, topic), [b"1", b"2", b"3"])

    def test_the_open_transaction_of_a_dead_predecessor_does_not_count(self, broker, connect, name):
        topic, sink = broker.create_topic(), connect()
        sink.read()
        sink.commit([], None, at(8))
        dead = broker.producer(transactional_id=f"sequencer.{name}")
        dead.init_transactions(WAIT_S)
        dead.begin_transaction()
        dead.produce(topic, b"never")
        stored = msgspec.json.encode({"checkpoint": at(16), "topics": {}})
        dead.produce(f"sequencer.{name}.checkpoint", stored, f"sequencer.{name}")
        assert not dead.flush(WAIT_S)
        assert sink.read() == at(8)
        sink.commit(records(topic, b"1"), at(8), at(16))
        wait_for_all(lambda: values(broker, topic), [b"1"])

    def test_a_checkpoint_behind_the_open_transaction_of_another_sink_is_awaited(self, broker, connect):
        shared = broker.create_topic(cleanup_policy="compact")
        sink = connect(checkpoint_topic=shared)
        sink.read()
        sink.commit([], None, at(8))
        other = broker.producer(transactional_id=f"other-{shared}")
        other.init_transactions(WAIT_S)
        other.begin_transaction()
        other.produce(shared, b"", "other")
        assert not other.flush(WAIT_S)
        sink.commit([], at(8), at(16))
        # More records than the sink reads at first.
        broker.send(shared, [b""] * 1000, key="third")
        with pytest.raises(Retry):
            connect(checkpoint_topic=shared, timeout_s=1.5).read()
        other.commit_transaction(WAIT_S)
        assert sink.read() == at(16)

    @pytest.mark.parametrize("policy", ["delete", "compact,delete"])
    def test_a_topic_that_would_expire_the_checkpoint_is_refused(self, broker, connect, policy):
        topic = broker.create_topic(cleanup_policy=policy)
        sink = connect(checkpoint_topic=topic)
        with pytest.raises(StopReading, match=r"Set cleanup\.policy=compact for that topic"):
            sink.read()
        entry = ConfigEntry("cleanup.policy", "compact", incremental_operation=AlterConfigOpType.SET)
        change = ConfigResource(ResourceType.TOPIC, topic, incremental_configs=[entry])
        broker.admin.incremental_alter_configs([change])[change].result(WAIT_S)
        assert once_accepted(sink.read) is None

    def test_keys_get_the_partitions_of_the_java_producer(self, broker, connect):
        # Computed with `Utils.toPositive(Utils.murmur2(key)) % 7` of kafka-clients 4.4.0.
        java = {
            "": 2,
            "a": 5,
            "ab": 0,
            "abc": 4,
            "acct-1": 2,
            "acct-2": 1,
            "a-rather-long-key-of-an-account": 6,
        }
        topic, sink = broker.create_topic(partitions=7), connect()
        sink.read()
        sink.commit([Record(topic, key.encode(), key.encode(), []) for key in java], None, at(8))
        wait_for(lambda: len(broker.records(topic)) == len(java) or None, "all records")
        assert {record.value().decode(): record.partition() for record in broker.records(topic)} == java

    def test_a_refused_record_leaves_nothing_of_its_transaction(self, broker, connect):
        topic, sink = broker.create_topic(max_message_bytes="5000"), connect()
        compacted = broker.create_topic(cleanup_policy="compact")
        refused = {
            "MSG_SIZE_TOO_LARGE": records(topic, bytes(6000)),
            "too large": records(topic, bytes(2_000_000)),
            "INVALID_RECORD": records(compacted, b"without a key"),
            "cannot write to topic 'no name'": records("no name", b""),
        }
        for words, wrong in refused.items():
            assert sink.read() is None
            with pytest.raises(EffectRefused, match=words):
                sink.commit(records(topic, b"lost") + wrong, None, at(8))
        assert sink.read() is None
        sink.commit(records(topic, b"1"), None, at(8))
        wait_for_all(lambda: values(broker, topic), [b"1"])

    def test_a_missing_topic_is_created_only_on_request(self, broker, connect, name):
        sink = connect()
        sink.read()
        with pytest.raises(StopReading, match=f"no topic {name}. Create it, or set `create_topics = true`"):
            sink.commit(records(name, b"1"), None, at(8))
        assert not broker.partitions(name)
        sink = connect(create_topics=True)
        sink.read()
        sink.commit(records(name, b"1"), None, at(8))
        wait_for_all(lambda: values(broker, name), [b"1"])

    def test_the_permissions_in_the_advice_suffice(self, broker, connect, name):
        topic, sink = broker.create_topic(), connect(brokers=broker.sasl_address, client=login())
        with pytest.raises(
            StopReading, match=r"Write on the transactional id .* Create, Read, Write and Describe"
        ):
            sink.read()
        own = f"sequencer.{name}.checkpoint"
        broker.grant("TOPIC", own, "CREATE", "READ", "WRITE", "DESCRIBE_CONFIGS")
        broker.grant("TRANSACTIONAL_ID", f"sequencer.{name}", "WRITE")
        assert once_accepted(sink.read) is None
        with pytest.raises(StopReading, match=f"denies access to topic {topic}"):
            sink.commit(records(topic, b"1"), None, at(8))
        broker.grant("TOPIC", topic, "WRITE")
        once_accepted(lambda: sink.commit(records(topic, b"1"), sink.read(), at(8)))
        wait_for_all(lambda: values(broker, topic), [b"1"])

    def test_a_wrong_login_or_setting_is_named_without_the_secret(self, broker, connect, capfd):
        sink = connect(brokers=broker.sasl_address, client=login("guessed-wrong"), timeout_s=0.5)

        def explanation():
            with pytest.raises(Retry) as caught:
                sink.read()
            return str(caught.value) if "SASL authentication error" in str(caught.value) else None

        assert "guessed-wrong" not in wait_for(explanation, "the reason") + repr(sink.sink.config)
        with pytest.raises(StopReading, match=r'Invalid value "\*\*\*".*security\.protocol') as caught:
            connect(client=login("guessed-wrong") | {"security.protocol": "guessed-wrong"}).read()
        assert caught.value.__context__ is None
        assert "guessed-wrong" not in "".join(capfd.readouterr())

    def test_a_call_to_a_dead_broker_blocks_neither_the_loop_nor_closing(self, connect):
        sink = connect(brokers=f"127.0.0.1:{free_ports(1)[0]}", timeout_s=10 * WAIT_S).sink

        async def interrupt():
            reading = asyncio.create_task(sink.read_checkpoint())
            await asyncio.wait([reading], timeout=0.1)
            async with asyncio.timeout(WAIT_S):
                await sink.close()
                with pytest.raises(Retry):
                    await reading

        asyncio.run(interrupt())


def once_accepted(attempt):
    """Repeat a call until it does not stop, because a broker learns of a change a moment after its controller."""

    def look():
        try:
            return (attempt(),)
        except StopReading:
            return None

    return wait_for(look, "the effect of the change")[0]


class TestSinkInItsHost:
    def test_a_refused_record_stops_the_sink_at_its_message(self, broker, scene, name):
        topic = broker.create_topic(max_message_bytes="5000")

        class Impatient(Forwarder):
            attempts = 1

        with scene.reader(Impatient, name, brokers=broker.address, topic=topic):
            positions = scene.publish([Sent(0), Sent(1, padding=6000), Sent(2)])
            problem = scene.problem(name, "Kafka refuses a record")
            assert scene.facts(name).problem_at == positions[1]
            wait_for_all(lambda: numbers_in(broker, topic), [0])
            scene.follow(problem, "skip")
            wait_for_all(lambda: numbers_in(broker, topic), [0, 2])
        position = str(positions[2]).encode()
        assert broker.records(topic)[1].headers() == [
            ("sequencer-key", position),
            ("sequencer-position", position),
        ]

    def test_a_recreated_topic_stops_the_sink_until_a_rebuild(self, broker, scene, name):
        topic = broker.create_topic()
        with scene.reader(Forwarder, name, brokers=broker.address, topic=topic):
            scene.publish([Sent(0)])
            wait_for_all(lambda: numbers_in(broker, topic), [0])
        broker.delete_topic(topic)
        broker.create_topic(topic)
        with scene.reader(Forwarder, name, brokers=broker.address, topic=topic):
            scene.publish([Sent(1)])
            problem = scene.problem(name, "was deleted and created again")
            assert not broker.records(topic)
            scene.follow(problem, "rebuild", "--yes", *re.search(r"`(--from) (\d+)`", problem).groups())
            wait_for_all(lambda: numbers_in(broker, topic), [1])

    def test_a_renamed_sink_continues_with_its_transactional_id(self, broker, scene, name):
        config = {"brokers": broker.address, "topic": (topic := broker.create_topic())}
        with scene.reader(Forwarder, name, **config):
            scene.publish([Sent(0)])
            wait_for_all(lambda: numbers_in(broker, topic), [0])
        scene.publish([Sent(1)])
        with scene.reader(Forwarder, f"{name}-2", transactional_id=f"sequencer.{name}", **config):
            scene.publish([Sent(2)])
            wait_for_all(lambda: numbers_in(broker, topic), [0, 1, 2])
