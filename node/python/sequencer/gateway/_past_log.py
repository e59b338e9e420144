"""Reads old parts of the log beside the subscription of a gateway: for the gateway itself, and to choose a snapshot."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator, Callable

from sequencer._records._anchors import OTHER_HISTORY, Anchor
from sequencer.client import Client
from sequencer.errors import SubscriptionEndedError
from sequencer.gateway._decoding import Decoder
from sequencer.gateway._gateway import LogMessage
from sequencer.gateway._settings import GatewaySettings
from sequencer.types import Position


class PastLog:
    """The log in the nodes and the stores. Each call has a subscription of its own."""

    def __init__(
        self, settings: GatewaySettings, client: Client, decoder: Decoder, *, read_to: Callable[[], Position]
    ) -> None:
        self._settings = settings
        self._client = client
        self._decoder = decoder
        self._read_to = read_to

    async def can_read(self, position: Position) -> bool:
        """Return whether the nodes or the stores have the log from a position on."""
        try:
            async with contextlib.aclosing(self._client._follow(position, live=False)) as batches:
                await anext(batches, None)
        except SubscriptionEndedError:
            return False
        return True

    async def is_lost(self, anchor: Anchor) -> bool:
        """Return whether the log lacks the last frame of a snapshot."""
        try:
            async with contextlib.aclosing(self._client._follow(anchor.end, anchor, live=False)) as batches:
                await anext(batches, None)
        except SubscriptionEndedError as error:
            return error.reason == OTHER_HISTORY
        return False

    async def messages(self, begin: Position, end: Position) -> AsyncGenerator[LogMessage]:
        """Yield the messages between two positions, as far as the gateway has read the log."""
        end = min(end, self._read_to())
        if begin >= end:
            return
        async with contextlib.aclosing(self._client._follow(begin, at=self._settings.read_at)) as batches:
            async for batch in batches:
                for message in self._decoder.messages(batch):
                    if message.position >= end:
                        return
                    yield message
                if batch.end >= end:
                    return
                await asyncio.sleep(0)
