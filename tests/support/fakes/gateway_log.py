"""Connects a gateway under test to an in-memory log without nodes; real state machines answer its messages.

This link replaces the gateway's host, not the leader: `MemoryLog` appends the messages. A real core cannot take its
place, because the tests change the role, the lease or the fate of one message between two steps of the event loop,
while real clients use real sockets. The processes in tests/process/gateway get their roles from a real cluster.
"""

import asyncio
import socket
from collections.abc import AsyncGenerator, Coroutine
from typing import Any

import msgspec
from sequencer.errors import NotActiveError
from sequencer.gateway import DemoteReason, Gateway, GatewayState, LogMessage
from sequencer.testing import MemoryLog
from sequencer.testing._frames import LoggedFrame
from sequencer.types import Position


class MemoryLink:
    """Gateway link on an in-memory log. The test promotes and demotes the gateway.

    Attributes:
        log: The log; a test may start services in it first.
        published: Messages that the gateway has published.
        is_held: Whether published messages wait for `release`, as they do while there is no leader.
        refusal: Error with which the next published message is refused.
    """

    def __init__(self, gateway: Gateway, log: MemoryLog) -> None:
        self._gateway = gateway
        self.log = log
        self.state = GatewayState.WARM
        self.is_lapsed = False
        self.role_epoch = 0
        self.active_address = ""
        self.other_acts = False
        self.position = Position(0)
        self.published: list[msgspec.Struct] = []
        self.is_held = False
        self.refusal: Exception | None = None
        self._held: list[tuple[msgspec.Struct, asyncio.Future[Position]]] = []
        self._read = 0
        self._tasks: set[asyncio.Task[None]] = set()
        gateway.link = self

    @property
    def may_speak(self) -> bool:
        """Return whether the gateway is active and its lease is valid, as set by the test."""
        return self.state is GatewayState.ACTIVE and not self.is_lapsed

    def publish(
        self, message: msgspec.Struct, *, cause: Position | None = None
    ) -> "asyncio.Future[Position]":
        """Append the message to the log in the next iteration of the event loop."""
        if not self.may_speak:
            raise NotActiveError("not active")
        loop = asyncio.get_running_loop()
        future: asyncio.Future[Position] = loop.create_future()
        if self.refusal is not None:
            future.set_exception(self.refusal)
            self.refusal = None
            return future
        self.published.append(message)
        self._held.append((message, future))
        if not self.is_held:
            loop.call_soon(self.release)
        return future

    def listen(self, host: str, port: int, *, active_only: bool = False) -> socket.socket:
        """Open a port for clients."""
        listening = socket.create_server((host, port))
        listening.setblocking(False)
        return listening

    async def read_log(self, begin: Position, end: Position) -> AsyncGenerator[LogMessage, None]:
        """Read a range of the log again."""
        for frame in self.log.frames[: self._read]:
            if begin <= frame.position < end and isinstance(frame.message, tuple(self._gateway.messages)):
                yield _message_of(frame)

    def record_route(self, recipient: int | str, number: int = 0, content: object = None) -> None:
        """Record nothing, because no canary asks here."""

    def spawn(self, work: Coroutine[Any, Any, None]) -> "asyncio.Task[None]":
        """Run the coroutine as a task."""
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def hand_over(self) -> None:
        """Give up the active role."""
        self.demote(DemoteReason.HANDED_OVER)

    def promote(self) -> None:
        """Make the gateway active with a new role epoch."""
        self.read()
        self.role_epoch += 1
        self.other_acts = False
        self.state = GatewayState.ACTIVE
        self._gateway.on_promote(self.role_epoch)

    def renew(self) -> None:
        """Make the gateway active again in its old role epoch, after an interruption."""
        self.state = GatewayState.ACTIVE
        self._gateway.on_promote(self.role_epoch)

    def demote(self, reason: DemoteReason = DemoteReason.TAKEN) -> None:
        """Make the gateway warm. If the reason is `TAKEN`, another gateway has become active."""
        self.state = GatewayState.WARM
        self.other_acts = reason is DemoteReason.TAKEN
        self._gateway.on_demote(reason)

    def refuse(self, error: Exception) -> None:
        """Refuse the oldest published message that is not yet in the log."""
        self._held.pop(0)[1].set_exception(error)

    def release(self) -> None:
        """Append the held messages to the log, and acknowledge them."""
        held, self._held = self._held, []
        for message, future in held:
            self.log.publish(message)
            if not future.done():
                future.set_result(Position(self.log.frames[-1].position))
        self.read()

    def read(self) -> None:
        """Deliver the unread part of the log to the gateway."""
        frames = self.log.frames
        for frame in frames[self._read :]:
            self._read += 1
            self.position = Position(frame.position)
            if frame.message is not None:
                self._gateway.on_log_message(_message_of(frame))
        self._gateway.on_batch_end()


def _message_of(frame: LoggedFrame) -> LogMessage:
    return LogMessage(
        Position(frame.position),
        frame.time_ns,
        frame.kind,
        frame.source,
        frame.epoch,
        frame.sequence,
        frame.cause,
        frame.schema_id,
        frame.message,
    )
