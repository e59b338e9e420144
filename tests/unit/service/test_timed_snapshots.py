"""A service with a store stores a snapshot hourly after a change, and daily without one.

Input: replicas on a stepped cluster whose clock jumps, and a store in a directory. Checked: the markers in the log, and
the snapshots in the store.
"""

import contextlib

import pytest
from sequencer._records._bodies import is_wanted, service_body, wanted_body
from sequencer.backup import SnapshotStore
from sequencer.object_store import ObjectStore
from sequencer.service import echo, native
from sequencer.types import FrameKind
from support.machines.bank import SERVICE, Bank

MINUTE_S = 60
HOUR_S = 3600
OTHER = SERVICE + 1


class World(Bank):
    def __init__(self, machine, directory):
        super().__init__(directory)
        self.machine, self.url = machine, str(directory / "store")
        self.store = SnapshotStore(
            ObjectStore(self.url), cluster=self.cluster.connection.cluster, service=SERVICE
        )

    @contextlib.contextmanager
    def running(self, **settings):
        settings = {"stores": (self.url,)} | settings
        with (
            self.replica(self.machine, 0, **settings) as one,
            self.replica(self.machine, 1, **settings) as two,
        ):
            self.hosts = one, two
            self.run(*self.hosts)
            yield
            one.save()
            two.save()

    def change(self):
        self.publish(b"\x91\xc4\x01x", echo.ECHO_MESSAGE)
        self.run(*self.hosts)

    def stored_after(self, seconds):
        """Let time pass, and return the number of stored snapshots. Each marker must have led to one."""
        self.cluster.jump(seconds)
        # A message that the service ignores brings the time into the log.
        self.publish(b"", 999)
        self.run(*self.hosts, seconds=4)
        markers = [
            one.end
            for one in self.log.frames(kind=FrameKind.SNAPSHOT_MARKER)
            if one.source_id == SERVICE and is_wanted(one.payload)
        ]
        assert [position for position, _ in self.store.places()] == markers
        return len(markers)


@pytest.fixture(params=[echo.Echo, native.Echo], ids=["python", "rust"])
def world(request, tmp_path):
    return World(request.param, tmp_path)


def test_one_snapshot_an_hour_after_a_change_and_one_a_day_without(world):
    other = service_body(name="other", version=1, hold_bytes=0, tick_ns=0, agree=1)
    world.requester.command(FrameKind.SERVICE_REGISTRATION, other, source_id=OTHER)
    with world.running():
        assert world.stored_after(58 * MINUTE_S) == 0
        assert world.stored_after(2 * MINUTE_S) == 1, "a service without a snapshot needs no change"
        world.requester.command(FrameKind.SNAPSHOT_MARKER, wanted_body(), source_id=OTHER)
        assert world.stored_after(23 * HOUR_S) == 1, "the marker of another service is no change"
        assert world.stored_after(HOUR_S) == 2
        world.change()
        assert world.stored_after(58 * MINUTE_S) == 2
        assert world.stored_after(2 * MINUTE_S) == 3
        assert world.stored_after(400 * 24 * HOUR_S) == 4


def test_restarts_do_not_postpone_a_snapshot(world):
    for expected in (0, 1, 1, 2):
        with world.running():
            world.change()
            assert world.stored_after(35 * MINUTE_S) == expected


@pytest.mark.parametrize("settings", [{"stores": ()}, {"store_bytes": 0}])
def test_none_without_a_store_or_if_they_come_only_on_request(tmp_path, settings):
    world = World(echo.Echo, tmp_path)
    with world.running(**settings):
        world.change()
        assert world.stored_after(48 * HOUR_S) == 0
