"""Waits for the replies that a later handler or a timer sends to requests with a key.

The chain to such a reply may pass any services, timers and readers, so no cause leads to it. One subscription of the
client reads the outputs while calls wait, and finds each reply by service, caller and key.

Invariant: `_seen` has each late reply from `_first` up to where the subscription has read. A call in front of that
lets the subscription begin again.
"""

import asyncio
import contextlib
import math
from collections import OrderedDict
from collections.abc import AsyncGenerator, Callable
from typing import TYPE_CHECKING, Final

from sequencer._native import decode_inputs
from sequencer._records._bodies import NO_SERVICE
from sequencer.client._batch import Batch
from sequencer.client._facts import Facts
from sequencer.errors import SequencerError, SessionClosedError
from sequencer.types import FrameKind, Position

if TYPE_CHECKING:
    from sequencer.state_machine.notices import Reply

_SEEN_MAX: Final = 4096
_PARTNERS_EVERY_S: Final = 30.0
_LINGER_S: Final = 5.0
"""Time without a waiting call after which the subscription ends."""

type _Key = tuple[int, str, str]


class LateReplies:
    """See the module's description.

    Args:
        follow: Reads the log from a position on.
        facts: Returns the client's connection for lookups.
    """

    def __init__(
        self, follow: Callable[[Position], AsyncGenerator[Batch]], facts: Callable[[], Facts]
    ) -> None:
        self._follow, self._facts = follow, facts
        self._partners: dict[int, dict[int, str]] = {}
        self._asking: asyncio.Task[None] | None = None
        self._asked_s = -math.inf
        self._reading: asyncio.Task[None] | None = None
        self._first = 0
        self._seen: OrderedDict[_Key, tuple[int, Reply]] = OrderedDict()
        self._waiting: dict[_Key, dict[asyncio.Future[Reply], Position]] = {}

    def partners(self, service: int) -> dict[int, str]:
        """Return the services for which a late reply may wait, as far as they are known; see `Catalogue.partners`."""
        now_s = asyncio.get_running_loop().time()
        if now_s >= self._asked_s + _PARTNERS_EVERY_S and (self._asking is None or self._asking.done()):
            self._asked_s, self._asking = now_s, asyncio.create_task(self._ask_for_partners())
        return self._partners.get(service, {})

    async def _ask_for_partners(self) -> None:
        # Import the catalogue only here, because it loads slowly.
        from sequencer.catalogue.values import read_pages

        # An identity that may not read the whole log may not read the catalogue either.
        with contextlib.suppress(SequencerError):
            self._partners = read_pages(await self._facts().catalogue_pages()).partners()

    async def wait(self, service: int, pending: Reply, position: Position) -> Reply:
        """Return the reply that ends a request, which was in progress at a position.

        Raises:
            SequencerError: The log cannot be read from there.
        """
        key = service, pending.caller, pending.key
        if self._reading is None or self._reading.done() or position < self._first:
            if self._reading is not None:
                self._reading.cancel()
            self._first, self._seen = position, OrderedDict()
            self._reading = asyncio.create_task(self._read(position))
        elif (seen := self._seen.get(key)) is not None and seen[0] > position:
            return seen[1]
        future: asyncio.Future[Reply] = asyncio.get_running_loop().create_future()
        waiting = self._waiting.setdefault(key, {})
        waiting[future] = position
        try:
            return await future
        finally:
            del waiting[future]
            if not waiting:
                del self._waiting[key]

    def close(self) -> None:
        """End the subscription. Waiting callers get a `SessionClosedError`."""
        for task in filter(None, (self._reading, self._asking)):
            task.cancel()
        self._fail(SessionClosedError("The client is closed."))

    async def _read(self, position: Position) -> None:
        now = asyncio.get_running_loop().time
        used_s = now()
        try:
            async with contextlib.aclosing(self._follow(position)) as batches:
                async for batch in batches:
                    if self._waiting:
                        used_s = now()
                    elif now() - used_s > _LINGER_S:
                        self._reading = None
                        return
                    self._take(batch)
        except SequencerError as error:
            self._fail(error)

    def _take(self, batch: Batch) -> None:
        # Import the SDK only here, because it loads slowly.
        from sequencer.state_machine.notices import Reply, read_notice

        found, _ = decode_inputs(
            batch.bytes,
            at=batch.position,
            previous_term=batch.previous_term,
            kinds=1 << FrameKind.MESSAGE,
            schemas=frozenset({0}),
            service=NO_SERVICE,
        )
        for at, _, _, kind, source, _, _, schema_id, version, _, payload in found:
            reply = read_notice(schema_id, version, payload) if kind == FrameKind.OUTPUT else None
            if isinstance(reply, Reply) and reply.is_late:
                key = source, reply.caller, reply.key
                self._seen[key] = at, reply
                if len(self._seen) > _SEEN_MAX:
                    self._first = max(self._first, self._seen.popitem(last=False)[1][0] + 1)
                for future, position in self._waiting.get(key, {}).items():
                    if at > position and not future.done():
                        future.set_result(reply)

    def _fail(self, error: SequencerError) -> None:
        for future in (one for waiting in self._waiting.values() for one in waiting if not one.done()):
            future.set_exception(error)
