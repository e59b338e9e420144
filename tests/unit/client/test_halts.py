"""What the leader tells a client about halts. Node and replicas are real, on the stepped cluster."""

import contextlib

import msgspec
import pytest
from sequencer.client._facts import lookup_request
from sequencer.client.halts import halt_request, read_halt
from sequencer.types import FrameKind, service_id
from support.machines.typed import Divide, Divider, Picky
from support.stepped.cluster import SteppedCluster
from support.stepped.replicas import start_replica
from support.stepped.requester import Requester


class Stage:
    def __init__(self, stack, directory):
        self.cluster, self._stack, self._directory = SteppedCluster(), stack, directory
        self.asker = Requester(self.cluster.connect("client"), "asker")

    def start(self, machine, **more):
        program = start_replica(
            self.cluster, self._stack, self._directory, machine, name="divider", client_schemas=(801,), **more
        )
        self.cluster.run(2)
        return program

    def divide_by_zero(self):
        position = self.cluster.requester.publish(msgspec.msgpack.encode(Divide(1, 0)), (801, 1))
        self.cluster.run(2)
        return position

    def halt(self, name="divider"):
        return read_halt(self.asker.ask(FrameKind.CLUSTER_VERSION, halt_request(service_id(name))))


@pytest.fixture
def stage(tmp_path):
    with contextlib.ExitStack() as stack:
        yield Stage(stack, tmp_path)


def test_a_client_learns_of_a_halt_also_from_the_next_leader(stage):
    stage.start(Divider)
    assert stage.halt() is None
    position = stage.divide_by_zero()
    halt = stage.halt()
    assert halt.position == position
    assert "ZeroDivisionError" in halt.reason
    assert stage.halt("unregistered") is None
    stage.cluster.start_node()
    stage.cluster.run(3)
    assert stage.halt() == halt


def test_a_skip_ends_the_halt_before_the_replica_has_noticed_it(stage):
    replica = stage.start(Divider)
    first, second = stage.divide_by_zero(), stage.divide_by_zero()
    replica.is_paused = True
    stage.cluster.requester.command(FrameKind.SKIP, source_id=service_id("divider"), cause=first)
    assert stage.halt() is None
    replica.is_paused = False
    stage.cluster.run(2)
    assert stage.halt().position == second


def test_a_service_has_not_halted_while_one_replica_goes_on(stage):
    stage.start(Divider)
    going_on = stage.start(Picky, replica=2, check_code=False)
    position = stage.divide_by_zero()
    assert stage.halt() is None
    going_on.kill()
    stage.cluster.run(2)
    assert stage.halt().position == position


def test_only_replicas_of_the_active_version_count(stage):
    active = stage.start(Divider)
    stage.start(Picky, version=2, replica=2)
    position = stage.divide_by_zero()
    assert stage.halt().position == position
    active.kill()
    stage.cluster.run(2)
    assert stage.halt() is None


def test_a_leader_without_the_topic_knows_of_no_halt(stage):
    reply = stage.asker.ask(FrameKind.CLUSTER_VERSION, lookup_request("of a later release", "1"))
    assert (reply["refusal"], read_halt(reply)) == ("unknown_topic", None)


def test_the_leader_tells_how_far_a_service_has_come_also_without_outputs(stage):
    def reached():
        return stage.asker.ask(FrameKind.CLUSTER_VERSION, halt_request(service_id("divider")))["reached"]

    assert reached() is None
    replica = stage.start(Divider)
    positions = []
    for _ in range(30):
        positions.append(stage.cluster.requester.publish(b"for nobody"))
        stage.cluster.run(0.1)
    assert reached() > positions[15]
    replica.is_paused = True
    position = stage.cluster.requester.publish(msgspec.msgpack.encode(Divide(4, 2)), (801, 1))
    stage.cluster.run(0.5)
    assert reached() <= position
