"""Queue of callers that wait for room in a session's window: first come, first served."""

import asyncio
import contextlib
from collections import deque
from collections.abc import AsyncIterator


class WindowQueue:
    """Queue of waiting callers.

    Attributes:
        queued: Number of callers in the queue, including the one whose turn it is.
        is_delayed: The callers wait because one of them has checked something, not because the window is full. That
            caller sets it; it ends when the queue is empty or the window is full.
    """

    def __init__(self) -> None:
        self.queued = 0
        self.is_delayed = False
        self._tickets: deque[asyncio.Future[None]] = deque()
        self._waiter: asyncio.Future[None] | None = None

    def turn(self) -> contextlib.AbstractAsyncContextManager[None]:
        """Join the queue now. The caller must enter the result, which waits for its turn and holds it."""
        ticket = asyncio.get_running_loop().create_future()
        if not self._tickets:
            ticket.set_result(None)
        self._tickets.append(ticket)
        self.queued += 1
        return self._holding(ticket)

    @contextlib.asynccontextmanager
    async def _holding(self, ticket: asyncio.Future[None]) -> AsyncIterator[None]:
        try:
            await ticket
            yield
        finally:
            self._tickets.remove(ticket)
            self.queued -= 1
            if not self._tickets:
                self.is_delayed = False
            elif not self._tickets[0].done():
                self._tickets[0].set_result(None)

    async def wait(self) -> None:
        """Wait until the window may have room. Callers must hold the turn."""
        self.is_delayed = False
        self._waiter = asyncio.get_running_loop().create_future()
        await self._waiter

    def tell(self) -> None:
        """Wake the caller whose turn it is, because the window may have room or the session has ended."""
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)
