"""The routes of the admin endpoint: each handler sends one request to the native node and returns the result.

`ROUTES` lists them in the order of the OpenAPI document. `sequencer.node.admin` decodes the arguments of the handlers:
`data` is the JSON body, `lease` comes from three query parameters, the fields of any other struct are query parameters
too, and the remaining arguments come from the path.
"""

from http import HTTPStatus
from typing import Annotated, Final

import msgspec
from msgspec import Meta

from sequencer._problems import problem_of
from sequencer._records._reader_records import encode_order, reader_group
from sequencer._records._secondary_status import SecondaryStatus
from sequencer._records._starts import announcements
from sequencer.errors import ConfigError, UnavailableError
from sequencer.node import logs, metrics
from sequencer.node.admin_bodies import (
    CheckpointTake,
    ClaimGiveUp,
    Close,
    Expect,
    Finalize,
    Lease,
    LeaseTake,
    LeaseTaken,
    LogLevelSet,
    LogPosition,
    LogTime,
    MemberAdd,
    MemberPromote,
    ReaderOrder,
    Readiness,
    RestoreStep,
    SavedState,
    StoreRelease,
    Transfer,
    Trim,
)
from sequencer.node.admin_surface import (
    NOT_YET,
    REFUSALS,
    Answer,
    RefusedError,
    Route,
    ServiceId,
    Surface,
    change_route,
    run_command,
)
from sequencer.node.admin_switch_routes import SWITCH_ROUTES
from sequencer.node.config import NODE_ID_MAX
from sequencer.node.native import Done, Refusal, read_status
from sequencer.node.peer_endpoints import cluster_digest
from sequencer.node.status import NodeStatus, is_ready
from sequencer.performance.samples import Samples

TEXT: Final = "text/plain; charset=utf-8"

MemberId = Annotated[int, Meta(ge=1, le=NODE_ID_MAX, description="Id of the member.")]
_GROUP_BYTES_MAX = 62
ReaderName = Annotated[
    str,
    Meta(
        min_length=1,
        max_length=_GROUP_BYTES_MAX,
        description="Name of the reader; for `delete`, also of a gateway group.",
    ),
]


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
    known = surface.known_members()
    try:
        status = read_status(surface.node)
    except UnavailableError as error:
        problem = problem_of(error)
        restore = RestoreStep(**problem.facts) if problem.code == "restoring" else None
        readiness = Readiness(is_ready=False, reason=str(error), restore=restore, known_members=known)
        return Answer(readiness, HTTPStatus.SERVICE_UNAVAILABLE)
    leader = "no leader" if status.leader is None else f"leader {status.leader}"
    state = f"{status.role}, {leader}, {'caught up' if status.is_caught_up else 'not caught up'}"
    readiness = Readiness(
        is_ready=is_ready(status),
        reason=f"Node {status.node}: {state}.",
        cluster_digest=cluster_digest(status.cluster),
        known_members=known,
    )
    return Answer(readiness, HTTPStatus.OK if readiness.is_ready else HTTPStatus.SERVICE_UNAVAILABLE)


def get_secondary(surface: Surface) -> SecondaryStatus:
    """Return the newest results of the checks."""
    if (status := surface.secondary()) is None:
        message = "This member does not wait at a secondary site."
        raise RefusedError(Refusal(kind="not_secondary", message=message, is_retryable=False))
    return status


def get_metrics(surface: Surface) -> Answer:
    """Render status, counters and metrics of the process."""
    return Answer(metrics.render(surface.registry))


def get_status(surface: Surface) -> NodeStatus:
    """Request the status from the event loop."""
    status = surface.watch.read_status()
    members = tuple(
        msgspec.structs.replace(one, admin=surface.admin_endpoint_of(one.id, one.address))
        for one in status.members
    )
    return msgspec.structs.replace(status, members=members, process=surface.describe())


def get_samples(surface: Surface) -> Samples:
    """Return the history from which this node makes its verdicts."""
    evidence = surface.watch.evidence
    return Samples(looks=() if evidence is None else evidence.history)


def get_saved_state(surface: Surface) -> SavedState:
    """Read the snapshot from the disk of this node."""
    return surface.saved_state()


def get_log_position(surface: Surface, time: LogTime) -> LogPosition:
    """Search the disk of this node."""
    return LogPosition(position=surface.position_before(time.time_ns))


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


def release_store(surface: Surface, data: StoreRelease) -> Done:
    """End the hold of one store or of all; returns when the change is committed."""
    return _command(surface, "store_release", data)


def close_cluster(surface: Surface, data: Close) -> Done:
    """Append the closing frame, so that a backup can have the whole log; returns when it is committed."""
    return _command(surface, "close", data)


def finalize_upgrade(surface: Surface, data: Finalize) -> Done:
    """Raise the version of the cluster if all members answer and support it; returns when that is committed."""
    return _command(surface, "finalize", data)


def take_checkpoint(surface: Surface, data: CheckpointTake) -> Done:
    """Append a checkpoint; the status of each member shows its digest once the frame has arrived there."""
    return _command(surface, "checkpoint", data)


def expect_deployment(surface: Surface, data: Expect) -> Done:
    """Give a start to each name that the log does not know; returns when that is committed."""
    try:
        records = announcements(data.services, data.readers)
    except ConfigError as error:
        raise RefusedError(Refusal(kind="malformed", message=str(error), is_retryable=False)) from error
    # One operation of the lease covers one record. The others may be repeated without harm.
    leases = [msgspec.to_builtins(data.lease), *[None] * (len(records) - 1)]
    done = [
        run_command(surface, {"do": "service_record", "id": source, "body": body.hex(), "lease": lease})
        for (source, body), lease in zip(records, leases, strict=True)
    ]
    return next((one for one in done if one.outcome == "admitted"), done[0])


def delete_service(surface: Surface, service_id: ServiceId, lease: Lease | None) -> Done:
    """Release the service's hold on the log; returns when the change is committed.

    Stop its replicas first: a running replica registers the service again.
    """
    return _command(surface, "service_delete", MemberPromote(lease=lease), id=service_id)


def order_reader(surface: Surface, name: ReaderName, data: ReaderOrder) -> Done:
    """Append an order; returns when it is committed. The status shows when the reader has acted on it."""
    body = encode_order(name, data.kind, data.position).hex()
    return run_command(
        surface, {"do": "service_record", "id": reader_group(name), "body": body, "lease": data.lease}
    )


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
        is_for_monitors=True,
        media_type=metrics.CONTENT_TYPE,
    ),
    Route(
        "GET",
        "/v1/status",
        "Status of this node.",
        get_status,
        NodeStatus,
        {503: NOT_YET},
        is_for_monitors=True,
    ),
    Route(
        "GET",
        "/v1/secondary",
        "Whether this member of a secondary site could replace the primary, from each store alone.",
        get_secondary,
        SecondaryStatus,
        {409: ("The member has a log, or has begun to create it.", Refusal)},
        is_for_monitors=True,
    ),
    Route(
        "GET",
        "/v1/samples",
        "Samples of up to a day, from which this node makes its verdicts on performance.",
        get_samples,
        Samples,
        {},
        is_for_monitors=True,
    ),
    Route(
        "GET",
        "/v1/saved-state",
        "Newest snapshot of the core on this node, for backups.",
        get_saved_state,
        SavedState,
        {503: ("The node has not saved a snapshot yet.", Refusal)},
    ),
    Route(
        "GET",
        "/v1/log-position",
        "Position in the log shortly before a time.",
        get_log_position,
        LogPosition,
        {400: REFUSALS[400]},
        is_for_monitors=True,
    ),
    change_route("POST", "/v1/leader/transfer", "Transfer the leadership.", transfer_leadership),
    change_route("POST", "/v1/members", "Add a learner.", add_member),
    change_route("POST", "/v1/members/{member_id}/promote", "Make a learner a voter.", promote_member),
    change_route("DELETE", "/v1/members/{member_id}", "Remove a member.", remove_member),
    change_route(
        "POST",
        "/v1/trim",
        "Trim the log below a position. It reads no store; `Admin.trim` verifies them first.",
        trim_log,
    ),
    change_route("POST", "/v1/backup/release", "End the hold of a store on the log.", release_store),
    change_route("POST", "/v1/backup/close", "Refuse all further messages.", close_cluster),
    change_route("POST", "/v1/finalize", "Finalize an upgrade.", finalize_upgrade),
    change_route(
        "POST", "/v1/checkpoint", "Compute the digests of all members at one position.", take_checkpoint
    ),
    change_route(
        "POST", "/v1/expect", "Announce services and readers before they are deployed.", expect_deployment
    ),
    change_route(
        "DELETE", "/v1/services/{service_id}", "Release a deleted service's hold on the log.", delete_service
    ),
    *SWITCH_ROUTES,
    change_route("POST", "/v1/readers/{name}/orders", "Announce, direct or delete a reader.", order_reader),
    change_route("POST", "/v1/claim/give-up", "Give up a claim.", give_up_claim),
    change_route("POST", "/v1/lease", "Take the lease for changes.", take_lease, LeaseTaken),
    Route(
        "PUT",
        "/v1/log-level",
        "Change the log level of the process.",
        set_log_level,
        LogLevelSet,
        {400: REFUSALS[400]},
    ),
)


def _command(surface: Surface, do: str, body: msgspec.Struct, **more: object) -> Done:
    return run_command(surface, {"do": do, **msgspec.to_builtins(body), **more})
