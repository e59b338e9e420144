"""What the tests of Kafka sinks and sources share."""

import secrets

import msgspec
import pytest
from support.expected import expect
from support.kafka.connectors import Received
from support.kafka.scene import running_scene
from support.processes.dev_cluster import wait_for


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    """Run one cluster for all tests of a file."""
    with running_scene(tmp_path_factory.mktemp("kafka") / "cluster") as running:
        running.allow(3701, 3702)
        yield running


@pytest.fixture
def name():
    """Return a new name for a reader."""
    return f"r{secrets.token_hex(4)}"


def expect_with(text, **names):
    """As `expect` with its numbers, for a text with random names. Each is recorded as its keyword."""
    for keyword, found in names.items():
        text = text.replace(found, keyword.upper())
    expect(text, numbers=True)


def advises(problem, words):
    """Return whether a step of a problem has these words in its command line."""
    return any(words in step.words for step in problem.steps)


def numbers_of(frames):
    """Return the numbers of the commands in some frames."""
    return [
        msgspec.msgpack.decode(one.payload, type=Received).number for one in frames if one.schema_id == 3702
    ]


def received(scene, begin=0):
    """Return the numbers of the commands in the log."""
    return numbers_of(scene.frames(begin))


@pytest.fixture
def commands(scene):
    """Return a function that reads the numbers of this test's commands in the log."""
    begin = scene.facts("anybody").end
    return lambda: received(scene, begin)


def texts(numbers):
    """Return numbers as values of records."""
    return [str(number).encode() for number in numbers]


def values(broker, topic):
    """Return the values of all records in a topic."""
    return [record.value() for record in broker.records(topic)]


def wait_for_all(read, expected):
    """Wait until `read` returns as many values as expected, and compare them."""
    found = wait_for(lambda: (found,) if len(found := read()) >= len(expected) else None, "all values")
    assert found[0] == list(expected)


def numbers_in(broker, topic):
    """Return the values of a topic as numbers."""
    return [int(value) for value in values(broker, topic)]
