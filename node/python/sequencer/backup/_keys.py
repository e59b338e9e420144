"""Finds out which keys the objects of a stored cluster need, from the header of each object."""

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final

import msgspec

from sequencer.backup._core_log import OnProgress
from sequencer.backup._listing import newest_first
from sequencer.backup._log_parts import LogPart
from sequencer.backup._notes import read_cut
from sequencer.backup._origin import line_of
from sequencer.backup._snapshots import snapshot_stores
from sequencer.errors import ConfigError, CorruptionError, UnsupportedError
from sequencer.object_store import PLAIN, KeyState, ObjectStore, StoredObject
from sequencer.types import Position

_POSITIONED: Final = re.compile(r"/(log|core|snapshots)/(\d{20})(?:-(\d{20})-t)?")


class KeyUse(msgspec.Struct, frozen=True, kw_only=True):
    """Key that objects within the recovery window of one store need.

    Attributes:
        key: Its id, or `plain` for objects without encryption.
        is_present: Whether this process has it.
        place: Its place in SEQUENCER_STORE_KEY, from 1; None if it has none.
        example: Name of one such object.
    """

    store: str
    key: str
    objects: int
    is_present: bool
    place: int | None
    example: str


# fault: verify-reads-only-snapshots/1
def needed_keys(store: ObjectStore, cluster: str | None, on_progress: OnProgress) -> list[KeyUse]:
    """Return the keys of one cluster with its ancestors, or of all clusters. It is empty if nothing is encrypted."""
    ends: dict[str, Position | None] = dict.fromkeys(store.folders("clusters"))
    if cluster is not None:
        # Without its origin, any other cluster may be an ancestor.
        with suppress(ConfigError, CorruptionError, UnsupportedError):
            ends = dict(line_of(store, cluster))
    whole, done = sum(one.bytes for one in _in_window(store, ends)), 0
    counts, examples = Counter[str](), dict[str, str]()
    for one, key in store.read_ahead(_in_window(store, ends), lambda one: (one, store.key_of(one))):
        on_progress(done := done + one.bytes, whole)
        if key is not None:
            counts[key] += 1
            examples.setdefault(key, one.name)
    if counts.keys() <= {PLAIN} and store.key_notes.states().get(PLAIN, KeyState.USED) is KeyState.USED:
        return []
    places = {key: place for place, key in enumerate(store.sealing.ids, 1)}
    return [
        KeyUse(
            store=str(store.location),
            key=key,
            objects=count,
            is_present=key in places or key == PLAIN,
            place=places.get(key),
            example=examples[key],
        )
        for key, count in counts.items()
    ]


def needed_start(store: ObjectStore, cluster: str) -> Position:
    """Return the position before which retention has given up all objects of a cluster, deleted or not."""
    cut = read_cut(store, cluster)
    # A restored cluster may need what lies before the cut of its ancestor.
    return Position(0) if cut is None or len(store.folders("clusters")) > 1 else cut.start


def _in_window(store: ObjectStore, ends: dict[str, Position | None]) -> Iterator[StoredObject]:
    for cluster, end in ends.items():
        start = needed_start(store, cluster)
        for one in store.scan(f"clusters/{cluster}"):
            if found := _POSITIONED.search(one.name):
                first, last = int(found[2]), int(found[3]) - 1 if found[3] else int(found[2])
                if last < start or (end is not None and first > end):
                    continue
            # Nobody reads the content of a note.
            if one.bytes and "/upkeep/" not in one.name:
                yield one


def misses_keys(store: ObjectStore) -> bool:
    """Return whether the notes of a store name a key that objects may need, and that this process lacks."""
    needed = {key for key, state in store.key_notes.states().items() if state is not KeyState.FREE}
    return not needed <= {PLAIN, *store.sealing.ids}


def readable_from(store: ObjectStore, cluster: str) -> Position:
    """Return the position from which on this process has the keys of all parts, states and snapshots of a cluster."""
    position = 0
    for owner, end in line_of(store, cluster):
        services = (f"services/{one.service}/snapshots" for one in snapshot_stores(store, cluster=owner))
        for folder in ("log", "core", *services):
            listed = newest_first(store, path := f"clusters/{owner}/{folder}", end)
            objects = (StoredObject(f"{path}/{one.name}", one.bytes, one.modified) for one in listed)
            position = max(position, _behind_locked(store, objects, end))
    return Position(position)


def _behind_locked(store: ObjectStore, newest: Iterable[StoredObject], end: Position | None) -> int:
    """Return the position behind the first of these objects whose key is missing; 0 if there is none."""
    for one, is_locked in store.read_ahead(newest, lambda one: (one, store.lacks_key(one))):
        if is_locked and (found := _POSITIONED.search(one.name)):
            part = LogPart.parse(one.name.rpartition("/")[2])
            return int(found[2]) + 1 if part is None else min(part.end, end or part.end)
    return 0
