"""The host of a replica with a fake leader and an in-memory log, for services in Python and in Rust.

Input: messages, some of which stop the service, and skips of these, split into events in every way; reports of other
replicas that diverge, promotions, and restarts in between. Checked: the leader admits the reply to each message once
and in order, as if nothing had interrupted the service, or no reply where the service halts. Kernels, snapshots and
files are real; the clock advances with each call.
"""

import contextlib
import itertools
from collections.abc import Iterator
from pathlib import Path
from typing import Any, cast

import msgspec
import pytest
from prometheus_client import CollectorRegistry, generate_latest
from sequencer._bodies import divergence_body, promote_body
from sequencer.errors import CorruptionError, SubscriptionEndedError
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.monitoring.replica_metrics import read_hosts
from sequencer.service import ServiceSettings, echo, native
from sequencer.service._divergence import DivergenceError
from sequencer.service._host import Host
from sequencer.service._snapshot_schedule import ReplicaSnapshots
from sequencer.service.echo import ECHO_COUNT, ECHO_MESSAGE, EchoCount, EchoCounted
from sequencer.service.machine_loader import Machines
from sequencer.service.metrics import ServiceCollector
from sequencer.state_machine import BadInputPolicy
from sequencer.types import FrameKind
from support.fakes.leader import FakeLeader
from support.logs.builder import LogBuilder

SERVICE = 9
KNOWN, TOO_NEW = 1, 2


def echo_bytes(number: int) -> bytes:
    """Encode the payload of a message, which is also that of its reply."""
    return msgspec.msgpack.encode((b"%d" % number,))


class World:
    """The log, its leader, its clients, and the directory for the snapshots of echo replicas."""

    def __init__(self, machines: Machines, directory: Path) -> None:
        self.log = LogBuilder()
        self.log.registration(SERVICE, "echo")
        self.leader = FakeLeader(self.log, SERVICE)
        self._machines = machines
        self._directory = directory
        self._clock = itertools.count()

    @contextlib.contextmanager
    def replica(
        self,
        number: int = 0,
        *,
        version: int = 1,
        replicas: int = 0,
        bad_input: BadInputPolicy = BadInputPolicy.STOP,
    ) -> Iterator[Host]:
        """Start a replica, or restart it from its newest snapshot."""
        settings = ServiceSettings(
            cluster="c",
            addresses=("127.0.0.1:1",),
            name="echo",
            service=SERVICE,
            version=version,
            state=self._directory / str(number),
            replica=number,
            replicas=replicas,
            bad_input=bad_input,
        )
        with (
            SnapshotDirectory(settings.state) as snapshots,
            contextlib.closing(ReplicaSnapshots(settings, self._machines, snapshots)) as keeper,
        ):
            host = Host(
                settings,
                self._machines,
                keeper,
                clock=lambda: next(self._clock) / 1000,
                connect=lambda _: cast(Any, self.leader),
            )
            host.begin()
            yield host

    def publish(self, number: int, version: int = KNOWN) -> int:
        """Append a message to the log, and return its position."""
        return self.log.add(
            FrameKind.MESSAGE, echo_bytes(number), source=5, epoch=1, schema=(ECHO_MESSAGE, version)
        )

    def skip(self, position: int) -> None:
        """Append a frame that makes the service skip a position."""
        self.log.add(FrameKind.SKIP, source=SERVICE, cause=position)

    def report(self, replica: int, epoch: int = 1) -> None:
        """Append a divergence report of a replica."""
        body = divergence_body(replica=replica, what=0, expected=5, actual=6)
        self.log.add(
            FrameKind.DIVERGENCE_REPORT, body, source=SERVICE, epoch=epoch, sequence=1, cause=self.log.end
        )

    def promote(self, version: int, epoch: int) -> None:
        """Append the promotion of a version."""
        self.log.add(FrameKind.PROMOTE, promote_body(version=version, at=0), source=SERVICE, epoch=epoch)

    def settle(self, host: Host) -> None:
        """Run until the replica has read the whole log and has no pending outputs."""
        for _ in range(100):
            host.turn()
            if host.kernel.position == self.log.end and not host.kernel.outbox_len:
                return
        raise AssertionError(f"it stands at {host.kernel.position} of {self.log.end}")

    def assert_answered(self, *numbers: int) -> None:
        """Check that exactly these messages have replies, in this order."""
        assert self.leader.outputs == [echo_bytes(number) for number in numbers]


@pytest.fixture(params=["python", "rust"])
def world(request: pytest.FixtureRequest, tmp_path: Path) -> World:
    """Start with a log that contains only the registration."""
    return World(cast("Machines", [echo.Echo if request.param == "python" else native.Echo]), tmp_path)


@pytest.mark.parametrize("at_once", [1, 2, 3, 100])
def test_what_was_read_before_a_skip_takes_effect_is_read_again(world: World, at_once: int) -> None:
    with world.replica() as host:
        world.publish(1)
        world.publish(2)
        world.settle(host)
        host.save()
        world.leader.at_once = at_once
        # One poll returns all of these frames: the skip, which resets the replica to its snapshot, is not the last.
        poison = world.publish(0, TOO_NEW)
        world.publish(3)
        world.skip(poison)
        world.publish(4)
        world.publish(5)
        world.settle(host)
    world.assert_answered(1, 2, 3, 4, 5)


def test_bad_input_is_skipped_named_and_counted(world: World, caplog: pytest.LogCaptureFixture) -> None:
    with world.replica(bad_input=BadInputPolicy.SKIP) as host:
        world.publish(1)
        positions = [world.publish(0, TOO_NEW) for _ in range(20)]
        world.publish(2)
        world.leader.at_once = 100
        world.settle(host)
        facts = [getattr(one, "facts", {}) for one in caplog.records if "skipped" in one.message]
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


def test_a_query_is_answered_when_the_state_holds_its_position(world: World) -> None:
    with world.replica() as host:
        world.publish(1)
        last = world.publish(2)
        asked = msgspec.msgpack.encode(EchoCount())
        world.leader.queries = [
            (1, last, 10_000, ECHO_COUNT, 1, asked),
            (2, last, 10_000, ECHO_MESSAGE, 1, asked),
        ]
        world.settle(host)
        assert world.leader.answers[2] == (0, "unknown_query")
        position, answer = world.leader.answers[1]
        assert isinstance(answer, bytes)
        assert position >= last
        assert msgspec.msgpack.decode(answer, type=EchoCounted) == EchoCounted(2)


def test_a_new_replica_begins_where_a_trimmed_log_does(world: World) -> None:
    world.log = world.leader.log = LogBuilder()
    world.publish(1)
    world.leader.start = world.log.end
    world.publish(2)
    world.leader.registered_at = world.log.end
    world.log.registration(SERVICE, "echo")
    world.publish(3)
    with world.replica() as host:
        world.settle(host)
    world.assert_answered(3)


def test_a_new_replica_refuses_a_log_without_its_registration(world: World) -> None:
    world.publish(1)
    world.leader.start = world.log.end
    world.publish(2)
    with world.replica() as host, pytest.raises(SubscriptionEndedError, match="after the registration"):
        world.settle(host)


def test_a_gap_in_what_is_read_is_not_gone_over(world: World) -> None:
    with world.replica() as host:
        world.publish(1)
        world.settle(host)
        world.publish(2)
        world.leader.leap(world.publish(3))
        with pytest.raises(CorruptionError, match="was read up to"):
            world.settle(host)
    world.assert_answered(1)


@pytest.mark.parametrize("at_once", [1, 100])
def test_a_service_that_halts_stays_so_until_a_version_is_promoted(world: World, at_once: int) -> None:
    world.leader.at_once = at_once
    with world.replica(replicas=2) as host:
        world.publish(1)
        world.settle(host)
        world.report(1)
        world.publish(2)
        with pytest.raises(DivergenceError, match="The service halts"):
            world.settle(host)
        host.save()
    for _ in range(2):
        world.publish(3)
        with (
            world.replica(replicas=2) as host,
            pytest.raises(DivergenceError, match="`sequencer service promote`"),
        ):
            world.settle(host)
    world.assert_answered(1)
    world.promote(version=1, epoch=2)
    world.publish(4)
    with world.replica(replicas=2) as host:
        world.settle(host)
    world.assert_answered(1, 2, 3, 3, 4)


@pytest.mark.parametrize("at_once", [1, 100])
def test_reports_of_an_epoch_before_stop_nobody(world: World, at_once: int) -> None:
    world.leader.at_once = at_once
    with world.replica() as host:
        world.publish(1)
        world.settle(host)
        world.report(1)
        world.promote(version=2, epoch=2)
        world.settle(host)
    with world.replica(2, version=2, replicas=3) as host:
        world.publish(2)
        world.settle(host)
        # One of three replicas is not half of them; reports of earlier epochs do not count.
        world.report(3, epoch=2)
        world.publish(3)
        world.settle(host)
        world.assert_answered(1, 2, 3)
        world.report(4, epoch=2)
        with pytest.raises(DivergenceError, match=r"in epoch 2 \(replica numbers: 3, 4\)"):
            world.settle(host)


def test_a_version_that_does_not_answer_goes_on_when_the_one_that_does_halts(world: World) -> None:
    world.publish(1)
    world.report(1)
    world.report(2)
    with world.replica(3, version=2, replicas=2) as host:
        world.settle(host)
    world.assert_answered()
