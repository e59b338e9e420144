"""Gives each restored cluster positions that no other cluster of its family has.

```text
clusters/ROOT/starts/START.json
```
A *family* is a cluster that began empty, its root, and all clusters that were restored from it or from each other.

Invariant: a cluster that is no drill starts 2 TiB or more above every start and every stored end of its family, and no
other cluster has that start.

1. The restore reads the starts and ends in all stores. Origins count too: earlier releases reserve nothing.
2. It creates the object for its start in every store, by a conditional write. If another restore has that start, it
   tries a higher one.
3. Only a person can leave out a store that the cluster's log names. `_activation` then checks that store later.
4. A released store learns nothing of later restores. So these leave room below their start for restores from that store
   (`room_for_released`).
"""

import re
import shlex
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

import msgspec

from sequencer._native import CoreState
from sequencer.backup._origin import Origin, read_origin
from sequencer.backup._store_names import store_name
from sequencer.errors import ConfigError, CorruptionError, UnsupportedError
from sequencer.object_store import ObjectStore
from sequencer.types import Position

_STEP_BYTES: Final = CoreState.restored_start(Position(0)) // 2
"""Each start is a multiple of this."""
_ROOM_BYTES: Final = 16 * _STEP_BYTES
"""Positions for eight restores."""
_ROOMS: Final = 16
"""The rooms are used in a cycle, so that a cluster with many releases does not use up all positions."""
_PART_BYTES_MAX: Final = 64 << 20
"""No part of the log is longer."""
_TUNNEL: Final = re.compile(r"endpoint=http://(127\.0\.0\.1|localhost)\b")
_UNREADABLE: Final = (ConfigError, CorruptionError, UnsupportedError)


class Relative(NamedTuple):
    """Positions of one cluster in one store."""

    cluster: str
    store: str
    start: int
    reach: int
    """Its stored log ends below the next multiple of 2 TiB after this position."""


class _Reservation(msgspec.Struct, frozen=True, kw_only=True):
    cluster: str
    stores: tuple[str, ...]
    """A restore that continues with other stores takes a new start. So a store that it has left behind, with an origin
    that never counted, has a gap before the cluster's log, and not a wrong beginning."""


class Family:
    """The relatives of a cluster, as the stores show them when this object is created. All methods block.

    A cluster whose origin cannot be read counts as a relative.

    Args:
        ancestors: Those that the ledger of the cluster names. A store that was added later has no origins.

    Raises:
        UnavailableError, NotAuthorizedError: A store does not answer. All methods may raise these.
    """

    def __init__(self, stores: Sequence[ObjectStore], cluster: str, ancestors: Sequence[str] = ()) -> None:
        self._stores = in_write_order(stores)
        self._parents = dict(zip([*ancestors, cluster][1:], ancestors, strict=True))
        origins: list[tuple[ObjectStore, dict[str, Origin | None]]] = []
        unreadable, drills = set[str](), set[str]()
        for store in self._stores:
            names = store.folders("clusters")
            found = dict(zip(names, store.read_ahead(names, partial(_origin_of, store)), strict=True))
            unreadable |= {name for name, one in found.items() if isinstance(one, Exception)}
            known = {name: one if isinstance(one, Origin) else None for name, one in found.items()}
            self._parents |= {name: one.cluster for name, one in known.items() if one is not None}
            drills |= {name for name, one in known.items() if one is not None and one.mode == "drill"}
            origins.append((store, known))
        root = self._root_of(cluster)
        self._folder = f"clusters/{root}/starts"
        starts = {name: one.start for _, known in origins for name, one in known.items() if one is not None}
        self._branches = {
            name for _, known in origins for name, one in known.items() if one is not None and one.is_branch
        }
        self.relatives: list[Relative] = []
        for store, known in origins:
            related = [
                name
                for name in known
                if name not in drills
                and (self._root_of(name) == root or (name in unreadable and name not in starts))
            ]
            reaches = store.read_ahead(related, partial(_reach, store))
            for name, reach in zip(related, reaches, strict=True):
                start = starts.get(name, 0 if name == root else reach)
                self.relatives.append(Relative(name, store_name(store), start, max(start, reach)))

    def next_start(self, cluster: str, end: Position) -> Position:
        """Return the start for a new cluster, and change nothing.

        Args:
            end: End of the log of its ancestor.
        """
        # fault: two-restores-get-the-same-positions/1
        least = max([end, *(one.reach for one in self.relatives if one.cluster != cluster)])
        start = CoreState.restored_start(Position(least))
        reserved = [
            (position, store)
            for store in self._stores
            for one in store.scan(self._folder)
            if (position := _position_in(one.name)) is not None
        ]
        top = max((position for position, _ in reserved), default=0)
        holders = (self._holder(store, top) for position, store in reserved if position == top)
        if top >= start and all(one == self._reservation(cluster) for one in holders):
            # Another founder, or an interrupted attempt, has come this far.
            return Position(top)
        return max(start, CoreState.restored_start(Position(top)))

    def reserve(self, cluster: str, start: Position) -> Position:
        """Reserve a start in all stores, or a higher one if another restore takes it first; return the start."""
        # fault: two-restores-get-the-same-positions/2
        while not all(self._create(store, cluster, start) for store in self._stores):
            start = CoreState.restored_start(start)
        return start

    def rival(self, cluster: str, start: int, end: int) -> str | None:
        """Describe another cluster that has or may get positions from `start` to `end`; None if there is none."""
        for one in self.relatives:
            # A branch is a lost tail of its ancestor, and no other cluster.
            if one.cluster not in {cluster, *self._branches} and one.start <= end and one.reach >= start:
                return f"cluster {one.cluster} in {one.store}"
        for store in self._stores:
            if (holder := self._holder(store, start)) is not None and holder.cluster != cluster:
                return f"cluster {holder.cluster} in {store_name(store)}"
        return None

    def confirm(self, cluster: str, start: int) -> bool:
        """Reserve the start of an existing cluster in the stores that lack it; return False if another one has it."""
        for store in self._stores:
            if self._holder(store, start) is None:
                self._create(store, cluster, start)
        holders = (self._holder(store, start) for store in self._stores)
        return all(one is None or one.cluster == cluster for one in holders)

    def _root_of(self, cluster: str) -> str:
        seen = {cluster}
        while (parent := self._parents.get(cluster)) is not None and parent not in seen:
            seen.add(cluster := parent)
        return cluster

    def _name(self, start: int) -> str:
        return f"{self._folder}/{start:020d}.json"

    def _reservation(self, cluster: str) -> _Reservation:
        return _Reservation(cluster=cluster, stores=tuple(map(store_name, self._stores)))

    def _holder(self, store: ObjectStore, start: int) -> _Reservation | None:
        """Return a reservation; None if it is missing or cannot be read."""
        with suppress(*_UNREADABLE, msgspec.DecodeError, UnicodeDecodeError):
            if (data := store.read(self._name(start))) is not None:
                return msgspec.json.decode(data, type=_Reservation)
        return None

    def _create(self, store: ObjectStore, cluster: str, start: int) -> bool:
        wanted = msgspec.json.encode(self._reservation(cluster))
        try:
            return store.create(self._name(start), wanted) == wanted
        except _UNREADABLE:
            # The start is taken if the object exists, also under another key.
            if any(one.name == self._name(start) for one in store.scan(self._folder)):
                return False
            raise


def room_for_released(stores: Sequence[ObjectStore], cluster: str, last: CoreState) -> int:
    """Return the positions that a restore leaves free behind the end of a cluster's log.

    The log in a store ends before the release of that store, so it counts fewer releases than the log in later stores.

    Args:
        last: State of the cluster at the end of its stored log.

    Raises:
        UnavailableError, NotAuthorizedError: A store does not answer.
    """
    # The hold of the stores of a restore has no name, and the log does not count its release.
    has_moved = bool(last.restores()) and all(_origin_of(store, cluster) is None for store in stores)
    return (last.releases + has_moved) % _ROOMS * _ROOM_BYTES


def in_write_order(stores: Sequence[ObjectStore]) -> list[ObjectStore]:
    """Return stores in the order of all conditional writes, so that competitors meet in the same store first."""
    return sorted(stores, key=store_name)


def is_among(store: ObjectStore | str, names: Iterable[str]) -> bool:
    """Return whether a store is one of these. Behind a tunnel on loopback, its bucket and folder identify it.

    Raises:
        ConfigError: A URL is invalid.
    """
    own = store_name(store)
    return any(
        own == name
        or (
            _TUNNEL.search(own)
            and not _TUNNEL.search(name)
            and own.partition("?")[0] == name.partition("?")[0]
        )
        for name in map(store_name, names)
    )


def without_skipped(urls: Sequence[str], skipped: Collection[str]) -> list[str]:
    """Return the URLs of the stores that a person has not given up.

    Raises:
        ConfigError: A URL is invalid.
    """
    return [url for url in urls if not is_among(url, skipped)]


def require_stores(needed: Iterable[str], stores: Sequence[ObjectStore], skipped: Collection[str]) -> None:
    """Refuse to go on without a store of the cluster, unless a person has given it up.

    Raises:
        ConfigError: A store is neither given nor skipped.
    """
    named: list[ObjectStore | str] = [*stores, *skipped]
    if missing := sorted(name for name in needed if not any(is_among(one, [name]) for one in named)):
        raise ConfigError(
            f"The cluster also has the store {' and the store '.join(missing)}, which may have more log or other "
            "restores. Add it with --store. If it is lost, or you have given a copy of it, add "
            f"{' '.join(f'--skip-store {shlex.quote(name)}' for name in missing)}.",
            path="store",
        )


def _origin_of(store: ObjectStore, cluster: str) -> Origin | Exception | None:
    try:
        return read_origin(store, cluster)
    except _UNREADABLE as error:
        return error


def _position_in(name: str) -> int | None:
    digits = name.rpartition("/")[2][:20]
    return int(digits) if digits.isascii() and digits.isdigit() else None


def _reach(store: ObjectStore, cluster: str) -> int:
    """Return the highest multiple of the step that a cluster has reached, with one listing for each jump of its log."""
    reach = 0
    for folder in (f"clusters/{cluster}/log", f"clusters/{cluster}/core"):
        while True:
            names = store.scan(folder, after=f"{folder}/{reach + _STEP_BYTES - _PART_BYTES_MAX:020d}")
            found = next((at for one in names if (at := _position_in(one.name)) is not None), None)
            if found is None:
                break
            reach = (found + _PART_BYTES_MAX) // _STEP_BYTES * _STEP_BYTES
    return reach
