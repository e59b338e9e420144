"""Assigns acknowledgements to the callers that wait for them.

The native client numbers messages in the order of publishing, and reports the outcome of every number once, in the same
order. The waiting callers therefore form a queue, and each report concerns its front.
"""

import asyncio
from collections import deque
from collections.abc import Callable
from struct import unpack_from

from sequencer.client._positions import Positions
from sequencer.errors import SequencerError
from sequencer.types import Position

_POSITION_BYTES = 8


class Flow:
    """Messages whose acknowledgements one caller awaits together.

    Attributes:
        positions: Positions of the acknowledged messages.
        error: Reason of the first failed message; None without one.
    """

    __slots__ = ("_waiter", "error", "positions", "waiting")

    def __init__(self, positions: Positions) -> None:
        if not isinstance(positions, Positions):
            raise TypeError(
                f"`into` must be a `sequencer.client.Positions()`, not a {type(positions).__name__}."
            )
        self.positions = positions
        self.error: SequencerError | None = None
        self.waiting = 0
        self._waiter: asyncio.Future[None] | None = None

    def settle(self) -> None:
        """Wake the caller if no message is pending."""
        if self._waiter is not None and not self._waiter.done() and not self.waiting:
            self._waiter.set_result(None)

    async def finish(self) -> None:
        """Wait until every message is acknowledged or has failed.

        Raises:
            SequencerError: Reason of the first failed message.
        """
        if self.waiting:
            self._waiter = asyncio.get_running_loop().create_future()
            await self._waiter
        if self.error is not None:
            raise self.error


class Pending:
    """Queue of callers that wait for acknowledgements."""

    def __init__(self) -> None:
        self._queue: deque[tuple[int, asyncio.Future[Position] | Flow | None]] = deque()
        """Number of the last message of each entry, and its waiter; None for calls, which wait for their answers."""
        self._next = 1
        self._end = 1
        self._idle: list[asyncio.Future[None]] = []

    def __len__(self) -> int:
        return self._end - self._next

    @property
    def first(self) -> int:
        """Number of the oldest message that is not acknowledged."""
        return self._next

    def expect(self, number: int, future: asyncio.Future[Position]) -> None:
        """Register a caller that waits for one message."""
        self._append(number, number, future)

    def expect_call(self, number: int) -> None:
        """Count a message for whose acknowledgement nobody waits."""
        if self._queue and self._queue[-1][1] is None:
            self._queue[-1], self._end = (number, None), number + 1
        else:
            self._append(number, number, None)

    def expect_many(self, first: int, count: int, flow: Flow) -> None:
        """Register a flow that waits for several messages."""
        flow.waiting += count
        self._append(first, first + count - 1, flow)

    def _append(self, first: int, last: int, target: asyncio.Future[Position] | Flow | None) -> None:
        # Direct calls of the blocking client use numbers while the queue is empty.
        if not self._queue:
            self._next = first
        self._queue.append((last, target))
        self._end = last + 1

    def acknowledge(self, positions: bytes) -> None:
        """Acknowledge the oldest messages, with the given positions of eight bytes each."""
        queue = self._queue
        offset, end = 0, len(positions)
        while offset < end:
            last, target = queue[0]
            if target is None or isinstance(target, Flow):
                count = min(last + 1 - self._next, (end - offset) // _POSITION_BYTES)
                upto = offset + count * _POSITION_BYTES
                if target is not None:
                    target.positions.extend_from(positions[offset:upto])
                    target.waiting -= count
                    target.settle()
                offset = upto
                self._next += count
                if self._next > last:
                    queue.popleft()
                continue
            queue.popleft()
            if not target.done():
                target.set_result(unpack_from("<Q", positions, offset)[0])
            offset += _POSITION_BYTES
            self._next += 1
        self._settle()

    def give_up(self, count: int, error: Callable[[int], SequencerError]) -> None:
        """Fail the oldest `count` messages. `error` returns the exception for the message with this index."""
        end = self._next + count
        index = 0
        while self._next < end:
            last, target = self._queue[0]
            upto = min(last + 1, end)
            if isinstance(target, Flow):
                target.error = target.error or error(index)
                target.waiting -= upto - self._next
                target.settle()
            elif target is not None and not target.done():
                target.set_exception(error(index))
            index += upto - self._next
            self._next = upto
            if upto > last:
                self._queue.popleft()
        self._settle()

    async def empty(self) -> None:
        """Wait until the queue is empty."""
        if self._queue:
            waiter = asyncio.get_running_loop().create_future()
            self._idle.append(waiter)
            await waiter

    def _settle(self) -> None:
        if self._idle and not self._queue:
            for waiter in self._idle:
                if not waiter.done():
                    waiter.set_result(None)
            self._idle.clear()
