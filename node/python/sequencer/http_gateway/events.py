"""Feeds all event streams of a process from one index.

1. While streams are open, one subscription decodes and encodes each event once, into the live page of the index.
   Without streams, the process does not read the log.
2. A stream has no buffer. It is a position in the index, and takes its next events whenever its client has room.
3. A stream that has reached the end of the log *parks*, until an event of its owners arrives.
4. A stream whose position no page covers *waits*. Two readers load pages of the past, and each page serves all streams.
   One reader serves the oldest position, so that streams meet and go on together. The other serves the newest ones, so
   that they do not wait for the oldest.
5. Streams work in turns, and requests pass between these.
6. A stream that cannot go on ends. Its client comes back with the last id, which is a position.

Invariant: a stream has exactly the events of its owners from its position on, once and in order. Otherwise it ends, or
is refused.
Invariant: no id lies behind the frame that closes a replaced cluster, because the next site lacks those positions.
"""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Sequence
from operator import attrgetter
from typing import Final

from sequencer.client import Batch
from sequencer.client._facts import Descent, ReaderFacts
from sequencer.client.refusals import UnreadStoreError
from sequencer.errors import SequencerError, SubscriptionEndedError, UndecodableError
from sequencer.http_gateway.cluster import Cluster
from sequencer.http_gateway.event_index import SPAN_BYTES, EventIndex, Key, Page
from sequencer.http_gateway.refusals import Refusal
from sequencer.http_gateway.routes import Route
from sequencer.http_gateway.values import write_json
from sequencer.state_machine import Input
from sequencer.state_machine.decoders import Decoders
from sequencer.state_machine.inputs import AT, END, SCHEMA_ID
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
PIECE_BYTES: Final = 1024
"""Size of a write. The server holds up to `PIECES_HELD` of them for a client that does not read."""
PIECES_HELD: Final = 22
WIDE_BYTES, WIDE_MAX = 16 << 10, 256
"""So many streams at a time may write larger pieces, to work off a backlog."""
_STREAMS_IN_TURN: Final = 32
_STEPS_IN_TURN: Final = 256
"""Events that a reader indexes, or streams that it moves, before other tasks run."""
_NEAR_BYTES: Final = 4 * SPAN_BYTES
_GATHER_S: Final = 0.02
_JOIN_S: Final = 5.0
_BATCH_S: Final = 20.0
"""The first batch from an object store can take seconds."""
_LOOK_EVERY_S: Final = 5.0
_HEARTBEAT_S: Final = 15.0
_POSITION: Final = b"retry: 1000\nevent: position\ndata:{}\nid: %d\n\n"
"""A browser shows an id to its page only with a name and data."""
_CANNOT_RESUME: Final = (
    "The events behind this id are not available. Open a new stream, and query the present state."
)
_UNAVAILABLE: Final = "The events cannot be read now. Come back with the same id."


class Stream:
    """The place of one client in the log.

    Attributes:
        position: The client has been sent all its events before this position.
        offset: Bytes that it has been sent of the event at that position, whose text has the hash `digest`.
        is_parked: Whether it has no event from its position up to the announced end of the log.
        is_lost: Whether it has ended because the log does not continue at its position.
        has_work: Set unless it is parked, or waits for the past.
    """

    __slots__ = ("digest", "has_work", "is_lost", "is_over", "is_parked", "keys", "offset", "position")

    def __init__(self, route: Route, owners: Collection[str], position: int) -> None:
        owners = dict.fromkeys(owners if route.settings.owner else [""])
        self.keys: list[Key] = [(route.name, one) for one in (None, *owners)]
        self.position, self.offset, self.digest = position, 0, 0
        self.is_parked = self.is_over = self.is_lost = False
        self.has_work = asyncio.Event()


class Events:
    """See the module's description.

    Attributes:
        is_ready: Whether the cluster has answered.
    """

    def __init__(self, cluster: Cluster, routes: Sequence[Route], *, integers_as_text: bool) -> None:
        self._cluster, self._integers_as_text = cluster, integers_as_text
        routes = [one for one in routes if one.kind == "events"]
        self._decoders = Decoders(one for route in routes for one in route.answers)
        self._routes = {
            schema: [
                (one.name, attrgetter(one.settings.owner) if one.settings.owner else None)
                for one in routes
                if cls in one.answers
            ]
            for schema, cls in self._decoders.classes.items()
        }
        """By schema, the name of each route, and the function that returns the owner of an event."""
        self._index = EventIndex(0)
        self._restores: Sequence[Descent] = ()
        self._id_max = 0
        """The cluster was open at this position, and no indexed event lies behind it."""
        self._announced = 0
        """Parked streams have been woken for all events before this position."""
        self._touched: list[Key] = []
        self._streams: dict[Key, dict[Stream, None]] = {}
        self._waiting: dict[Stream, None] = {}
        """Unlike sets, these keep their order, so the streams that came first are served first."""
        self._wide: dict[Stream, int] = {}
        """For each stream with a wide piece, the number of further writes for which the server may still hold it."""
        self._loading: set[Page] = set()
        self._is_needed, self._is_following, self._is_past_needed = (asyncio.Event() for _ in range(3))
        self._turns, self._asking = asyncio.Semaphore(_STREAMS_IN_TURN), asyncio.Lock()
        self._steps, self._has_warned = 0, False
        self._undecodable: set[int] = set()
        self.is_ready = not routes
        cluster.on_shut = self.end_all

    # Streams.

    async def turn(self) -> None:
        """Wait until a stream may work. Only a few do so in each turn of the event loop, so requests go on."""
        async with self._turns:
            await asyncio.sleep(0)

    @contextlib.asynccontextmanager
    async def join(self, route: Route, owners: Collection[str], after: int | None) -> AsyncIterator[Stream]:
        """Provide a stream that begins at the position `after`, or at the end of the log.

        Raises:
            Refusal: The log does not continue from there, or cannot be read now.
        """
        await self._prepare(after or 0)
        stream = Stream(route, owners, self._index.live.end if after is None else after)
        for key in stream.keys:
            self._streams.setdefault(key, {})[stream] = None
        try:
            self._take(stream, 0)
            if stream in self._waiting:
                # Only a status makes a client give up its id, so the response waits for the first read.
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(_JOIN_S):
                        await stream.has_work.wait()
            if stream.is_lost:
                raise Refusal("cannot_resume", _CANNOT_RESUME)
            yield stream
        finally:
            self.end(stream)
            self._wide.pop(stream, None)
            for key in stream.keys:
                del self._streams[key][stream]
                if not self._streams[key]:
                    del self._streams[key]

    async def send(self, stream: Stream, write: Callable[[bytes], Awaitable[object]]) -> None:
        """Write a stream until it ends. `write` must wait while the client does not read."""
        now = asyncio.get_running_loop().time
        due_s = now()
        while not stream.is_over:
            if not stream.has_work.is_set():
                try:
                    async with asyncio.timeout_at(due_s):
                        await stream.has_work.wait()
                except TimeoutError:
                    # A timer may fire just before its time.
                    due_s = now()
            await self.turn()
            piece = b""
            if now() >= due_s:
                due_s = now() + _HEARTBEAT_S
                piece = b"" if stream.offset else _POSITION % self._id_of(stream)
            is_wide = stream in self._wide or len(self._wide) < WIDE_MAX
            if piece := piece + self._take(stream, (WIDE_BYTES if is_wide else PIECE_BYTES) - len(piece)):
                if held := PIECES_HELD if len(piece) > PIECE_BYTES else max(self._wide.pop(stream, 0) - 1, 0):
                    self._wide[stream] = held
                await write(piece)
        while stream.offset and (piece := self._take(stream, PIECE_BYTES)):
            await write(piece)
        # A client drops an event that lacks its end.
        if not stream.offset:
            await write(_POSITION % stream.position)

    def end(self, stream: Stream, *, is_lost: bool = False) -> None:
        """End a stream at its position."""
        if not stream.is_over:
            stream.position, stream.is_lost = self._id_of(stream), is_lost
            stream.is_over, stream.is_parked = True, False
            self._waiting.pop(stream, None)
            stream.has_work.set()

    def end_all(self) -> None:
        """End all streams."""
        for (_, owner), streams in self._streams.items():
            for stream in streams if owner is None else ():
                self.end(stream)

    async def _prepare(self, after: int) -> None:
        """Return once the process follows the log, and the cluster has had the position `after`."""
        if not self._cluster.is_shut and (not self._is_following.is_set() or after > self._id_max):
            try:
                async with asyncio.timeout(_JOIN_S):
                    if not self._is_following.is_set():
                        self._is_needed.set()
                        await self._is_following.wait()
                    # The id may be from a process that is ahead of this one. One answer serves all that wait here.
                    async with self._asking:
                        if after > self._id_max:
                            await self._look()
            except TimeoutError:
                raise Refusal("unavailable", _UNAVAILABLE) from None
            if after > self._id_max and not self._cluster.is_shut:
                raise Refusal("cannot_resume", _CANNOT_RESUME)
            await self.turn()
        if self._cluster.is_shut:
            raise Refusal("inactive", "This site is not active. Come back with the same id.")
        if not self._is_following.is_set() or after > self._id_max:
            raise Refusal("unavailable", _UNAVAILABLE)
        if any(one.position < after < one.start for one in self._restores):
            raise Refusal("cannot_resume", _CANNOT_RESUME)

    def _id_of(self, stream: Stream) -> int:
        """Return the newest id for a stream. That of an idle one grows too, so that no trim overtakes it."""
        if stream.is_over:
            return stream.position
        return min(max(stream.position, self._announced * stream.is_parked), self._id_max)

    def _take(self, stream: Stream, room: int) -> bytes:
        """Return the next events up to `room` bytes, or a part of a larger one. Move the stream to its next event."""
        self._unpark(stream)
        self._waiting.pop(stream, None)
        piece = b""
        while (stream.offset or not stream.is_over) and (page := self._index.find(stream.position)):
            for at, end, text in page.events(stream.keys, stream.position):
                stream.position, left = at, len(text) - stream.offset
                # An event is not kept for the stream, so its rest may come from a second read of the log.
                if not text or (stream.offset and hash(text) != stream.digest):
                    self.end(stream, is_lost=True)
                    return piece
                if len(piece) + left > room:
                    if not piece and left > PIECE_BYTES:
                        piece, stream.digest = text[stream.offset : stream.offset + room], hash(text)
                        stream.offset += room
                    stream.has_work.set()
                    return piece
                piece += text[stream.offset :]
                stream.position, stream.offset = end, 0
                if stream.is_over:
                    return piece
            stream.position = page.end
        if not stream.is_over:
            stream.has_work.clear()
            stream.is_parked = stream.position >= self._index.live.end
            if not stream.is_parked:
                self._waiting[stream] = None
                self._is_past_needed.set()
        return piece

    def _unpark(self, stream: Stream) -> None:
        if stream.is_parked:
            stream.position, stream.is_parked = max(stream.position, self._announced), False
            stream.has_work.set()

    # The end of the log.

    async def follow(self) -> None:
        """Read the log whenever streams need it, and at the start, to show that the identity may."""
        while self._routes:
            facts = await self._cluster.facts()
            self.is_ready = True
            try:
                if not facts.is_shut:
                    await self._follow_from(facts)
            except ExceptionGroup as errors:
                if not isinstance(error := errors.exceptions[0], SubscriptionEndedError):
                    raise error from None
                _LOG.warning("all event streams end", extra={"facts": {"why": str(error)}})
                await asyncio.sleep(1.0)
            await self._is_needed.wait()
            self._is_needed.clear()

    async def _follow_from(self, facts: ReaderFacts) -> None:
        self._index, self._restores = EventIndex(facts.end), facts.restores
        self._announced = self._id_max = facts.end
        self._is_following.set()
        try:
            async with asyncio.TaskGroup() as group:
                readers = self._read_live(), self._read_past(is_near=False), self._read_past(is_near=True)
                tasks = [group.create_task(one) for one in readers]
                await asyncio.sleep(_LOOK_EVERY_S)
                while self._streams:
                    await self._look()
                    await asyncio.sleep(_LOOK_EVERY_S)
                self._is_following.clear()
                for task in tasks:
                    task.cancel()
        finally:
            self._is_following.clear()
            self.end_all()
            self._index, self._loading = EventIndex(0), set()

    async def _look(self) -> None:
        if not (facts := await self._cluster.facts()).is_shut:
            self._id_max = max(self._id_max, facts.end)

    async def _read_live(self) -> None:
        index = self._index
        async with contextlib.aclosing(self._cluster.client._follow(Position(index.live.end))) as batches:
            async for batch in batches:
                await self._add(index.live, batch)
                if index.live.is_full:
                    index.add(index.live)

    def _announce(self) -> None:
        for key in dict.fromkeys(self._touched):
            for stream in self._streams.get(key, ()):
                self._unpark(stream)
        self._touched.clear()
        self._announced = self._index.live.end

    async def _add(self, page: Page, batch: Batch) -> None:
        is_live = page is self._index.live
        for item in self._decoders.select_frames(batch.bytes, batch.position, batch.previous_term):
            keys, text = self._encode(item)
            page.add(keys, (item[AT], item[END], text))
            self._id_max = max(self._id_max, item[END])
            if is_live:
                if not self._touched:
                    asyncio.get_running_loop().call_soon(self._announce)
                self._touched += keys
            if self._is_turn_over():
                await asyncio.sleep(0)
        page.end = batch.end
        if is_live and not self._touched:
            self._announced = page.end
        if self._is_turn_over():
            await asyncio.sleep(0)

    def _is_turn_over(self) -> bool:
        self._steps += 1
        return not self._steps % _STEPS_IN_TURN

    def _encode(self, item: Input) -> tuple[list[Key], bytes]:
        """Return the keys and the text of an event. No stream passes an unreadable one, since it may be its own."""
        routes = self._routes[item[SCHEMA_ID]]
        try:
            event = self._decoders.decode(item)
            data = write_json(event, integers_as_text=self._integers_as_text)
        except (UndecodableError, TypeError) as error:
            if item[SCHEMA_ID] not in self._undecodable:
                self._undecodable.add(item[SCHEMA_ID])
                _LOG.error("event streams cannot pass an event", extra={"facts": {"why": str(error)}})
            return [(name, None) for name, _ in routes], b""
        text = b"id: %d\nevent: %s\ndata: %s\n\n" % (item[END], type(event).__name__.encode(), data)
        return [(name, str(owner_of(event)) if owner_of else "") for name, owner_of in routes], text

    # The past.

    async def _read_past(self, *, is_near: bool) -> None:
        position = await self._choose(is_near=is_near)
        while True:
            past = self._cluster.client._follow(Position(position), at="leader")
            async with contextlib.aclosing(past) as batches:
                while True:
                    reached = await self._read_page(Page(position), batches)
                    if (position := await self._choose(is_near=is_near)) != reached:
                        break

    async def _choose(self, *, is_near: bool) -> int:
        """Wait for a position that a stream needs, and that the other reader is not about to reach."""
        while True:
            wanted = {one.position for one in self._waiting}
            for page in self._loading:
                wanted = {one for one in wanted if not page.first <= one < page.first + SPAN_BYTES}
            if wanted:
                least = max(wanted) - _NEAR_BYTES if is_near else 0
                return min(one for one in wanted if one >= least)
            self._is_past_needed.clear()
            await self._is_past_needed.wait()
            await asyncio.sleep(_GATHER_S)

    async def _read_page(self, page: Page, batches: AsyncIterator[Batch]) -> int | None:
        """Fill a page, and move the streams that wait for it. Return its end; None if the subscription has ended."""
        index, failed, is_lost = self._index, range(0), False
        self._loading.add(page)
        try:
            while not (page.is_full or page.end >= index.live.first or index.find(page.end)):
                async with asyncio.timeout(_BATCH_S):
                    batch = await anext(batches)
                await self._add(page, batch)
        except SubscriptionEndedError as error:
            failed = range(page.end, max(page.end + 1, error.position if error.reason == "trimmed" else 0))
            is_lost = not isinstance(error, UnreadStoreError)
            if error.reason == "trimmed" and not self._has_warned:
                self._has_warned = True
                _LOG.warning("a stream cannot resume; check --store", extra={"facts": {"why": str(error)}})
        except TimeoutError, SequencerError, StopAsyncIteration:
            failed = range(page.end, page.end + SPAN_BYTES)
        if page.end > page.first:
            index.add(page)
        for stream in [one for one in self._waiting if one.position >= page.first]:
            if stream in self._waiting and stream.position < max(page.end + 1, failed.stop):
                self._take(stream, 0)
                if stream in self._waiting and stream.position in failed:
                    self.end(stream, is_lost=is_lost)
                elif stream.is_parked:
                    stream.has_work.set()
                if self._is_turn_over():
                    await asyncio.sleep(0)
        self._loading.remove(page)
        self._is_past_needed.set()
        return None if failed else page.end
