"""The host of a replica on a stepped cluster, for services in Python and in Rust.

Input: messages, some of which stop the service, and skips of these, split into events in every way; reports of other
replicas that diverge, promotions, and restarts in between. Checked: the leader admits the reply to each message once
and in order, as if nothing had interrupted the service, or no reply where the service halts. The node, kernels,
snapshots and files are real.
"""

import contextlib
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

import msgspec
import pytest
from prometheus_client import CollectorRegistry, generate_latest
from sequencer._problems import problem_of
from sequencer.client.refusals import PartialLogError
from sequencer.errors import SubscriptionEndedError
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.monitoring.replica_metrics import read_hosts
from sequencer.service import echo, native
from sequencer.service._divergence import DivergenceError
from sequencer.service._host import Host
from sequencer.service._mode import Mode
from sequencer.service._saving._snapshots import ReplicaSnapshots
from sequencer.service.echo import ECHO_COUNT, ECHO_MESSAGE, EchoCount, EchoCounted
from sequencer.service.metrics import ServiceCollector
from sequencer.state_machine import BadInputPolicy
from support.expected import expect_error
from support.machines.bank import Bank

KNOWN, TOO_NEW = 1, 2


def echo_bytes(number: int) -> bytes:
    """Encode the payload of a message, which is also that of its reply."""
    return msgspec.msgpack.encode((b"%d" % number,))


class World(Bank):
    """A cluster with an echo service."""

    def __init__(self, machine: Any, directory: Path, *, is_registered: bool = True) -> None:
        super().__init__(directory, is_registered=is_registered)
        self.machine = machine

    def echo(self, number: int = 0, **settings: Any) -> AbstractContextManager[Host]:
        """Start a replica, or restart it from its newest snapshot."""
        return self.replica(
            self.machine, number, **{"replicas": 0, "bad_input": BadInputPolicy.STOP} | settings
        )

    def send(self, number: int, version: int = KNOWN) -> int:
        """Publish a message, and return its position."""
        return self.publish(echo_bytes(number), ECHO_MESSAGE, version)

    def assert_answered(self, *numbers: int) -> None:
        """Check that exactly these messages have replies, in this order."""
        assert self.outputs() == [echo_bytes(number) for number in numbers]


@pytest.fixture(params=["python", "rust"])
def world(request: pytest.FixtureRequest, tmp_path: Path) -> World:
    """Start with a log that contains only the registration."""
    return World(echo.Echo if request.param == "python" else native.Echo, tmp_path)


@pytest.mark.parametrize("at_once", [1, 2, 3, 100])
def test_what_was_read_before_a_skip_takes_effect_is_read_again(world: World, at_once: int) -> None:
    world.frames_per_event = at_once
    with world.echo() as host:
        world.send(1)
        world.send(2)
        world.run(host)
        host.save()
        # One poll returns all of these frames: the skip, which resets the replica to its snapshot, is not the last.
        poison = world.publish(b"\xc1", ECHO_MESSAGE, KNOWN)
        world.send(3)
        world.skip(poison)
        world.send(4)
        world.send(5)
        world.run(host)
    world.assert_answered(1, 2, 3, 4, 5)
    assert world.noticed() == [poison]


def test_bad_input_is_skipped_named_and_counted(world: World, caplog: pytest.LogCaptureFixture) -> None:
    world.frames_per_event = 100
    with world.echo(bad_input=BadInputPolicy.SKIP) as host:
        world.send(1)
        positions = [world.send(0, TOO_NEW) for _ in range(20)]
        world.send(2)
        world.run(host)
        warnings = [getattr(one, "facts", {}) for one in caplog.records if one.levelname == "WARNING"]
        facts = [one for one in warnings if one.keys() & {"schema", "count"}]
        # The log lists only the newest 16 positions, and the number of the others.
        assert [one["position"] for one in facts[:-1]] == positions[-16:]
        assert (facts[0]["schema"], facts[0]["version"], facts[0]["reason"]) == (
            ECHO_MESSAGE,
            TOO_NEW,
            "too_new",
        )
        assert facts[-1] == {"count": 4}
        registry = CollectorRegistry()
        registry.register(ServiceCollector(host))
        (seen,) = read_hosts("here", generate_latest(registry).decode())
        assert (seen.bad_inputs, seen.is_stopped) == (20, False)
    world.assert_answered(1, 2)
    assert world.noticed() == positions


def test_a_query_is_answered_when_the_state_holds_its_position(world: World) -> None:
    with world.echo() as host:
        world.send(1)
        last = world.send(2)
        asked = msgspec.msgpack.encode(EchoCount())
        world.run(host)
        assert world.query(host, asked, ECHO_MESSAGE, last) == (0, "unknown_query")
        last = world.send(3)
        position, answer = world.query(host, asked, ECHO_COUNT, last)
        assert isinstance(answer, bytes)
        assert position >= last
        assert msgspec.msgpack.decode(answer, type=EchoCounted) == EchoCounted(3)


def test_a_new_replica_begins_where_a_trimmed_log_does(world: World) -> None:
    world = World(world.machine, world.directory, is_registered=False)
    world.send(1)
    world.cluster.trim()
    world.send(2)
    world.register()
    world.send(3)
    with world.echo() as host:
        world.run(host)
    world.assert_answered(3)


def test_a_new_replica_refuses_a_log_without_its_registration(world: World) -> None:
    world.send(1)
    world.cluster.trim()
    world.send(2)
    with world.echo() as host, pytest.raises(SubscriptionEndedError) as raised:
        world.run(host)
    assert problem_of(raised.value).code == "log_is_gone"


def test_a_gap_in_what_is_read_is_not_gone_over(world: World) -> None:
    with world.echo() as host:
        world.send(1)
        world.run(host)
        world.send(2)
        host._native.subscribe(world.send(3))
        with pytest.raises(PartialLogError):
            world.run(host)
    world.assert_answered(1)


@pytest.mark.parametrize("at_once", [1, 100])
def test_a_service_that_halts_stays_so_until_a_version_is_promoted(world: World, at_once: int) -> None:
    world.frames_per_event = at_once
    with world.echo(replicas=2) as host:
        world.send(1)
        world.run(host)
        world.report(1, world.log.end)
        world.send(2)
        world.run(host)
        assert host.mode is Mode.RECOMPUTED
        host.save()
    for _ in range(2):
        world.send(3)
        with world.echo(replicas=2) as host:
            world.run(host)
            assert host.mode is Mode.RECOMPUTED
    world.assert_answered(1)
    world.promote(1)
    world.send(4)
    with world.echo(replicas=2) as host:
        world.run(host)
    world.assert_answered(1, 2, 3, 3, 4)


@pytest.mark.parametrize("at_once", [1, 100])
def test_reports_of_an_epoch_before_stop_nobody(world: World, at_once: int) -> None:
    world.frames_per_event = at_once
    with world.echo() as host:
        world.send(1)
        world.run(host)
        world.report(1, world.log.end)
        world.promote(2)
        world.run(host)
    with world.echo(2, version=2, replicas=3) as host:
        cause = world.send(2)
        world.run(host)
        # Two of three replicas outvote the third; reports of earlier epochs do not count.
        world.report(3, cause, epoch=2)
        world.send(3)
        with world.echo(4, version=2, replicas=3) as other:
            world.run(host, other, seconds=3)
        world.assert_answered(1, 2, 3)
        world.report(4, world.log.end, epoch=2)
        world.send(4)
        world.run(host)
        world.assert_answered(1, 2, 3)
        world.promote(3)
        with expect_error(DivergenceError, numbers=True):
            world.run(host)


def test_a_version_that_does_not_answer_goes_on_when_the_one_that_does_halts(world: World) -> None:
    world.send(1)
    world.report(1, world.log.end)
    world.report(2, world.log.end)
    with world.echo(3, version=2, replicas=2) as host:
        world.run(host)
    world.assert_answered()


@pytest.mark.parametrize("fault", ["cut_connections", "start_node"])
def test_each_message_is_answered_once_whenever_the_connection_ends(world: World, fault: str) -> None:
    with world.echo(1) as one, world.echo(2) as two:
        for turns in range(8):
            world.send(turns)
            world.turn(one, turns)
            getattr(world.cluster, fault)()
            world.run(one, two, seconds=1.5)
    world.assert_answered(*range(8))


def test_a_host_takes_a_clock_and_a_client_instead_of_an_environment(world: World) -> None:
    settings, machines, clock = (
        world.settings(1, read_at="any"),
        [world.machine],
        world.cluster.environment.clock,
    )
    with (
        SnapshotDirectory(settings.state) as directory,
        contextlib.closing(ReplicaSnapshots(settings, machines, directory)) as snapshots,
    ):
        host = Host(
            settings, machines, snapshots, clock=clock.monotonic, connect=lambda _: world.cluster.connect()
        )
        host.begin()
        world.send(1)
        world.run(host)
    world.assert_answered(1)
