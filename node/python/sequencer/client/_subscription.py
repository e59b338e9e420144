"""Follows the log in an event loop, with backpressure; see `continuity` for the rules."""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable
from concurrent.futures import Executor
from typing import TYPE_CHECKING

from sequencer._native import Client as NativeClient
from sequencer.client._batch import Batch, select_schemas
from sequencer.client._driver import Driver
from sequencer.client.continuity import ContinuousSubscription
from sequencer.errors import SequencerError
from sequencer.types import Position

if TYPE_CHECKING:
    from sequencer._native import _Event as NativeEvent

type Shortcut = Callable[[ContinuousSubscription], Callable[[list[NativeEvent]], Iterable[NativeEvent]]]
"""Returns a replacement for the `check` of a subscription, which may process batches without the queue."""

_QUEUED_BYTES_MAX = 4 << 20
"""Size of buffered batches, in bytes, at which the client stops reading.

The node then waits and buffers nothing for it.
"""


class Feed:
    """Subscription on its own connection, so that a slow reader delays nothing else.

    Args:
        native: Client without a session.
        subscription: Its subscription, which has subscribed.
        worker: Reads the stores. The end of an event loop would wait for `asyncio.to_thread`, and so for a hung store.
        live: Follow the log without an end. Otherwise stop at the commit position of the first batch from a node.
    """

    def __init__(
        self,
        native: NativeClient,
        subscription: ContinuousSubscription,
        worker: Executor,
        *,
        live: bool,
        shortcut: Shortcut | None = None,
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._subscription = subscription
        self._batches: deque[Batch] = deque()
        self._queued_bytes = 0
        self._waiter: asyncio.Future[None] | None = None
        self._end: SequencerError | None = None
        self._is_over = False
        self._is_live = live
        self._until: Position | None = None
        self._worker = worker
        check = subscription.check if shortcut is None else shortcut(subscription)
        self._driver = Driver(native, on_event=self._on_event, on_failure=self._on_end, check=check)

    async def next(self) -> Batch | None:
        """Wait for the next batch. Return None at the end of the subscription.

        Raises:
            SubscriptionEndedError: Neither the nodes nor the stores continue the log that was read.
            RejectedError: Every node refuses the connection, or the identity may not read what the subscription needs.
        """
        while not self._batches:
            if self._is_over:
                return None
            self._driver.check_caller()
            if self._end is not None:
                await self._read_store(self._end)
            else:
                self._waiter = self._loop.create_future()
                await self._waiter
        batch = self._batches.popleft()
        self._queued_bytes -= len(batch.bytes)
        if self._queued_bytes < _QUEUED_BYTES_MAX and self._end is None:
            self._driver.resume()
        return batch

    async def _read_store(self, end: SequencerError) -> None:
        """Take one step through the log that the nodes lack. The driver is paused while the worker runs."""
        subscription = self._subscription
        if not subscription.has_stores:
            raise end
        if not subscription.reads_store:
            await asyncio.wrap_future(self._worker.submit(subscription.bridge_or_raise, end))
        elif (piece := await asyncio.wrap_future(self._worker.submit(subscription.read_stored))) is None:
            self._end = None
            subscription.subscribe(subscription.position)
            self._driver.resume()
        elif piece.frames:
            batch, schemas = Batch(piece.at, piece.term_before, piece.end, piece.frames), subscription.schemas
            for one in (batch,) if schemas is None else select_schemas(batch, schemas):
                self._add(one)

    def wake(self) -> None:
        """Process received data in the next turn of the event loop."""
        self._driver.wake()

    def close(self) -> None:
        """End the subscription. `next` returns the batches that have arrived, and then None."""
        if not self._is_over:
            self._is_over = True
            self._driver.close()
            # The connection closes with the last reference to the native client.
            del self._subscription
            self._tell()

    def _on_event(self, event: NativeEvent) -> None:
        if self._is_over or self._end is not None:
            return
        match event:
            case ("frames", position, previous_term, commit, frames):
                # A node without new frames sends an empty batch at once.
                if self._until is None and not self._is_live:
                    self._until = commit
                if frames:
                    self._add(Batch(position, previous_term, commit, frames))
                if self._until is not None and position + len(frames) >= self._until:
                    self.close()
            case ("subscription_ended", reason, position):
                self._on_end(self._subscription.error(reason, position))
            case _:
                pass

    def _add(self, batch: Batch) -> None:
        self._batches.append(batch)
        self._queued_bytes += len(batch.bytes)
        if self._queued_bytes >= _QUEUED_BYTES_MAX:
            self._driver.pause()
        self._tell()

    def _on_end(self, error: SequencerError) -> None:
        self._end = error
        self._driver.pause()
        self._tell()

    def _tell(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)
