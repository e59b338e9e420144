"""Admits event streams, and connects them to their clients.

Invariant: the streams of a process fit into its memory and its open files, also if no client reads. A stream has no
buffer of its own, so its cost is known when it begins. It keeps its place while a write waits, because the server frees
its buffer only with the connection.
"""

import asyncio
import logging
import re
import resource
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from sequencer._system._memory_limit import memory_limit_bytes
from sequencer.http_gateway.cluster import Cluster
from sequencer.http_gateway.events import Events
from sequencer.http_gateway.figures import Figures
from sequencer.http_gateway.refusals import REPEATED, Refusal, invalid
from sequencer.http_gateway.routes import Route
from sequencer.http_gateway.server import Exchange
from sequencer.http_gateway.settings import HttpSettings
from sequencer.http_gateway.tokens import Caller

_LOG = logging.getLogger(__name__)
STREAMS_MAX: Final = 10_000
STREAM_BYTES: Final = 120 << 10
"""Its objects and its connection, the pieces that the server holds, and one unsent segment in the kernel."""
OTHER_BYTES: Final = 352 << 20
"""The program, the cache of tokens, the index of events, and the wide pieces."""
_REQUEST_BYTES: Final = 8 << 10
"""The part of `STREAM_BYTES` for the copies of its request, and for its accounts."""
_ACCOUNT_BYTES: Final = 400
_OTHER_FILES: Final = 4352
"""One for each open request, and some for the cluster."""
_HEADERS: Final = (
    (b"content-type", b"text/event-stream"),
    (b"cache-control", b"no-store"),
    (b"x-accel-buffering", b"no"),
    # The connection would otherwise take a file without being counted.
    (b"connection", b"close"),
)

type Admit = Callable[[Route, Exchange], Awaitable[Caller]]
"""Checks token, rate and role of a request, and returns its caller, or raises a `Refusal`."""


def streams_max(memory_bytes: int, files: int) -> int:
    """Return the number of streams for a process with these limits."""
    memory_bytes = max(memory_bytes - OTHER_BYTES, memory_bytes // 8)
    return min(STREAMS_MAX, memory_bytes // STREAM_BYTES, max(files - _OTHER_FILES, files // 2))


class Streams:
    """The streams of one process."""

    def __init__(
        self,
        settings: HttpSettings,
        routes: Sequence[Route],
        cluster: Cluster,
        figures: Figures,
        admit: Admit,
    ) -> None:
        self._limits, self._figures, self._admit = settings.limits, figures, admit
        self._events = Events(cluster, routes, integers_as_text=settings.integers == "text")
        self._open: Counter[str] = Counter()
        self._is_draining = self._has_warned = False
        self._room = {
            "memory_bytes": memory_limit_bytes(),
            "files": resource.getrlimit(resource.RLIMIT_NOFILE)[0],
        }
        self._budget_bytes, self._used_bytes = streams_max(**self._room) * STREAM_BYTES, 0

    @property
    def is_ready(self) -> bool:
        """Whether streams can join."""
        return self._events.is_ready

    async def run(self) -> None:
        """Feed the streams for ever."""
        await self._events.follow()

    def drain(self) -> None:
        """End all streams, and each later one at once."""
        self._is_draining = True
        self._events.end_all()

    async def serve(self, route: Route, exchange: Exchange) -> None:
        """Send a stream until it ends.

        Raises:
            Refusal: It does not begin. If the reason will pass, the request has its answer already.
        """
        # All clients of another process may arrive at once, and each has a token to check.
        await self._events.turn()
        try:
            caller = await self._admit(route, exchange)
            after = _after_of(exchange)
            cost = _bytes_of(caller, exchange)
            self._check_room(caller, cost)
            self._used_bytes += cost
            self._open[caller.name] += 1
            self._figures.streams += 1
            try:
                await self._send(route, caller, after, exchange)
            finally:
                self._used_bytes -= cost
                self._figures.streams -= 1
                self._open[caller.name] -= 1
                if not self._open[caller.name]:
                    del self._open[caller.name]
        except Refusal as refusal:
            if refusal.status in REPEATED:
                # After any other status, a browser never comes back.
                exchange.answer(200, _HEADERS, f": {refusal.code}: {refusal}\nretry: 2000\n\n".encode())
            raise

    def _check_room(self, caller: Caller, cost: int) -> None:
        if self._used_bytes >= self._budget_bytes * 0.8 and not self._has_warned:
            self._has_warned = True
            facts = {"open": self._figures.streams, "limit": streams_max(**self._room), **self._room}
            _LOG.warning("event streams approach their limit; add processes", extra={"facts": facts})
        if self._open[caller.name] >= self._limits.streams or self._used_bytes + cost > self._budget_bytes:
            raise Refusal("too_many_streams", "Too many streams are open. Close one, or come back later.")

    async def _send(self, route: Route, caller: Caller, after: int | None, exchange: Exchange) -> None:
        events, loop = self._events, asyncio.get_running_loop()
        async with events.join(route, caller.accounts, after) as stream:
            if self._is_draining:
                raise Refusal("unavailable", "This process is stopping. Come back with the same id.")
            exchange.watch(lambda: events.end(stream))
            expiry = loop.call_later(min(caller.expires_s - time.time(), 2**30), events.end, stream)
            try:
                exchange.begin(200, _HEADERS)
                await events.send(stream, exchange.write)
                await exchange.write(b"", is_last=True)
            finally:
                expiry.cancel()


def _bytes_of(caller: Caller, exchange: Exchange) -> int:
    head = len(exchange.query_string) + sum(map(len, exchange.headers.values()))
    return STREAM_BYTES + max(0, 2 * head + _ACCOUNT_BYTES * len(caller.accounts) - _REQUEST_BYTES)


def _after_of(exchange: Exchange) -> int | None:
    after = exchange.headers.get(b"last-event-id", b"").decode("latin-1") or exchange.query().get("after", "")
    if after and not (re.fullmatch("[0-9]{1,19}", after) and int(after) < 2**63):
        raise invalid("Last-Event-ID and `after` take the id of an event.")
    return int(after) if after else None
