"""Runs one active gateway on a `MemoryLog` in the caller's thread. Its event loop has no I/O, and never waits."""

import asyncio
import contextlib
import contextvars
import socket
from collections import deque
from collections.abc import Callable, Coroutine, Iterator
from typing import Any, cast

import msgspec

from sequencer._decimals import exact_decimals
from sequencer.gateway import Gateway, GatewayState, Note
from sequencer.gateway._memory_link import MemoryLink, append
from sequencer.testing import MemoryLog
from sequencer.types import Position


class _Loop:
    """The part of an event loop that the gateway uses. It is also the server that `create_server` returns."""

    make_protocol: Callable[[], asyncio.Protocol]

    def __init__(self, on_error: Callable[[BaseException], None]) -> None:
        self.ready: deque[asyncio.Handle] = deque()
        self.real = cast(asyncio.AbstractEventLoop, self)
        self._on_error = on_error

    def call_soon(
        self, callback: Callable[..., object], *arguments: object, context: contextvars.Context | None = None
    ) -> asyncio.Handle:
        self.ready.append(asyncio.Handle(callback, arguments, self.real, context))
        return self.ready[-1]

    def call_later(
        self, delay_s: float, callback: Callable[..., object], *arguments: object
    ) -> asyncio.Handle:
        # Only a resend pauses so briefly. A task that sleeps for longer does periodic work, which no test needs.
        if delay_s < 0.01:
            return self.call_soon(callback, *arguments)
        return asyncio.Handle(callback, arguments, self.real)

    def create_future(self) -> asyncio.Future[Any]:
        return asyncio.Future(loop=self.real)

    def create_task(self, work: Coroutine[Any, Any, None], **_: object) -> asyncio.Task[None]:
        return asyncio.Task(work, loop=self.real)

    async def create_server(self, make_protocol: Callable[[], asyncio.Protocol], **_: object) -> _Loop:
        self.make_protocol = make_protocol
        return self

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        self._on_error(context.get("exception") or RuntimeError(context["message"]))

    def get_debug(self) -> bool:
        return False

    def is_running(self) -> bool:
        return True

    def close(self) -> None:
        pass


class _Link(MemoryLink):
    def listen(self, host: str, port: int, *, active_only: bool = False) -> socket.socket:
        return cast("socket.socket", None)


class Host:
    """See the module's description. It is the group of its link.

    Attributes:
        commands: The published messages, without notes.
    """

    def __init__(self, log: MemoryLog, gateway: Gateway) -> None:
        self.log, self.active = log, gateway
        self.commands: list[msgspec.Struct] = []
        self.loop, self._link = _Loop(self._fail), _Link(self, gateway)
        self._pending: deque[tuple[msgspec.Struct, int, asyncio.Future[Position]]] = deque()
        self._error: BaseException | None = None

    def start(self) -> None:
        """Start the gateway, and give it the role."""
        self._complete(self.active.on_start())
        with self.running():
            self._link.follow()
            self._link.state, self._link.role_epoch = GatewayState.ACTIVE, 1
            self.active.on_promote(1)

    def stop(self) -> None:
        """Stop the gateway."""
        self._complete(self._link.stop())

    def settle(self) -> None:
        """Run until nothing more happens, and raise the first error."""
        with self.running():
            pass

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        """Let the block call the gateway. It ends like `settle`."""
        with self._as_running_loop():
            yield
            while True:
                self._link.follow()
                self.active.on_tick()
                if self._error is not None:
                    raise self._error
                if not (self.loop.ready or self._pending):
                    return
                self._run_ready()
                while self._pending and self._error is None:
                    message, cause, future = self._pending.popleft()
                    if not isinstance(message, Note):
                        self.commands.append(message)
                    future.set_result(append(self.log, message, cause))

    def _complete(self, work: Coroutine[Any, Any, None]) -> None:
        with self._as_running_loop():
            task = self.loop.create_task(work)
            self._run_ready()
            task.result()

    @contextlib.contextmanager
    def _as_running_loop(self) -> Iterator[None]:
        outer = asyncio._get_running_loop()
        # A thread has one current task for all of its loops.
        if task := None if outer is None else asyncio.current_task():
            asyncio._leave_task(task.get_loop(), task)
        asyncio._set_running_loop(self.loop.real)
        try:
            with exact_decimals():
                yield
        finally:
            asyncio._set_running_loop(outer)
            if task:
                asyncio._enter_task(task.get_loop(), task)

    def _run_ready(self) -> None:
        while self.loop.ready:
            if not (handle := self.loop.ready.popleft()).cancelled():
                handle._run()

    # Calls of the link.

    def port(self) -> int:
        """Return 0, because no port is open."""
        return 0

    def hand_over(self) -> None:
        """Keep the role, because the group has no other gateway."""

    def _submit(self, message: msgspec.Struct, cause: int) -> asyncio.Future[Position]:
        self._pending.append((message, cause, self.loop.create_future()))
        return self._pending[-1][2]

    def _fail(self, error: BaseException) -> None:
        self._error = self._error or error
