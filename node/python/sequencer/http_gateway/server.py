"""Connects granian, an HTTP server in Rust, to the event loop.

Granian parses and writes in threads of its own. Its adapter for asyncio wakes the loop for each request, and again for
each part of a body, which costs more than the rest of a request. So this module uses the callbacks below that adapter:

1. In granian's thread, a request waits for the first part of its body, which is usually all of it.
2. It then joins a queue. The loop is woken once for all that are queued.
3. The loop starts an eager task for each. The usual request has no timer.

Invariant: `Exchange.body` is set only once the whole body has arrived.
"""

import asyncio
import contextlib
import logging
import socket
import time
from collections import deque
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final
from urllib.parse import parse_qsl

from granian import _granian
from granian.http import HTTP1Settings, HTTP2Settings

from sequencer._system._platform import HAS_SHORTCUTS
from sequencer.http_gateway.refusals import Refusal, invalid
from sequencer.http_gateway.tokens import HEADERS_BYTES_MAX

_KEEP_ALIVE_MS: Final = 650_000
"""Load balancers keep an idle connection for up to 600 s, and must not send on one that is being closed."""
_STALLED_MS: Final = 60_000
_BACKLOG: Final = 16_384
"""Connections that wait to be accepted, and requests that wait for the interpreter. All streams may return at once."""
_UNSENT_BYTES_MAX: Final = 1024
"""Without it, the kernel queues up to 4 MiB for each client that does not read."""
_TCP_NOTSENT_LOWAT: Final = 25
"""Its number on Linux; not every build of Python has the name."""
_SWEEP_S: Final = 0.25
_QUIET_S: Final = 0.1
CLOSE: Final = b"connection", b"close"

type Headers = Sequence[tuple[bytes, bytes]]
type _Message = dict[str, Any]


class Exchange:
    """One request and its answer.

    Attributes:
        path: With its percent signs decoded, unlike `raw_path`.
        headers: By their names in lower case.
        began_s: When its headers had arrived, by `time.monotonic`.
        body: None while a part is missing; see `read`.
        added: Headers that any answer gets.
        status: That of the answer; 0 until it has begun.
        caller: Name of the caller, once the token is checked.
    """

    __slots__ = (
        *(
            "_abort",
            "_first",
            "_length",
            "_protocol",
            "added",
            "began_s",
            "body",
            "caller",
            "headers",
            "method",
        ),
        *("path", "query_string", "raw_path", "status"),
    )

    def __init__(self, protocol: Any, scope: _Message) -> None:  # noqa: ANN401  # granian has no type for it
        self._protocol = protocol
        self._first: _Message | None = None
        self._abort: Callable[[], None] | None = None
        self.method: str = scope["method"]
        self.path: str = scope["path"]
        self.raw_path: bytes = scope["raw_path"]
        self.query_string: bytes = scope["query_string"]
        self.headers: dict[bytes, bytes] = dict(scope["headers"])
        self.began_s, self.status, self.caller = time.monotonic(), 0, ""
        self.added: Headers = ()
        is_chunked = b"transfer-encoding" in self.headers
        self._length = None if is_chunked else int(self.headers.get(b"content-length", 0))
        self.body: bytes | None = b"" if self._length == 0 else None

    def query(self) -> dict[str, str]:
        """Return the fields of the query string.

        Raises:
            Refusal: It is not valid.
        """
        try:
            pairs = parse_qsl(self.query_string.decode(), keep_blank_values=True, errors="strict")
        except ValueError:
            raise invalid("The query string is not valid UTF-8.") from None
        if len(found := dict(pairs)) < len(pairs):
            raise invalid("The query string has a field twice.")
        return found

    async def read(self, bytes_max: int, timeout_s: float) -> bytes:
        """Return the whole body.

        Raises:
            Refusal: It is too large, too slow or incomplete.
        """
        body, part = bytearray(), self._first
        try:
            async with asyncio.timeout(self.began_s + timeout_s - time.monotonic()):
                while max(len(body), self._length or 0) <= bytes_max:
                    if part is None:
                        raise TimeoutError
                    if part["type"] != "http.request":
                        raise invalid("The body is incomplete.")
                    body += part["body"]
                    if len(body) > bytes_max:
                        break
                    if part["more_body"]:
                        part = await self._protocol.receive()
                    elif self._length in (None, len(body)):
                        self.body = bytes(body)
                        return self.body
                    else:
                        raise invalid("The body is incomplete.")
        except TimeoutError:
            raise Refusal("body_too_slow", f"The body has not arrived within {timeout_s:g} s.") from None
        raise Refusal("body_too_large", f"A body has at most {bytes_max} bytes.")

    def answer(self, status: int, headers: Headers, body: bytes) -> None:
        """Send the whole answer."""
        self.begin(status, headers)
        self._protocol._send_cb({"type": "http.response.body", "body": body}, _ignore)

    def begin(self, status: int, headers: Headers) -> None:
        """Begin an answer, which `write` continues."""
        self.status = status
        if self.body is None:
            # The rest of the body may never come, and no timeout would end the connection.
            headers = (*headers, CLOSE)
        start = {"type": "http.response.start", "status": status, "headers": [*headers, *self.added]}
        self._protocol._send_cb(start, _ignore)

    def write(self, data: bytes, *, is_last: bool = False) -> Awaitable[None]:
        """Send a part of the answer, or drop it if the client has gone. This waits while the server's buffer is full.

        If a handler ends before the last part, the connection is closed.
        """
        part = {"type": "http.response.body", "body": data, "more_body": not is_last}
        sent: Awaitable[None] = self._protocol.send(part)
        return sent

    def watch(self, on_gone: Callable[[], object]) -> None:
        """Call a function in the event loop when the client has gone. It may also be called after the answer."""
        loop, receive = asyncio.get_running_loop(), self._protocol._receive_cb

        def on_part(part: _Message) -> None:
            if part["type"] != "http.disconnect":
                receive(on_part)
                return
            # The loop may be closed by now.
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(on_gone)

        receive(on_part)


class Server:
    """Serves HTTP/1.1 from now on.

    Args:
        listener: A listening socket, which the server takes over.
        handle: Answers a request, and raises nothing.
        timeout_s: After this time, a request is handled although nothing of its body has arrived.
    """

    def __init__(
        self, listener: socket.socket, handle: Callable[[Exchange], Awaitable[None]], timeout_s: float
    ) -> None:
        self._handle, self._timeout_s, self._loop = handle, timeout_s, asyncio.get_running_loop()
        self._reading: dict[Exchange, bool] = {}
        """Requests without any part of their body. The thread that removes one queues it."""
        self._queue: deque[Exchange] = deque()
        self._is_woken = False
        self._tasks: dict[Exchange, asyncio.Task[None]] = {}
        self._stop = _granian.WorkerSignal()
        self._sweeping = self._loop.call_later(_SWEEP_S, self._sweep)
        logging.getLogger("_granian").setLevel(logging.ERROR)
        _configure(listener)
        # The stubs of granian differ from its classes.
        native: Any = _granian
        worker = native.ASGIWorker(
            1,
            (None, native.SocketHolder(listener.detach(), False, _BACKLOG)),
            None,
            threads=1,
            blocking_threads=1,
            py_threads=1,
            backpressure=(_BACKLOG, 10_000, 503),
            http_mode="1",
            http1_opts=HTTP1Settings(header_read_timeout=_KEEP_ALIVE_MS, max_buffer_size=HEADERS_BYTES_MAX),
            http2_opts=HTTP2Settings(),
            websockets_enabled=False,
        )
        worker.serve_async(_granian.App(self._on_request, self._on_request), self._loop, self._stop)

    async def close(self, timeout_s: float) -> None:
        """Stop listening, close idle connections, and let the open requests end within a time."""
        self._stop.set()
        try:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(timeout_s):
                    # Granian does not report its end. It needs a moment for the last requests and answers in its hands.
                    was_open = True
                    while (is_open := bool(self._tasks or self._reading or self._queue)) or was_open:
                        was_open = is_open
                        await asyncio.sleep(_QUIET_S)
        finally:
            self._sweeping.cancel()
            for task in self._tasks.values():
                task.cancel()

    # In granian's thread.

    def _on_request(self, protocol: Any, scope: _Message) -> None:  # noqa: ANN401  # as above
        exchange = Exchange(protocol, scope)
        if exchange.body is not None:
            self._enqueue(exchange)
            return

        def on_part(part: _Message) -> None:
            if self._reading.pop(exchange, False):
                exchange._first = part
                if len(body := part.get("body", b"")) == exchange._length:
                    exchange.body = body
                self._enqueue(exchange)

        self._reading[exchange] = True
        exchange._abort = protocol._receive_cb(on_part)

    def _enqueue(self, exchange: Exchange) -> None:
        self._queue.append(exchange)
        if not self._is_woken:
            self._is_woken = True
            self._loop.call_soon_threadsafe(self._start_queued)

    # In the event loop.

    def _start_queued(self) -> None:
        # Invariant: the flag is cleared before the queue is counted, so no request waits without a wake-up.
        self._is_woken = False
        for _ in range(len(self._queue)):
            exchange = self._queue.popleft()
            if not (task := asyncio.Task(self._run(exchange), loop=self._loop, eager_start=True)).done():
                self._tasks[exchange] = task

    async def _run(self, exchange: Exchange) -> None:
        try:
            await self._handle(exchange)
        finally:
            self._tasks.pop(exchange, None)
            exchange._protocol._close()

    def _sweep(self) -> None:
        self._sweeping = self._loop.call_later(_SWEEP_S, self._sweep)
        late_s = time.monotonic() - self._timeout_s
        for exchange in self._reading.copy():
            if exchange.began_s < late_s and self._reading.pop(exchange, False):
                # While granian waits for a body, it closes no connection.
                if exchange._abort is not None:
                    exchange._abort()
                self._enqueue(exchange)


def _configure(listener: socket.socket) -> None:
    """Set the options that connections inherit."""
    listener.listen(_BACKLOG)
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if HAS_SHORTCUTS and (option := getattr(socket, "TCP_USER_TIMEOUT", None)) is not None:
        listener.setsockopt(socket.IPPROTO_TCP, option, _STALLED_MS)
        listener.setsockopt(socket.IPPROTO_TCP, _TCP_NOTSENT_LOWAT, _UNSENT_BYTES_MAX)


def _ignore() -> None:
    pass
