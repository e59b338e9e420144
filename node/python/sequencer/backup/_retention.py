"""Deletes what no restore to a point of the recovery window needs.

1. The *point* is the newest stored state of the core that is older than the window. The window ends at the earlier one
   of the archiver's time and the log's, so that one wrong clock deletes nothing.
2. The *start* is the oldest position that a restore to the point uses, or that a reader holds by a pin or a cursor.
3. Retention notes both as a cut. From then on, restores refuse earlier points.
4. A day later, or after one window if that is shorter, the restores that had begun before have written their origins.
   Retention now decides again, and reads everything that a restore to the point uses. Then it deletes the log, states
   and snapshots before the start, except those that a restored cluster needs.

Invariant: every point of the window that could be restored before can be restored afterwards, and so can every point
of a restored cluster. If what they need is unknown, nothing is deleted. Exports, origins and notes of restores stay.
"""

import logging
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice, takewhile
from typing import Final, NamedTuple

from sequencer._native import CoreState
from sequencer._system._store_provider import PAGE_NAMES
from sequencer.backup._core_log import core_state_at, newest_state
from sequencer.backup._listing import oldest_first
from sequencer.backup._log_archive import LogArchive
from sequencer.backup._log_parts import LogPart
from sequencer.backup._notes import Cut, cuts_of, forget_cuts_before, note_cut, read_cut
from sequencer.backup._origin import line_of, read_origin
from sequencer.backup._points import LogPoint
from sequencer.backup._restorable import StoredCluster
from sequencer.backup._snapshots import snapshot_stores
from sequencer.errors import ConfigError, CorruptionError, StorageError
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
WINDOW_S_MIN: Final = 3600.0
_GRACE_S_MAX: Final = 86400.0


class _Spared(NamedTuple):
    """Positions that a restored cluster needs; both ends are included."""

    first: Position
    last: Position


class Retention:
    """Recovery window of one cluster in one store.

    Raises:
        ConfigError: The window is shorter than an hour.
    """

    def __init__(self, archive: LogArchive, *, window_s: float) -> None:
        if not WINDOW_S_MIN <= window_s < float("inf"):
            raise ConfigError(
                f"The recovery window is {window_s:g} s, but must be an hour at least. Write it as 30d or 12h.",
                path="recovery_window",
            )
        self._archive = archive
        self._store, self._cluster = archive.store, archive.cluster
        self._window_s = window_s
        self._executed: Cut | None = None

    def cut(self) -> bool:
        """Delete what an earlier cut has announced, and announce the next one. Return False, because that is all.

        Raises:
            SequencerError: The store does not answer or refuses a deletion, or what a restore needs is unknown.
        """
        stores, now_s = [self._store], self._store.environment.clock.time()
        end = self._archive.end()
        newest = core_state_at(stores, self._cluster, LogPoint(position=end))
        if newest.position < end:
            raise StorageError(
                f"The stored log has a gap at {newest.position}, so the pins of readers are unknown."
            )
        begins_ns = _now_ns(now_s, newest) - round(self._window_s * 1e9)
        point = newest_state(stores, self._cluster, LogPoint(time_ns=begins_ns), skips_cold=False).position
        origin = read_origin(self._store, self._cluster)
        own = 0 if origin is None else origin.start
        if point <= own:
            return False
        pinned = _pinned(newest)
        # A window that was lengthened meanwhile saves what is not deleted yet.
        due_s = now_s - min(self._window_s, _GRACE_S_MAX)
        cuts = (one for one in cuts_of(self._store, self._cluster) if one.point <= point)
        due = next((one for one in cuts if one.noted_at.timestamp() <= due_s), None)
        if due is not None and due != self._executed:
            needed = StoredCluster(stores, self._cluster).needed_from(due.point, reads_all=True)
            self._delete(min(due.start, needed, pinned), list(self._spared()))
            forget_cuts_before(self._store, self._cluster, due.point)
            self._executed = due
        last = read_cut(self._store, self._cluster)
        if last is None or last.point < point:
            start = min(StoredCluster(stores, self._cluster).needed_from(point, reads_all=False), pinned)
            if start > (own if last is None else last.start):
                note_cut(self._store, self._cluster, point, start)
        return False

    def _spared(self) -> Iterator[_Spared]:
        """Yield what each cluster that continues this one needs of it."""
        for other in self._store.folders("clusters"):
            try:
                line = dict(line_of(self._store, other))
            except ConfigError as error:
                if error.path != "cluster":
                    raise
                # Its restore was superseded, so it never begins.
                continue
            if (end := line.get(self._cluster)) is None or (
                origin := read_origin(self._store, other)
            ) is None:
                continue
            cut = read_cut(self._store, other)
            oldest = Position(origin.start) if cut is None else cut.point
            try:
                yield _Spared(StoredCluster([self._store], other).needed_from(oldest, reads_all=True), end)
            except CorruptionError, StorageError:
                yield _Spared(Position(0), end)

    def _delete(self, start: Position, spared: Sequence[_Spared]) -> None:
        """Delete what lies before a position. Snapshots go first, because they are useless without their log."""
        base = f"clusters/{self._cluster}"
        services = (one.service for one in snapshot_stores(self._store, cluster=self._cluster))
        count = 0
        for folder in (
            *(f"{base}/services/{one}/snapshots" for one in services),
            f"{base}/core",
            f"{base}/log",
        ):
            count += self._delete_all(self._unneeded(folder, start, spared))
        facts = {"store": str(self._store.location), "before": start, "objects": count}
        _LOG.info("retention has deleted old log and snapshots", extra={"facts": facts})

    def _unneeded(self, folder: str, start: Position, spared: Sequence[_Spared]) -> Iterator[str]:
        origin = read_origin(self._store, self._cluster)
        for one in takewhile(lambda one: one.position < start, oldest_first(self._store, folder)):
            part = LogPart.parse(one.name)
            last = one.position if part is None else part.end - 1
            is_spared = any(one.position <= other.last and other.first <= last for other in spared)
            # A founder that lost its disk before it joined reads the first state again.
            if last < start and not is_spared and (origin is None or one.name != origin.state):
                yield f"{folder}/{one.name}"

    def _delete_all(self, names: Iterable[str]) -> int:
        rest, count = iter(names), 0
        while batch := list(islice(rest, PAGE_NAMES)):
            self._store.delete(batch)
            count += len(batch)
        return count


def _now_ns(now_s: float, newest: CoreState) -> int:
    return min(round(now_s * 1e9), newest.time_ns)


def _pinned(newest: CoreState) -> Position:
    return min((*newest.pins().values(), *newest.cursors().values()), default=newest.position)
