"""Snapshots of gateways: by time, with digests, and without blocking clients; and the record of a restore.

Input: parts of a log, as a subscription delivers them. Directories, stores and forks are real; there are no nodes.
"""

import asyncio
import contextlib
import logging
import os
import socket
from types import SimpleNamespace
from unittest.mock import ANY

import msgspec
import pytest
from sequencer._native import encode_record
from sequencer.backup import SnapshotStore
from sequencer.client import Batch, Restore
from sequencer.environment import Environment
from sequencer.gateway import Gateway, GatewayHost, GatewaySettings, _evidence
from sequencer.gateway._evidence import state_digest
from sequencer.gateway._pipe import Pipe
from sequencer.gateway._role import RoleView
from sequencer.gateway._settings import group_id
from sequencer.gateway._snapshots import GatewaySnapshots
from sequencer.hosting.failed_saves import PAUSE_S_MIN
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.monitoring.frame_filter import FrameFilter, Kind
from sequencer.object_store import ObjectStore
from sequencer.state_machine import MisuseError
from sequencer.types import FrameKind
from support.expected import expect
from support.logs.builder import LogBuilder
from support.machines.gateways import WORD, Word

HOUR_NS = 3600 * 10**9
WAIT_S = 30.0


class Counter(Gateway):
    messages = (Word,)

    def __init__(self):
        super().__init__()
        self.count, self.restores = 0, []

    def on_log_message(self, message):
        self.count += 1

    def on_cluster_restored(self, restore):
        self.restores.append((restore, self.count))

    def snapshot(self):
        return msgspec.msgpack.encode(self.count)

    def restore(self, state):
        self.count = msgspec.msgpack.decode(state)


class Group:
    """Gateways with one store, and a log that the test writes."""

    def __init__(self, directory):
        self.directory, self.log, self.stack = directory, LogBuilder(), contextlib.ExitStack()
        self.url = str(directory / "store")
        self.store = SnapshotStore(
            ObjectStore(self.url), cluster="c", service=group_id("doors"), is_gateway=True
        )
        self.midnight_ns = (self.log.time_ns // (24 * HOUR_NS) + 1) * 24 * HOUR_NS

    def start(self, name, gateway=None, *, is_live=True):
        settings = GatewaySettings(
            cluster="c", addresses=("a:1",), group="doors", name=name, stores=(self.url,)
        )
        directory, gateway = (
            self.stack.enter_context(SnapshotDirectory(self.directory / name)),
            gateway or Counter(),
        )
        host = GatewayHost(settings, gateway, GatewaySnapshots(settings, gateway, directory), object())
        host._is_live = is_live
        return host

    def add(self, hour, *, is_word=False):
        self.log.time_ns = self.midnight_ns + round(hour * HOUR_NS)
        payload = msgspec.msgpack.encode(Word("somebody", 1))
        return self.log.add(
            FrameKind.MESSAGE, payload, source=5, epoch=1, schema=(WORD, 1) if is_word else (0, 0)
        )

    async def read(self, host):
        at = host.position
        host._on_batch(Batch(at, min(at, 1), self.log.end, self.log.data[at:]))
        await asyncio.gather(*host._tasks)
        await host._snapshots.finish()

    def stored(self):
        return [position for position, _ in self.store.places()]


@pytest.fixture
def group(tmp_path):
    found = Group(tmp_path)
    with found.stack:
        yield found


def test_a_group_stores_one_snapshot_an_hour_after_a_change_and_one_a_day_without(group, caplog):
    async def story():
        east, west, late = group.start("east"), group.start("west"), group.start("late", is_live=False)
        expected = []
        for hour, is_word, is_due in (
            (0.1, False, False),
            (0.9, True, False),
            (1.1, False, True),
            (2.1, False, False),
            (2.2, True, False),
            (3.0, True, True),
            (4.0, False, True),
            (23.9, False, False),
            (24.0, False, True),
        ):
            at = group.add(hour, is_word=is_word)
            expected += [at] * is_due
            await group.read(east)
            # The other gateway gets the log in other batches.
            group.add(hour)
            await group.read(west)
            assert group.stored() == expected, hour
        await group.read(late)
        assert not list((group.directory / "late").glob("snapshot-*")), "the hours of old log get no snapshot"

        new = group.start("new")
        start, _ = await new._snapshots.find(can_read=None, is_lost=lambda _: asyncio.sleep(0, False))
        assert (new._snapshots.begin(start, RoleView(1)), new.gateway.count) == (expected[-1], 3)

    asyncio.run(story())
    assert not [one for one in caplog.records if one.levelname in ("WARNING", "ERROR")]


def test_digests_show_a_gateway_that_differs_and_leave_the_marks_of_a_gateway(group, caplog):
    class Members(Counter):
        def __init__(self, *members):
            super().__init__()
            self.members = members

        def snapshot(self):
            return msgspec.msgpack.encode(self.members)

    async def story():
        group.add(0.5)
        group.add(1.5)
        # The order may be that of a set.
        for name, members, errors in (("east", (1, 2), 0), ("west", (2, 1), 0), ("wrong", (1, 3), 1)):
            await group.read(group.start(name, Members(*members)))
            assert [one.levelno for one in caplog.records if "stored" in getattr(one, "facts", ())] == [
                logging.ERROR
            ] * errors

    asyncio.run(story())
    (stored,) = group.store.newest()
    assert (int(stored.digest, 16), stored.replica) == (0, 0), "every release knows a gateway by these"
    assert int(stored.gateway_digest, 16) == state_digest(msgspec.msgpack.encode((1, 2)))


def test_clients_do_not_wait_for_a_snapshot_which_has_the_state_of_its_position(group):
    gate = group.directory / "gate"
    os.mkfifo(gate)

    class Slow(Counter):
        def snapshot(self):
            assert os.getpid() != parent, "it would block the loop"
            gate.read_bytes()
            return super().snapshot()

    async def story():
        host = group.start("east", Slow())
        keeper = host._snapshots
        host.gateway.count = 1
        saving = asyncio.create_task(keeper.save(64, RoleView(1)))
        host.gateway.count = 2
        keeper.require()
        assert not keeper.is_due(128, is_busy=True), "one at a time"
        await asyncio.to_thread(gate.write_bytes, b"")
        await saving
        assert keeper.is_due(128, is_busy=True)

        # A gateway that stops does not wait for a copy.
        keeper._copies.note(1.0)
        saving = asyncio.create_task(keeper.save(128, RoleView(1)))
        keeper.end_copy()
        await saving
        start, _ = await keeper.find(can_read=None, is_lost=lambda _: asyncio.sleep(0, False))
        assert (keeper.position, keeper.begin(start, RoleView(1)), host.gateway.count) == (64, 64, 1)

    parent = os.getpid()
    asyncio.run(asyncio.wait_for(story(), WAIT_S))


def test_a_gateway_that_ends_relays_its_clients_while_it_digests_its_last_snapshot(group, monkeypatch):
    state, hashed, relayed_after = msgspec.msgpack.encode([[one, "x" * 100] for one in range(2000)]), [], []
    digest, real = state_digest(state), _evidence._hash
    monkeypatch.setattr(_evidence, "_hash", lambda data: hashed.append(data) or real(data))

    class Large(Counter):
        def snapshot(self):
            return state

    async def story():
        keeper = group.start("east", Large())._snapshots
        client, near, far, active = map(
            group.stack.enter_context, (*socket.socketpair(), *socket.socketpair())
        )
        for one in (near, far, active):
            one.setblocking(False)
        pipe = Pipe(
            near, far, may_pass=lambda: relayed_after.append(len(hashed)) or True, on_hold=id, on_end=id
        )
        client.send(b"order")
        await keeper.save(64, RoleView(1), is_last=True)
        await keeper.finish()
        assert active.recv(100) == b"order"
        pipe.end()

    asyncio.run(story())
    assert relayed_after[0] < len(hashed) / 10
    assert [int(one.gateway_digest, 16) for one in group.store.newest()] == [digest]


def test_after_a_failed_copy_the_gateway_takes_the_snapshot_itself(group, caplog):
    class Killed(Counter):
        def snapshot(self):
            return super().snapshot() if os.getpid() == parent else os._exit(9)

    async def story():
        host = group.start("east", Killed())
        for hour in (0.5, 1.5, 1.6):
            assert group.stored() == []
            group.add(hour)
            await group.read(host)
        assert group.stored() == [group.log.end]

    parent = os.getpid()
    asyncio.run(story())
    expect("\n".join(one.message for one in caplog.records if one.levelno == logging.ERROR))


@pytest.mark.parametrize("forks", [True, False])
@pytest.mark.parametrize("cause", ["disk", "code"])
def test_a_gateway_that_cannot_save_goes_on_and_tries_again(tmp_path, cause, forks):
    class Fragile(Counter):
        def snapshot(self):
            if cause == "code" and blocked.exists():
                raise MisuseError("it cannot be saved", path="Fragile.count")
            return super().snapshot()

    async def story(directory):
        settings = GatewaySettings(
            cluster="c", addresses=("a:1",), group="doors", name="east", snapshot_bytes=64
        )
        clock = SimpleNamespace(monotonic=lambda: now_s)
        keeper = GatewaySnapshots(
            settings, Fragile(), directory, environment=Environment(clock=clock, forks=forks)
        )
        now_s = 0.0
        await keeper.save(4096, RoleView(1))
        assert (bool(keeper.failures.why), keeper.position) == (True, 0)
        assert not keeper.is_due(8192, is_busy=False)
        now_s = PAUSE_S_MIN
        assert keeper.is_due(4096, is_busy=True)
        blocked.rmdir()
        await keeper.save(4096, RoleView(1))
        assert (keeper.failures.why, directory.positions()) == ("", [4096])

    with SnapshotDirectory(tmp_path) as directory:
        (blocked := tmp_path / ("new-snapshot-4096" if cause == "disk" else "sign")).mkdir()
        asyncio.run(story(directory))


def test_gateways_and_subscribers_see_a_restore(group):
    group.add(0.1, is_word=True)
    kind, _, body = encode_record("restored", position=8, start=16, mode="replacement", ancestor="old")
    at = group.log.add(kind, body)
    kind, _, body = encode_record("store_released", store="s3://old")
    group.log.add(kind, body)
    group.add(0.2, is_word=True)
    expected = Restore(at, "old", 8, "replacement", ANY)

    async def story():
        host = group.start("east")
        await group.read(host)
        assert host.gateway.restores == [(expected, 1)]

    asyncio.run(story())
    frames = Batch(0, 0, group.log.end, group.log.data).frames()
    assert list(filter(None, map(Restore.from_frame, frames))) == [expected]
    assert [one.at for one in FrameFilter([Kind.restored], (), (), None).select(frames)] == [at]
