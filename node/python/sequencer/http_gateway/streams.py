"""Sends event streams to their clients."""

import asyncio
import contextlib
import re
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from typing import Final

from sequencer.http_gateway.cluster import Cluster
from sequencer.http_gateway.events import Events, Stream
from sequencer.http_gateway.figures import Figures
from sequencer.http_gateway.refusals import Refusal, invalid
from sequencer.http_gateway.routes import Route
from sequencer.http_gateway.server import Exchange
from sequencer.http_gateway.settings import HttpSettings
from sequencer.http_gateway.tokens import Caller

_STREAMS_MAX: Final = 10_000
_HEARTBEAT_S: Final = 15.0
_HEADERS: Final = [
    (b"content-type", b"text/event-stream"),
    (b"cache-control", b"no-store"),
    (b"x-accel-buffering", b"no"),
]

type Admit = Callable[[Route, Exchange], Awaitable[Caller]]
"""Checks token, rate and role of a request, and returns its caller, or raises a `Refusal`."""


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
        self._is_draining = False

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
            Refusal: It does not begin.
        """
        caller = await self._admit(route, exchange)
        after = exchange.headers.get(b"last-event-id", b"").decode("latin-1")
        after = after or exchange.query().get("after", "")
        if after and not (re.fullmatch("[0-9]{1,19}", after) and int(after) < 2**63):
            raise invalid("Last-Event-ID and `after` take the id of an event.")
        if self._open[caller.name] >= self._limits.streams or self._figures.streams >= _STREAMS_MAX:
            raise Refusal("too_many_streams", "Too many streams are open. Close one, or come back later.")
        self._open[caller.name] += 1
        self._figures.streams += 1
        try:
            async with self._events.join(route, caller.name, int(after) if after else None) as stream:
                exchange.watch(stream.end)
                # A client that does not read loses its connection.
                with contextlib.suppress(TimeoutError):
                    await self._send(stream, caller, exchange)
        finally:
            self._figures.streams -= 1
            self._open[caller.name] -= 1
            if not self._open[caller.name]:
                del self._open[caller.name]

    async def _send(self, stream: Stream, caller: Caller, exchange: Exchange) -> None:
        async def write(text: bytes, *, is_last: bool = False) -> None:
            async with asyncio.timeout(self._limits.timeout_s):
                await exchange.write(text, is_last=is_last)

        exchange.begin(200, _HEADERS)
        first = b"retry: 1000\n\n"
        while (left_s := caller.expires_s - time.time()) > 0:
            self._events.advance(stream)
            is_last, text = stream.is_over or self._is_draining, stream.take()
            if first or is_last or not text:
                text = b"%s%sid: %d\n\n" % (first, text, stream.position)
            await write(text)
            if is_last:
                break
            first = b""
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(left_s, _HEARTBEAT_S)):
                    await stream.changed.wait()
        await write(b"", is_last=True)
