"""The admin endpoint of a stepped node: the application of a real node, called without a socket, a loop or a thread."""

from collections.abc import Callable, Mapping
from http import HTTPStatus
from typing import Any, cast

from sequencer import _native
from sequencer.environment import Response
from sequencer.node.admin import make_admin
from sequencer.node.admin_routes import Surface
from sequencer.node.health_log import Watch
from sequencer.node.metrics import NodeCollector, make_registry
from sequencer.node.native import NativeNode, read_status
from sequencer.node.saved_state import find_saved_state
from starlette.applications import Starlette


def make_surface(stepped: _native.SteppedNode, sleep: Callable[[float], object]) -> Surface:
    """Return what the admin routes need of a node. A stepped node exports no counters."""
    node = cast(NativeNode, stepped)
    return Surface(
        node=node,
        watch=Watch(node, clock=lambda: stepped.monotonic_ns / 1e9),
        registry=make_registry(NodeCollector(status=lambda: read_status(node), counters=dict)),
        saved_state=lambda: find_saved_state(stepped.file_names(), lambda name: stepped.file(name) or b""),
        sleep=sleep,
    )


def make_application(surface: Surface, token: str | None) -> Starlette:
    """Return the admin application; its handlers run in the caller's thread."""

    async def call_directly(handler: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        return handler(*args, **kwargs)

    return make_admin(surface, token=token, run_handler=call_directly)


def call(
    application: Starlette, method: str, target: str, body: bytes, headers: Mapping[str, str]
) -> Response:
    """Pass one request to an ASGI application that never waits, and return its response."""
    path, _, query = target.partition("?")
    scope = {
        "type": "http",
        "method": method,
        "path": path,
        "query_string": query.encode(),
        "headers": [(name.lower().encode(), value.encode()) for name, value in headers.items()],
    }
    sent: list[Any] = []

    async def receive() -> dict[str, Any]:
        return {"type": "http.request", "body": body}

    async def send(message: Any) -> None:
        sent.append(message)

    for _ in application(scope, receive, send).__await__():
        raise AssertionError(f"{method} {path} waits for an event loop")
    head, *parts = sent
    names = {name.decode(): value.decode() for name, value in head["headers"]}
    content = b"".join(part["body"] for part in parts)
    return Response(head["status"], content, names, HTTPStatus(head["status"]).phrase)
