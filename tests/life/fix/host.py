"""One process of a gateway. It replaces `GatewayHost`, and has the real `Member`, `RoleView` and `Decoder`."""

import asyncio
import copy
from typing import NamedTuple

from life.fix.cluster import GROUP, Session
from life.story import require
from sequencer.client import Restore
from sequencer.errors import SubscriptionEndedError
from sequencer.gateway import GatewaySettings, GatewayState
from sequencer.gateway._decoding import Decoder
from sequencer.gateway._member import SIGNS_PER_TIMEOUT, Member
from sequencer.gateway._role import RoleView
from sequencer.gateway._settings import group_id
from sequencer.gateway.loader import read_config
from sequencer.state_machine import inputs
from sequencer.types import FrameKind

_FRAMES_PER_SNAPSHOT = 23


class Snapshot(NamedTuple):
    """The state of a gateway behind a number of frames."""

    read: int
    position: int
    state: bytes
    role: RoleView


class Host:
    """The `Link` of a gateway.

    Args:
        snapshots: Those of all gateways, by position. Each new one must equal the one that is there.

    Attributes:
        stopped_until_s: Until then the process gets no event.
        cut_until_s: Until then it does not reach the cluster.
        lags_until_s: Until then it reads no frame.
    """

    def __init__(self, cluster, services, name, gateway_class, code, snapshots, start):
        self._services = services
        self.ground = ground = cluster.ground
        self.name, self.code, self.directory = name, code, ground.directory / name
        self.is_dead, self.pipes, self.factory, self.session = False, [], None, None
        self.stopped_until_s = self.cut_until_s = self.lags_until_s = 0.0
        self._cluster, self._snapshots, self._tasks = cluster, snapshots, {}
        self._is_due, self._leaving = False, None
        path = ground.directory / "fix.toml"
        self.gateway = gateway = gateway_class(read_config(path, gateway_class.config_type))
        skew_ns = ground.dice.choice((0, 0, -300, 300)) * 10**6
        gateway.clocks = lambda: (ground.now_ns() + skew_ns, int(ground.time() * 1e9))
        gateway.link, gateway.config_path = self, path
        self.read, self.position, self._role = 0, 0, RoleView(group_id(GROUP))
        if start is not None:
            self.read, self.position, self._role = start.read, start.position, copy.deepcopy(start.role)
            gateway.restore(start.state)
        self._decoder = Decoder(gateway.messages, group_id(GROUP), self._role.holders)
        settings = GatewaySettings(
            cluster="", addresses=(), group=GROUP, name=name, timeout_s=ground.setting.timeout_s
        )
        self._member = Member(
            settings,
            gateway,
            self._role,
            open_session=self._open_session,
            spawn=self.spawn,
            clock=ground.time,
        )
        self.publish = self._member.publish

    async def start(self):
        """Start the gateway."""
        await self.gateway.on_start()
        self._cluster.readers.append(self._wake)
        self.ground.every(self.ground.setting.timeout_s / SIGNS_PER_TIMEOUT / 2, self._tick)
        self._tick()

    def kill(self, *, is_noticed=False):
        """End the process at once. If a node notices that, it closes the session."""
        if self.session is not None:
            self.session.abandon()
            if is_noticed and self._cluster.is_up:
                self._cluster.close(self.session.seat)
        self.is_dead = True
        self._cluster.readers.remove(self._wake)
        for task in self._tasks:
            task.cancel()
        for pipe in list(self.pipes):
            pipe.abort()

    async def stop(self):
        """End the process as a signal does."""
        self.stopped_until_s = 0.0
        if self._leaving is not None:
            await self._leaving
        await self._member.leave(is_final=True)
        self._save()
        await self.gateway.on_stop()
        self.kill()

    @property
    def is_running(self):
        """Whether the process gets events."""
        return not self.is_dead and self.ground.time() >= self.stopped_until_s

    @property
    def reaches_leader(self):
        """Whether it can talk with a leader."""
        return self._cluster.is_up and self.is_running and self.ground.time() >= self.cut_until_s

    @property
    def is_listening(self):
        """Whether its port is open."""
        return self.is_running and not self.other_acts and self.state is not GatewayState.STARTING

    # The members of `Link`.

    state = property(lambda self: self._member.state)
    may_speak = property(lambda self: self.is_running and self._member.may_speak)
    role_epoch = property(lambda self: self._member.role_epoch)
    other_acts = property(lambda self: self._member.other_acts)
    active_address, sees_restores = "", True

    def listen(self, host, port, *, active_only=False):
        """Return this object as the socket and the server; `Ground.create_server` sets its `factory`."""
        return self

    def close(self):
        """Close the port."""

    def record_route(self, recipient, number=0, content=None):
        """No canary runs."""

    def spawn(self, work):
        """Run a task, whose error ends the history."""

        def on_done(task):
            del self._tasks[task]
            if not task.cancelled() and task.exception() is not None:
                self.ground.fail(task.exception())

        task = self.ground.create_task(work)
        self._tasks[task] = None
        task.add_done_callback(on_done)
        return task

    def hand_over(self, *, stays_back=False):
        """Give the role to the next gateway."""
        if self._leaving is None and self.state not in (GatewayState.STARTING, GatewayState.LEAVING):
            self._leaving = self.spawn(self._member.leave(is_final=False))
            self._leaving.add_done_callback(lambda _: setattr(self, "_leaving", None))

    async def read_log(self, begin, end):
        """Read a part of the log again, with pauses."""
        cluster, end = self._cluster, min(end, self.position)
        if begin >= end:
            return
        self.ground.counts["passes of a repair"] += 1
        await asyncio.sleep(self.ground.dice.choice((0.001, 0.001, 0.5)))
        if not any(one.position == begin for one in cluster.frames):
            raise SubscriptionEndedError("No frame begins there.", reason="no_such_position", position=begin)
        for frame in [one for one in cluster.frames if begin <= one.position < end]:
            if frame.position < cluster.floor:
                # If all of an ancestor is trimmed, the log begins with the restore.
                start = next(
                    (one.position for one in cluster.frames if one.position >= cluster.floor), cluster.end
                )
                raise SubscriptionEndedError("It is trimmed.", reason="trimmed", position=start)
            if (message := self._decode(frame)) is not None:
                yield message
            if self.ground.dice.random() < 0.02:
                await asyncio.sleep(0.01)

    # The work of the host.

    async def _open_session(self):
        while not self.reaches_leader:  # noqa: ASYNC110  # virtual time
            await asyncio.sleep(0.05)
        self.session = Session(self._cluster, self)
        return self.session

    def _tick(self):
        if self.is_running:
            if self.session is not None:
                self.session.poll()
            self._member.look()
            self.gateway.on_tick()
            if self.read < len(self._cluster.frames) or self.state is GatewayState.STARTING:
                self._wake()
            for pipe in self.pipes:
                pipe.wake()
        return self.is_dead

    def _wake(self, _=None):
        if not self._is_due:
            self._is_due = True
            self.ground.soon(self._follow)

    def _follow(self):
        self._is_due = False
        if not self.is_running or self.ground.time() < max(self.cut_until_s, self.lags_until_s):
            return
        frames, is_starting = self._cluster.frames, self.state is GatewayState.STARTING
        count = self.ground.dice.choice((50, 1000) if is_starting else (1, 2, 3, 10, 1000, 1000))
        has_messages = False
        for frame in frames[self.read : self.read + count]:
            self.position = frame.position
            if (message := self._decode(frame)) is not None:
                self.gateway.on_log_message(message)
                has_messages = True
            elif not frame.schema_id and frame.kind is not FrameKind.OUTPUT:
                if has_messages:
                    self.gateway.on_batch_end()
                has_messages = False
                self._on_frame(frame)
            self.read, self.position = self.read + 1, frame.end
            if not self.read % _FRAMES_PER_SNAPSHOT:
                self._save()
        if has_messages:
            self.gateway.on_batch_end()
        self._member.look()
        if self.read < len(frames):
            self._wake()
        elif is_starting:
            self._member.stand_in_line()

    def _decode(self, frame):
        return self._decoder.message(
            {
                inputs.AT: frame.position,
                inputs.TIMESTAMP_NS: frame.time_ns,
                inputs.KIND: frame.kind,
                inputs.SOURCE_ID: frame.source,
                inputs.EPOCH: frame.epoch,
                inputs.SEQUENCE: frame.sequence,
                inputs.CAUSE: frame.cause,
                inputs.SCHEMA_ID: frame.schema_id,
                inputs.SCHEMA_VERSION: int(frame.schema_id > 0),
                inputs.PAYLOAD: frame.payload,
            }
        )

    def _on_frame(self, frame):
        if frame.kind is FrameKind.CLUSTER_VERSION:
            restore = Restore(frame.position, "", frame.cause, "replacement", frame.time_ns)
            self.gateway.on_cluster_restored(restore)
        elif frame.kind is not FrameKind.MESSAGE:
            self._role.read(frame.kind, frame.source, frame.epoch, frame.payload)
            self._member.look()
        elif (sign := self._role.read_message(frame.source, frame.epoch, frame.payload)) is not None:
            self._member.on_sign(sign)

    def _save(self):
        if self.code == "altered" or not self.read or (state := self.gateway.snapshot()) is None:
            return
        if self.position not in self._snapshots:
            self._snapshots[self.position] = Snapshot(
                self.read, self.position, state, copy.deepcopy(self._role)
            )
        require(
            state == self._snapshots[self.position].state,
            "gateways agree",
            f"{self.name} has another snapshot at position {self.position}",
        )
