"""The routes of the admin endpoint: each handler sends one request to the native node and returns the result.

`ROUTES` lists them in the order of the OpenAPI document. `sequencer.node.admin` decodes the arguments of the handlers:
`data` is the JSON body, `lease` comes from three query parameters, and other arguments come from the path.
"""

from collections.abc import Callable
from dataclasses import dataclass
from http import HTTPStatus
from pathlib import Path
from typing import Annotated, Any, Final

import msgspec
from msgspec import Meta
from prometheus_client import CollectorRegistry

from sequencer.errors import RejectedError, UnavailableError
from sequencer.node import logs, metrics
from sequencer.node.admin_bodies import (
    U32_MAX,
    CheckpointTake,
    ClaimGiveUp,
    Finalize,
    Lease,
    LeaseTake,
    LeaseTaken,
    LogLevelSet,
    MemberAdd,
    MemberPromote,
    Readiness,
    SavedState,
    ServicePromote,
    Transfer,
    Trim,
)
from sequencer.node.config import NODE_ID_MAX
from sequencer.node.health_log import Watch
from sequencer.node.native import Done, NativeNode, Refusal, decode_answer, read_status
from sequencer.node.peer_endpoints import cluster_digest
from sequencer.node.saved_state import read_saved_state
from sequencer.node.status import NodeStatus, ProcessStatus, is_ready

COMMAND_TIMEOUT_S = 10.0
TEXT: Final = "text/plain; charset=utf-8"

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
    describe: Callable[[], ProcessStatus | None] = lambda: None
    """Returns the part of the status that the native node does not know."""
    admin_endpoint_of: Callable[[int, str | None], str | None] = lambda *_: None
    """Returns the admin endpoint of a member, given its id and its address."""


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
        media_type: Of a successful response.
    """

    method: str
    path: str
    summary: str
    handler: Callable[..., Any]
    answers: type | None
    refusals: dict[int, tuple[str, type | None]]
    is_open: bool = False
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


MemberId = Annotated[int, Meta(ge=1, le=NODE_ID_MAX, description="Id of the member.")]
ServiceId = Annotated[int, Meta(ge=1, le=U32_MAX, description="Id of the service.")]


def get_health(surface: Surface) -> Answer:
    """Report success while the event loop runs."""
    if surface.watch.is_alive():
        return Answer("ok\n")
    silence_s = surface.watch.silence_s()
    return Answer(
        f"The event loop has not responded for {silence_s:.0f} s.\n", HTTPStatus.SERVICE_UNAVAILABLE
    )


def get_readiness(surface: Surface) -> Answer:
    """Request the node's current state."""
    try:
        status = read_status(surface.node)
    except UnavailableError as error:
        return Answer(Readiness(is_ready=False, reason=str(error)), HTTPStatus.SERVICE_UNAVAILABLE)
    leader = "no leader" if status.leader is None else f"leader {status.leader}"
    state = f"{status.role}, {leader}, {'caught up' if status.is_caught_up else 'not caught up'}"
    readiness = Readiness(
        is_ready=is_ready(status),
        reason=f"Node {status.node}: {state}.",
        cluster_digest=cluster_digest(status.cluster),
    )
    return Answer(readiness, HTTPStatus.OK if readiness.is_ready else HTTPStatus.SERVICE_UNAVAILABLE)


def get_metrics(surface: Surface) -> Answer:
    """Render status, counters and metrics of the process."""
    return Answer(metrics.render(surface.registry))


def get_status(surface: Surface) -> NodeStatus:
    """Request the status from the event loop."""
    status = read_status(surface.node)
    members = tuple(
        msgspec.structs.replace(one, admin=surface.admin_endpoint_of(one.id, one.address))
        for one in status.members
    )
    return msgspec.structs.replace(status, members=members, process=surface.describe())


def get_saved_state(surface: Surface) -> SavedState:
    """Read the snapshot from the disk of this node."""
    return surface.saved_state()


def transfer_leadership(surface: Surface, data: Transfer) -> Done:
    """Start a transfer; the status shows its progress."""
    return _command(surface, "transfer", data)


def add_member(surface: Surface, data: MemberAdd) -> Done:
    """Add a learner; returns when the change is committed."""
    return _command(surface, "member_add", data)


def promote_member(surface: Surface, member_id: MemberId, data: MemberPromote) -> Done:
    """Promote a learner that has caught up; returns when the change is committed."""
    return _command(surface, "member_promote", data, id=member_id)


def remove_member(surface: Surface, member_id: MemberId, lease: Lease | None) -> Done:
    """Remove a voter or learner permanently; returns when the change is committed."""
    return _command(surface, "member_remove", MemberPromote(lease=lease), id=member_id)


def trim_log(surface: Surface, data: Trim) -> Done:
    """Move the trim floor; returns when the change is committed."""
    return _command(surface, "trim", data)


def finalize_upgrade(surface: Surface, data: Finalize) -> Done:
    """Raise the version of the cluster if all members answer and support it; returns when that is committed."""
    return _command(surface, "finalize", data)


def take_checkpoint(surface: Surface, data: CheckpointTake) -> Done:
    """Append a checkpoint; the status of each member shows its digest once the frame has arrived there."""
    return _command(surface, "checkpoint", data)


def delete_service(surface: Surface, service_id: ServiceId, lease: Lease | None) -> Done:
    """Release the service's hold on the log; returns when the change is committed.

    Stop its replicas first: a running replica registers the service again.
    """
    return _command(surface, "service_delete", MemberPromote(lease=lease), id=service_id)


def promote_service(surface: Surface, service_id: ServiceId, data: ServicePromote) -> Done:
    """Promote a version with the state of the active one; returns when the promotion is committed.

    The previous version then sends its last outputs. The status of the service shows when its epoch has ended.
    """
    return _command(surface, "service_promote", data, id=service_id)


def give_up_claim(surface: Surface, data: ClaimGiveUp) -> Done:
    """Accept that bytes which this node may have acknowledged are lost."""
    return _command(surface, "give_up_claim", data)


def take_lease(surface: Surface, data: LeaseTake) -> LeaseTaken:
    """Raise the epoch of the lease; returns when the change is committed."""
    opened = _command(surface, "lease_take", data).facts
    return LeaseTaken(
        session=opened["session"], epoch=opened["epoch"], next_operation=opened["last_sequence"] + 1
    )


def set_log_level(_: Surface, data: LogLevelSet) -> LogLevelSet:
    """Change the level until the next start."""
    logs.set_level(data.level)
    return LogLevelSet(level=logs.current_level())


_NOT_YET = (
    "The node cannot process the request now. After a timeout the command may still be executed; repeat it with the "
    "same lease and operation.",
    Refusal,
)
_REFUSALS: dict[int, tuple[str, type | None]] = {
    400: ("The request is invalid.", Refusal),
    409: (
        "The request conflicts with the state of the cluster. For example, this node is not the leader, the epoch of "
        "the lease is stale, or another change is pending.",
        Refusal,
    ),
    503: _NOT_YET,
}


def _change(
    method: str, path: str, summary: str, handler: Callable[..., Any], answers: type | None = Done
) -> Route:
    return Route(method, path, summary, handler, answers, _REFUSALS)


ROUTES: Final = (
    Route(
        "GET",
        "/healthz",
        "Liveness of this process, regardless of the cluster.",
        get_health,
        None,
        {503: ("The event loop has not responded for ten seconds.", None)},
        is_open=True,
        media_type=TEXT,
    ),
    Route(
        "GET",
        "/readyz",
        "Readiness of this node: it is a leader that accepts messages, or a follower that has caught up.",
        get_readiness,
        Readiness,
        {503: ("The node is not ready.", Readiness)},
        is_open=True,
    ),
    Route(
        "GET",
        "/metrics",
        "Metrics in the Prometheus text format.",
        get_metrics,
        None,
        {},
        media_type=metrics.CONTENT_TYPE,
    ),
    Route("GET", "/v1/status", "Status of this node.", get_status, NodeStatus, {503: _NOT_YET}),
    Route(
        "GET",
        "/v1/saved-state",
        "Newest snapshot of the core on this node, for backups.",
        get_saved_state,
        SavedState,
        {503: ("The node has not saved a snapshot yet.", Refusal)},
    ),
    _change("POST", "/v1/leader/transfer", "Transfer the leadership.", transfer_leadership),
    _change("POST", "/v1/members", "Add a learner.", add_member),
    _change("POST", "/v1/members/{member_id}/promote", "Make a learner a voter.", promote_member),
    _change("DELETE", "/v1/members/{member_id}", "Remove a member.", remove_member),
    _change("POST", "/v1/trim", "Trim the log below a position.", trim_log),
    _change("POST", "/v1/finalize", "Finalize an upgrade.", finalize_upgrade),
    _change("POST", "/v1/checkpoint", "Compute the digests of all members at one position.", take_checkpoint),
    _change(
        "DELETE", "/v1/services/{service_id}", "Release a deleted service's hold on the log.", delete_service
    ),
    _change(
        "POST",
        "/v1/services/{service_id}/promote",
        "Promote a version that continues the state of the active one.",
        promote_service,
    ),
    _change("POST", "/v1/claim/give-up", "Give up a claim.", give_up_claim),
    _change("POST", "/v1/lease", "Take the lease for changes.", take_lease, LeaseTaken),
    Route(
        "PUT",
        "/v1/log-level",
        "Change the log level of the process.",
        set_log_level,
        LogLevelSet,
        {400: _REFUSALS[400]},
    ),
)


def _command(surface: Surface, do: str, body: msgspec.Struct, **more: object) -> Done:
    """Execute one command.

    Raises:
        RefusedError: The command was refused and changed nothing. After a timeout it may still be executed.
    """
    command: dict[str, Any] = {"do": do, **msgspec.to_builtins(body), **more}
    try:
        answer = decode_answer(surface.node.command(msgspec.json.encode(command), COMMAND_TIMEOUT_S))
    except RejectedError as error:
        raise RefusedError(Refusal(kind="malformed", message=str(error), is_retryable=False)) from error
    if isinstance(answer, Refusal):
        raise RefusedError(answer)
    return answer
