"""Batches of log from object stores, for subscriptions that begin before the log of the nodes."""

import asyncio
from collections.abc import AsyncIterator, Sequence

from sequencer._anchors import Anchor
from sequencer.backup import ArchivedLog, LogArchive
from sequencer.backup._log_archive import NoFrameError
from sequencer.client._batch import Batch
from sequencer.client.refusals import NotStoredError, no_frame_at
from sequencer.environment import SYSTEM, Environment
from sequencer.object_store import ObjectStore
from sequencer.types import Position


class StoredBatches:
    """The stored log of one cluster, as an iterator.

    Args:
        urls: URLs of the stores.
        cluster: UUID of the cluster.

    Attributes:
        end: Position from which the nodes have the log.
    """

    def __init__(self, urls: Sequence[str], cluster: str, environment: Environment = SYSTEM) -> None:
        stores = [ObjectStore(url, environment=environment) for url in urls]
        self._log = ArchivedLog([LogArchive(store, cluster=cluster) for store in stores])
        # The end of an event loop waits for the threads of `asyncio.to_thread`, and so for a store that never answers.
        self._reader = environment.executor("stored log", 1)
        self.end = Position(0)

    async def open(self, begin: Position, end: Position, after: Anchor | None) -> bool:
        """Begin at a position; return False if no store has the log from there to `end`.

        Raises:
            SubscriptionEndedError: As for `ArchivedLog.open`; or the stores have the log only from a later position on.
        """
        self.end = end
        if await asyncio.wrap_future(self._reader.submit(self._log.open, begin, end, after)):
            return True
        first = await asyncio.wrap_future(self._reader.submit(self._log.first, end))
        if first is not None and first > begin:
            raise NotStoredError(
                f"The log cannot be read from position {begin} on (trimmed): the stores and the nodes have it without "
                f"a gap only from {first} on.",
                reason="trimmed",
                position=first,
            )
        return False

    async def __aiter__(self) -> AsyncIterator[Batch]:
        try:
            while (piece := await asyncio.wrap_future(self._reader.submit(self._log.read))) is not None:
                if piece.frames:
                    yield Batch(piece.at, piece.term_before, piece.end, piece.frames)
                self.end = piece.end
        except NoFrameError as error:
            raise no_frame_at(error.position) from None
