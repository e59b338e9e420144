"""What all routes of the admin endpoint share: their description, access to the native node, and refusals."""

import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from typing import Annotated, Any, cast

import msgspec
from msgspec import Meta
from prometheus_client import CollectorRegistry

from sequencer._records._secondary_status import SecondaryStatus
from sequencer.errors import RejectedError
from sequencer.node.admin_bodies import U32_MAX, SavedState
from sequencer.node.health_log import Watch
from sequencer.node.native import Done, NativeNode, Refusal, decode_answer
from sequencer.node.saved_state import read_saved_state
from sequencer.node.status import ProcessStatus

ServiceId = Annotated[int, Meta(ge=1, le=U32_MAX, description="Id of the service.")]

COMMAND_TIMEOUT_S = 10.0

# Requests that are wrong in every state of the cluster.
_BAD_REQUESTS = {"malformed", "out_of_range", "reserved_kind", "too_large"}
# Temporary refusals; all others conflict with the state of the cluster.
_NOT_NOW = {"backpressure", "handing_over", "log_full", "not_ready", "unavailable"}


@dataclass(frozen=True)
class Surface:
    """Objects that the handlers use."""

    node: NativeNode
    watch: Watch
    registry: CollectorRegistry
    saved_state: Callable[[], SavedState] = lambda: read_saved_state(Path())
    """Returns the newest snapshot of the core."""
    position_before: Callable[[int], int | None] = lambda _: None
    """Finds a time in the log on the disk."""
    describe: Callable[[], ProcessStatus | None] = lambda: None
    """Returns the part of the status that the native node does not know."""
    admin_endpoint_of: Callable[[int, str | None], str | None] = lambda *_: None
    """Returns the admin endpoint of a member, given its id and its address."""
    secondary: Callable[[], SecondaryStatus | None] = lambda: None
    """Returns the status of a member that waits at a secondary site."""
    known_members: Callable[[], tuple[str, ...]] = tuple
    """Returns the digests of `KnownMembers`."""
    sleep: Callable[[float], object] = time.sleep


@dataclass(frozen=True)
class Answer:
    """Response with another status than 200, or with a text as its body."""

    body: object
    status: int = HTTPStatus.OK


@dataclass(frozen=True)
class Route:
    """One method of one path.

    Attributes:
        handler: Gets the `Surface` and the decoded request; runs in a thread.
        answers: Type of the body of a successful response; None for text.
        refusals: Description of each other status, with the type of its body.
        is_open: Whether the route needs no token.
        is_for_monitors: Whether the permission `monitor` is enough; otherwise it needs `administer`.
        media_type: Of a successful response.
    """

    method: str
    path: str
    summary: str
    handler: Callable[..., Any]
    answers: type | None
    refusals: dict[int, tuple[str, type | None]]
    is_open: bool = False
    is_for_monitors: bool = False
    media_type: str = "application/json"


class RefusedError(Exception):
    """The cluster refused the request; the response contains the refusal."""

    def __init__(self, refusal: Refusal) -> None:
        super().__init__(refusal.message)
        self.refusal = refusal


def http_status(refusal: Refusal) -> int:
    """Return 400 for an invalid request, 503 for a temporary refusal, 409 for a conflict with the cluster's state."""
    if refusal.kind in _BAD_REQUESTS:
        return HTTPStatus.BAD_REQUEST
    return HTTPStatus.SERVICE_UNAVAILABLE if refusal.kind in _NOT_NOW else HTTPStatus.CONFLICT


NOT_YET = (
    "The node cannot process the request now. After a timeout the command may still be executed; repeat it with the "
    "same lease and operation.",
    Refusal,
)
REFUSALS: dict[int, tuple[str, type | None]] = {
    400: ("The request is invalid.", Refusal),
    409: (
        "The request conflicts with the state of the cluster. For example, this node is not the leader, the epoch of "
        "the lease is stale, or another change is pending.",
        Refusal,
    ),
    503: NOT_YET,
}


def change_route(
    method: str, path: str, summary: str, handler: Callable[..., Any], answers: type | None = Done
) -> Route:
    """Return a route that changes the cluster, and so may be refused in all the usual ways."""
    return Route(method, path, summary, handler, answers, REFUSALS)


def is_query(hint: object) -> bool:
    """Return whether the parameter of a handler, unless it is the body, is a struct of query parameters."""
    return isinstance(hint, type) and issubclass(hint, msgspec.Struct)


def run_command(surface: Surface, command: Mapping[str, object]) -> Done:
    """Execute a command that changes the cluster; see `send_command`."""
    return cast(Done, decode_answer(send_command(surface, command)))


def send_command(surface: Surface, command: Mapping[str, object]) -> bytes:
    """Execute one command of the native node, and return its result as JSON.

    Raises:
        RefusedError: The command was refused and changed nothing. After a timeout it may still be executed.
    """
    try:
        answer = surface.node.command(msgspec.json.encode(command), COMMAND_TIMEOUT_S)
    except RejectedError as error:
        raise RefusedError(Refusal(kind="malformed", message=str(error), is_retryable=False)) from error
    if "refusal" in msgspec.json.decode(answer, type=dict[str, msgspec.Raw]):
        raise RefusedError(cast(Refusal, decode_answer(answer)))
    return answer
