"""Requests a snapshot from all replicas of a service, and waits for its digest, its files and its stored copies."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from sequencer._native import decode_body
from sequencer._problems import Problem, Step
from sequencer._records._bodies import wanted_body
from sequencer.admin._log import Appended
from sequencer.admin._saves import REMOVE_CAUSE, Saves, describe_failures, read_saves
from sequencer.admin._service_log import ServiceLog
from sequencer.admin._service_routes import ServiceRoutes
from sequencer.admin._waiting import wait_for
from sequencer.errors import FailedError, RefusedError, UnavailableError
from sequencer.types import FrameKind, Position

_REPORTS_EVERY_S: Final = 0.05


@dataclass(frozen=True, kw_only=True)
class ServiceSnapshot:
    """A snapshot that the log requests from all replicas of a service, as far as the caller has waited for it.

    Attributes:
        request: The leader's reply.
        position: The state includes all frames before this position.
        digest: Digest of the state; None until it is in the log, and if a replica has passed the position without one.
        epoch: Epoch of the state; None without a digest.
        outputs: Number of outputs in that epoch up to the position; None without a digest.
        stores: Object stores in which the snapshot was found.
        saved_by: Active replicas that report this snapshot or a later one on their disks; never empty. None until they
            do, and if that cannot be known.
        unsaved: The other active replicas, each with the reason why it is not among them.
        why_unknown: Why it cannot be known whether any replica has saved the snapshot; empty if it can.
    """

    request: Appended
    position: Position
    digest: int | None = None
    epoch: int | None = None
    outputs: int | None = None
    stores: tuple[str, ...] = ()
    saved_by: tuple[int, ...] | None = None
    unsaved: Mapping[int, str] = field(default_factory=dict, hash=False)
    why_unknown: str = ""


def take_snapshot(
    log: ServiceLog, *, wait_s: float, stores: Sequence[str], on_progress: Callable[[ServiceSnapshot], None]
) -> ServiceSnapshot:
    """Request a snapshot, and wait for it; `Service.snapshot` describes the arguments."""
    # A URL that names no store is refused before anything is appended.
    opened = _open_stores(log, stores) if stores else {}
    request = log.send(FrameKind.SNAPSHOT_MARKER, wanted_body())
    marker = log.read_back(request, "The marker")
    on_progress(snapshot := ServiceSnapshot(request=request, position=marker.end))
    if wait_s:
        progress = log.find(
            marker.at,
            # Progress at a later position means that the digest of this one will not follow.
            lambda frame: frame.kind == FrameKind.PROGRESS and frame.cause >= marker.end,
            "The digest of the snapshot",
            wait_s=wait_s,
            advice=(
                Step("The marker is in the log. Check that replicas of the active version are running."),
                Step("{command} also shows whether they have halted.", "service status"),
                Step("A large state takes longer: see --wait."),
            ),
        )
        if progress.cause == marker.end and (body := decode_body(FrameKind.PROGRESS, progress.payload)):
            found = {"digest": body["digest"], "epoch": progress.epoch, "outputs": progress.source_sequence}
            on_progress(snapshot := replace(snapshot, **found))
    if not wait_s:
        return snapshot
    clock = log.admin.environment.clock
    deadline_s = clock.monotonic() + wait_s
    on_progress(snapshot := _await_saves(log, snapshot, wait_s))
    for location, has in opened.items():
        left_s = deadline_s - clock.monotonic()
        if not wait_for(partial(has, marker.end), clock=clock, timeout_s=left_s, every_s=0.2):
            raise UnavailableError(
                f"{location} has no snapshot of {marker.end} after {wait_s:g} s. Check that the replicas were "
                "started with --store, and see their logs.",
                retry_after_s=1.0,
            )
    if opened:
        on_progress(snapshot := replace(snapshot, stores=tuple(opened)))
    return snapshot


def _await_saves(log: ServiceLog, snapshot: ServiceSnapshot, wait_s: float) -> ServiceSnapshot:
    """Wait until each active replica has saved the snapshot or has failed.

    Invariant: if any active replica reports its snapshots, this returns only once one has saved. If none does, or the
    caller cannot read the reports, the result says so: callers of earlier releases need no more than the log.
    """
    routes = ServiceRoutes(log)
    try:
        if need := routes.why_unusable():
            return replace(snapshot, why_unknown=f"The reports of replicas need {need.render()}")
        saves = read_saves(routes.view(), snapshot.position)
    except (UnavailableError, RefusedError, FailedError) as error:
        return replace(snapshot, why_unknown=f"The reports of replicas cannot be read. {error}")

    def is_decided() -> bool:
        nonlocal saves
        if saves.pending or not any(saves):
            saves = read_saves(routes.view(), snapshot.position)
        # A new leader knows no replicas at first.
        return any(saves) and not saves.pending

    wait_for(is_decided, clock=log.admin.environment.clock, timeout_s=wait_s, every_s=_REPORTS_EVERY_S)
    unsaved = (
        saves.failed
        | dict.fromkeys(saves.pending, f"It has not saved the snapshot within {wait_s:g} s.")
        | dict.fromkeys(saves.unknown, "Its release does not report snapshots.")
    )
    # fault: unsaved-snapshot-is-a-success
    if saves.saved:
        return replace(snapshot, saved_by=tuple(saves.saved), unsaved=unsaved)
    if saves.unknown and not (saves.failed or saves.pending):
        return replace(snapshot, unsaved=unsaved, why_unknown="Replicas report that from release 0.4.0 on.")
    raise _unsaved_error(log, snapshot.position, saves, describe_failures(unsaved))


def _unsaved_error(log: ServiceLog, position: Position, saves: Saves, reasons: str) -> Exception:
    text = f"No replica of {log.name} has saved the snapshot of position {position}. {reasons}".rstrip()
    facts = {"service": log.name, "position": position, "failed": sorted(saves.failed)}
    if saves.failed and not saves.pending:
        again = Step("To check that", "service snapshot", (log.name,))
        return Problem("snapshot_not_saved", text, facts, (REMOVE_CAUSE, again)).error(FailedError)
    steps = (
        Step("To see whether replicas of the active version run", "service status", (log.name,)),
        Step("A large state takes longer: see --wait."),
    )
    return Problem("snapshot_not_reported", text, facts, steps).error(UnavailableError, retry_after_s=1.0)


def _open_stores(log: ServiceLog, urls: Sequence[str]) -> dict[str, Callable[[Position], bool]]:
    """Return for each store, by its name, the function that says whether it has the snapshot of a position."""
    # The import takes long, and most snapshots wait for no store.
    from sequencer.backup import SnapshotStore
    from sequencer.object_store import ObjectStore

    cluster = log.admin.resolved().cluster
    stores = (
        SnapshotStore(ObjectStore(url, environment=log.admin.environment), cluster=cluster, service=log.id)
        for url in urls
    )
    return {str(one.store.location): one.has for one in stores}
