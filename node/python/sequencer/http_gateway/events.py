"""Feeds all event streams of a process from one subscription.

1. The subscription keeps the newest events, undecoded. A stream that resumes among them joins at once.
2. Any other stream first reads its past with a subscription of its own, for a limited time and into a limited buffer.
3. A stream that cannot go on ends. Its client comes back with the id of the last event, which is a position.

Invariant: a stream has exactly the events of its owner from its position on, once and in order. Otherwise it ends, or
is refused.
"""

import asyncio
import contextlib
import logging
from collections import defaultdict, deque
from collections.abc import AsyncIterator, Iterator, Sequence
from operator import attrgetter
from typing import Final
from weakref import WeakValueDictionary

from msgspec import Struct

from sequencer.client import Batch
from sequencer.errors import RetryableError, SubscriptionEndedError, UndecodableError
from sequencer.http_gateway.cluster import Cluster
from sequencer.http_gateway.refusals import Refusal
from sequencer.http_gateway.routes import Route
from sequencer.http_gateway.values import write_json
from sequencer.state_machine import Input
from sequencer.state_machine.decoders import Decoders
from sequencer.state_machine.inputs import AT, END, PAYLOAD, SCHEMA_ID
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_BUFFER_BYTES: Final = 1 << 20
_RECENT_MAX: Final = 10_000
_RECENT_BYTES: Final = 16 << 20
_CATCH_UP_S: Final = 5.0
_CATCH_UPS_MAX: Final = 8
_CANNOT_RESUME: Final = (
    "The events behind this id are not available. Open a new stream, and query the present state."
)


class Stream:
    """The events that one client has not been sent yet.

    Attributes:
        position: The buffer has received all events of the stream before this position.
        is_over: Whether it gets no further events.
        is_blocked: Whether an undecodable event has ended the stream while its buffer was empty.
        changed: Set when it has something to send, or is over.
    """

    def __init__(self, route: Route, caller: str, position: int) -> None:
        self.route, self.caller, self.position = route, caller, position
        self.owner = caller if route.settings.owner else ""
        self.is_over = self.is_blocked = False
        self.changed = asyncio.Event()
        self._buffer = bytearray()

    def add(self, item: Input, text: bytes) -> None:
        """Add an event, unless the stream has passed it. A full buffer ends the stream."""
        if not self.is_over and item[AT] >= self.position:
            self._buffer += text
            self.position, self.is_over = item[END], len(self._buffer) >= _BUFFER_BYTES
            self.changed.set()

    def end(self) -> None:
        """End the stream behind the events that it has."""
        self.is_over = True
        self.changed.set()

    def block(self) -> None:
        """End the stream in front of an event that this code cannot read."""
        self.is_blocked = not self._buffer
        self.end()

    def take(self) -> bytes:
        """Return the buffered events."""
        self.changed.clear()
        text, self._buffer = bytes(self._buffer), bytearray()
        return text


class Events:
    """See the module's description.

    Attributes:
        is_ready: Whether streams can join.
    """

    def __init__(self, cluster: Cluster, routes: Sequence[Route], *, integers_as_text: bool) -> None:
        self._cluster, self._integers_as_text = cluster, integers_as_text
        self._routes = [one for one in routes if one.kind == "events"]
        self._decoders = Decoders(one for route in self._routes for one in route.answers)
        self._streams: dict[Route, defaultdict[str, set[Stream]]] = {
            one: defaultdict(set) for one in self._routes
        }
        self._recent: deque[Input] = deque()
        self._recent_bytes = self._first = self._end = 0
        """`_recent` has all events between these two positions."""
        self._places = asyncio.Semaphore(_CATCH_UPS_MAX)
        self._turns: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._undecodable: set[int] = set()
        self.is_ready = not self._routes
        cluster.on_shut = self.end_all

    async def follow(self) -> None:
        """Read the log for ever, if the gateway has a route for events."""
        while self._routes:
            self._first = self._end = end = (await self._cluster.facts()).end
            self._recent.clear()
            self._recent_bytes, self.is_ready = 0, True
            try:
                async with contextlib.aclosing(self._cluster.client._follow(end)) as batches:
                    async for batch in batches:
                        self._take(batch)
                        await asyncio.sleep(0)
                return
            except SubscriptionEndedError as error:
                _LOG.warning("all event streams end", extra={"facts": {"why": str(error)}})
                self.is_ready = False
                self.end_all()
                await asyncio.sleep(1.0)

    def end_all(self) -> None:
        """End all streams, each at the position that the subscription has reached."""
        for stream in self._all():
            self.advance(stream)
            stream.end()

    def advance(self, stream: Stream) -> None:
        """Move a live stream over the log that had nothing for it, so that a trim does not overtake its id."""
        if not stream.is_over:
            stream.position = max(stream.position, self._end)

    @contextlib.asynccontextmanager
    async def join(self, route: Route, caller: str, after: int | None) -> AsyncIterator[Stream]:
        """Provide a stream that begins at the position `after`, or at the end of the log.

        Raises:
            Refusal: The log does not continue from there.
        """
        stream = Stream(route, caller, self._end if after is None else after)
        if self.is_ready and not self._first <= stream.position <= self._end:
            await self._catch_up(stream)
        if not self.is_ready or self._cluster.is_shut or stream.position < self._first:
            stream.end()
        for item in self._recent if stream.position < self._end else ():
            if item[AT] >= stream.position:
                self._offer(item, stream)
        if stream.is_blocked:
            raise Refusal("cannot_resume", _CANNOT_RESUME)
        owners = self._streams[route]
        owners[stream.owner].add(stream)
        try:
            yield stream
        finally:
            owners[stream.owner].discard(stream)
            if not owners[stream.owner]:
                del owners[stream.owner]

    async def _catch_up(self, stream: Stream) -> None:
        # One caller takes only one of the places.
        turn = self._turns.setdefault(stream.caller, asyncio.Lock())
        schemas = [schema for schema, one in self._decoders.classes.items() if one in stream.route.answers]
        try:
            async with asyncio.timeout(_CATCH_UP_S), turn, self._places:
                # The leader has committed at least this much.
                end, client = self._end, self._cluster.client
                past = client._follow(
                    Position(stream.position), live=False, schemas=sorted(schemas), is_partial=True
                )
                async with contextlib.aclosing(past) as batches:
                    async for batch in batches:
                        for item in self._decoders.select_frames(
                            batch.bytes, batch.position, batch.previous_term
                        ):
                            self._offer(item, stream)
                        if stream.is_over:
                            return
                        stream.position = batch.end
                        await asyncio.sleep(0)
                stream.position = max(stream.position, end)
        except TimeoutError, RetryableError:
            stream.end()
        except SubscriptionEndedError as error:
            raise Refusal("cannot_resume", _CANNOT_RESUME) from error

    def _take(self, batch: Batch) -> None:
        has_streams = any(self._streams.values())
        for item in self._decoders.select_frames(batch.bytes, batch.position, batch.previous_term):
            self._recent.append(item)
            self._recent_bytes += len(item[PAYLOAD])
            if has_streams:
                self._spread(item)
        self._end = batch.end
        while len(self._recent) > _RECENT_MAX or self._recent_bytes > _RECENT_BYTES:
            oldest = self._recent.popleft()
            self._first, self._recent_bytes = oldest[END], self._recent_bytes - len(oldest[PAYLOAD])

    def _spread(self, item: Input) -> None:
        event, text = self._decode(item), b""
        for route, owners in self._streams.items():
            if self._decoders.classes[item[SCHEMA_ID]] not in route.answers:
                continue
            if event is None:
                for stream in (
                    one for streams in owners.values() for one in streams if one.position <= item[AT]
                ):
                    stream.end()
                continue
            for stream in owners.get(_owner_of(event, route), ()):
                text = text or self._text_of(item, event)
                stream.add(item, text)

    def _offer(self, item: Input, stream: Stream) -> None:
        if not stream.is_over and self._decoders.classes[item[SCHEMA_ID]] in stream.route.answers:
            if (event := self._decode(item)) is None:
                stream.block()
            elif _owner_of(event, stream.route) == stream.owner:
                stream.add(item, self._text_of(item, event))

    def _decode(self, item: Input) -> Struct | None:
        """Return None for an event that this code cannot read. No stream passes it, since it may be its own."""
        try:
            return self._decoders.decode(item)
        except UndecodableError as error:
            if item[SCHEMA_ID] not in self._undecodable:
                self._undecodable.add(item[SCHEMA_ID])
                _LOG.error("event streams cannot pass an event", extra={"facts": {"why": str(error)}})
            return None

    def _text_of(self, item: Input, event: Struct) -> bytes:
        data = write_json(event, integers_as_text=self._integers_as_text)
        return b"id: %d\nevent: %s\ndata: %s\n\n" % (item[END], type(event).__name__.encode(), data)

    def _all(self) -> Iterator[Stream]:
        return (one for owners in self._streams.values() for streams in owners.values() for one in streams)


def _owner_of(event: Struct, route: Route) -> str:
    return str(attrgetter(route.settings.owner)(event)) if route.settings.owner else ""
