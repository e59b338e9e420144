"""Gives a store what it has missed of the restores that lead to a cluster.

A store is *returning* if one of these restores has skipped it, or if it has the folder of an ancestor. It gets, from
another store and in this order:

1. For each restore, the first state and the origin. Then the record that the ancestor is replaced: without the origin,
   that replacement would look unfinished, and the next restore would take its place.
2. For each ancestor whose log it lacks at the end: the exports, the newest snapshots, and last that log. So the end of
   the log shows that the work is done, and an interrupted copy needs no note.

Invariants:
1. No origin joins two histories. A store with other frames of an ancestor gets nothing.
2. Nothing is deleted, so log that the restore has lost stays readable.
3. A store gets no log or snapshot of an ancestor behind a gap. A restore would need the gateway groups of these
   snapshots, but lack their log.
"""

from collections.abc import Iterator
from contextlib import suppress
from itertools import islice
from typing import NamedTuple

from sequencer._problems import Problem, Step
from sequencer.backup._core_states import CoreStates, StoredState
from sequencer.backup._family import is_among
from sequencer.backup._log_archive import LogArchive
from sequencer.backup._notes import read_cut
from sequencer.backup._origin import Origin, create_origin, line_of, read_origin, redirect_origin
from sequencer.backup._repair import Span, repair_log
from sequencer.backup._replacement import finished_replacement, replace_cluster
from sequencer.backup._restorable import StoredCluster
from sequencer.backup._store_repair import copy_exports, copy_newest
from sequencer.backup._stored_anchors import contradicts, frame_before
from sequencer.errors import CorruptionError, StorageError
from sequencer.object_store import ObjectStore
from sequencer.types import Position


class _Restore(NamedTuple):
    cluster: str
    origin: Origin
    end: Position
    """The log of the ancestor counts up to here."""
    is_known: bool
    """Whether the returning store has this origin."""


def catch_up(store: ObjectStore, cluster: str, source: ObjectStore) -> Iterator[str]:
    """Copy what a returning store lacks, and yield each thing. Other stores stay as they are. It can be repeated.

    Raises:
        StorageError: The store has another history of an ancestor, or another replacement; or log is unreadable.
        SequencerError: A store does not answer, or an object cannot be read or written.
    """
    line = list(_restores(store, cluster, source))
    if not any(
        is_among(store, one.origin.skipped) or any(store.scan(f"clusters/{one.origin.cluster}"))
        for one in line
    ):
        return
    for one in line:
        own = LogArchive(store, cluster=one.origin.cluster)
        if not one.is_known or own.end() < one.end:
            _require_same_history(own, source, one.end)
    for one in reversed(line):
        if not one.is_known:
            _copy_origin(store, source, one)
            yield f"the origin of {one.cluster}"
    for one in line:
        yield from _copy_replacement(store, source, one.origin.cluster, line)
    short = [one for one in line if LogArchive(store, cluster=one.origin.cluster).end() < one.end]
    # Behind a cut of its own, the cluster needs no ancestor.
    if short and read_cut(source, cluster) is None:
        needed = Position(0)
        with suppress(CorruptionError, StorageError):
            start = Position(line[0].origin.start)
            needed = StoredCluster([source], cluster).needed_from(start, reads_all=False)
        parent, end = LogArchive(store, cluster=line[0].origin.cluster), line[0].end
        for one in short:
            if parent.reach(min(Position(one.origin.start), end), end) == end:
                own = LogArchive(store, cluster=one.origin.cluster)
                yield from _copy_ancestor(own, source, needed, one.end)


def _restores(store: ObjectStore, cluster: str, source: ObjectStore) -> Iterator[_Restore]:
    """Yield the restores that lead to a cluster, newest first, as far as the store does not know better."""
    for ancestor, end in islice(line_of(source, cluster), 1, None):
        origin, own = read_origin(source, cluster), read_origin(store, cluster)
        if origin is None or end is None:
            return
        is_known = own is not None and own.state == origin.state
        # A skipped store may have the origin of an attempt that never counted. And each store names a branch as the
        # ancestor at its own time.
        if own is not None and not (own.cluster == ancestor if is_known else is_among(store, origin.skipped)):
            return
        yield _Restore(cluster, origin, end, is_known)
        cluster = ancestor


def _require_same_history(own: LogArchive, source: ObjectStore, end: Position) -> None:
    """Compare the last frame before a position. If a store cannot read it, that gap keeps the two logs apart."""
    end = min(end, own.end())
    if contradicts(LogArchive(source, cluster=own.cluster), frame_before(own, end)):
        text = (
            f"{own.store.location} has another history of cluster {own.cluster} before position {end} than "
            f"{source.location}, so it cannot learn of the restore."
        )
        raise _conflict(own.store, text)


# fault: returning-store-misses-the-origin
def _copy_origin(store: ObjectStore, source: ObjectStore, restore: _Restore) -> None:
    cluster, origin = restore.cluster, restore.origin
    # Other restores of the family must not get these positions. Only the folder of the root has reservations.
    _copy_notes(store, source, f"clusters/{list(line_of(source, cluster))[-1].cluster}/starts")
    if (first := StoredState.parse(origin.state)) is not None:
        # A later state makes this one unnecessary, and the origin must not wait for it.
        with suppress(CorruptionError, StorageError):
            state = CoreStates(source, cluster=cluster).fetch(first)
            CoreStates(store, cluster=cluster).save(state, first.position)
    if create_origin(store, cluster, origin).state != origin.state:
        redirect_origin(store, cluster, origin, origin.cluster)


def _copy_replacement(
    store: ObjectStore, source: ObjectStore, ancestor: str, line: list[_Restore]
) -> Iterator[str]:
    by, own = finished_replacement(source, ancestor), finished_replacement(store, ancestor)
    if by is None or by == own or all(one.cluster != by for one in line):
        return
    if own is not None:
        text = (
            f"Cluster {ancestor} was replaced twice: by {own} in {store.location}, and by {by} in "
            f"{source.location}. Stop one of the two at once."
        )
        raise _conflict(store, text)
    # A person may have opened the ancestor again, with this store alone.
    folder = f"clusters/{ancestor}/reopened"
    if _names(store, folder) <= _names(source, folder):
        _copy_notes(store, source, folder)
        replace_cluster(store, ancestor, by=by)
        yield f"the record that {by} replaces {ancestor}"


# fault: returning-store-misses-the-old-log
def _copy_ancestor(own: LogArchive, source: ObjectStore, needed: Position, end: Position) -> Iterator[str]:
    first = min(needed, own.end()) if own.has_log() else needed
    if first > end:
        return
    yield from copy_exports(own.store, own.cluster, source, reads=False)
    yield from copy_newest(own, [source], end)
    other = LogArchive(source, cluster=own.cluster)
    # Whole parts are copied, because a snapshot is checked against the frame in front of it.
    first = next((min(first, part.first) for part in other.parts_from(first - 1)), first)
    for begin, reach in other.runs():
        if (span := Span(max(first, begin), min(end, reach))).first < span.end:
            repair = repair_log(own, span, others=[other], reads=False)
            yield from (f"the log of {own.cluster} from {one.first} to {one.end}" for one in repair.repaired)
            if repair.missing:
                at = repair.missing[0].first
                raise StorageError(f"{source.location} does not return the log of {own.cluster} at {at}.")


def _names(store: ObjectStore, folder: str) -> set[str]:
    return {one.name for one in store.scan(folder)}


def _copy_notes(store: ObjectStore, source: ObjectStore, folder: str) -> None:
    """Copy small objects whose names count even if their content is damaged."""
    for name in sorted(_names(source, folder) - _names(store, folder)):
        data = None
        with suppress(CorruptionError):
            data = source.read(name)
        store.create(name, data or b"")


def _conflict(store: ObjectStore, text: str) -> StorageError:
    step = Step("Keep that store to reconcile the books, and give the cluster an empty one in its place.")
    return Problem("stores_disagree", text, {"store": str(store.location)}, (step,)).error(StorageError)
