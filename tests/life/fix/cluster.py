"""A model of the log, of the role of one group, and of a gateway's session. It follows docs/internals/exactly-once.md.

A frame is committed when it is admitted. A gateway cannot tell a frame that an election removes from one that has never
reached the leader.
"""

import asyncio
from collections import deque
from dataclasses import dataclass
from typing import NamedTuple

from sequencer._native import CoreState
from sequencer._records._bodies import encode_body
from sequencer.errors import (
    LogFullError,
    NotActiveError,
    RejectedError,
    SessionClosedError,
    SkippedError,
    TooLargeError,
    WindowFullError,
)
from sequencer.gateway._settings import group_id
from sequencer.types import FrameKind

GROUP = "fix"
PAYLOAD_BYTES_MAX = 8192


class Frame(NamedTuple):
    """A frame of the log."""

    position: int
    end: int
    time_ns: int
    kind: FrameKind
    source: int = 0
    epoch: int = 0
    payload: bytes = b""
    sequence: int = 0
    schema_id: int = 0
    cause: int = 0


@dataclass
class Seat:
    """What the leader knows about the session of a name."""

    id: int
    epoch: int = 0
    sequence: int = 0
    heard_s: float = 0.0


class Cluster:
    """See the module's description.

    Attributes:
        floor: Position in front of which the log is trimmed.
        restores: Number of restores, also the lost ones. The frame of a restore has its own as the epoch.
        readers: Functions that get each new frame.
        refuses_in: Number of messages after which the leader refuses one; negative for never.
        full_until_s: Until then it refuses all.
        banned: Until when it refuses a schema for good, by its id.
    """

    def __init__(self, ground):
        self.ground, self.frames, self.readers = ground, [], []
        self.end, self.floor, self.term, self.is_up = 4096, 0, 1, True
        self.holder, self.role_epoch, self.restores = None, 0, 0
        self.refuses_in, self.full_until_s, self.banned = -1, 0.0, {}
        self._seats, self._open, self._vacant_until_s = {}, [], 0.0
        ground.every(0.2, self._tick)

    def append(self, kind, source=0, epoch=0, payload=b"", **more):
        """Add a frame, and return its position."""
        position, self.end = self.end, self.end + 64 + len(payload) // 8 * 8
        frame = Frame(position, self.end, self.ground.now_ns(), kind, source, epoch, payload, **more)
        self.frames.append(frame)
        for reader in self.readers:
            reader(frame)
        return position

    def open(self, name, *, is_same_process):
        """Open a session, or open it again."""
        seat = self._seats.setdefault(name, Seat(len(self._seats) + 1))
        seat.epoch, seat.heard_s = seat.epoch + 1, self.ground.time()
        self._open = [*(one for one in self._open if one is not seat), seat]
        self.append(FrameKind.SESSION_OPEN, seat.id, seat.epoch)
        if self.holder is seat and is_same_process:
            self._grant(seat)
        elif self.holder is seat:
            self.holder, self._vacant_until_s = None, self.ground.time() + self.ground.setting.timeout_s
        self._fill_vacancy()
        return seat

    def is_open(self, seat):
        """Return whether a session is open."""
        return seat in self._open

    def close(self, seat):
        """Close a session, unless it is closed."""
        if seat in self._open:
            self._open.remove(seat)
            self.append(FrameKind.SESSION_CLOSE, seat.id, seat.epoch)
            self.holder = None if self.holder is seat else self.holder
            self._fill_vacancy()

    def refusal(self, seat, role_epoch, schema_id):
        """Return why the next message of a session is refused; None if it is admitted."""
        now_s = self.ground.time()
        self.refuses_in -= 1
        if self.holder is not seat or role_epoch != self.role_epoch:
            return NotActiveError("The session does not hold the role.")
        if self.refuses_in == -1 or now_s < self.full_until_s:
            return LogFullError("The log is full.", retry_after_s=0.1)
        if now_s < self.banned.get(schema_id, 0):
            return RejectedError("The schema is unknown.", kind="unknown_schema")
        return None

    def elect(self):
        """End an election. The new leader restarts all timeouts."""
        now_s, self.is_up, self.term = self.ground.time(), True, self.term + 1
        for seat in self._open:
            seat.heard_s = now_s
        if self._vacant_until_s:
            self._vacant_until_s = now_s + self.ground.setting.timeout_s

    def cut_back(self, frames):
        """Keep only these frames, as a restore does. Positions stay unique, but epochs and sequences repeat."""
        self.frames, self.end = list(frames), CoreState.restored_start(self.end)
        self.role_epoch = max((one.epoch for one in frames if one.kind is FrameKind.ROLE_GRANTED), default=0)
        self.holder, self._open, self._vacant_until_s, self.restores = None, [], 0.0, self.restores + 1
        sequences = {one.source: one.sequence for one in frames if one.kind is FrameKind.MESSAGE}
        for seat in self._seats.values():
            seat.sequence = sequences.get(seat.id, 0)

    def close_all(self):
        """Let the sessions of the ancestor expire."""
        for seat in self._seats.values():
            self.append(FrameKind.SESSION_CLOSE, seat.id, seat.epoch)

    def _tick(self):
        if self.is_up:
            silent_since_s = self.ground.time() - self.ground.setting.timeout_s
            for seat in [one for one in self._open if one.heard_s < silent_since_s]:
                self.close(seat)
            self._fill_vacancy()

    def _fill_vacancy(self):
        if self.holder is None and self._open and self.ground.time() >= self._vacant_until_s:
            self._grant(self._open[0])

    def _grant(self, seat):
        self.holder, self.role_epoch, self._vacant_until_s = seat, self.role_epoch + 1, 0.0
        body = encode_body(FrameKind.ROLE_GRANTED, group=group_id(GROUP), session_epoch=seat.epoch)
        self.append(FrameKind.ROLE_GRANTED, seat.id, self.role_epoch, body)


class Session:
    """The `RoleSession` of a gateway. A refusal drops the whole window, but not what is published after that.

    Replies keep their order, and have delays of their own: a future may end before or after its frame is read.
    """

    def __init__(self, cluster, host):
        self._cluster, self._host, self._ground = cluster, host, cluster.ground
        self.seat = cluster.open(host.name, is_same_process=False)
        self.id, self.epoch, self.end = self.seat.id, self.seat.epoch, None
        self._term, self._role_epoch = cluster.term, 0
        self._unsent, self._replies = deque(), deque()
        self._is_due = self._is_refused = False

    def set_role(self, role_epoch):
        """Set the epoch of the following messages."""
        self._role_epoch = role_epoch

    def publish_nowait(self, payload, *, schema_id=0, schema_version=0, cause=None):
        """Put a message into the window."""
        if self.end is not None:
            raise self.end
        if len(payload) > PAYLOAD_BYTES_MAX:
            raise TooLargeError(
                "It is too large.", payload_bytes=len(payload), payload_bytes_max=PAYLOAD_BYTES_MAX
            )
        if not self._role_epoch:
            raise NotActiveError("The session has no role.")
        if len(self._unsent) + len(self._replies) >= self._ground.setting.window:
            self._ground.counts["full windows"] += 1
            raise WindowFullError("The window is full.", messages=0, bytes=0)
        future = self._ground.create_future()
        self._unsent.append((future, self._role_epoch, schema_id, payload))
        self._wake()
        return future

    async def close(self):
        """Close the session when its window is empty."""
        while self._unsent or self._replies or not self._host.reaches_leader:  # noqa: ASYNC110  # virtual time
            await asyncio.sleep(0.02)
        self.abandon()
        self._cluster.close(self.seat)

    def abandon(self):
        """End the session without a word to the leader. A part of the window may still arrive there."""
        self.poll()
        self.end = SessionClosedError("The session is closed.")
        for future, *_ in (*self._replies, *self._unsent):
            if future is not None:
                self._end(future, self.end)
        self._replies.clear()
        self._unsent.clear()

    def poll(self):
        """Send a heartbeat, and some messages."""
        self._is_due = False
        cluster, seat = self._cluster, self.seat
        if self.end is not None or not self._host.reaches_leader:
            return
        if self._replies:
            self._ground.soon(self._receive)
        if self._term != cluster.term or not cluster.is_open(seat):
            self._term = cluster.term
            cluster.open(self._host.name, is_same_process=True)
            self._refuse(NotActiveError("The session was opened again."), seat.epoch)
        seat.heard_s = self._ground.time()
        for _ in range(self._ground.dice.choice((1, 2, 3, 8, 1000))):
            if self._is_refused or not self._unsent:
                return
            future, role_epoch, schema_id, payload = self._unsent[0]
            if (error := cluster.refusal(seat, role_epoch, schema_id)) is not None:
                self._ground.counts[f"refusals: {type(error).__name__}"] += 1
                self._refuse(error, 0)
                return
            seat.sequence += 1
            self._unsent.popleft()
            position = cluster.append(
                FrameKind.MESSAGE, seat.id, role_epoch, payload, sequence=seat.sequence, schema_id=schema_id
            )
            self._reply(future, position)
        self._wake()

    def _wake(self):
        if not self._is_due:
            self._is_due = True
            self._ground.soon(self.poll)

    def _refuse(self, error, epoch):
        self._is_refused = True
        self._reply(None, (error, epoch))

    def _reply(self, future, result):
        if not self._replies:
            self._ground.soon(self._receive)
        self._replies.append((future, result))

    def _receive(self):
        while self._replies and self._host.reaches_leader:
            future, result = self._replies.popleft()
            if future is not None:
                future.set_result(result)
                continue
            error, epoch = result
            if epoch:
                self.epoch, self._role_epoch = epoch, 0
            self._is_refused = False
            while self._unsent:
                self._end(self._unsent.popleft()[0], error)
                if not isinstance(error, NotActiveError):
                    error = SkippedError("An earlier message was refused.", retry_after_s=0.0)

    def _end(self, future, error):
        future.set_exception(error)
        # A process that is killed looks at no future.
        future.exception()
