"""The admin endpoint as an ASGI application: decoding, authentication, and one format for all refusals."""

import contextlib
import hmac
import logging
from collections.abc import Awaitable, Callable, Mapping
from http import HTTPStatus
from typing import Any, get_type_hints

import msgspec
from starlette.applications import Starlette
from starlette.concurrency import run_in_threadpool
from starlette.exceptions import HTTPException
from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route as HttpRoute

from sequencer._problems import problem_of
from sequencer._records._reader_problems import change_text
from sequencer._text._quotes import without_values
from sequencer.errors import UnavailableError
from sequencer.node.access import Access, Permissions
from sequencer.node.admin_bodies import Lease
from sequencer.node.admin_openapi import describe_admin
from sequencer.node.admin_routes import ROUTES
from sequencer.node.admin_surface import Answer, RefusedError, Route, Surface, http_status, is_query
from sequencer.node.native import Refusal

logger = logging.getLogger(__name__)
audit = logging.getLogger("sequencer.audit")
# The level of the process must not hide these records.
audit.setLevel(logging.INFO)

_BODY_BYTES_MAX = 64 * 1024
_JSON = "application/json"
_KINDS: dict[int, str] = {
    HTTPStatus.BAD_REQUEST: "malformed",
    HTTPStatus.UNAUTHORIZED: "not_authorized",
    HTTPStatus.FORBIDDEN: "forbidden",
    HTTPStatus.NOT_FOUND: "not_found",
    HTTPStatus.METHOD_NOT_ALLOWED: "method_not_allowed",
    HTTPStatus.REQUEST_ENTITY_TOO_LARGE: "too_large",
}


def make_admin(
    surface: Surface,
    *,
    token: str | None,
    access: Access | None = None,
    run_handler: Callable[..., Awaitable[Any]] = run_in_threadpool,
) -> Starlette:
    """Create the application.

    Args:
        surface: Node and metrics that the handlers use.
        token: Bearer token for all requests except the two probes; None if the node is configured `insecure`, or has
            only TLS.
        access: Rules for callers with and without certificates; None without TLS.
        run_handler: Calls a handler, which may block, with its arguments; by default in another thread.
    """

    async def get_description(request: Request) -> Response:
        await _identify(request, token, access, is_for_monitors=True)
        return Response(describe_admin(), media_type=_JSON)

    return Starlette(
        routes=[
            *(
                HttpRoute(one.path, _serve(one, surface, token, access, run_handler), methods=[one.method])
                for one in ROUTES
            ),
            HttpRoute("/openapi/v1.json", get_description),
        ],
        exception_handlers={
            RefusedError: _refused,
            UnavailableError: _unavailable,
            HTTPException: _http_error,
            Exception: _failed,
        },
    )


def _serve(
    route: Route,
    surface: Surface,
    token: str | None,
    access: Access | None,
    run_handler: Callable[..., Awaitable[Any]],
) -> Callable[[Request], Awaitable[Response]]:
    """Create the function that decodes the requests of a route and encodes the answers of its handler."""
    hints = {
        name: hint
        for name, hint in get_type_hints(route.handler, include_extras=True).items()
        if name != "return" and hint is not Surface
    }

    async def serve(request: Request) -> Response:
        identity = ""
        if not route.is_open:
            identity = await _identify(request, token, access, is_for_monitors=route.is_for_monitors)
        arguments = await _decode(request, hints)
        if route.method != "GET":
            facts = {"identity": identity, "action": f"{route.method} {request.scope['path']}", **arguments}
            audit.info("administrative request", extra={"facts": facts})
        answer = await run_handler(route.handler, surface, **arguments)
        if not isinstance(answer, Answer):
            answer = Answer(answer)
        body = answer.body
        if not isinstance(body, bytes | str):
            may = None if access is None else access.rules.identities.get(identity)
            sees_values = may is None or may.administer or may.read == "all"
            body = msgspec.json.encode(body if sees_values else _without_values(body))
        return Response(body, status_code=answer.status, media_type=route.media_type)

    return serve


def _without_values(body: object) -> object:
    found = msgspec.to_builtins(body, builtin_types=(bytes,))
    for reader in found.get("readers") or ():
        reader["problem"] = change_text(reader["problem"], without_values)
    found = without_values(found)
    for report in found.get("reports") or ():
        # A replica may send anything.
        data, report["data"] = report["data"], None
        with contextlib.suppress(ValueError, RecursionError):
            report["data"] = msgspec.json.encode(without_values(msgspec.json.decode(data or b"")))
    return found


async def _identify(
    request: Request, token: str | None, access: Access | None, *, is_for_monitors: bool
) -> str:
    """Return who sends a request, after checking its certificate or token.

    Raises:
        HTTPException: The caller may not send this request.
    """
    identity: str | None = None if access is None else await request.state.caller.identity
    if access is None or (identity is None and access.rules.plain_programs and token is not None):
        _authorize(request, token)
        return "(anybody)" if token is None else "(token)"
    if identity is None:
        text = "This node requires TLS. Name a directory with certificates in SEQUENCER_TLS_DIR."
        raise HTTPException(HTTPStatus.UNAUTHORIZED, text)
    may = access.rules.identities.get(identity, Permissions())
    needed = "monitor" if is_for_monitors else "administer"
    if not (may.administer or (may.monitor and needed == "monitor")):
        facts = {
            "identity": identity,
            "action": f"{request.method} {request.scope['path']}",
            "outcome": "not_permitted",
        }
        audit.info("administrative request", extra={"facts": facts})
        raise HTTPException(HTTPStatus.FORBIDDEN, f"Identity {identity!r} lacks the permission `{needed}`.")
    return identity


def _authorize(request: Request, token: str | None) -> None:
    """Check the token of a request.

    Raises:
        HTTPException: The token is missing or wrong; or a web page sends a command and no token is configured.
    """
    if token is not None:
        given = request.headers.get("authorization", "")
        if not hmac.compare_digest(given.encode(), f"Bearer {token}".encode()):
            raise HTTPException(
                HTTPStatus.UNAUTHORIZED,
                "The token is missing or wrong. Send the header `Authorization: Bearer TOKEN`.",
                headers={"www-authenticate": "Bearer"},
            )
    elif request.method not in {"GET", "HEAD"} and "origin" in request.headers:
        # Without a token, a web page in a browser on this host could send commands in the user's name.
        raise HTTPException(
            HTTPStatus.FORBIDDEN, "Requests from web pages are refused while no token is configured."
        )


async def _decode(request: Request, hints: Mapping[str, Any]) -> dict[str, object]:
    """Decode the arguments of a handler from path, query and body.

    Raises:
        HTTPException: They do not match its parameters.
    """
    found: dict[str, object] = {}
    try:
        for name, hint in hints.items():
            if name == "data":
                found[name] = msgspec.json.decode(await _read_body(request), type=hint)
            elif name == "lease":
                found[name] = _read_lease(request)
            elif is_query(hint):
                found[name] = _read_query(request, hint, hints)
            else:
                found[name] = msgspec.convert(request.path_params[name], hint, strict=False)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise HTTPException(HTTPStatus.BAD_REQUEST, f"The request is invalid: {error}.") from error
    return found


async def _read_body(request: Request) -> bytes:
    body = b""
    async for part in request.stream():
        body += part
        if len(body) > _BODY_BYTES_MAX:
            raise HTTPException(
                HTTPStatus.REQUEST_ENTITY_TOO_LARGE,
                f"The request is too large; the maximum is {_BODY_BYTES_MAX} bytes.",
            )
    return body


def _read_lease(request: Request) -> Lease | None:
    """Read a lease from query parameters."""
    names = Lease.__struct_fields__
    given = {name: value for name, value in request.query_params.items() if name in names}
    if not given:
        return None
    if len(given) < len(names):
        message = "A lease consists of session, epoch and operation. Send all three, or none."
        raise HTTPException(HTTPStatus.BAD_REQUEST, message)
    return msgspec.convert(given, Lease, strict=False)


def _read_query(request: Request, struct: type[msgspec.Struct], hints: Mapping[str, Any]) -> object:
    """Read a struct from query parameters. A tuple is a parameter that may be repeated."""
    known = {name for hint in hints.values() if is_query(hint) for name in hint.__struct_fields__}
    # A misspelled condition must not pass as no condition.
    if unknown := sorted(request.query_params.keys() - known):
        raise HTTPException(HTTPStatus.BAD_REQUEST, f"The request has an unknown parameter: {unknown[0]!r}.")
    given = {
        field.name: values if isinstance(field.default, tuple) else values[-1]
        for field in msgspec.structs.fields(struct)
        if (values := request.query_params.getlist(field.name))
    }
    return msgspec.convert(given, struct, strict=False)


def _refusal(refusal: Refusal, status: int, headers: Mapping[str, str] | None = None) -> Response:
    return Response(msgspec.json.encode(refusal), status_code=status, headers=headers, media_type=_JSON)


async def _refused(_: Request, error: Exception) -> Response:
    assert isinstance(error, RefusedError)  # noqa: S101  # as it is registered
    return _refusal(error.refusal, http_status(error.refusal))


async def _unavailable(_: Request, error: Exception) -> Response:
    assert isinstance(error, UnavailableError)  # noqa: S101  # as it is registered
    facts = {"is_secondary": True} if problem_of(error).code == "secondary" else {}
    refusal = Refusal(kind="unavailable", message=str(error), is_retryable=True, facts=facts)
    headers = {"retry-after": f"{max(1, round(error.retry_after_s))}"}
    return _refusal(refusal, HTTPStatus.SERVICE_UNAVAILABLE, headers)


async def _http_error(_: Request, error: Exception) -> Response:
    assert isinstance(error, HTTPException)  # noqa: S101  # as it is registered
    kind = _KINDS.get(error.status_code, "failed")
    refusal = Refusal(kind=kind, message=error.detail, is_retryable=False)
    return _refusal(refusal, error.status_code, error.headers)


async def _failed(request: Request, error: Exception) -> Response:
    logger.error("an admin request failed", exc_info=error, extra={"facts": {"path": request.url.path}})
    message = f"Internal error in the admin endpoint ({type(error).__name__}). See the log of the node."
    refusal = Refusal(kind="failed", message=message, is_retryable=False)
    return _refusal(refusal, HTTPStatus.INTERNAL_SERVER_ERROR)
