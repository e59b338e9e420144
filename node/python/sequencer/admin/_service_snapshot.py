"""Requests a snapshot from all replicas of a service, and waits for its digest and its stored copies."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial

from sequencer._bodies import wanted_body
from sequencer._native import decode_body
from sequencer.admin._log import Appended
from sequencer.admin._service_log import ServiceLog
from sequencer.admin._waiting import wait_for
from sequencer.errors import UnavailableError
from sequencer.types import FrameKind, Position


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
    """

    request: Appended
    position: Position
    digest: int | None = None
    epoch: int | None = None
    outputs: int | None = None
    stores: tuple[str, ...] = ()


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
            advice="The marker is in the log. Check that replicas of the active version are running. A large state "
            "takes longer: see --wait.",
        )
        if progress.cause == marker.end and (body := decode_body(FrameKind.PROGRESS, progress.payload)):
            found = {"digest": body["digest"], "epoch": progress.epoch, "outputs": progress.source_sequence}
            on_progress(snapshot := replace(snapshot, **found))
    if not wait_s:
        return snapshot
    clock = log.admin.environment.clock
    deadline_s = clock.monotonic() + wait_s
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
