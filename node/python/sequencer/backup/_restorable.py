"""Decides to which points a stored cluster can be restored.

Restores, `status`, `verify`, drills and the status of the archiver all ask `StoredCluster`. Invariant: it accepts a
point only if

1. the core has a stored state, or the start of the log, and log without a gap from there to exactly that point; and
2. each service has a stored snapshot, or its registration, and log without a gap from there to the point, in one store.
   If it has a base, the export of that base stands for its registration, and older snapshots do not count. The same
   holds for each gateway group that runs, or has stored a snapshot; the start of the log stands for its registration.
3. retention has not given it up, whether the objects are deleted yet or not.
4. the stores return these objects. A restore reads all of them, and `obstacle` a sample of each kind.

`latest` is the end of the newest stored part, and never an earlier point. Whether the code of a service can use a
snapshot is not known here: a drill tests that.
"""

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from datetime import datetime
from functools import partial

import msgspec

from sequencer._native import CoreState, decode_frames
from sequencer._problems import Problem, Step, as_sentences, in_shell, problem_of
from sequencer.backup._archived_log import ArchivedLog
from sequencer.backup._core_log import OnProgress, follow_log, newest_state, no_progress
from sequencer.backup._log_archive import LogArchive
from sequencer.backup._notes import known_damage
from sequencer.backup._points import LogPoint, time_of, write_time
from sequencer.backup._readers import Reader, Readers, bases_of
from sequencer.backup._window import RestorableRange, ServiceWindow, Window, WindowFinder
from sequencer.errors import ConfigError, CorruptionError, SequencerError, StorageError
from sequencer.object_store import ObjectStore
from sequencer.object_store._bucket_errors import ColdObjectError
from sequencer.types import Position


class StoredCluster:
    """What some stores contain of one cluster, up to the end that they had when this object was created.

    All methods block. Only `ranges`, `window` and the text of a refusal list the whole log.

    Args:
        cluster: UUID of the cluster.
        is_ignored: Returns whether the service or gateway group of this name need not be restorable.
        damaged: Start and end of parts that count as gaps. It is for callers that do not read the log.

    Attributes:
        end: End of the newest stored part of the log.

    Raises:
        ConfigError: The stores have no log of this cluster, or a key is missing. All methods may raise the latter.
        UnavailableError, NotAuthorizedError: A store does not answer. All methods may raise these.
    """

    def __init__(
        self,
        stores: Sequence[ObjectStore],
        cluster: str,
        *,
        is_ignored: Callable[[str], bool] = lambda _name: False,
        damaged: Collection[tuple[Position, Position]] = (),
    ) -> None:
        self._stores = stores
        self._cluster = cluster
        self._readers = Readers(stores, cluster, is_ignored)
        self._archives = [
            LogArchive(store, cluster=cluster, keeps_page=True, damaged=damaged) for store in stores
        ]
        self._listed: dict[LogArchive, tuple[Position, Position]] = {}
        """For each store, the last stretch of log that was found to have no gap."""
        self.end = max((archive.end() for archive in self._archives), default=Position(0))
        if self.end == 0:
            places = ", ".join(str(store.location) for store in stores)
            raise ConfigError(f"There is no log of cluster {cluster} in {places}.", path="source")
        self._window = WindowFinder(self._archives, self.end)

    def state_at(
        self,
        point: LogPoint,
        on_progress: OnProgress = no_progress,
        *,
        reads_all: bool = True,
        known: CoreState | None = None,
        read_from: Position | None = None,
    ) -> CoreState:
        """Return the state of the core at a point, if the whole cluster can be restored to it.

        Args:
            on_progress: Called with the bytes of log that were read, and with all bytes.
            reads_all: Also read the snapshots and the older log that replicas and gateways need. Otherwise it is
                enough that the stores list them.
            known: State at an earlier point, to continue from.
            read_from: With `known`, the position from which on the log up to that state was already read.

        Raises:
            ConfigError: The point is outside of the stored log, or inside of a frame.
            StorageError, CorruptionError: Something is missing or damaged. Like the errors about the point, the
                message names the points that work.
            UnsupportedError: A newer release wrote the log.
        """
        if point.position is not None and point.position > self.end:
            raise self._outside(f"The stored log ends at {self.end}, before {point.position}.")
        limit = self.end if point.position is None else point.position
        if point.position is not None:
            self._require_in_window(limit)
        state = known or newest_state(self._stores, self._cluster, point._replace(position=limit))
        read_from = state.position if read_from is None else read_from
        reach = self._reach(state.position, limit)
        state, is_at_time, damage = follow_log(state, self._archives, reach, point.time_ns, on_progress)
        if point.time_ns is not None and state.position > 0:
            # Times are shown rounded up, and a shown time must work.
            is_at_time = is_at_time or point.time_ns - state.time_ns < 1000
        if point.time_ns is not None:
            self._require_in_window(state.position)
        if damage is not None and not is_at_time:
            raise self._damaged(damage, state.position) from damage
        # fault: restore-stops-at-a-gap/1
        if not is_at_time and state.position < limit:
            raise StorageError(f"{self._gap(state.position)} {self._advice()}")
        # fault: restore-stops-at-a-gap/2, time-before-the-log-restores-nothing
        if state.position == 0:
            raise self._outside("The stored log begins after that point.")
        if point.time_ns is not None and not is_at_time:
            raise self._outside("The stored log ends before that time; `latest` restores all of it.")
        self._readers.check_keys(state)
        starts = self._starts(state, state.position, reads_all=reads_all)
        if (lack := self._stranded(state, starts)) is not None:
            raise lack.within("", self._advice()).error(StorageError)
        if reads_all:
            self._read_behind(starts, read_from, on_progress)
        return state

    def needed_from(self, position: Position, *, reads_all: bool) -> Position:
        """Return the oldest position of the log, of a state or of a snapshot that a restore to a position uses.

        That includes the log from which its named readers continue.

        Args:
            reads_all: See `state_at`.

        Raises:
            StorageError, CorruptionError, UnsupportedError: No restore works, so what it needs is unknown.
        """
        state = newest_state(self._stores, self._cluster, LogPoint(position=position))
        read_from = state.position
        state, _, damage = follow_log(state, self._archives, self._reach(read_from, position), None)
        if state.position < position:
            raise damage or StorageError(self._gap(state.position))
        self._readers.check_keys(state, of_all=True)
        starts = self._starts(state, position, reads_all=reads_all)
        if (lack := self._stranded(state, starts)) is not None:
            raise lack.error(StorageError)
        if self._readers.cold:
            # A cold manifest may hide a gateway group.
            raise next(iter(self._readers.cold.values()))
        if reads_all:
            self._read_behind(starts, read_from, no_progress)
        cursors = state.cursors().values()
        return min((read_from, *cursors, *(start for start in starts.values() if start is not None)))

    def has_core(self, position: Position) -> bool:
        """Return whether the stores list everything from which the state of the core at a position follows."""
        state = newest_state(self._stores, self._cluster, LogPoint(position=position))
        return self._reach(state.position, position) >= position

    # fault: backup-with-a-hole-is-ready/1
    def obstacle(self, state: CoreState) -> str:
        """Return why the cluster cannot be restored to the position of a known state; empty if it can.

        It reads the state of the core, and the first bytes of each snapshot, of each export, and of a few parts. So it
        finds objects that the store refuses, but no damage inside them.
        """
        return "" if (lack := self._obstacle(state)) is None else lack.render()

    def _obstacle(self, state: CoreState) -> Problem | None:
        newest = newest_state(self._stores, self._cluster, LogPoint(position=state.position))
        if (
            reach := self._reach(newest.position, state.position)
        ) < state.position or state.position > self.end:
            return Problem("store_gap", self._gap(min(reach, self.end)))
        self._readers.check_keys(state)
        starts = self._starts(state, state.position)
        return self._stranded(state, starts) or self._refused(starts, newest.position, state.position)

    def _stalled_reader(self, state: CoreState) -> Problem | None:
        """Return the problem if a named reader needs cold log. That is no obstacle: it waits, and loses nothing."""
        for cursor in sorted({one for one in state.cursors().values() if one < state.position}):
            if (found := self._refused({}, cursor, state.position)) is not None:
                return found.within(
                    f"After a restore, the reader with the cursor {cursor} waits for old log. "
                )
        return None

    def missing_end(self) -> str:
        """Return what shows that the cluster has committed more log than is stored; empty if nothing does.

        This is no obstacle: a cluster can be lost between a snapshot and the next part of the log.
        """
        newest = self._readers.newest_behind(self.end)
        if newest is None:
            return ""
        step = Step("If the cluster still runs, check its {command}.", "backup archiver")
        return (
            f"The stored log of {self._cluster} ends at {self.end}, but went on at least to {newest.position}, where "
            f"a snapshot of {newest.name} was stored at {write_time(newest.stored_at)}. A restore lacks the rest. "
            f"{as_sentences([step], in_shell())}"
        )

    def ranges(self, upto: Position | None = None) -> list[RestorableRange]:
        """Return the points that can be restored, oldest first. Only the parts at their ends are read.

        A missing export is found if it is a present base, if one of the last eight switches has replaced it, or if
        `state_at` has needed it.

        Args:
            upto: Newest position of interest.
        """
        return self._window.ranges(self._readers, upto)

    def runs(self) -> list[tuple[Position, Position]]:
        """Return start and end of each stretch of log that a store has without a gap, restorable or not."""
        return [(run.first, run.end) for run in self._window.runs]

    def window(self, known: CoreState | None = None) -> Window:
        """Return all points that can be restored, of the cluster and of each service and gateway group.

        Args:
            known: State at the newest position of interest. Otherwise the log behind the newest stored state is read.
        """
        state, damage = known, None
        if state is None:
            state = newest_state(self._stores, self._cluster, LogPoint(position=self.end))
            state, _, damage = follow_log(state, self._archives, self._reach(state.position, self.end), None)
        upto = state.position if known is not None or damage is not None else None
        try:
            obstacle = self.obstacle(state)
        except ConfigError as error:
            obstacle = str(error)
        if known is None and state.position < self.end:
            obstacle = self._gap(state.position) if damage is None else str(damage)
        registered = {
            Reader(name, is_gateway=False, id=service): at for service, name, at in state.services()
        }
        services = []
        for reader, start in sorted(self._starts(state, state.position).items()):
            ranges = self._window.ranges(self._readers.only(reader), upto, registered.get(reader, 0))
            services.append(msgspec.structs.replace(self._replay(reader, start, {}), window=tuple(ranges)))
        warning = "" if (stalled := self._stalled_reader(state)) is None else stalled.render()
        return Window(
            ranges=tuple(self.ranges(upto)), services=tuple(services), obstacle=obstacle, warning=warning
        )

    def replays(self, state: CoreState, times: dict[Position, datetime]) -> list[ServiceWindow]:
        """Return from where each service and gateway group would compute its state; their windows are left empty.

        Args:
            times: Times of positions that an earlier call has read from the log. This call adds to them.
        """
        starts = self._starts(state, state.position)
        return [self._replay(reader, start, times) for reader, start in sorted(starts.items())]

    def _replay(
        self, reader: Reader, start: Position | None, times: dict[Position, datetime]
    ) -> ServiceWindow:
        snapshot = since = None
        if start is not None:
            snapshot = self._readers.snapshot_at(reader, start)
            since = snapshot.stored_at if snapshot else times.get(start) or self._time_behind(start)
            if snapshot is None and since is not None:
                times[start] = since
        return ServiceWindow(
            name=reader.name,
            is_gateway=reader.is_gateway,
            replay_from=start,
            replay_since=since,
            has_snapshot=snapshot is not None,
        )

    # The log.

    def _reach(self, position: Position, upto: Position) -> Position:
        """Return how far one store has the log from a position on, but at most `upto`."""
        reach = position
        for archive in self._archives:
            first, end = self._listed.get(archive, (upto, upto))
            # What was listed before is not listed again.
            if position < first <= upto <= end:
                found = archive.reach(position, first)
                found = end if found == first else found
            else:
                found = end if first <= position <= upto <= end else archive.reach(position, upto)
            if found >= upto:
                self._listed[archive] = position, found
                return upto
            reach = max(reach, found)
        return reach

    def _time_behind(self, position: Position) -> datetime | None:
        """Return the time of the frame at a position; None if no store can tell it."""
        for archive in self._archives:
            with suppress(ColdObjectError, ConfigError, CorruptionError, StorageError):
                if frames := (piece := next(archive.pieces(position, Position(position + 1)))).frames:
                    return time_of(
                        decode_frames(frames, at=piece.at, previous_term=piece.term_before)[0].timestamp_ns
                    )
        return None

    def _has_log(self, start: Position, end: Position) -> bool:
        return start >= end or self._reach(start, end) >= end

    # Services and gateways.

    def _starts(
        self, state: CoreState, position: Position, *, reads_all: bool = False
    ) -> dict[Reader, Position | None]:
        return self._readers.starts(
            state, partial(self._has_log, end=position), position, reads_all=reads_all
        )

    def _read_behind(
        self, starts: dict[Reader, Position | None], end: Position, on_progress: OnProgress
    ) -> None:
        """Read the log that services and gateways need before `end`, from where on the core has read it."""
        position = begin = min((start for start in starts.values() if start is not None), default=end)
        if begin >= end:
            return
        log = ArchivedLog(self._archives)
        try:
            if not log.open(begin, end):
                raise StorageError(f"The stores no longer list the log from {begin} to {end}.")
            while (piece := log.read()) is not None:
                position = piece.end
                on_progress(min(position, end) - begin, end - begin)
        except (ColdObjectError, CorruptionError, StorageError) as error:
            needy = [reader for reader, start in starts.items() if start is not None and start <= position]
            if isinstance(error, ColdObjectError):
                raise _cold(error, needy).error(ColdObjectError) from error
            raise self._damaged(error, position, f" {_lacking(needy).render()}") from error

    # Refusals.

    def _require_in_window(self, position: Position) -> None:
        if position < self._window.oldest:
            raise self._outside("That point is older than the recovery window, so retention has given it up.")

    def _gap(self, position: Position) -> str:
        resumes = min((run.first for run in self._window.runs if run.first > position), default=None)
        return (
            f"The stored log has a gap at {position}{'' if resumes is None else f', up to {resumes}'}, and no state "
            "of the core lies between the gap and the point to restore."
        )

    def _refused(
        self, starts: dict[Reader, Position | None], core: Position, end: Position
    ) -> Problem | None:
        """Return the problem if no store returns the samples of the log that the core and these readers need."""
        first = min((core, *(start for start in starts.values() if start is not None)))
        error = None
        for archive, samples in self._window.samples.items():
            if len(self._archives) == 1 or archive.reach(first, end) >= end:
                error = samples.refusal(first, end)
                if error is None:
                    break
        return (
            None if error is None else _cold(error, [one for one, start in starts.items() if start == first])
        )

    def _stranded(self, state: CoreState, starts: dict[Reader, Position | None]) -> Problem | None:
        stranded = [reader for reader, start in starts.items() if start is None]
        bases = bases_of(state)
        lost = {
            one.name: one for (service, base), one in self._readers.lost.items() if bases.get(service) == base
        }
        for reader in stranded:
            if reader.id in self._readers.cold:
                return _cold(self._readers.cold[reader.id], [reader])
            if not reader.is_gateway and reader.name in lost:
                return _lacking([reader]).within(
                    f"{lost[reader.name].problem} Copy it from another store if one has it. "
                )
        return (
            _lacking(stranded).within(
                f"The stored log has a gap before {self._window.begin(state.position)}. "
            )
            if stranded
            else None
        )

    def _damaged(self, error: SequencerError, position: Position, more: str = "") -> SequencerError:
        text = f"{error}{more} {self._advice(position)}"
        return (
            CorruptionError(text, position=position)
            if isinstance(error, CorruptionError)
            else StorageError(text)
        )

    def _outside(self, why: str) -> ConfigError:
        return ConfigError(f"{why} {self._advice()}", path="point")

    def _advice(self, upto: Position | None = None) -> str:
        try:
            archives = [
                LogArchive(store, cluster=self._cluster, damaged=known_damage(store, self._cluster).parts)
                for store in self._stores
            ]
            ranges = WindowFinder(archives, self.end).ranges(self._readers, upto)
        except SequencerError as error:
            return f"The points that can be restored are unknown: {error}"
        if not ranges:
            return "No other point can be restored either."
        return f"It can be restored to {'; or to '.join(map(str, ranges))}."


def _cold(error: ColdObjectError, readers: Sequence[Reader]) -> Problem:
    """Return the problem of a cold object, with the steps after which these readers no longer need it."""
    found, lack = problem_of(error), _lacking(readers)
    if not readers:
        return found
    text = f"{found.text} A restore needs it for {', '.join(map(str, readers))}."
    return Problem("cold_object", text, {**found.facts, **lack.facts}, (*found.steps, *lack.steps))


def _lacking(readers: Sequence[Reader]) -> Problem:
    text = (
        f"No intact snapshot of {', '.join(map(str, readers))} lies between that and the point to restore, so the "
        "state would be lost."
    )
    steps = dict.fromkeys(
        Step(
            "If the cluster still runs, restart a gateway, which stores a snapshot as it stops; its class must declare "
            "its `State`, or set `is_stateless = True`."
        )
        if one.is_gateway
        else Step(
            "If the cluster still runs, store a snapshot of a service with {command}.",
            "service snapshot",
            ("NAME",),
        )
        for one in readers
    )
    rest = Step("To restore the rest, use `--ignore-service NAME`.")
    return Problem("no_snapshot", text, {"names": [one.name for one in readers]}, (*steps, rest))
