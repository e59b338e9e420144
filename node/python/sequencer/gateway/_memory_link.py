"""The `Link` of a gateway in a test; see `sequencer.gateway.testing`."""

import asyncio
import socket
from collections.abc import AsyncGenerator, Coroutine
from pathlib import Path
from typing import Any, Final, Protocol

import msgspec

from sequencer._native import CLUSTER_VERSION
from sequencer.catalogue.declaring import service_part
from sequencer.errors import NotActiveError
from sequencer.gateway._decoding import Decoder, encode_for_group
from sequencer.gateway._gateway import Gateway, LogMessage, Note, typed_state
from sequencer.gateway._listening import ChosenConnections, Port
from sequencer.gateway._services import Traffic, traffic_of
from sequencer.gateway._states import GatewayState
from sequencer.state_machine.inputs import AT, END
from sequencer.testing import MemoryLog
from sequencer.types import Position

SESSION: Final = 1_000_001
"""Id of the session in which the gateways of a test publish."""


class Group(Protocol):
    """Runs the gateways of a test."""

    log: MemoryLog

    @property
    def active(self) -> Gateway: ...
    def port(self) -> int: ...
    def hand_over(self) -> None: ...
    def _submit(self, message: msgspec.Struct, cause: int) -> asyncio.Future[Position]: ...
    def _fail(self, error: BaseException) -> None: ...


def append(log: MemoryLog, message: msgspec.Struct, cause: int) -> Position:
    """Append a message or a note of the group."""
    if isinstance(message, Note):
        return log.publish_raw(encode_for_group(message, 0)[2], schema=(0, 0), session=SESSION, cause=cause)
    return log.publish(message, session=SESSION, cause=cause)


class _MemoryServices:
    """The `Services` of a log in memory."""

    def __init__(self, log: MemoryLog) -> None:
        self._log = log

    async def traffic(self) -> dict[int, Traffic]:
        parts = {one.service: service_part("", one.machines) for one in self._log._services}
        return {
            number: traffic_of([(one.schema, one.uses) for one in part.entries])
            for number, part in parts.items()
        }

    async def has_halted(self, service: int) -> bool:
        kernels = [one.kernels[0] for one in self._log._services if one.service == service]
        return any(kernel.stopped is not None for kernel in kernels)

    async def log_start(self) -> Position:
        return Position(0)


class MemoryLink:
    """Connects one gateway with an in-memory log; `Link` documents the members.

    Attributes:
        port: First port that the gateway has opened; 0 for none.
        read: Number of frames that the gateway has read.
        routes: Position, recipient and number of the routes that it has recorded.
    """

    sees_restores = True
    _cluster_version = CLUSTER_VERSION

    def __init__(self, group: Group, gateway: Gateway) -> None:
        self._group, self._gateway = group, gateway
        self._services = _MemoryServices(group.log)
        typed_state(gateway)
        self._decoder = Decoder(gateway.messages, holders=(SESSION,))
        self.directory: Path | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._active_only: list[Port] = []
        self._state, self.position = GatewayState.STARTING, Position(0)
        self.role_epoch = self.port = self.read = 0
        self.routes: list[tuple[Position, str, int]] = []
        gateway.link = self

    @property
    def state(self) -> GatewayState:
        return self._state

    @state.setter
    def state(self, state: GatewayState) -> None:
        self._state = state
        for port in self._active_only:
            port.listen(is_wanted=self.may_speak)

    @property
    def may_speak(self) -> bool:
        return self.state is GatewayState.ACTIVE

    @property
    def other_acts(self) -> bool:
        return self._group.active is not self._gateway

    @property
    def active_address(self) -> str:
        return f"127.0.0.1:{self._group.port()}" if self.other_acts or self.may_speak else ""

    def publish(self, message: msgspec.Struct, *, cause: Position | None = None) -> asyncio.Future[Position]:
        if not self.may_speak:
            raise NotActiveError("This gateway is not active.", use=self.active_address)
        encode_for_group(message, 0)
        return self._group._submit(message, cause or 0)

    def listen(self, host: str, port: int, *, active_only: bool = False) -> socket.socket:
        # All gateways of a test have the same configuration, so each gets a free port instead.
        listener: socket.socket
        if active_only:
            door = listener = ChosenConnections(Port("127.0.0.1", 0, lambda *client: door.pass_on(*client)))
            door.port.listen(is_wanted=self.may_speak)
            self._active_only.append(door.port)
        else:
            listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.port or listener.getsockname()[1]
        return listener

    async def read_log(self, begin: Position, end: Position) -> AsyncGenerator[LogMessage]:
        for frame in self._group.log.inputs[: self.read]:
            if (
                begin <= frame[AT] < end
                and (message := self._decoder.message(frame, may_halt=False)) is not None
            ):
                yield message

    def record_route(self, recipient: int | str, number: int = 0, content: object = None) -> None:
        self.routes.append((self.position, repr(recipient), number))

    def spawn(self, work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
        def on_done(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            if not task.cancelled() and (error := task.exception()) is not None:
                self._group._fail(error)

        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(on_done)
        return task

    def hand_over(self, *, stays_back: bool = False) -> None:
        if self.may_speak:
            asyncio.get_running_loop().call_soon(self._group.hand_over)

    def follow(self, frames: int | None = None) -> None:
        """Pass the unread frames to the gateway, or only those among the first `frames`."""
        has_messages = False
        for frame in self._group.log.inputs[self.read : frames]:
            if (message := self._decoder.message(frame)) is not None:
                self.position, has_messages = message.position, True
                self._gateway.on_log_message(message)
            self.read, self.position = self.read + 1, Position(frame[END])
        if has_messages:
            self._gateway.on_batch_end()

    async def stop(self) -> None:
        """End the gateway and its tasks."""
        self.state = GatewayState.LEAVING
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        await self._gateway.on_stop()
