"""What the tests of Kafka sinks and sources share."""

import secrets

import pytest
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
