"""Finds all points that meet the invariant of `_restorable`, from the listings of the stores.

A *window* is a sequence of ranges, with gaps between them. It has no point that needs a key which this process lacks,
if the notes of the store name that key, and none that needs log in a cold storage class.
"""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from functools import cached_property
from itertools import takewhile
from typing import Final, NamedTuple

import msgspec

from sequencer._native import CoreState, decode_frames
from sequencer.backup._core_log import follow_log, newest_state, stored_states
from sequencer.backup._keys import misses_keys, readable_from
from sequencer.backup._log_archive import LogArchive
from sequencer.backup._log_samples import LogSamples
from sequencer.backup._notes import oldest_point
from sequencer.backup._points import LogPoint, time_of, write_time
from sequencer.backup._readers import Reader, Readers, bases_of
from sequencer.errors import ConfigError, CorruptionError, StorageError
from sequencer.object_store._bucket_errors import ColdObjectError
from sequencer.types import Position

_SWITCHES_MAX: Final = 8
"""Each one costs a few reads, and the cost of a window must not grow with the age of the cluster."""


class RestorableRange(msgspec.Struct, frozen=True, order=True):
    """Points to which a cluster can be restored; both ends are included."""

    start: int
    end: int
    first: datetime
    last: datetime

    def __str__(self) -> str:
        return (
            f"any time from {write_time(self.first)} to {write_time(self.last)}, or position from {self.start} to "
            f"{self.end}"
        )


class ServiceWindow(msgspec.Struct, frozen=True, kw_only=True):
    """What can be restored of one service or gateway group, whatever the others lack."""

    name: str
    is_gateway: bool
    window: tuple[RestorableRange, ...] = ()
    """Its points, oldest first."""
    replay_from: int | None
    """Position of the snapshot, base or registration from which it computes its newest state; None if it cannot."""
    replay_since: datetime | None
    """Time of that position, or at which the snapshot was stored."""
    has_snapshot: bool
    """Whether a snapshot lies at that position."""


class Window(msgspec.Struct, frozen=True, kw_only=True):
    """Result of `StoredCluster.window`."""

    ranges: tuple[RestorableRange, ...]
    """Points to which the whole cluster can be restored, oldest first."""
    services: tuple[ServiceWindow, ...]
    obstacle: str
    """Why the newest point is not among them; otherwise empty."""
    warning: str = ""
    """Why a named reader could not continue after a restore to the newest point; otherwise empty."""


class _Run(NamedTuple):
    """Parts in one store that follow each other without a gap."""

    archive: LogArchive
    first: Position
    end: Position


class WindowFinder:
    """Lists the log of one cluster once, up to `end`. All methods block, and raise as `StoredCluster`."""

    def __init__(self, archives: Sequence[LogArchive], end: Position) -> None:
        self._archives = archives
        self._stores = [archive.store for archive in archives]
        self._cluster = archives[0].cluster
        self._end = end
        self.samples = {archive: LogSamples(archive) for archive in archives}
        self._earlier: dict[tuple[_Run, Position], list[CoreState]] = {}

    @cached_property
    def runs(self) -> list[_Run]:
        """The stretches of log without a gap."""
        return [
            _Run(archive, first, min(end, self._end))
            for archive in self._archives
            for first, end in archive.runs()
            if first < self._end
        ]

    @cached_property
    def oldest(self) -> Position:
        """Oldest point that retention has left in any store."""
        return min(oldest_point(store, self._cluster) for store in self._stores)

    @cached_property
    def _readable(self) -> list[_Run]:
        """The runs behind the newest object whose key is missing, and behind the newest cold part."""
        first = max(
            (readable_from(one, self._cluster) for one in self._stores if misses_keys(one)), default=0
        )
        return [
            run._replace(
                first=self.samples[run.archive].readable_from(Position(max(run.first, first)), run.end)
            )
            for run in self.runs
            if first <= run.end
        ]

    def ranges(self, readers: Readers, upto: Position | None, since: int = 0) -> list[RestorableRange]:
        """Return the points between two positions at which the core and these readers can be restored."""
        found = set[RestorableRange]()
        for run in self._readable:
            with suppress(ColdObjectError, CorruptionError, StorageError):
                end = run.end if upto is None else min(run.end, upto)
                if since <= end and (whole := self._range(readers, run, Position(since), end)) is not None:
                    found.update(self._without_lost_bases(readers, run, whole))
        return sorted(
            one
            for one in found
            if not any(other != one and other.start <= one.start <= one.end <= other.end for other in found)
        )

    def begin(self, position: Position) -> Position:
        """Return from where on one store has the log up to a position."""
        return min((run.first for run in self.runs if run.first <= position <= run.end), default=position)

    def _readable_begin(self, position: Position) -> Position:
        return min(
            (run.first for run in self._readable if run.first <= position <= run.end), default=position
        )

    def _range(self, readers: Readers, run: _Run, since: Position, end: Position) -> RestorableRange | None:
        """Return the points of a run that can be restored, up to `end`."""
        for state in self._states_in(run, end):
            start: Position | None = max(state.position, since)
            while start is not None and start <= end:
                starts = readers.starts(state, self._readable_begin(start).__le__, start)
                stranded = [one for one, at in starts.items() if at is None]
                if not stranded:
                    try:
                        first = _time_at(run, state, start)
                    except CorruptionError:
                        # A later state does not need the damaged part.
                        break
                    return RestorableRange(start, end, first, _time_at(run, state, end))
                start = readers.next_snapshot(stranded[0], start)
        return None

    def _without_lost_bases(
        self, readers: Readers, run: _Run, whole: RestorableRange
    ) -> Iterator[RestorableRange]:
        """Yield the parts of a range in which no service depends on an export that is missing."""
        end = Position(whole.end)
        state = newest_state(self._stores, self._cluster, LogPoint(position=end))
        readers.find_lost(state, run.first)
        if state.position >= run.first:
            # Damage in that log is the business of the caller, who restores the newest point.
            with suppress(*(() if readers.lost else (CorruptionError, StorageError))):
                state = follow_log(state, [run.archive], end, None).state
                readers.find_lost(state, run.first)
        for earlier in self._before_bases(run, state):
            readers.find_lost(earlier, run.first)
        if not readers.lost:
            yield whole
            return
        ranges = [(whole.start, whole.end)]
        for (service, base), lost in readers.lost.items():
            # A later snapshot replaces the export, and so does a later base, at the latest at the end.
            repairs = list(
                readers.usable(Reader(lost.name, is_gateway=False, id=service), base, lambda _: True, end)
            )
            repairs += [end] if state.position == end and bases_of(state).get(service) != base else []
            repaired = min(repairs, default=end + 1)
            halves = [
                ((first, min(last, lost.since)), (max(first, repaired), last)) for first, last in ranges
            ]
            ranges = [(first, last) for both in halves for first, last in both if first <= last]
        for first, last in ranges:
            # Damage at the edge of an old range must not hide the later ones.
            with suppress(CorruptionError):
                began = whole.first if first == whole.start else _time_at(run, state, Position(first))
                yield RestorableRange(first, last, began, _time_at(run, state, Position(last)))

    def _before_bases(self, run: _Run, state: CoreState) -> list[CoreState]:
        """Return states that name the bases which the newest switches before a state have replaced."""
        key = run, state.position
        if key not in self._earlier:
            found = self._earlier[key] = []
            with suppress(ColdObjectError, ConfigError, CorruptionError, StorageError):
                while len(found) < _SWITCHES_MAX and (bases := bases_of(state)):
                    newest = max(one.position for one in bases.values())
                    state = newest_state(self._stores, self._cluster, LogPoint(position=newest))
                    if state.position < run.first:
                        break
                    epochs = {service: one.epoch for service, one in bases_of(state).items()}
                    # The log between is read only if the stored state has missed a base.
                    if any(one.epoch > epochs.get(service, 0) + 1 for service, one in bases.items()):
                        state = follow_log(state, [run.archive], newest, None).state
                    found.append(state)
        return self._earlier[key]

    def _states_in(self, run: _Run, end: Position) -> Iterator[CoreState]:
        """Yield the states with which a range may begin, oldest first."""
        state = None
        if run.first == self.oldest == 0 < end:
            with suppress(CorruptionError, StorageError):
                frames = next(run.archive.pieces(run.first, Position(1))).frames
                state = CoreState()
                state.follow(frames[: decode_frames(frames, at=run.first, previous_term=state.term)[0].end])
                yield state
        listed, first = stored_states(self._stores, self._cluster, end), max(run.first, self.oldest)
        for stored, states in reversed(list(takewhile(lambda one: one[0].position >= first, listed))):
            with suppress(ColdObjectError):
                if (loaded := states.load_intact(stored)) is not None:
                    yield (state := loaded)
        if state is not None and state.position < end:
            # A service that has no snapshot may have been deleted since.
            state = follow_log(state, [run.archive], end, None).state
            if state.position == end:
                yield state


def _time_at(run: _Run, state: CoreState, position: Position) -> datetime:
    """Return the time of the last frame before a position that is not before the state."""
    while run.first < position != state.position:
        part = next(run.archive.chain(Position(position - 1), position), None)
        if part is None:
            raise StorageError(f"{run.archive.store.location} no longer lists the log before {position}.")
        if part.hash:
            frames = decode_frames(run.archive.fetch(part), at=part.first, previous_term=part.term_before)
            return time_of(max(frame.timestamp_ns for frame in frames if frame.at < position))
        position = part.first
    return time_of(state.time_ns)
