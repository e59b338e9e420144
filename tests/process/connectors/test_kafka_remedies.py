"""A Kafka source whose code hangs or keeps failing, or that meets a mirror. Broker, node and commands are real."""

import threading
import time

import pytest
from sequencer.connectors.kafka._orders import read_summary
from support.kafka.broker import broker
from support.kafka.connectors import Receiver
from support.kafka.fixtures import commands, name, scene, texts, wait_for_all
from support.processes.dev_cluster import WAIT_S, sequencer, wait_for

__all__ = ["broker", "commands", "name", "scene"]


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
        assert "Hanging.command" in problem and f"offset 1 of topic {topic}, partition 0" in problem
        assert scene.facts(name).waiting_ns
        wait_for(lambda: not scene.facts(name).holder, "the end of the role")
    scene.follow(problem, "skip")
    with scene.reader(Hanging, name, brokers=broker.address, topics=[topic]):
        wait_for_all(commands, [0, 1])


@pytest.mark.parametrize("method", ["first_offsets", "client_properties"])
def test_any_other_method_that_hangs_ends_the_role(broker, scene, name, answer, method):
    hanging = type("Hanging", (Receiver,), {"timeout_s": 0.5, method: lambda *_: answer.wait()})
    with scene.reader(hanging, name, brokers=broker.address, topics=[broker.create_topic()]):
        assert "reader skip" not in scene.problem(name, "handler_hangs", "retrying")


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
        scene.problem(name, f"offset 1 of topic {topic}", "retrying")
        reader.skip(scene.facts(name).problem_at, wait_s=0)
        problem = scene.problem(name, f"offset 2 of topic {topic}", "retrying")
        assert "delivery_stuck" in problem and commands() == [0]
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
        scene.follow(scene.problem(new, f"{name} already reads another topic named"), "delete", "--yes")
        scene.cluster.admin.reader(new).retry(wait_s=WAIT_S)
        assert "reader move" not in scene.problem(new, "is from an earlier start or move")
        assert commands() == [0, 1]
        done = sequencer(
            "reader", "move", new, topic, "--offsets=given", "--reuse", "--dir", scene.cluster.directory
        )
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
        scene.follow(scene.problem(old, "another topic named"), "skip")
        wait_for_all(commands, [0, 1])
    scene.cluster.admin.reader(old).delete()
    broker.send(topic, texts([2]))
    with scene.reader(Receiver, new, **config):
        scene.problem(new, f"The deleted source {old} has read topic")
        scene.cluster.admin.reader(new).retry(wait_s=0)
        wait_for_all(commands, [0, 1, 2])
