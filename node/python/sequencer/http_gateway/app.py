"""Answers HTTP requests: checks the caller and the limits, and passes a command, a query or a stream on."""

import asyncio
import contextlib
import hashlib
import logging
import re
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Final
from urllib.parse import parse_qsl, urlsplit

import msgspec
from starlette.applications import Starlette
from starlette.exceptions import HTTPException
from starlette.middleware.cors import CORSMiddleware
from starlette.requests import Request as HttpRequest
from starlette.responses import Response
from starlette.routing import Route as HttpRoute
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from sequencer.client.messages import decode_message
from sequencer.errors import RejectedError
from sequencer.http_gateway.cluster import Cluster
from sequencer.http_gateway.events import Events, Stream
from sequencer.http_gateway.figures import Figures
from sequencer.http_gateway.openapi import KEY_PATTERN, document
from sequencer.http_gateway.rates import Rates
from sequencer.http_gateway.refusals import Refusal, invalid
from sequencer.http_gateway.routes import DOCUMENT_PATH, PAGE_PATH, Route
from sequencer.http_gateway.settings import STATUS_WITHOUT_ANSWER, HttpSettings
from sequencer.http_gateway.tokens import LOOPBACK, Caller, Tokens
from sequencer.http_gateway.values import Inputs, read_json, write_json
from sequencer.state_machine import Request, schema_of
from sequencer.state_machine.notices import Content

_LOG = logging.getLogger(__name__)
_KEY: Final = re.compile(f'("?)({KEY_PATTERN})\\1'.encode())
_SORTED: Final = msgspec.json.Encoder(order="sorted").encode
_REQUESTS_MAX: Final = 4096
_STREAMS_MAX: Final = 10_000
_HEARTBEAT_S: Final = 15.0
_JSON: Final = [(b"content-type", b"application/json"), (b"cache-control", b"no-store")]
_STREAM: Final = [
    (b"content-type", b"text/event-stream"),
    (b"cache-control", b"no-store"),
    (b"x-accel-buffering", b"no"),
]

type Headers = dict[bytes, bytes]


class Gateway:
    """The application of one process.

    Args:
        is_local: Whether it answers only requests to a name of loopback, which a page of another site cannot use.

    Attributes:
        is_draining: Whether each answer asks its client to close the connection.
        app: The application for the server.
    """

    def __init__(
        self,
        name: str,
        settings: HttpSettings,
        routes: Sequence[Route],
        cluster: Cluster,
        tokens: Tokens,
        *,
        is_local: bool,
    ) -> None:
        self._limits, self._cluster, self._tokens, self._is_local = settings.limits, cluster, tokens, is_local
        self._as_text = settings.integers == "text"
        self._rates = Rates(settings.limits.rate)
        self._requests: dict[str, int] = {}
        self._streams: Counter[str] = Counter()
        self._classes = {it: {schema_of(one, "").schema_id: one for one in it.answers} for it in routes}
        self.events = Events(cluster, routes, integers_as_text=self._as_text)
        self.figures = Figures()
        self.is_draining = False
        served = [HttpRoute(one.path, _Endpoint(self._serve, one), methods=[one.method]) for one in routes]
        for one in served:
            # Starlette adds HEAD to GET, which would open a stream for nothing.
            one.methods = (one.methods or set()) - {"HEAD"}
        if settings.docs:
            served += _pages(msgspec.json.encode(document(name, routes, integers_as_text=self._as_text)))
        app = Starlette(routes=served, exception_handlers={404: _no_route, 405: _no_route})
        app.router.redirect_slashes = False
        self.app: ASGIApp = app
        if settings.origins:
            self.app = CORSMiddleware(
                app,
                allow_origins=settings.origins,
                allow_methods=sorted({one.method for one in routes}),
                allow_headers=["Authorization", "Idempotency-Key", "Last-Event-ID"],
                expose_headers=["Retry-After"],
            )

    async def _serve(self, route: Route, scope: Scope, receive: Receive, send: Send) -> None:
        began_s, headers, figures = time.monotonic(), dict(scope["headers"]), self.figures
        code = "answered"
        try:
            caller = await self._admit(route, scope, headers, began_s)
            if route.inputs is None:
                await self._stream(route, caller, scope, headers, receive, send)
                return figures.note(route.name, 200, code, None)
            # A caller's own requests count twice, so heavy callers always leave room for the others.
            if figures.requests + (own := self._requests.get(caller.name, 0)) >= _REQUESTS_MAX:
                raise Refusal("unavailable", "The gateway is overloaded. Repeat the request.")
            figures.requests += 1
            self._requests[caller.name] = own + 1
            try:
                status, body = await self._answer(route, route.inputs, caller, scope, headers, receive)
            finally:
                figures.requests -= 1
                if own := self._requests.pop(caller.name) - 1:
                    self._requests[caller.name] = own
            found = _JSON if body else []
        except Refusal as refusal:
            status, code, body, found = refusal.status, refusal.code, refusal.body, refusal.headers
        found = [*found, (b"content-length", b"%d" % len(body))]
        if self.is_draining:
            found.append((b"connection", b"close"))
        await send({"type": "http.response.start", "status": status, "headers": found})
        await send({"type": "http.response.body", "body": body})
        return figures.note(route.name, status, code, time.monotonic() - began_s)

    async def _admit(self, route: Route, scope: Scope, headers: Headers, now_s: float) -> Caller:
        if self._is_local and not _is_loopback(headers.get(b"host", b"")):
            raise Refusal("forbidden", "This gateway is for development. Call it as localhost.")
        scheme, _, token = headers.get(b"authorization", b"").decode("latin-1").partition(" ")
        if scheme.lower() != "bearer":
            # `EventSource` cannot send a header.
            token = _query_of(scope).get("access_token", "") if route.inputs is None else ""
        caller = await self._tokens.caller_of(token.strip())
        if not self._rates.admits(caller.name, now_s):
            raise Refusal(
                "rate_limited", f"A caller may send {self._limits.rate:g} requests a second. Repeat it."
            )
        if route.settings.role and route.settings.role not in caller.roles:
            raise Refusal("forbidden", f"The token lacks the role {route.settings.role}.")
        return caller

    # Commands and queries.

    async def _answer(
        self, route: Route, inputs: Inputs, caller: Caller, scope: Scope, headers: Headers, receive: Receive
    ) -> tuple[int, bytes]:
        key, digest, in_url = "", "", scope["path_params"]
        if route.has_key:
            if (found := _KEY.fullmatch(headers.get(b"idempotency-key", b""))) is None:
                raise invalid(
                    "Send the header Idempotency-Key, with 1 to 128 letters, digits and _.:- such as a UUID."
                )
            key = found[2].decode()
        given = read_json(await self._read(headers, receive), self._limits.depth) if inputs.has_body else {}
        if scope["query_string"]:
            if inputs.has_body or (query := _query_of(scope)).keys() & in_url.keys():
                raise invalid("The query string has a field that belongs in the path or in the body.")
            in_url = {**query, **in_url}
        if key:
            # The digest must not depend on the class of the message, which a release may change between two attempts.
            digest = hashlib.sha256(_SORTED((route.method, scope["path"], given))).hexdigest()[:32]
        message = inputs.make(given, in_url, Request(key, caller.name, caller.roles, digest))
        if route.kind == "query":
            return self._result(route, await self._cluster.query(route.service, message, caller.name))
        if (
            answer := await self._cluster.command(route.service, message, caller.name, has_key=bool(key))
        ) is None:
            return STATUS_WITHOUT_ANSWER, b""
        return self._result(route, answer)

    async def _read(self, headers: Headers, receive: Receive) -> bytes:
        most = self._limits.body_bytes
        body: bytes = b""
        is_too_large = int(headers.get(b"content-length", 0)) > most
        try:
            async with asyncio.timeout(self._limits.timeout_s):
                while not is_too_large:
                    if (part := await receive())["type"] != "http.request":
                        raise invalid("The body is incomplete.")
                    more: bytes = part.get("body", b"")
                    body += more
                    if not (is_too_large := len(body) > most) and not part.get("more_body"):
                        return body
        except TimeoutError:
            raise Refusal(
                "body_too_slow", f"The body has not arrived within {self._limits.timeout_s:g} s."
            ) from None
        raise Refusal("body_too_large", f"A body has at most {most} bytes.")

    def _result(self, route: Route, content: Content) -> tuple[int, bytes]:
        if not content[0]:
            raise Refusal(
                "not_handled", "The service has not run this request, and gives this answer to its repeats."
            )
        try:
            if (cls := self._classes[route].get(content[0])) is None:
                raise RejectedError(f"Add the message of schema {content[0]} to the answers of the route.")
            answer = decode_message(cls, *content)
        except RejectedError as error:
            _LOG.error("an answer is not expected", extra={"facts": {"route": route.name, "why": str(error)}})
            text = "The request has an answer that this gateway cannot show. It may have taken effect; keep its key."
            raise Refusal("unexpected_answer", text) from error
        return route.answers[cls], write_json(answer, integers_as_text=self._as_text)

    # Events.

    async def _stream(
        self, route: Route, caller: Caller, scope: Scope, headers: Headers, receive: Receive, send: Send
    ) -> None:
        after = headers.get(b"last-event-id", b"").decode("latin-1") or _query_of(scope).get("after", "")
        if after and not (re.fullmatch("[0-9]{1,19}", after) and int(after) < 2**63):
            raise invalid("Last-Event-ID and `after` take the id of an event.")
        if self._streams[caller.name] >= self._limits.streams or self.figures.streams >= _STREAMS_MAX:
            raise Refusal("too_many_streams", "Too many streams are open. Close one, or come back later.")
        self._streams[caller.name] += 1
        self.figures.streams += 1
        try:
            async with self.events.join(route, caller.name, int(after) if after else None) as stream:
                watching = asyncio.create_task(_end_at_disconnect(stream, receive))
                try:
                    # A client that does not read loses its connection.
                    with contextlib.suppress(TimeoutError):
                        await self._send_events(stream, caller, send)
                finally:
                    watching.cancel()
        finally:
            self.figures.streams -= 1
            self._streams[caller.name] -= 1
            if not self._streams[caller.name]:
                del self._streams[caller.name]

    async def _send_events(self, stream: Stream, caller: Caller, send: Send) -> None:
        async def write(message: Message) -> None:
            async with asyncio.timeout(self._limits.timeout_s):
                await send(message)

        await write({"type": "http.response.start", "status": 200, "headers": _STREAM})
        first = b"retry: 1000\n\n"
        while (left_s := caller.expires_s - time.time()) > 0:
            self.events.advance(stream)
            is_last, text = stream.is_over or self.is_draining, stream.take()
            if first or is_last or not text:
                text = b"%s%sid: %d\n\n" % (first, text, stream.position)
            await write({"type": "http.response.body", "body": text, "more_body": True})
            if is_last:
                break
            first = b""
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(min(left_s, _HEARTBEAT_S)):
                    await stream.changed.wait()
        await write({"type": "http.response.body", "body": b""})


class _Endpoint:
    """Starlette passes the raw request to an endpoint that is no function."""

    def __init__(self, serve: Callable[[Route, Scope, Receive, Send], Awaitable[None]], route: Route) -> None:
        self._serve, self._route = serve, route

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        await self._serve(self._route, scope, receive, send)


async def _end_at_disconnect(stream: Stream, receive: Receive) -> None:
    while (await receive())["type"] != "http.disconnect":
        pass
    stream.end()


def _query_of(scope: Scope) -> dict[str, str]:
    try:
        pairs = parse_qsl(scope["query_string"].decode(), keep_blank_values=True, errors="strict")
    except ValueError:
        raise invalid("The query string is not valid UTF-8.") from None
    if len(found := dict(pairs)) < len(pairs):
        raise invalid("The query string has a field twice.")
    return found


def _is_loopback(host: bytes) -> bool:
    try:
        return urlsplit(f"//{host.decode()}").hostname in LOOPBACK
    except ValueError:
        return False


async def _no_route(_: HttpRequest, error: Exception) -> Response:
    assert isinstance(error, HTTPException)  # noqa: S101  # it handles only these
    refusal = Refusal("no_such_route", "No route has this path.")
    if error.status_code != refusal.status:
        refusal = Refusal("wrong_method", "No route has this method and this path.")
    headers = {name.decode(): value.decode() for name, value in refusal.headers}
    return Response(refusal.body, refusal.status, {**(error.headers or {}), **headers})


def _pages(described: bytes) -> list[HttpRoute]:
    page = Path(__file__).with_name("page.html").read_bytes()
    policy = "default-src 'none'; connect-src 'self'; script-src 'unsafe-inline'; style-src 'unsafe-inline'"
    answers = {
        DOCUMENT_PATH: Response(described, media_type="application/json"),
        PAGE_PATH: Response(
            page,
            headers={"content-security-policy": f"{policy}; frame-ancestors 'none'"},
            media_type="text/html",
        ),
    }
    return [HttpRoute(path, answer, methods=["GET"]) for path, answer in answers.items()]
