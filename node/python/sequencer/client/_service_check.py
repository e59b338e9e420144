"""Checks that a service exists before a session's first call to it, and keeps later messages behind that call.

Invariant: messages enter the log in the order of the calls. The check holds the turn in the session's queue, so other
callers wait. `publish_nowait` cannot wait, so a task waits for each of its messages.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from sequencer.client._calls import Route
from sequencer.client._session_state import SessionState
from sequencer.client.messages import addressing
from sequencer.types import Position

if TYPE_CHECKING:
    from sequencer._native import _Payload as Payload

_DELAYED_MAX = 8192
"""Limit for the messages that `publish_nowait` queues behind the check of a service."""

Send = Callable[[int, int, "Payload", int | None], Awaitable["asyncio.Future[Position]"]]


class ServiceCheck:
    """The checks of one session.

    Args:
        state: State of the session.
        send: Publishes schema id, schema version, payload and cause, for a caller that holds the turn.
        check: Raises an error if a service is not registered; None checks nothing.
    """

    def __init__(
        self, state: SessionState, send: Send, check: Callable[[int], Awaitable[None]] | None
    ) -> None:
        self._state, self._send, self._check = state, send, check
        self._delayed: set[asyncio.Task[Position]] = set()

    async def check(self, service: int) -> None:
        """Raise an error if a service is not registered. Callers must hold the turn."""
        if self._check is not None and service not in self._state.checked:
            self._state.usable()
            self._state.room.is_delayed = True
            await self._check(service)
        self._state.checked.add(service)

    async def check_route(self, route: Route) -> None:
        """Raise an error if a service of a call is not registered, or none handles its message. As `check`."""
        ids = []
        for service in route.services:
            with addressing(service) as number:
                await self.check(number)
            ids.append(number)
        await self._state.classes.check_handlers(self._state, route.kind, ids)
        self._state.checked.add(route.checked)

    def can_delay(self) -> bool:
        """Return whether callers wait for a check and not for a full window, and one more message may join them."""
        return self._state.room.is_delayed and self._state.room.queued < _DELAYED_MAX

    def publish_delayed(
        self, schema_id: int, version: int, payload: Payload, cause: int | None, kind: type = bytes
    ) -> asyncio.Future[Position]:
        """Publish behind a call that is checking its service, and after a check of the message's class.

        Cancelling the result does not withdraw the message.
        """
        copy = bytes(memoryview(payload))
        turn = self._state.room.turn()

        async def send() -> Position:
            async with turn:
                await self._state.classes.check(self._state, kind, copy)
                future = await self._send(schema_id, version, copy, cause)
            return await future

        task = asyncio.create_task(send())
        self._delayed.add(task)
        task.add_done_callback(self._delayed.discard)
        return asyncio.shield(task)

    async def wait_for_delayed(self) -> None:
        """Wait until the messages that a check has delayed are in the window."""
        if self._state.room.is_delayed or self._delayed:
            async with self._state.room.turn():
                pass
