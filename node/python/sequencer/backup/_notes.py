"""Notes about the upkeep of a stored cluster. They are empty objects, whose names say everything.

```text
clusters/CLUSTER/upkeep/cuts/POINT-START     retention has given up the points before POINT, and the log before START
clusters/CLUSTER/upkeep/merged/POSITION      bookmarks of work that is done up to POSITION; also swept/ and thinned/
clusters/CLUSTER/upkeep/crashes/NUMBER       odd while the archiver's check of this store crashes
clusters/CLUSTER/upkeep/scrubbed/NUMBER-POSITION    the scrub continues at POSITION
clusters/CLUSTER/upkeep/damage/NUMBER-STATE-NAME    the object NAME was found damaged, or that is accepted, or over
```
A note is never changed, so buckets that forbid changes take them too. The newest one of a folder, or of a NAME, counts.
"""

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import datetime
from enum import StrEnum
from itertools import islice
from typing import Final, NamedTuple

from sequencer.backup._listing import newest_first, oldest_first
from sequencer.backup._origin import line_of, read_origin
from sequencer.errors import SequencerError
from sequencer.object_store import ObjectStore
from sequencer.types import Position

_CUT: Final = re.compile(r"\d{20}-(\d{20})")
_PART: Final = re.compile(r"log-(\d+)-(\d+)")
_DELETED_MAX: Final = 100


class Cut(NamedTuple):
    """Decision of retention. What is missing before it is no damage."""

    point: Position
    """Oldest position to which the cluster may be restored."""
    start: Position
    """The log before this position may be deleted."""
    noted_at: datetime


def cuts_of(store: ObjectStore, cluster: str) -> Iterator[Cut]:
    """Yield the cuts of a cluster, newest first.

    Raises:
        UnavailableError, NotAuthorizedError: The store does not list them.
    """
    for one in newest_first(store, _folder(cluster, "cuts")):
        if (found := _CUT.fullmatch(one.name)) is not None:
            yield Cut(one.position, Position(int(found[1])), one.modified)


def read_cut(store: ObjectStore, cluster: str) -> Cut | None:
    """Return the newest cut in the folder of a cluster; None if retention has made none. Raises as `cuts_of`."""
    return next(cuts_of(store, cluster), None)


def note_cut(store: ObjectStore, cluster: str, point: Position, start: Position) -> None:
    """Announce a cut.

    Raises:
        UnavailableError, NotAuthorizedError, ConfigError: The store does not take the note.
    """
    store.create(f"{_folder(cluster, 'cuts')}/{point:020d}-{start:020d}", b"")


def forget_cuts_before(store: ObjectStore, cluster: str, point: Position) -> None:
    """Delete older cuts, if the store allows it."""
    _delete_before(store, _folder(cluster, "cuts"), point)


def oldest_point(store: ObjectStore, cluster: str) -> Position:
    """Return the oldest position that retention has left to a cluster, also in the log of its ancestors.

    Raises:
        CorruptionError, UnsupportedError: The origin of a restored cluster cannot be read.
        UnavailableError, NotAuthorizedError: The store does not answer.
    """
    if (cut := read_cut(store, cluster)) is not None:
        return cut.point
    if (origin := read_origin(store, cluster)) is None:
        return Position(0)
    inherited = oldest_point(store, origin.cluster)
    return inherited if inherited <= origin.position else Position(origin.start)


class Bookmark:
    """Position up to which some work is done. If it is lost, the work only looks at the older objects again.

    Raises:
        UnavailableError, NotAuthorizedError, ConfigError: The store does not answer. All methods may raise these.
    """

    def __init__(self, store: ObjectStore, cluster: str, work: str) -> None:
        self._store = store
        self._folder = _folder(cluster, work)
        self._position: Position | None = None

    def read(self) -> Position:
        """Return the position. Only the first call asks the store."""
        if self._position is None:
            newest = next(newest_first(self._store, self._folder), None)
            self._position = Position(0) if newest is None else newest.position
        return self._position

    def advance(self, position: Position) -> None:
        """Move the bookmark, but never backwards."""
        if position > self.read():
            self._store.create(f"{self._folder}/{position:020d}", b"")
            self._position = position
            _delete_before(self._store, self._folder, position)


class CrashNote:
    """Whether the archiver's last check of a store has crashed, for programs that cannot ask the archiver.

    Raises:
        As `Bookmark`.
    """

    def __init__(self, store: ObjectStore, cluster: str) -> None:
        self._changes = Bookmark(store, cluster, "crashes")

    def read(self) -> bool:
        """Return whether it has. Only the first call asks the store."""
        return self._changes.read() % 2 == 1

    def write(self, *, has_crashed: bool) -> None:
        """Note the outcome of a check, if it differs from the previous one."""
        if has_crashed != self.read():
            self._changes.advance(Position(self._changes.read() + 1))


def read_scrubbed(store: ObjectStore, cluster: str) -> tuple[int, Position]:
    """Return the number of the scrub's last step, and the position at which it continues. Raises as `cuts_of`."""
    newest = next(newest_first(store, _folder(cluster, "scrubbed")), None)
    return (0, Position(0)) if newest is None else (newest.position, Position(int(newest.name[21:])))


def note_scrubbed(store: ObjectStore, cluster: str, step: int, position: Position) -> None:
    """Note a step of the scrub. Raises as `note_cut`."""
    store.create(f"{_folder(cluster, 'scrubbed')}/{step:020d}-{position:020d}", b"")
    _delete_before(store, _folder(cluster, "scrubbed"), Position(step))


class Damage(StrEnum):
    """What is known about an object that was found damaged."""

    FOUND = "found"
    """It is still damaged, as far as anybody knows."""
    ACCEPTED = "accepted"
    """A person has given it up."""
    OVER = "over"
    """It was repaired or deleted."""


class DamageNotes:
    """The damaged objects of one cluster in one store, as they were known when this object was created.

    Raises:
        As `Bookmark`.
    """

    def __init__(self, store: ObjectStore, cluster: str) -> None:
        self._store, self._folder = store, _folder(cluster, "damage")
        self._number, self._states = 0, dict[str, str]()
        for one in oldest_first(store, self._folder):
            state, _, name = one.name[21:].partition("-")
            self._number, self._states[name] = one.position, state

    def names(self, *states: Damage) -> tuple[str, ...]:
        """Return the names of the objects in these states."""
        return tuple(name for name, state in self._states.items() if state in states)

    def parts(self, *states: Damage) -> list[tuple[Position, Position]]:
        """Return start and end of those that are parts of the log."""
        found = filter(None, map(_PART.fullmatch, self.names(*states)))
        return [(Position(int(one[1])), Position(int(one[2]))) for one in found]

    def write(self, state: Damage, names: Iterable[str]) -> None:
        """Note a change. Accepted damage stays accepted when it is found again."""
        for name in names:
            known = self._states.get(name, Damage.OVER)
            if known != state and (known, state) != (Damage.ACCEPTED, Damage.FOUND):
                self._number += 1
                self._store._put_empty(f"{self._folder}/{self._number:020d}-{state}-{name}")
                self._states[name] = state


class KnownDamage(NamedTuple):
    """The damage of a cluster in one store, with that of the clusters whose log it continues."""

    names: tuple[str, ...]
    """Objects that are neither repaired nor accepted."""
    parts: list[tuple[Position, Position]]
    """Start and end of the damaged parts of the log, also of accepted ones."""


def known_damage(store: ObjectStore, cluster: str) -> KnownDamage:
    """Read the notes of a cluster and of its ancestors. Raises as `oldest_point`."""
    line = [DamageNotes(store, one.cluster) for one in line_of(store, cluster)]
    return KnownDamage(
        tuple(name for notes in line for name in notes.names(Damage.FOUND)),
        [part for notes in line for part in notes.parts(Damage.FOUND, Damage.ACCEPTED)],
    )


def damage_name(first: int, end: int) -> str:
    """Return the name of a part of the log in `DamageNotes`."""
    return f"log-{first}-{end}"


def _folder(cluster: str, kind: str) -> str:
    return f"clusters/{cluster}/upkeep/{kind}"


def _delete_before(store: ObjectStore, folder: str, position: Position) -> None:
    with suppress(SequencerError):
        oldest = islice(oldest_first(store, folder), _DELETED_MAX)
        store.delete([f"{folder}/{one.name}" for one in oldest if one.position < position])
