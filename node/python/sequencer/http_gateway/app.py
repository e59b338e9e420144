"""Answers HTTP requests: finds the route, checks the caller and the limits, and passes the request on.

Invariants:
1. No command runs from a body that is incomplete.
2. The digest of a request never changes between releases, neither ours nor the user's: a repeat must match it.
"""

import logging
import re
import time
from collections.abc import Callable, Sequence
from hashlib import sha256
from pathlib import Path
from typing import Final, NamedTuple
from urllib.parse import unquote_to_bytes, urlsplit

import msgspec
from msgspec import Struct

from sequencer.client.messages import decode_message
from sequencer.errors import RejectedError
from sequencer.http_gateway.access_log import AccessLog
from sequencer.http_gateway.cluster import Cluster
from sequencer.http_gateway.cors import Cors
from sequencer.http_gateway.figures import Figures
from sequencer.http_gateway.openapi import KEY_PATTERN, document
from sequencer.http_gateway.rates import Rates
from sequencer.http_gateway.refusals import NO_STORE, POSITION, KeyReused, Refusal, invalid
from sequencer.http_gateway.routes import DOCUMENT_PATH, PAGE_PATH, Route
from sequencer.http_gateway.server import CLOSE, Exchange, Headers
from sequencer.http_gateway.settings import STATUS_WITHOUT_ANSWER, HttpSettings
from sequencer.http_gateway.streams import Streams
from sequencer.http_gateway.tokens import LOOPBACK, Caller, Tokens
from sequencer.http_gateway.values import Inputs, read_json, write_json
from sequencer.state_machine import Request, schema_of
from sequencer.state_machine.notices import Content

_LOG = logging.getLogger(__name__)
_KEY: Final = re.compile(f'("?)({KEY_PATTERN})\\1'.encode())
_SORTED: Final = msgspec.json.Encoder(order="sorted").encode
_REQUESTS_MAX: Final = 4096
_LIVE_PATH, _READY_PATH = "/healthz", "/readyz"
_JSON: Final = b"content-type", b"application/json"
_HEALTHY: Final[tuple[Headers, bytes]] = ((b"content-type", b"text/plain"), NO_STORE), b"ok\n"


class _Plan(NamedTuple):
    """What all requests of a route share.

    Attributes:
        segments: Those of its path; a parameter is in braces.
        answers: Class and status of each answer, by schema id.
    """

    route: Route
    segments: tuple[str, ...]
    has_key: bool
    answers: dict[int, tuple[type[Struct], int]]


class Gateway:
    """The application of one process.

    Args:
        is_local: Whether it answers only requests to a name of loopback, which a page of another site cannot use.
        is_ready: Whether a load balancer should send requests to this process.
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
        is_ready: Callable[[], bool],
        access_log: AccessLog | None,
    ) -> None:
        self._limits, self._cluster, self._tokens, self._is_local = settings.limits, cluster, tokens, is_local
        self._is_ready, self._access_log, self._is_draining = is_ready, access_log, False
        self._as_text = settings.integers == "text"
        self._rates = Rates(settings.limits.rate)
        self._cors = Cors(settings.origins, (one.method for one in routes))
        self._requests: dict[str, int] = {}
        self._plans = list(map(_plan_of, routes))
        self._fixed = {
            (one.route.method, one.route.path.encode()): one
            for one in self._plans
            if "{" not in one.route.path
        }
        self._pages = dict.fromkeys((_LIVE_PATH, _READY_PATH), _HEALTHY)
        if settings.docs:
            self._pages |= _docs(msgspec.json.encode(document(name, routes, integers_as_text=self._as_text)))
        self.figures = Figures()
        self.streams = Streams(settings, routes, cluster, self.figures, self._admit)

    def drain(self) -> None:
        """End all streams. From now on, each answer asks its client to close the connection."""
        self._is_draining = True
        self.streams.drain()

    async def handle(self, exchange: Exchange) -> None:
        """Answer one request."""
        exchange.added = self._cors.headers(exchange.headers.get(b"origin", b""))
        route, code, position = None, "answered", None
        try:
            in_path: dict[str, str] = {}
            plan = self._fixed.get((exchange.method, exchange.raw_path))
            if plan is None or exchange.path in self._pages:
                if (found := self._find(exchange)) is None:
                    return
                plan, in_path = found
            route = plan.route
            if route.inputs is None:
                await self.streams.serve(route, exchange)
            else:
                position = await self._pass_on(plan, route.inputs, exchange, in_path)
        except Refusal as refusal:
            code, position = refusal.code, refusal.position
            if not exchange.status:
                self._answer(exchange, refusal.status, refusal.headers, refusal.body)
        except Exception:  # noqa: BLE001  # its command may have run, so the caller must repeat it
            _LOG.exception("a request has failed", extra={"facts": {"route": route and route.name}})
            failure = Refusal("unknown_result", "The result is unknown. Repeat the request unchanged.")
            code = failure.code
            if not exchange.status:
                self._answer(exchange, failure.status, failure.headers, failure.body)
        name, seconds = "" if route is None else route.name, time.monotonic() - exchange.began_s
        if route is not None:
            self.figures.note(name, exchange.status, code, None if route.inputs is None else seconds)
        if self._access_log is not None:
            self._access_log.note(exchange.caller, name, exchange.status, code, seconds, position)

    def _answer(self, exchange: Exchange, status: int, headers: Headers, body: bytes) -> None:
        exchange.answer(status, (*headers, CLOSE) if self._is_draining else headers, body)

    def _find(self, exchange: Exchange) -> tuple[_Plan, dict[str, str]] | None:
        """Return the plan of a request and the parameters in its path; or answer one that is for no route."""
        if exchange.method == "OPTIONS" and b"access-control-request-method" in exchange.headers:
            self._cors.answer_preflight(exchange)
            return None
        try:
            # Decoding comes last, so that a parameter can have a slash.
            segments = [unquote_to_bytes(one).decode() for one in exchange.raw_path.split(b"/")]
        except ValueError:
            raise invalid("The path is not valid UTF-8.") from None
        found: dict[str, tuple[_Plan, dict[str, str]]] = {}
        for plan in self._plans:
            if (
                len(plan.segments) == len(segments)
                and (in_path := _match(plan.segments, segments)) is not None
            ):
                found.setdefault(plan.route.method, (plan, in_path))
        page = self._pages.get(exchange.path) if exchange.method in ("GET", "HEAD") else None
        # A route needs a token and a page has none, so both can have the same path.
        if exchange.method in found and (page is None or b"authorization" in exchange.headers):
            return found[exchange.method]
        if page is not None:
            if exchange.path == _READY_PATH and not self._is_ready():
                self._answer(exchange, 503, page[0], b"not ready\n")
            else:
                self._answer(exchange, 200, *page)
            return None
        if methods := sorted({*found, *["GET"] * (exchange.path in self._pages)}):
            exchange.added = (*exchange.added, (b"allow", ", ".join(methods).encode()))
            raise Refusal("wrong_method", "No route has this method and this path.")
        raise Refusal("no_such_route", "No route has this path.")

    async def _admit(self, route: Route, exchange: Exchange) -> Caller:
        if self._is_local and not _is_loopback(exchange.headers.get(b"host", b"")):
            raise Refusal("forbidden", "This gateway is for development. Call it as localhost.")
        scheme, _, token = exchange.headers.get(b"authorization", b"").decode("latin-1").partition(" ")
        if scheme.lower() != "bearer":
            # `EventSource` cannot send a header.
            token = exchange.query().get("access_token", "") if route.inputs is None else ""
        caller = self._tokens.cached(token) or await self._tokens.caller_of(token.strip())
        exchange.caller = caller.name
        if not self._rates.admits(caller.name, time.monotonic()):
            raise Refusal(
                "rate_limited", f"A caller may send {self._limits.rate:g} requests a second. Repeat it."
            )
        if route.settings.role and route.settings.role not in caller.roles:
            raise Refusal("forbidden", f"The token lacks the role {route.settings.role}.")
        return caller

    async def _pass_on(self, plan: _Plan, inputs: Inputs, exchange: Exchange, in_url: dict[str, str]) -> int:
        """Answer a command or a query, and return its position."""
        route, figures, limits = plan.route, self.figures, self._limits
        caller = await self._admit(route, exchange)
        # A caller's own requests count twice, so heavy callers always leave room for the others.
        if figures.requests + (own := self._requests.get(caller.name, 0)) >= _REQUESTS_MAX:
            raise Refusal("unavailable", "The gateway is overloaded. Repeat the request.")
        figures.requests += 1
        self._requests[caller.name] = own + 1
        try:
            key, given = _key_of(exchange) if plan.has_key else "", {}
            if inputs.has_body:
                if (body := exchange.body) is None or len(body) > limits.body_bytes:
                    body = await exchange.read(limits.body_bytes, limits.timeout_s)
                if not body and inputs.takes_fields:
                    raise invalid("The body is empty. For the defaults of all fields, send `{}`.")
                given = read_json(body, limits.depth)
            if exchange.query_string:
                if inputs.has_body or (query := exchange.query()).keys() & in_url.keys():
                    raise invalid("The query string has a field that belongs in the path or in the body.")
                in_url = {**query, **in_url}
            digest = _digest(route, exchange, given, caller, inputs) if key else ""
            message = inputs.make(
                given, in_url, Request(key, caller.name, caller.roles, digest), caller.accounts
            )
            content: Content | None
            if route.kind == "query":
                content, position = await self._cluster.query(route.service, message, caller.name)
            else:
                content, position = await self._cluster.command(
                    route.service, message, caller.name, has_key=plan.has_key
                )
        except KeyReused as refusal:
            refusal.members = self._first_answer(plan, refusal.first)
            raise
        finally:
            figures.requests -= 1
            if own := self._requests.pop(caller.name) - 1:
                self._requests[caller.name] = own
        at = POSITION, b"%d" % position
        if content is None:
            self._answer(exchange, STATUS_WITHOUT_ANSWER, (at,), b"")
        else:
            status, body = self._result(plan, content, position)
            self._answer(exchange, status, (_JSON, NO_STORE, at), body)
        return position

    def _first_answer(self, plan: _Plan, first: Content | None) -> dict[str, object]:
        """Return the members of `key_reused` that have the first answer, which may be that of another route."""
        if first is None:
            return {}
        plan = next((one for one in (plan, *self._plans) if one.has_key and first[0] in one.answers), plan)
        try:
            status, body = self._result(plan, first, None)
        except Refusal as refusal:
            status, body = refusal.status, refusal.body
        return {"answer_status": status, "answer": msgspec.Raw(body)}

    def _result(self, plan: _Plan, content: Content, position: int | None) -> tuple[int, bytes]:
        if not content[0]:
            text = "The service has not run this request, and gives this answer to its repeats."
            raise Refusal("not_handled", text, position=position)
        try:
            if (known := plan.answers.get(content[0])) is None:
                raise RejectedError(f"Add the message of schema {content[0]} to the answers of the route.")
            answer = decode_message(known[0], *content)
        except RejectedError as error:
            facts = {"route": plan.route.name, "why": str(error)}
            _LOG.error("an answer is not expected", extra={"facts": facts})
            text = "The request has an answer that this gateway cannot show. It may have taken effect; keep its key."
            raise Refusal("unexpected_answer", text, position=position) from error
        return known[1], write_json(answer, integers_as_text=self._as_text)


def _plan_of(route: Route) -> _Plan:
    answers = {schema_of(one, "").schema_id: (one, status) for one, status in route.answers.items()}
    return _Plan(route, tuple(route.path.split("/")), route.has_key, answers)


def _match(pattern: Sequence[str], segments: Sequence[str]) -> dict[str, str] | None:
    found = {}
    for wanted, given in zip(pattern, segments, strict=True):
        if wanted.startswith("{"):
            found[wanted[1:-1]] = given
        elif wanted != given:
            return None
    return found


def _key_of(exchange: Exchange) -> str:
    if (found := _KEY.fullmatch(exchange.headers.get(b"idempotency-key", b""))) is None:
        raise invalid(
            "Send the header Idempotency-Key, with 1 to 128 letters, digits and _.:- such as a UUID."
        )
    return found[2].decode()


def _digest(
    route: Route, exchange: Exchange, given: dict[str, object], caller: Caller, inputs: Inputs
) -> str:
    """Tell a repeat from another request. The class of the message has no part, since a release may change it."""
    parts: list[object] = [route.method, exchange.path, given]
    if b"%" in (raw := exchange.raw_path) and exchange.path.count("/") != raw.count(b"/"):
        # A parameter has a slash, so the decoded path does not show where it ends.
        parts.append([unquote_to_bytes(one) for one in raw.split(b"/")])
    if len(caller.accounts) == 1 and caller.accounts[0] != caller.name and inputs.implies_owner(given):
        parts.append(caller.accounts[0])
    return sha256(_SORTED(parts)).hexdigest()[:32]


def _is_loopback(host: bytes) -> bool:
    try:
        return urlsplit(f"//{host.decode()}").hostname in LOOPBACK
    except ValueError:
        return False


def _docs(described: bytes) -> dict[str, tuple[Headers, bytes]]:
    policy = (
        b"default-src 'none'; connect-src 'self'; script-src 'unsafe-inline'; style-src 'unsafe-inline'; "
        b"frame-ancestors 'none'"
    )
    headers = (b"content-type", b"text/html; charset=utf-8"), (b"content-security-policy", policy)
    page = Path(__file__).with_name("page.html").read_bytes()
    return {DOCUMENT_PATH: ((_JSON,), described), PAGE_PATH: (headers, page)}
