"""Selects the messages of a reader from the log, together with their keys."""

import contextlib
from collections.abc import AsyncGenerator, Iterable

from sequencer.client import Batch, Client
from sequencer.errors import SubscriptionEndedError
from sequencer.reader import Checkpoint
from sequencer.reader.origins import Origins
from sequencer.state_machine import Input
from sequencer.state_machine.inputs import AT, CAUSE, KIND, SCHEMA_ID, SOURCE_ID
from sequencer.types import FrameKind, Position


class Selector:
    """Takes the batches behind a checkpoint.

    The checkpoint has the origins that the reader has passed. But a reader that has begun between a request and its
    outputs may have missed one, and looks for that in the log before its start.
    """

    def __init__(self, client: Client, schemas: Iterable[int], checkpoint: Checkpoint) -> None:
        self._client, self._since, self._start = client, checkpoint.since, checkpoint.position
        self.origins = Origins(schemas, checkpoint.origins, checkpoint.keys_from or 0)
        self._known = set(self.origins.open)
        """Services whose origin at the start is known."""

    async def select(self, batch: Batch) -> list[Input]:
        """Return the messages of the next batch."""
        inputs = self.origins.decode(batch.bytes, batch.position, batch.previous_term)
        for item in inputs if self._since else ():
            is_early = 0 < item[CAUSE] < self._since and item[SOURCE_ID] not in self._known
            if is_early and item[KIND] == FrameKind.OUTPUT and item[SCHEMA_ID]:
                self._known.add(item[SOURCE_ID])
                await self._look_back(item[SOURCE_ID], item[CAUSE])
        return self.origins.select(inputs)

    async def _look_back(self, service: int, cause: int) -> None:
        earlier = Origins(self.origins.schemas)
        # If that log is gone, the outputs get keys from positions.
        with contextlib.suppress(SubscriptionEndedError):
            async with contextlib.aclosing(read_part(self._client, cause, self._start)) as batches:
                async for batch in batches:
                    inputs = earlier.decode(batch.bytes, batch.position, batch.previous_term)
                    earlier.select([one for one in inputs if one[AT] < self._start])
                    earlier.pass_to(batch.end)
            if (found := earlier.open.get(service)) is not None:
                self.origins.open.setdefault(service, found)


async def read_part(client: Client, at: int, end: int, *, uses_stores: bool = True) -> AsyncGenerator[Batch]:
    """Yield the committed log between two positions. The last batch may go on behind them."""
    async with contextlib.aclosing(
        client._follow(Position(at), live=False, uses_stores=uses_stores)
    ) as batches:
        async for batch in batches:
            yield batch
            if batch.end >= end:
                return
