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
from sequencer._problems import problem_of
from sequencer.connectors.kafka import KafkaSink, Record, SinkSettings
from sequencer.local import free_ports
from sequencer.reader import Checkpoint, CheckpointMoved, EffectRefused, Retry, StopReading
from support.kafka.broker import PASSWORD, broker, login, running_broker, token
from support.kafka.connectors import Forwarder, Sent
from support.kafka.fixtures import expect_with, name, numbers_in, scene, values, wait_for_all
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


def stop_of(function, *arguments):
    with pytest.raises(StopReading) as caught:
        function(*arguments)
    return problem_of(caught.value)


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
        problem = stop_of(sink.read)
        assert (problem.code, problem.facts) == ("topic_unfit", {"topic": topic})
        assert "cleanup.policy=compact" in problem.advice()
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
            "'no name'": records("no name", b""),
        }
        for words, wrong in refused.items():
            assert sink.read() is None
            with pytest.raises(EffectRefused, match=words):
                sink.commit(records(topic, b"lost") + wrong, None, at(8))
        assert sink.read() is None
        sink.commit(records(topic, b"1"), None, at(8))
        wait_for_all(lambda: values(broker, topic), [b"1"])

    def test_a_record_may_be_as_large_as_its_topic_permits(self, broker, connect):
        topic, large = broker.create_topic(max_message_bytes="8000000"), [bytes(1_020_000), bytes(7_000_000)]
        narrow, sink = connect(client={"message.max.bytes": 2_000_000}), connect()
        with pytest.raises(EffectRefused, match=r"message\.max\.bytes\D+2000000"):
            narrow.commit(records(topic, *large), narrow.read(), at(8))
        # Small records must still go in batches that a usual topic takes.
        small = records(broker.create_topic(), *[bytes(10_000)] * 300)
        sink.commit(records(topic, *large) + small, sink.read(), at(8))
        wait_for_all(lambda: values(broker, topic), large)

    def test_a_transaction_that_times_out_asks_for_a_smaller_one(self, broker, connect):
        topic, sink = broker.create_topic(), connect()
        sink.commit(records(topic, b"1"), sink.read(), at(8))
        msgspec.structs.force_setattr(sink.sink.config, "timeout_s", 0.2)
        broker.pause()
        try:
            with pytest.raises(Retry) as caught:
                sink.commit(records(topic, b"2"), at(8), at(16))
        finally:
            broker.resume()
        assert caught.value.try_less

    def test_a_warm_sink_proves_its_newest_password_and_fences_nobody(self, broker, connect, name):
        def refusal(**properties):
            warm.client_properties = lambda: properties
            try:
                asyncio.run(warm.prove_login())
            except (Retry, StopReading) as error:
                said.append(str(error))
                return problem_of(error).code
            return ""

        active, warm = (
            connect(),
            connect(brokers=broker.sasl_address, client=login("old"), timeout_s=0.5).sink,
        )
        asyncio.run(connect().sink.prove_login())
        own, said = f"sequencer.{name}.checkpoint", []
        assert not broker.partitions(own)
        active.read()
        assert refusal(acks=1) == "kafka_setting"
        assert (
            refusal(**dict.fromkeys(("sasl.password", "security.protocol"), "guessed-wrong"))
            == "kafka_setting"
        )
        wait_for(lambda: refusal() == "kafka_login_refused", "the refusal")
        wait_for(lambda: refusal(**{"sasl.password": PASSWORD}) == "kafka_denied", "the denial")
        broker.grant("TOPIC", own, "READ")
        wait_for(lambda: not refusal(**{"sasl.password": PASSWORD}), "the login")
        active.commit([], None, at(8))
        assert "guessed-wrong" not in "".join(said)

    @pytest.mark.soak
    def test_a_failing_token_service_is_an_outage_and_is_named(self, broker, connect, name):
        def fetch(_):
            if is_down:
                raise ValueError("hidden")
            return token(600)

        client = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER"}
        sink, is_down = connect(brokers=broker.sasl_address, client=client), True
        sink.sink.client_properties = lambda: {"oauth_cb": fetch}
        broker.grant("TOPIC", f"sequencer.{name}.checkpoint", "CREATE", "READ", "WRITE", "DESCRIBE_CONFIGS")
        broker.grant("TRANSACTIONAL_ID", f"sequencer.{name}", "WRITE")
        with pytest.raises(Retry, match=r"oauth_cb.*ValueError.*test_kafka_sink\.py\D+\d+$"):
            sink.read()
        is_down = False
        sink.commit([], sink.read(), at(8))

    def test_a_missing_topic_is_created_only_on_request(self, broker, connect, name):
        sink = connect()
        sink.read()
        problem = stop_of(sink.commit, records(name, b"1"), None, at(8))
        assert (problem.code, problem.facts) == ("topic_unfit", {"topic": name})
        assert "create_topics = true" in problem.advice()
        assert not broker.partitions(name)
        sink = connect(create_topics=True)
        sink.read()
        sink.commit(records(name, b"1"), None, at(8))
        wait_for_all(lambda: values(broker, name), [b"1"])

    def test_the_permissions_in_the_advice_suffice(self, broker, connect, name):
        topic, sink = broker.create_topic(), connect(brokers=broker.sasl_address, client=login())
        problem = stop_of(sink.read)
        assert problem.code == "kafka_denied"
        expect_with(problem.advice(), name=name)
        own = f"sequencer.{name}.checkpoint"
        broker.grant("TOPIC", own, "CREATE", "READ", "WRITE", "DESCRIBE_CONFIGS")
        broker.grant("TRANSACTIONAL_ID", f"sequencer.{name}", "WRITE")
        assert once_accepted(sink.read) is None
        problem = stop_of(sink.commit, records(topic, b"1"), None, at(8))
        assert problem.code == "kafka_denied" and topic in problem.text
        broker.grant("TOPIC", topic, "WRITE")
        once_accepted(lambda: sink.commit(records(topic, b"1"), sink.read(), at(8)))
        wait_for_all(lambda: values(broker, topic), [b"1"])

    def test_a_wrong_login_or_setting_is_named_without_the_secret(self, broker, connect, capfd):
        sink = connect(brokers=broker.sasl_address, client=login("guessed-wrong"), timeout_s=0.5)

        def explanation():
            with pytest.raises((Retry, StopReading)) as caught:
                sink.read()
            if "SASL authentication error" not in str(caught.value):
                return None
            assert (caught.type, problem_of(caught.value).code) == (StopReading, "kafka_login_refused")
            return str(caught.value)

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
            problem = scene.problem(name, "delivery_failed")
            assert "MSG_SIZE_TOO_LARGE" in problem.text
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
            problem = scene.problem(name, "topic_recreated")
            assert not broker.records(topic)
            scene.follow(
                problem, "rebuild", "--yes", *re.search(r"`(--from) (\d+)`", problem.advice()).groups()
            )
            wait_for_all(lambda: numbers_in(broker, topic), [1])

    @pytest.mark.parametrize("is_mirrored", [True, False])
    def test_a_sink_that_returns_to_an_earlier_target_stops(self, broker, scene, name, is_mirrored):
        def running(topic):
            """To a sink, another checkpoint topic is the same as another cluster."""
            return scene.reader(
                Forwarder, name, brokers=broker.address, topic=topic, checkpoint_topic=f"{topic}.own"
            )

        first, second, reader = broker.create_topic(), broker.create_topic(), scene.cluster.admin.reader(name)
        with running(first):
            scene.publish([Sent(0)])
            wait_for_all(lambda: numbers_in(broker, first), [0])
        reader.rebuild(scene.publish([Sent(1)])[0], wait_s=0)
        with running(second):
            wait_for_all(lambda: numbers_in(broker, second), [1])
        broker.send(first, [b"1"] * is_mirrored)
        scene.publish([Sent(2)])
        with running(first):
            problem = scene.problem(name, "target_behind")
            if is_mirrored:
                scene.follow(problem, "rebuild", "--yes")
            else:
                assert f"--from {problem.facts['checkpoint']} " in problem.advice()
                reader.rebuild(problem.facts["checkpoint"])
            wait_for_all(lambda: numbers_in(broker, first), [0, 1, 2])

    def test_a_renamed_sink_continues_with_its_transactional_id(self, broker, scene, name):
        config = {"brokers": broker.address, "topic": (topic := broker.create_topic())}
        with scene.reader(Forwarder, name, **config):
            scene.publish([Sent(0)])
            wait_for_all(lambda: numbers_in(broker, topic), [0])
        scene.publish([Sent(1)])
        with scene.reader(Forwarder, f"{name}-2", transactional_id=f"sequencer.{name}", **config):
            scene.publish([Sent(2)])
            wait_for_all(lambda: numbers_in(broker, topic), [0, 1, 2])

    @pytest.mark.soak
    def test_a_sink_continues_on_another_cluster_as_it_advises(self, broker, scene, name, tmp_path):
        with scene.reader(Forwarder, name, brokers=broker.address, topic=(topic := broker.create_topic())):
            scene.publish([Sent(0)])
            wait_for_all(lambda: numbers_in(broker, topic), [0])
        scene.publish([Sent(1)])
        with running_broker(tmp_path) as other:
            other.send(other.create_topic(topic), [b"0"])
            with scene.reader(Forwarder, name, brokers=other.address, topic=topic):
                position = re.search(r"--from (\d+)", scene.problem(name, "checkpoint_missing").advice())[1]
                scene.cluster.admin.reader(name).rebuild(int(position))
                wait_for_all(lambda: numbers_in(other, topic), [0, 1])
