"""Subscriptions as plain iterators, with a bounded queue of batches between the client's thread and the caller's."""

import asyncio
import contextlib
import threading
import weakref
from collections import deque
from collections.abc import AsyncGenerator, Callable, Collection, Iterator
from types import TracebackType
from typing import TYPE_CHECKING, Self, TypeVar

import msgspec

from sequencer._native import Frame
from sequencer.client._batch import Batch
from sequencer.client._misplaced import forked
from sequencer.client._typed import Received
from sequencer.client.blocking._portal import Portal
from sequencer.errors import UndecodableError
from sequencer.types import FrameKind

if TYPE_CHECKING:
    from sequencer.client.blocking._client import Client

READ_AHEAD_BYTES = 4 << 20
"""Size of queued batches, in bytes, at which the client stops reading ahead."""

T = TypeVar("T")
M = TypeVar("M", bound=msgspec.Struct)


class Handoff:
    """Queue of batches. The client's thread calls `put` and `end`, any other thread calls `take`."""

    def __init__(self, portal: Portal) -> None:
        self._portal = portal
        self._changed = threading.Condition()
        self._batches: deque[Batch] = deque()
        self._bytes = 0
        self._room: asyncio.Future[None] | None = None
        self._is_over = False
        self._error: BaseException | None = None

    async def put(self, batch: Batch) -> None:
        """Add a batch to the queue, and wait until there is room for the next one."""
        with self._changed:
            # After `drop`, the task waits for its cancellation. Reading on could keep the event loop from it.
            if not self._is_over:
                self._batches.append(batch)
                self._bytes += len(batch.bytes)
                self._changed.notify()
                if self._bytes < READ_AHEAD_BYTES:
                    return
            self._room = room = asyncio.get_running_loop().create_future()
        await room

    def end(self, error: BaseException | None) -> None:
        """Mark the end of the subscription. After the last batch, `take` raises the error, if there is one."""
        with self._changed:
            self._is_over, self._error = True, error
            self._changed.notify_all()

    def drop(self) -> None:
        """Drop all batches, because the subscription was closed."""
        with self._changed:
            self._batches.clear()
            self._is_over = True
            self._changed.notify_all()

    def take(self) -> Batch | None:
        """Wait for the next batch; None at the end. An interrupted call loses no batch."""
        if self._portal.is_inherited:
            raise forked()
        with self._changed:
            while not self._batches:
                if self._is_over:
                    if self._error is not None:
                        raise self._error
                    return None
                self._changed.wait()
            batch = self._batches.popleft()
            self._bytes -= len(batch.bytes)
            room = self._room
            if room is None or self._bytes >= READ_AHEAD_BYTES:
                return batch
            self._room = None
        self._portal.tell(lambda: _settle(room))
        return batch


class _Subscription[T]:
    """Base class of both iterators, which can be closed and end with the client."""

    def __init__(self, client: Client, portal: Portal, batches: Callable[[], AsyncGenerator[Batch]]) -> None:
        # The iterator keeps the client alive.
        self._client = client
        self._handoff = Handoff(portal)
        task = portal.call(lambda: asyncio.create_task(_feed(batches(), self._handoff)))
        self._end = weakref.finalize(self, _end, portal, task, self._handoff)

    def __iter__(self) -> Self:
        return self

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def close(self) -> None:
        """End the subscription and its iterators."""
        self._end()


class Batches(_Subscription[Batch]):
    """Batches of the committed log, in order and without gaps, from `Client.subscribe_batches`."""

    def __next__(self) -> Batch:
        batch = self._handoff.take()
        if batch is None:
            raise StopIteration
        return batch


class _Items(_Subscription[T]):
    """Iterator over the items into which a function splits each batch."""

    def __init__(
        self,
        client: Client,
        portal: Portal,
        batches: Callable[[], AsyncGenerator[Batch]],
        split: Callable[[Batch], Iterator[T]],
    ) -> None:
        super().__init__(client, portal, batches)
        self._split = split
        self._items: Iterator[T] = iter(())

    def __next__(self) -> T:
        while True:
            try:
                for item in self._items:
                    return item
            except UndecodableError:
                # The rest of the batch is gone, so a further call would leave a gap.
                self.close()
                raise
            batch = self._handoff.take()
            if batch is None:
                raise StopIteration
            self._items = self._split(batch)

    def close(self) -> None:
        """End the subscription and its iterators."""
        super().close()
        self._items = iter(())


class Frames(_Items[Frame]):
    """Frames of the committed log, in order and without gaps, from `Client.subscribe`."""

    def __init__(
        self,
        client: Client,
        portal: Portal,
        batches: Callable[[], AsyncGenerator[Batch]],
        kinds: Collection[FrameKind] | None,
    ) -> None:
        wanted = None if kinds is None else frozenset(kinds)

        def split(batch: Batch) -> Iterator[Frame]:
            frames = batch.frames()
            return iter(frames if wanted is None else [one for one in frames if one.kind in wanted])

        super().__init__(client, portal, batches, split)


class Messages(_Items[Received[M]]):
    """Decoded messages of the committed log, in order and without gaps, from `Client.subscribe_messages`."""


async def _feed(batches: AsyncGenerator[Batch], handoff: Handoff) -> None:
    """Move batches to the queue, until the subscription ends or the task is cancelled."""
    try:
        async with contextlib.aclosing(batches):
            async for batch in batches:
                await handoff.put(batch)
    except asyncio.CancelledError:
        handoff.end(None)
        raise
    except Exception as error:  # noqa: BLE001  # the other thread gets any error
        handoff.end(error)
    else:
        handoff.end(None)


def _settle(room: asyncio.Future[None]) -> None:
    # The waiting task may have been cancelled in the meantime.
    if not room.done():
        room.set_result(None)


def _end(portal: Portal, task: asyncio.Task[None], handoff: Handoff) -> None:
    if not portal.is_inherited:
        handoff.drop()
        portal.tell(task.cancel)
