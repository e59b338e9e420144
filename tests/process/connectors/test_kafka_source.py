"""The Kafka source on a real broker, and the guide's way from one topic to another.

The tests run connectors in their host against a real node, and follow the advice of each problem with the real command.
test_faults.py has the kills, pauses and outages.
"""

import asyncio
import contextlib
import itertools
import json
import runpy
import sys
import threading
import time
import tomllib
import types
from collections import Counter

import msgspec
import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import (
    NewPartitions,
)
from sequencer._native import decode_record
from sequencer._problems import problem_of
from sequencer.backup import BackupStores, LogPoint
from sequencer.connectors.kafka import SourceSettings
from sequencer.connectors.kafka._marks import Summary
from sequencer.connectors.kafka._orders import move, read_summary
from sequencer.errors import FailedError
from sequencer.local import restore_local_cluster
from sequencer.node.config import Limits
from sequencer.reader import Retry, StopReading
from sequencer.state_machine import message
from sequencer.types import FrameKind
from support.expected import expect
from support.kafka.broker import broker, login, running_broker, token
from support.kafka.connectors import Received, Receiver
from support.kafka.fixtures import (
    advises,
    commands,
    expect_with,
    name,
    numbers_in,
    numbers_of,
    received,
    scene,
    texts,
    values,
    wait_for_all,
)
from support.kafka.scene import running_scene
from support.processes.dev_cluster import WAIT_S, problem_in, wait_for
from support.shown_output import ROOT, blocks

__all__ = ["broker", "commands", "name", "scene"]


def delete_records(broker, topic, below):
    for future in broker.admin.delete_records([TopicPartition(topic, 0, below)]).values():
        future.result(WAIT_S)


def next_offsets(scene, name, topic):
    found = Summary.decode(scene.facts(name).data).offsets.get(topic)
    return found and found.next


def reports(scene, name, begin):
    records = [
        decode_record(one.kind, one.payload, epoch=one.epoch, sequence=0)
        for one in scene.frames(begin)
        if one.kind == FrameKind.CLUSTER_VERSION
    ]
    return [fields for kind, fields in records if kind == "reader_cursor" and fields["name"] == name]


class TestSource:
    def test_a_stop_stays_in_the_log_while_the_source_looks_again(self, broker, scene, name):
        config = {"brokers": broker.address, "topics": [topic := broker.create_topic(partitions=2)]}
        broker.send(topic, [b"no number"], partition=1)
        with scene.reader(Receiver, name, **config):
            problem = scene.obstacle(name, "record", 1, 0)
        begin, recorded = scene.facts(name).end, scene.facts(name).problem
        with scene.reader(Receiver, name, **config):
            assert scene.cluster.admin.reader(name).retry(wait_s=WAIT_S).outcome == "stopped"
            assert {one["problem"] for one in reports(scene, name, begin)} == {recorded}
            scene.follow(problem, "skip")

    def test_attempts_during_an_outage_add_no_records(self, broker, scene, name):
        attempts = []

        class Waiting(Receiver):
            def command(self, record):
                attempts.append(record.offset())
                raise Retry("The directory is down.")

        broker.send(topic := broker.create_topic(), texts([0]))
        with scene.reader(Waiting, name, brokers=broker.address, topics=[topic]):
            assert "The directory is down" in scene.problem(name, "delivery_stuck", "retrying").text
            begin, count = scene.facts(name).end, len(attempts)
            wait_for(lambda: len(attempts) > count + 3 or None, "more attempts")
            # On a slow host, the report of each minute may fall into this time.
            assert len(reports(scene, name, begin)) <= 2

    def test_only_committed_records_count_and_their_gaps_are_no_loss(self, broker, scene, name, commands):
        topic, producer = broker.create_topic(), broker.producer(transactional_id=name)
        producer.init_transactions(WAIT_S)
        for batch, end in (([0, 1], producer.commit_transaction), ([-1], producer.abort_transaction)) * 2:
            producer.begin_transaction()
            for value in [*texts(batch), None]:
                producer.produce(topic, value)
            assert not producer.flush(WAIT_S)
            end(WAIT_S)
        with scene.reader(Receiver, name, brokers=broker.address, topics=[topic]):
            wait_for(
                lambda: next_offsets(scene, name, topic) == [14] or None, "the offset behind the last marker"
            )
        delete_records(broker, topic, 14)
        broker.send(topic, texts([2]))
        with scene.reader(Receiver, name, brokers=broker.address, topics=[topic]):
            wait_for_all(commands, [0, 1, 0, 1, 2])

    def test_a_compacted_topic_is_read_over_its_gaps(self, broker, scene, name, commands):
        topic = broker.create_topic(cleanup_policy="compact", segment_ms="1", min_cleanable_dirty_ratio="0")
        # The cleaner leaves the newest segment alone, and a later time begins another one.
        for number, key in enumerate("abbbc"):
            broker.send(topic, texts([number]), key=key, timestamp=1000 * (number + 1))
        wait_for(lambda: numbers_in(broker, topic) == [0, 3, 4] or None, "compaction")
        with scene.reader(Receiver, name, brokers=broker.address, topics=[topic]):
            wait_for_all(commands, [0, 3, 4])

    def test_a_new_partition_is_read_from_its_first_record(self, broker, scene, name, commands):
        topic = broker.create_topic()
        broker.send(topic, texts([-1]))
        with scene.reader(
            Receiver, name, brokers=broker.sasl_address, client=login(), topics=[topic], begin="latest"
        ):
            expect_with(scene.problem(name, "kafka_denied").advice(), topic=topic)
            broker.grant("TOPIC", topic, "READ")
            done = scene.run("reader", "retry", name)
            assert done.returncode == 0, done.stderr
            wait_for(lambda: next_offsets(scene, name, topic) == [1] or None, "the first offsets")
            broker.admin.create_partitions([NewPartitions(topic, 2)])[topic].result(WAIT_S)
            wait_for(lambda: broker.partitions(topic) == 2 or None, "the new partition")
            broker.send(topic, texts([0, 1]), partition=1)
            wait_for_all(commands, [0, 1])

    def test_a_bad_record_stops_the_source_until_it_is_skipped(self, broker, scene, name, commands):
        topic = broker.create_topic()
        broker.send(topic, [b"0", b"Alice Example", b"1"])
        with scene.reader(Receiver, name, brokers=broker.address, topics=[topic]):
            problem = scene.obstacle(name, "record", 0, 1)
        assert topic in problem.text and "ValueError" in problem.text
        assert "Alice" not in scene.facts(name).problem and commands() == [0]
        assert scene.facts(name).waiting_ns > 0
        # The order also reaches a successor.
        scene.follow(problem, "skip")
        with scene.reader(Receiver, name, brokers=broker.address, topics=[topic]):
            wait_for_all(commands, [0, 1])
            wait_for(lambda: scene.facts(name).waiting_ns == 0 or None, "the end of the lag")

    def test_a_refused_command_hides_none_of_those_behind_it(self, broker, scene, name, commands):
        @message(schema=3703)
        class Late(msgspec.Struct, frozen=True):
            pass

        class Faulty(Receiver):
            def command(self, record):
                return {b"late": Late(), b"wrong": Received("Alice")}.get(record.value()) or super().command(
                    record
                )

        topic = broker.create_topic()
        broker.send(topic, [b"0", b"late", *texts(range(1, 3000)), b"wrong", b"3000"])
        with scene.reader(Faulty, name, brokers=broker.address, topics=[topic]):
            expect(scene.problem(name, "target_unavailable", "retrying").text, numbers=True)
            assert commands() == [0]
            begin, count = scene.facts(name).end, scene.failures(name)
            wait_for(lambda: scene.failures(name) > count + 2 or None, "more attempts")
            assert not [frame for frame in scene.frames(begin) if frame.kind == FrameKind.MESSAGE]
            scene.allow(3703)
            problem = scene.obstacle(name, "record", 0, 3001)
            expect_with(problem.text, topic=topic)
            assert "Alice" not in scene.facts(name).problem
            assert commands() == list(range(3000))
            scene.follow(problem, "skip")
            wait_for_all(commands, range(3001))

    def test_records_at_offsets_that_kafka_has_lost_are_not_left_out(self, broker, scene, name, commands):
        """The first partition has grown past the source's offset again, and the second one has not."""
        grown, short = topics = [broker.create_topic() for _ in range(2)]
        broker.send(grown, texts(range(3)))
        broker.send(short, texts(range(3, 6)))

        def source():
            return scene.reader(Receiver, name, brokers=broker.address, topics=topics)

        def wait_for_count(count):
            wait_for(lambda: len(commands()) >= count or None, f"{count} commands")

        with broker.losing(grown, short), source():
            broker.send(grown, texts(range(6, 46)))
            broker.send(short, texts(range(46, 50)))
            wait_for_count(50)
        broker.send(grown, texts(range(50, 100)))
        broker.send(short, texts(range(100, 102)))
        with source():
            for topic, offset in ((short, 7), (grown, 43)):
                problem = scene.obstacle(name, "gap", 0, offset)
                expect_with(problem.text, topic=topic)
                # The first one exits with 1, because the source stops again.
                scene.run("reader", "skip", *problem.steps[-1].arguments)
            wait_for_count(102)
        # Records of the old epoch and of the new one are in front of its offsets now.
        with source():
            broker.send(short, texts([102]))
            wait_for_all(lambda: sorted(commands()), range(103))

    def test_a_missing_offset_and_a_recreated_topic_need_a_decision(self, broker, scene, name, commands):
        topic = broker.create_topic()
        broker.send(topic, texts([0]))
        with scene.reader(Receiver, name, brokers=broker.address, topics=[topic]):
            wait_for_all(commands, [0])
        broker.send(topic, texts([-1, -2, 1]))
        delete_records(broker, topic, 3)
        with scene.reader(Receiver, name, brokers=broker.address, topics=[topic]):
            problem = scene.obstacle(name, "gap", 0, 1)
            expect_with(problem.text, topic=topic)
            scene.follow(problem, "skip")
            wait_for_all(commands, [0, 1])
            broker.delete_topic(topic)
            broker.create_topic(topic)
            broker.send(topic, texts(range(2, 10)))
            # The source may have stopped at the missing topic, and would look again only after half a minute.
            scene.run("reader", "retry", name, "--wait=0")
            problem = scene.obstacle(name, "topic")
            assert commands() == [0, 1]
            scene.follow(problem, "skip")
            wait_for_all(commands, range(10))
        refused = scene.run("reader", "rebuild", name, "--yes", "-o", "json")
        assert problem_in(refused)["code"] == "rebuild_of_source"

    def test_a_renamed_source_stops_until_it_may_continue_at_the_old_offsets(
        self, broker, scene, name, commands
    ):
        topic, new = broker.create_topic(partitions=2), f"{name}-2"
        config = {"brokers": broker.address, "topics": [topic]}
        broker.send(topic, texts([0]), partition=1)
        with contextlib.ExitStack() as old:
            old.enter_context(scene.reader(Receiver, name, **config))
            wait_for_all(commands, [0])
            with scene.reader(Receiver, new, **config):
                problem = scene.obstacle(new, "shared")
                expect_with(problem.text, name=name, topic=topic)
                retried = scene.run("reader", "retry", new)
                assert retried.returncode and problem.text in retried.stdout + retried.stderr
                broker.send(topic, texts([1]), partition=0)
                wait_for_all(commands, [0, 1])
                old.close()
                broker.send(topic, texts([2]), partition=1)
                scene.follow(problem, "delete", "--yes")
                scene.follow(problem, "retry")
                wait_for_all(commands, [0, 1, 2])
        # The way back must not use the offsets that the old name once had.
        scene.cluster.admin.reader(new).delete()
        broker.send(topic, texts([3]), partition=1)
        with scene.reader(Receiver, name, **config):
            expect_with(scene.obstacle(name, "shared").text, new=new, topic=topic)
            scene.cluster.admin.reader(name).retry()
            wait_for_all(commands, [0, 1, 2, 3])

    def test_of_two_new_sources_one_waits_for_an_order_to_repeat_the_topic(
        self, broker, scene, name, commands
    ):
        topic, names = broker.create_topic(), (name, f"{name}-2")
        with contextlib.ExitStack() as stack:
            for one in names:
                stack.enter_context(scene.reader(Receiver, one, brokers=broker.address, topics=[topic]))
            broker.send(topic, texts([0]))
            wait_for_all(commands, [0])
            (second,) = wait_for(
                lambda: [one for one in names if scene.facts(one).problem_at] or None, "a stop"
            )
            scene.follow(scene.obstacle(second, "shared"), "skip")
            wait_for_all(commands, [0, 0])

    def test_a_renamed_source_stays_stopped_if_a_trim_removes_the_old_offsets(self, broker, name, tmp_path):
        topic, new = broker.create_topic(), f"{name}-2"
        config = {"brokers": broker.address, "topics": [topic]}
        limits = Limits(reserve_bytes=0, segment_bytes=2 << 20, snapshot_every_bytes=1 << 20)
        with running_scene(tmp_path / "one", limits) as scene:
            admin = scene.cluster.admin
            scene.allow(3702)
            broker.send(topic, texts([0]))
            with scene.reader(Receiver, name, **config):
                wait_for_all(lambda: received(scene), [0])
            # A node removes only whole segments, in front of a snapshot that is not behind the floor.
            beyond = scene.publish([bytes(1 << 16)] * 52)[32]
            floor = wait_for(
                lambda: at if (at := admin.leader().positions.snapshot) > beyond else None, "a snapshot"
            )
            with scene.reader(Receiver, new, **config):
                assert advises(scene.obstacle(new, "shared"), f"reader delete {name}")
            admin.reader(name).delete()
            admin.trim(floor)
            start = wait_for(lambda: admin.leader().positions.start or None, "the trim")
            with scene.reader(Receiver, new, **config):
                problem = scene.obstacle(new, "shared", where=lambda one: not advises(one, "reader delete"))
                expect_with(problem.text, topic=topic)
                assert not received(scene, start)
                scene.follow(problem, "skip")
                wait_for_all(lambda: received(scene, start), [0])

    def test_a_restore_into_the_middle_of_a_batch_loses_and_doubles_nothing(self, broker, name, tmp_path):
        topic, store = broker.create_topic(partitions=2), tmp_path / "store"
        store.mkdir()
        for partition in range(2):
            broker.send(topic, texts(range(partition, 100, 2)), partition=partition)
        config = {"brokers": broker.address, "topics": [topic]}
        with running_scene(tmp_path / "first") as first:
            first.allow(3702)
            # The restored log has this session, so its successor waits for the timeout.
            with first.reader(Receiver, name, takeover_s=3, **config):
                wait_for_all(lambda: sorted(received(first)), range(100))
            first_frames = first.frames()
            pairs = itertools.pairwise(first_frames)
            inside = [two.at for one, two in pairs if one.schema_id == two.schema_id == 3702]
            first.archive(store)
        point = LogPoint(position=inside[len(inside) * 3 // 4])
        stores = BackupStores([str(store)])
        restore_local_cluster(
            stores, tmp_path / "second", point=point, replace=True, assume_dead=True, wait_s=0
        )
        with running_scene(tmp_path / "second") as second:
            start = second.facts(name).restores[0].start
            kept = [frame for frame in first_frames if frame.at < point.position]
            with second.reader(Receiver, name, **config):
                expect(second.problem(name, "").render().replace(name, "NAME"))
            with second.reader(Receiver, name, stores=(str(store),), **config):
                wait_for_all(lambda: sorted(numbers_of(kept) + received(second, start)), range(100))
                wait_for(lambda: next_offsets(second, name, topic) == [50, 50] or None, "the last offsets")
            assert sorted(numbers_of(kept) + received(second, start)) == list(range(100))


def test_the_classes_and_settings_of_the_guide_work(broker, scene, name, monkeypatch):
    accounts = types.SimpleNamespace(**runpy.run_path(str(ROOT / "examples/accounts/accounts.py")))
    monkeypatch.setitem(sys.modules, "accounts", accounts)
    monkeypatch.setenv("KAFKA_BROKERS", broker.address)
    found, classes = blocks("docs/guides/kafka.md"), {"__name__": "guide"}
    for block in found:
        if block.is_program:
            exec(block.text, classes)  # noqa: S102
    listed = tomllib.loads(next(block.text for block in found if block.language == "toml"))
    broker.create_topic("deposits")
    broker.send("deposits", [b'{"account": "ann", "cents": 500}'])
    with contextlib.ExitStack() as stack:
        scene.allow(101, 102)
        for reader, table in listed["tool"]["sequencer"]["readers"].items():
            cls = classes[table["entrypoint"].partition(":")[2]]
            stack.enter_context(scene.reader(cls, reader, **table["config"]))
        (frame,) = wait_for(
            lambda: [one for one in scene.frames() if one.schema_id == 101] or None, "the command"
        )
        assert msgspec.msgpack.decode(frame.payload) == {"account": "ann", "cents": 500}
        scene.publish([accounts.Balance("ann", 500)])
        wait_for_all(lambda: values(broker, "balances"), [b'{"account":"ann","cents":500}'])


def refusal(reader, topic, way):
    with pytest.raises(FailedError) as caught:
        move(reader, topic, way, wait_s=0)
    return problem_of(caught.value).code


def test_a_source_moves_twice_with_kept_and_with_given_offsets(broker, scene, name, commands):
    def copy(numbers):
        """To a source, a topic with a new id is the same as a mirror."""
        broker.delete_topic(topic)
        broker.send(broker.create_topic(topic), texts(numbers))

    def running(first):
        return scene.reader(
            Receiver, name, brokers=broker.address, topics=[topic], first_offsets={topic: first}
        )

    topic, reader = broker.create_topic(), scene.cluster.admin.reader(name)
    broker.send(topic, texts([-1, 0, 1]))
    with running([9]):
        expect_with(scene.problem(name, "kafka_setting").text, topic=topic)
    with running([1]):
        wait_for_all(commands, [0, 1])
        assert refusal(reader, topic, "kept") == "move_not_offered"
    copy([-1, 0])
    with running([9]):
        expect_with(scene.obstacle(name, "topic").text, topic=topic)
        assert refusal(reader, topic, "kept") == refusal(reader, topic, "given") == "move_not_offered"
        broker.send(topic, texts([1, 2]))
        assert reader.retry(wait_s=WAIT_S).outcome == "stopped"
        problem = scene.obstacle(name, "topic", where=lambda one: advises(one, "--offsets kept"))
        expect_with(problem.text, topic=topic)
        scene.follow(problem, "move")
        wait_for_all(commands, [0, 1, 2])
        assert refusal(reader, topic, "kept") == "move_not_offered"
    copy([1, 2, 3, 4])
    with running([1]):
        problem = scene.obstacle(name, "topic")
        expect_with(problem.text, topic=topic)
        assert not advises(problem, "--offsets given")
        assert refusal(reader, topic, "given") == "offsets_reused"
    shown = scene.run("reader", "offsets", name, "-o", "json")
    assert json.loads(shown.stdout) == {"offsets": {topic: [4]}}
    # An order counts only for the offsets that were shown.
    move(reader, topic, "given", wait_s=0, reuse=True)
    with running([2]):
        problem = scene.obstacle(name, "topic", where=lambda one: advises(one, "--offsets given"))
        expect_with(problem.text, topic=topic)
    # A successor obeys the newest order.
    for way in ("kept", "given"):
        move(reader, topic, way, wait_s=0)
    with running([2]):
        wait_for_all(commands, range(5))


@pytest.mark.soak
def test_two_topics_move_to_another_cluster_and_back(broker, scene, name, commands, tmp_path):
    topics, reader = (
        sorted(broker.create_topic(partitions=2) for _ in range(2)),
        scene.cluster.admin.reader(name),
    )
    with running_broker(tmp_path) as other:
        for topic in topics:
            other.create_topic(topic, 2)
        for step, current in enumerate((broker, other, broker)):
            for one in (broker, other):
                for index, topic in enumerate(topics):
                    one.send(topic, texts([2 * step + index]), partition=index)
            with scene.reader(Receiver, name, brokers=current.address, topics=topics):
                for topic in topics if step else ():
                    scene.obstacle(name, "topic", where=lambda one, topic=topic: topic in one.text)
                    move(reader, topic, "kept", wait_s=WAIT_S)
                wait_for_all(lambda: sorted(commands()), range(2 * step + 2))
    assert not read_summary(reader).tickets


def test_records_behind_an_open_transaction_count_as_lag(broker, scene, name, commands):
    topic, reader = broker.create_topic(partitions=2), scene.cluster.admin.reader(name)
    other = broker.producer(transactional_id=name, transaction_timeout_ms=900_000)
    other.init_transactions(WAIT_S)
    other.begin_transaction()
    other.produce(topic, b"-1", partition=0)
    assert not other.flush(WAIT_S)
    broker.send(topic, texts([1]), partition=0)
    with scene.reader(Receiver, name, brokers=broker.address, topics=[topic], timeout_s=1.5):
        problem = scene.problem(name, "open_transaction", "retrying")
        assert problem.facts == {"topic": topic, "partition": 0}
        expect_with(problem.text, topic=topic)
        order = reader.retry(wait_s=0).order
        broker.send(topic, texts([0]), partition=1)
        wait_for_all(commands, [0])
        wait_for(lambda: scene.facts(name).obeyed == order, "the reaction")
        assert reader.status().behind_s > 1.5
        other.abort_transaction(WAIT_S)
        wait_for_all(commands, [0, 1])
        wait_for(
            lambda: ((found := reader.status()).state, found.behind_s) == ("ok", 0), "the end of the lag"
        )


def test_a_mapping_gets_its_attempts_for_each_record_however_large(broker, scene, name, commands):
    class Registry(Receiver):
        attempts = 3

        def command(self, record):
            calls[record.offset()] += 1
            if calls[record.offset()] <= (2, 1, 3)[record.offset()]:
                raise RuntimeError
            return super().command(record)

    calls, topic = Counter(), broker.create_topic(max_message_bytes="8000000")
    producer = broker.producer(message_max_bytes=8_000_000)
    for value in (b"0" + b" " * 3_000_000, b"1", b"2"):
        producer.produce(topic, value)
    assert not producer.flush(WAIT_S)
    with scene.reader(Registry, name, brokers=broker.address, topics=[topic]):
        scene.obstacle(name, "record", 0, 2)
        assert (commands(), calls[2]) == ([0, 1], 3)
        assert scene.cluster.admin.reader(name).retry(wait_s=WAIT_S).outcome == "running"
        wait_for_all(commands, range(3))


def test_a_source_outlives_its_tokens(broker, scene, name, commands):
    def fetch(_):
        tokens.append(token(3))
        return tokens[-1]

    class WithTokens(Receiver):
        def client_properties(self):
            return {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "oauth_cb": fetch}

    tokens, topic = [], broker.create_topic()
    broker.grant("TOPIC", topic, "READ")
    broker.send(topic, texts([0]))
    with scene.reader(WithTokens, name, brokers=broker.sasl_address, topics=[topic]):
        wait_for_all(commands, [0])
        until_s = tokens[-1][1]
        wait_for(lambda: time.time() > until_s, "the end of all tokens so far")
        broker.send(topic, texts([1]))
        wait_for_all(commands, [0, 1])


def test_a_token_service_that_hangs_is_named_and_asked_again(broker, scene, name, commands):
    def fetch(_):
        if is_down:
            ended.wait()
        return token(600)

    class WithTokens(Receiver):
        def client_properties(self):
            return {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "oauth_cb": fetch}

    is_down, ended, topic = True, threading.Event(), broker.create_topic()
    broker.grant("TOPIC", topic, "READ")
    broker.send(topic, texts([0]))
    with scene.reader(WithTokens, name, brokers=broker.sasl_address, topics=[topic], timeout_s=3):
        try:
            expect(
                scene.problem(name, "target_unavailable", "retrying", lambda one: "oauth_cb" in one.text).text
            )
            is_down = False
            wait_for_all(commands, [0])
        finally:
            ended.set()


def test_a_warm_source_proves_that_it_finds_its_topics(broker, name):
    source = Receiver(SourceSettings(brokers=broker.address, topics=(name,), timeout_s=WAIT_S))
    with pytest.raises(StopReading) as caught:
        asyncio.run(source.prove_login())
    assert problem_of(caught.value).code == "topic_unfit"
    broker.create_topic(name)
    asyncio.run(source.prove_login())


# Code that hangs or keeps failing, and mirrors.


@pytest.fixture
def answer():
    """Return an event for which a method waits until the test is over."""
    event = threading.Event()
    yield event
    event.set()


def test_a_record_that_hangs_is_named_and_a_successor_skips_only_that_one(
    broker, scene, name, commands, answer
):
    class Hanging(Receiver):
        timeout_s = 1

        def command(self, record):
            if record.value() == b"-1":
                answer.wait()
            return super().command(record)

    broker.send(topic := broker.create_topic(), texts([0, -1, 1]))
    with scene.reader(Hanging, name, brokers=broker.address, topics=[topic]):
        problem = scene.problem(name, "handler_hangs", "retrying")
        assert "Hanging.command" in problem.text and problem.facts["message"] in problem.text
        expect_with(problem.facts["message"], topic=topic)
        assert scene.facts(name).waiting_ns
        wait_for(lambda: not scene.facts(name).holder, "the end of the role")
    scene.follow(problem, "skip")
    with scene.reader(Hanging, name, brokers=broker.address, topics=[topic]):
        wait_for_all(commands, [0, 1])


@pytest.mark.parametrize("method", ["first_offsets", "client_properties"])
def test_any_other_method_that_hangs_ends_the_role(broker, scene, name, answer, method):
    hanging = type("Hanging", (Receiver,), {"timeout_s": 0.5, method: lambda *_: answer.wait()})
    with scene.reader(hanging, name, brokers=broker.address, topics=[broker.create_topic()]):
        assert not advises(scene.problem(name, "handler_hangs", "retrying"), "reader skip")


def test_the_timeout_is_for_a_record_and_not_for_its_batch(broker, scene, name, commands):
    class Slow(Receiver):
        timeout_s = 0.5

        def command(self, record):
            time.sleep(0.05)
            return super().command(record)

    broker.send(topic := broker.create_topic(), texts(range(50)))
    with scene.reader(Slow, name, brokers=broker.address, topics=[topic]):
        wait_for_all(commands, range(50))


def test_each_record_that_fails_like_an_outage_needs_its_own_skip(broker, scene, name, commands):
    class Failing(Receiver):
        def command(self, record):
            if record.value() == b"-1":
                raise FileNotFoundError
            return super().command(record)

    broker.send(topic := broker.create_topic(), texts([0, -1, -1, 1]))
    reader = scene.cluster.admin.reader(name)
    with scene.reader(Failing, name, brokers=broker.address, topics=[topic]):
        first = scene.problem(name, "delivery_stuck", "retrying")
        expect_with(first.facts["message"], topic=topic)
        reader.skip(scene.facts(name).problem_at, wait_s=0)
        problem = scene.problem(name, "delivery_stuck", "retrying", lambda one: one.facts != first.facts)
        expect_with(problem.facts["message"], topic=topic)
        assert commands() == [0]
        scene.follow(problem, "skip")
        wait_for_all(commands, [0, 1])
    assert not read_summary(reader).tickets


def test_a_source_that_is_renamed_and_moved_at_once_stops_for_both(broker, scene, name, commands):
    broker.send(topic := broker.create_topic(), texts([-1, 0, 1]))
    new, config = f"{name}-2", {"brokers": broker.address, "topics": [topic], "first_offsets": {topic: [1]}}
    with scene.reader(Receiver, name, **config):
        wait_for_all(commands, [0, 1])
    broker.delete_topic(topic)
    broker.send(broker.create_topic(topic), texts([1, 2]))
    with scene.reader(Receiver, new, **config):
        problem = scene.obstacle(new, "shared")
        expect_with(problem.text, name=name, topic=topic)
        scene.follow(problem, "delete", "--yes")
        scene.cluster.admin.reader(new).retry(wait_s=WAIT_S)
        problem = scene.obstacle(new, "topic")
        expect_with(problem.text, topic=topic)
        assert not advises(problem, "reader move")
        assert commands() == [0, 1]
        done = scene.run("reader", "move", new, topic, "--offsets=given", "--reuse")
        assert done.returncode == 0, done.stderr
        wait_for_all(commands, [0, 1, 2])


def test_the_source_of_an_unrelated_topic_of_that_name_hinders_no_renaming(broker, scene, name, commands):
    broker.send(topic := broker.create_topic(), texts([0]))
    old, new, config = f"{name}-2", f"{name}-3", {"brokers": broker.address, "topics": [topic]}
    with scene.reader(Receiver, name, **config):
        wait_for_all(commands, [0])
    broker.delete_topic(topic)
    broker.send(broker.create_topic(topic), texts([1]))
    with scene.reader(Receiver, old, **config):
        problem = scene.obstacle(old, "shared")
        expect_with(problem.text, name=name, topic=topic)
        scene.follow(problem, "skip")
        wait_for_all(commands, [0, 1])
    scene.cluster.admin.reader(old).delete()
    broker.send(topic, texts([2]))
    with scene.reader(Receiver, new, **config):
        expect_with(scene.obstacle(new, "shared").text, old=old, topic=topic)
        scene.cluster.admin.reader(new).retry(wait_s=0)
        wait_for_all(commands, [0, 1, 2])
