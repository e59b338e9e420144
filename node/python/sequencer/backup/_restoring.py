"""Restores a cluster from object stores: finds the end of the log, and computes the state of the founders.

Rules:
1. The restored cluster has another UUID, and continues at positions that no relative has (see `_family`). So neither
   positions nor ids that services derive from them get a second meaning.
2. The first founder decides where the old log ends, and creates the origin of the cluster with its state. All others
   use that state, also if the stores contain more log by then.
3. The state is stored before the origin. So no cluster begins with a state that the next founder cannot read.
4. A restored cluster is a copy, a replacement or a drill. Only the gateways of a replacement become active, because
   those of the old cluster may still act on the same outside world. A replacement ends the old cluster (see
   `_replacement`), but only if the restore is possible: a wrong position must not stop a cluster that works.
5. Every store of the cluster must answer, and a replacement must see the old cluster close. Only a person can decide to
   do without either.
"""

import logging
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import NamedTuple

from msgspec.structs import replace

from sequencer.backup._branches import follow_branch
from sequencer.backup._checkpoint import Checkpoint
from sequencer.backup._core_log import OnProgress, no_progress
from sequencer.backup._core_states import CoreStates, StoredState
from sequencer.backup._family import in_write_order, is_among
from sequencer.backup._log_archive import log_archives
from sequencer.backup._origin import Origin, create_origin, read_origin, with_fixed_origin
from sequencer.backup._points import LogPoint, time_of, write_time
from sequencer.backup._replacement import require_withdrawable
from sequencer.backup._restore_steps import Restore, existing_origin, other_folders
from sequencer.backup._store_names import store_name
from sequencer.errors import (
    ConfigError,
    CorruptionError,
    FailedError,
    NotAuthorizedError,
    SequencerError,
    UnavailableError,
    UnsupportedError,
)
from sequencer.object_store import ObjectStore
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_CLOSING_WAIT_S = 15.0
"""An archiver looks for a replacement every 2 s. The rest allows for an election, and for a slow store."""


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
    is_drill: bool = False,
    ignored: Collection[str] = (),
    skipped: Collection[str] = (),
    assume_dead: bool = False,
    wait_s: float | None = None,
    checkpoint: Path | None = None,
    on_checked: Callable[[], None] = lambda: None,
    on_waiting: Callable[[str], None] = lambda _for: None,
) -> Restored:
    """Return the state with which the founders of a new cluster begin, and store its origin. It can be repeated.

    Args:
        stores: All stores of the cluster; the skipped ones may be missing.
        cluster: UUID of the new cluster.
        source: UUID of the cluster to restore; may be None if the stores contain only one.
        point: End of the restored log.
        is_replacement: Close the old cluster, and let gateways of the new one become active.
        on_progress: Called with the bytes of log that were read, and with all bytes.
        is_drill: Reserve no positions. The new cluster can never be activated.
        ignored: Names of the services and gateway groups that need not be restorable.
        skipped: URLs of the stores that a person has given up.
        assume_dead: A person's word that the old cluster no longer runs. A replacement then goes on after `wait_s`,
            and from cluster version 6 on after at least 10 s, so that the old cluster can only come back fenced.
        wait_s: Longest wait of a replacement for the closing frame of the old cluster; None for 15 s.
        checkpoint: File that keeps the progress for a repetition.
        on_checked: Called when all checks have passed, before anything is written to a store.
        on_waiting: Called with the UUID of the old cluster when a replacement begins to wait for it.

    Raises:
        ConfigError: The stores contain no such cluster, or one of its stores is not given, or the point is not in its
            log, or another cluster has replaced it.
        StorageError, CorruptionError, UnsupportedError: The cluster cannot be restored to that point.
        UnavailableError, NotAuthorizedError: A store does not answer, or cannot be written.
        TimedOutError: The old cluster has not closed, so the restore is unfinished.
    """
    if is_drill and is_replacement:
        raise ConfigError("A drill replaces no cluster. Leave out --drill or --replace.", path="drill")
    if assume_dead and not is_replacement:
        raise ConfigError("Only a replacement waits for the old cluster. Add --replace.", path="assume-dead")
    if source == cluster:
        raise ConfigError(
            f"The new cluster has the UUID of the one to restore, {cluster}. Give all its founders the same new UUID.",
            path="cluster",
        )
    given_up = tuple(sorted(set(map(store_name, skipped))))
    if not (stores := [store for store in stores if not is_among(store, given_up)]):
        raise ConfigError("All stores are skipped. Name one that works with --store.", path="store")
    listing = stores[0].read_aside(partial(other_folders, stores, cluster))
    lacking, snapshot = in_write_order(stores), None
    with _reading(stores):
        origin = existing_origin(stores, cluster)
    if origin is None:
        with _reading(stores):
            folders, source = listing.result(), source or only_cluster(stores, but=cluster)
            restore = Restore(
                stores=[with_fixed_origin(store, source) for store in stores],
                cluster=cluster,
                source=source,
                point=point or LogPoint(),
                is_replacement=is_replacement,
                is_drill=is_drill,
                ignored=ignored,
                skipped=given_up,
                on_progress=on_progress,
            )
            request = f"{restore.source} {restore.point} {sorted(folders)}"
            found = restore.check(
                kept := Checkpoint(checkpoint, request, stores[0].environment.clock), folders
            )
        on_checked()
        with _writing():
            if is_replacement:
                wait_s = _CLOSING_WAIT_S if wait_s is None else wait_s
                found = restore.close(found, wait_s, on_waiting, assume_dead=assume_dead)
            if (origin := existing_origin(stores, cluster)) is None:
                origin, snapshot = restore.decide(found)
                del lacking[0]
        kept.remove()
        facts = {"cluster": origin.cluster, "position": origin.position, "start": origin.start}
        _LOG.info("restoring a cluster", extra={"facts": facts})
    elif source not in {None, origin.cluster} and not _is_branch_of(stores, origin.cluster, source):
        raise ConfigError(
            f"Cluster {cluster} was restored from {origin.cluster}, so it cannot begin again with {source}. Give all "
            "founders the same new UUID.",
            path="cluster",
        )
    else:
        # A restored cluster begins without a fence, so it must not begin behind its own replacement.
        with _reading(stores):
            for store in stores:
                require_withdrawable(store, cluster, withdraws=False)
        on_checked()
    with _writing():
        _spread(lacking, cluster, origin)
        for store in stores:
            if not is_among(store, origin.skipped):
                follow_branch(store, cluster, origin)
    return Restored(origin, snapshot or _fetch(stores, cluster, origin))


def describe_losses(origin: Origin) -> list[str]:
    """Return a sentence for each part of the old cluster's log that a restored cluster lacks, or may lack."""
    sentences = []
    if origin.ancestor_end is not None and origin.ancestor_end > origin.position:
        last_ns = origin.ancestor_time_ns
        sentences.append(
            f"The new cluster lacks the log of {origin.cluster} from position {origin.position} to "
            f"{origin.ancestor_end}, which was written after {write_time(time_of(origin.time_ns))}"
            f"{'' if last_ns is None else f' and until {write_time(time_of(last_ns))}'}. The stores keep that log."
        )
    if origin.mode == "replacement" and not origin.is_ancestor_closed:
        sentences.append(
            f"Cluster {origin.cluster} has not closed. Messages that it has acknowledged after position "
            f"{origin.ancestor_end} are lost. If it still runs, or comes back below cluster version 6, it acts "
            "until its archiver reads the stores."
        )
        if origin.skipped:
            sentences.append("If its archiver has only skipped stores, it never closes: stop it yourself.")
    elif origin.mode == "replacement" and origin.skipped:
        sentences.append(
            f"Cluster {origin.cluster} may be open again, by an activation that only a skipped store has seen. Unless "
            "its status says that it refuses all messages, stop it."
        )
    if origin.skipped:
        sentences.append(f"Log that only {' or '.join(origin.skipped)} has was not restored.")
    return sentences


def only_cluster(stores: Sequence[ObjectStore], *, but: str = "") -> str:
    """Return the only cluster whose log is stored, besides one. Branches do not count.

    Raises:
        ConfigError: There is none, or there are several.
        UnavailableError, NotAuthorizedError: A store does not answer.
    """
    found = sorted({archive.cluster for store in stores for archive in log_archives(store)} - {but})
    if len(found) > 1:
        found = [one for one in found if not any(_is_branch(store, one) for store in stores)]
    if len(found) == 1:
        return found[0]
    places = ", ".join(str(store.location) for store in stores)
    if not found:
        raise ConfigError(f"There is no log of a cluster in {places}.", path="source")
    raise ConfigError(
        f"There are logs of several clusters in {places}. Select one, in a command with --cluster: {', '.join(found)}.",
        path="source",
    )


def _is_branch_of(stores: Sequence[ObjectStore], cluster: str, trunk: str | None) -> bool:
    origins = (read_origin(store, cluster) for store in stores)
    return any(one is not None and one.is_branch and one.cluster == trunk for one in origins)


def _is_branch(store: ObjectStore, cluster: str) -> bool:
    with suppress(ConfigError, CorruptionError, UnsupportedError):
        return (origin := read_origin(store, cluster)) is not None and origin.is_branch
    return False


@contextmanager
def _reading(stores: Sequence[ObjectStore]) -> Iterator[None]:
    try:
        yield
    except UnavailableError as error:
        if len(stores) == 1:
            raise
        raise UnavailableError(
            f"{error} That store may have more log than the others. To restore without it, name it with "
            "--skip-store.",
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


def _spread(stores: Sequence[ObjectStore], cluster: str, origin: Origin) -> None:
    """Store the origin in these stores, in their order. A founder begins only if they all agree."""
    for store in stores:
        if is_among(store, origin.skipped):
            continue
        # Each store names a branch as the ancestor at its own time. The name of the state identifies the restore.
        if replace(create_origin(store, cluster, origin), cluster=origin.cluster) != origin:
            raise FailedError(
                f"{store.location} has another origin of cluster {cluster} than the other stores, because its "
                "founders were given different stores. Give all of them the same options, and repeat the restore. If "
                "that fails too, restore under a new UUID."
            )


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
