"""The messages that a reader has read and not yet delivered. Reading goes on during a transaction, up to a limit."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Callable

from sequencer._records._anchors import Anchor, anchor_before
from sequencer.client import Batch
from sequencer.reading._selecting import Selector
from sequencer.state_machine import Input


class Backlog:
    """Reads batches in a task of its own; use it as `async with`.

    Args:
        ahead_bytes: Log between the oldest waiting message and the newest frame, at which reading pauses.

    Attributes:
        inputs: The waiting messages, oldest first. The log has no other selected message up to `anchor`.
        origins: Has their keys.
        dropped: Number of messages in front of them.
        on_arrival: Called after messages have arrived.
    """

    def __init__(self, batches: AsyncGenerator[Batch], selector: Selector, ahead_bytes: int) -> None:
        self._batches, self._selector, self._ahead_bytes = batches, selector, ahead_bytes
        self.origins = selector.origins
        self.dropped = 0
        self.on_arrival: Callable[[], None] = lambda: None
        self.inputs: list[Input] = []
        self._newest: Batch | None = None
        self._arrived, self._room = asyncio.Event(), asyncio.Event()

    async def __aenter__(self) -> Backlog:
        self._task = asyncio.create_task(self._fill())
        self._task.add_done_callback(lambda _: self._arrived.set())
        return self

    async def __aexit__(self, *_: object) -> None:
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)

    @property
    def end(self) -> int:
        """Position up to which the log was read; 0 before the first batch."""
        return 0 if self._newest is None else self._newest.end

    @property
    def anchor(self) -> Anchor | None:
        """The newest frame that was read."""
        batch = self._newest
        return None if batch is None else anchor_before(batch.bytes, batch.position, batch.end)

    async def wait(self, timeout_s: float) -> None:
        """Wait until a message is waiting, or until the timeout.

        Raises:
            SequencerError: The subscription has ended, and no message from before its end is waiting.
        """
        if not self.inputs and not self._task.done():
            self._arrived.clear()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    await self._arrived.wait()
        if not self.inputs and self._task.done():
            self._task.result()
            raise ConnectionError("the subscription was closed")

    def drop(self, count: int) -> None:
        """Forget the oldest messages, which have had their effects."""
        del self.inputs[:count]
        self.dropped += count
        self._room.set()

    async def _fill(self) -> None:
        async with contextlib.aclosing(self._batches) as batches:
            async for batch in batches:
                selected = await self._selector.select(batch)
                self.inputs += selected
                self._newest = batch
                if self.inputs:
                    self._arrived.set()
                    self.on_arrival()
                while self.inputs and batch.end - self.inputs[0][0] >= self._ahead_bytes:
                    self._room.clear()
                    await self._room.wait()
                # Old log arrives without a pause, and the session must send its signs of life.
                await asyncio.sleep(0)
