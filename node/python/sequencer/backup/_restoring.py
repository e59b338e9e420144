"""Restores a cluster from object stores: finds the end of the log, and computes the state of the founders.

Rules:
1. The restored cluster has another UUID, and continues at positions that the old one has never used. So both may exist
   at the same time, and neither positions nor ids that services derive from them get a second meaning.
2. The first founder decides where the old log ends, and creates the origin of the cluster with its state. All others
   use that state, also if the stores contain more log by then.
3. The state is stored before the origin. So no cluster begins with a state that the next founder cannot read.
4. A restored cluster is a copy or a replacement. The gateways of a copy stay inactive, because those of the old cluster
   may still act on the same outside world. A replacement ends the old cluster (see `_replacement`), but only if the
   restore is possible: a wrong position must not stop a cluster that works.
5. Every given store must answer. One that does not may have more log, or a record of another replacement; only a person
   can decide to do without it, by leaving it out.
"""

import logging
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from typing import NamedTuple

from sequencer._native import CoreState
from sequencer.backup._core_log import OnProgress, no_progress
from sequencer.backup._core_states import CoreStates, StoredState
from sequencer.backup._log_archive import LogArchive, log_archives
from sequencer.backup._origin import Origin, create_origin, read_origin
from sequencer.backup._points import LogPoint
from sequencer.backup._replacement import check_replacement, replace_cluster
from sequencer.backup._restorable import StoredCluster
from sequencer.errors import (
    ConfigError,
    CorruptionError,
    NotAuthorizedError,
    SequencerError,
    UnavailableError,
)
from sequencer.object_store import ObjectStore
from sequencer.types import Position

_LOG = logging.getLogger(__name__)


class Restored(NamedTuple):
    """Beginning of a restored cluster."""

    origin: Origin
    snapshot: bytes
    """Snapshot of the core for `Node.init_restored`."""


def restore_cluster(
    stores: Sequence[ObjectStore],
    *,
    cluster: str,
    source: str | None = None,
    point: LogPoint | None = None,
    is_replacement: bool = False,
    on_progress: OnProgress = no_progress,
    ignored: Collection[str] = (),
    reads_all: bool = True,
    on_checked: Callable[[], None] = lambda: None,
) -> Restored:
    """Return the state with which the founders of a new cluster begin, and store its origin.

    Args:
        stores: The first one decides, if several founders restore at the same time.
        cluster: UUID of the new cluster.
        source: UUID of the cluster to restore; may be None if the stores contain only one.
        point: End of the restored log.
        is_replacement: End the old cluster, and let gateways of the new one become active.
        on_progress: Called with the bytes of log that were read, and with all bytes.
        ignored: Names of the services and gateway groups that need not be restorable.
        reads_all: See `StoredCluster.state_at`.
        on_checked: Called when all checks have passed, before anything is written.

    Raises:
        ConfigError: The stores contain no such cluster, or the point is not in its log, or another cluster has replaced
            it.
        StorageError, CorruptionError, UnsupportedError: The cluster cannot be restored to that point.
        UnavailableError, NotAuthorizedError: A store does not answer, or cannot be written.
    """
    with _reading(stores):
        origin = [read_origin(store, cluster) for store in stores][0]  # noqa: RUF015  # all stores must answer
    if origin is None:
        point = point or LogPoint()
        with _reading(stores):
            source = source or only_cluster(stores, but=cluster)
            stored = StoredCluster(stores, source, is_ignored=ignored.__contains__)
            state = stored.state_at(point, on_progress, reads_all=reads_all)
            for store in stores if is_replacement else ():
                check_replacement(store, source, by=cluster)
            _warn_of_empty_parts(stores, source)
            if point == LogPoint() and (why := stored.missing_end()):
                _LOG.warning("the end of the log is missing", extra={"facts": {"why": why}})
        on_checked()
        with _writing():
            if is_replacement:
                _close(stores, source, by=cluster)
                # The old cluster may have stored more during the checks.
                stored = StoredCluster(stores, source, is_ignored=ignored.__contains__)
                if point == LogPoint():
                    state = stored.state_at(point, on_progress, reads_all=False, known=state)
            origin = _decide(stores, cluster, source, state, stored.end, is_copy=not is_replacement)
        facts = {"cluster": source, "position": origin.position, "start": origin.start}
        _LOG.info("restoring a cluster", extra={"facts": facts})
    else:
        on_checked()
    with _writing():
        for store in stores[1:]:
            create_origin(store, cluster, origin)
    return Restored(origin, _fetch(stores, cluster, origin))


def only_cluster(stores: Sequence[ObjectStore], *, but: str = "") -> str:
    """Return the only cluster whose log is stored, besides one.

    Raises:
        ConfigError: There is none, or there are several.
        UnavailableError, NotAuthorizedError: A store does not answer.
    """
    found = sorted({archive.cluster for store in stores for archive in log_archives(store)} - {but})
    if len(found) == 1:
        return found[0]
    places = ", ".join(str(store.location) for store in stores)
    if not found:
        raise ConfigError(f"There is no log of a cluster in {places}.", path="source")
    raise ConfigError(
        f"There are logs of several clusters in {places}. Select one of them: {', '.join(found)}.",
        path="source",
    )


@contextmanager
def _reading(stores: Sequence[ObjectStore]) -> Iterator[None]:
    try:
        yield
    except UnavailableError as error:
        if len(stores) == 1:
            raise
        raise UnavailableError(
            f"{error} That store may have more log than the others. To restore without it, name only the others.",
            retry_after_s=error.retry_after_s,
        ) from error


@contextmanager
def _writing() -> Iterator[None]:
    try:
        yield
    except NotAuthorizedError as error:
        raise NotAuthorizedError(
            f"{error} A restore must write the origin of the new cluster to each store. Allow that, or copy the store "
            "to a place that can be written, and restore from there."
        ) from error


def _warn_of_empty_parts(stores: Sequence[ObjectStore], source: str) -> None:
    for store in stores:
        for name in LogArchive(store, cluster=source).empty_objects():
            facts = {"store": str(store.location), "object": name}
            _LOG.warning(
                "a part of the log was never written completely, and is left out", extra={"facts": facts}
            )


def _close(stores: Sequence[ObjectStore], source: str, *, by: str) -> None:
    """Record the replacement, once all stores have shown that they can be written."""
    for store in stores:
        store.create(f"clusters/{by}/restoring", source.encode())
    for store in stores:
        replace_cluster(store, source, by=by)


def _decide(
    stores: Sequence[ObjectStore],
    cluster: str,
    source: str,
    state: CoreState,
    newest: Position,
    *,
    is_copy: bool,
) -> Origin:
    """Store the first state of the new cluster, and return its origin, which another founder may have created."""
    start = CoreState.restored_start(newest)
    snapshot = state.restored_at(start, is_copy=is_copy)
    stored = [CoreStates(store, cluster=cluster).save(snapshot, start) for store in stores]
    wanted = Origin(
        cluster=source,
        position=state.position,
        term=state.term,
        time_ns=state.time_ns,
        start=start,
        state=stored[0].name,
        restored_at=datetime.now(UTC),
    )
    return create_origin(stores[0], cluster, wanted)


def _fetch(stores: Sequence[ObjectStore], cluster: str, origin: Origin) -> bytes:
    """Return the state with which a restored cluster begins, from the first store that has it."""
    stored = StoredState.parse(origin.state)
    if stored is None:
        raise CorruptionError(f"The origin of {cluster} names no state.", position=Position(origin.start))
    failure: SequencerError | None = None
    for store in stores:
        try:
            return CoreStates(store, cluster=cluster).fetch(stored)
        except SequencerError as error:
            failure = failure or error
    assert failure is not None  # noqa: S101  # there is a store
    raise failure
