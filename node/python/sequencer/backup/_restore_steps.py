"""The steps of a restore that has no origin yet: check, close the old cluster, and decide. See `_restoring`."""

import logging
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Final, NamedTuple

from msgspec.structs import replace

from sequencer._native import CoreState
from sequencer._problems import Problem, Step, problem_of
from sequencer._records._starts import FENCE_CLUSTER_VERSION
from sequencer.backup._branches import may_be_lost
from sequencer.backup._checkpoint import Checkpoint
from sequencer.backup._core_log import OnProgress, newest_state
from sequencer.backup._core_states import CoreStates
from sequencer.backup._family import Family, in_write_order, require_stores, room_for_released
from sequencer.backup._fence import SILENCE_S
from sequencer.backup._log_archive import LogArchive
from sequencer.backup._origin import Origin, create_origin, read_origin
from sequencer.backup._points import LogPoint
from sequencer.backup._replacement import (
    check_replacement,
    finished_replacement,
    is_closed_for_good,
    note_successor,
    replace_cluster,
    replacement_of,
)
from sequencer.backup._restorable import StoredCluster
from sequencer.backup._salvage_notes import SalvageNotes
from sequencer.backup._store_names import store_name
from sequencer.backup._stored_anchors import require_one_history
from sequencer.errors import (
    ConfigError,
    CorruptionError,
    SequencerError,
    StorageError,
    TimedOutError,
    UnsupportedError,
)
from sequencer.object_store import ObjectStore
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_LOOK_EVERY_S: Final = 0.5
_MOVE_LOOKS: Final = 3
"""Times that a restore reads again while the archiver may be moving the end of the log to a branch."""
_COPY_START_MAX: Final = 1 << 52
"""Ids of services reach 2^63 at twice this position. The upper half is left to replacements."""


class Found(NamedTuple):
    """What the stores have of the old cluster."""

    state: CoreState
    """State at the point to restore."""
    end: Position
    last: CoreState
    """State at the end; an earlier one if that cannot be computed."""
    family: Family
    start: Position
    """First start that is free."""
    is_closed: bool = False
    folders: frozenset[str] = frozenset()


@dataclass(frozen=True, kw_only=True)
class Restore:
    """One attempt. `restore_cluster` describes the fields, and the errors of the methods."""

    stores: Sequence[ObjectStore]
    cluster: str
    source: str
    point: LogPoint
    is_replacement: bool
    is_drill: bool
    ignored: Collection[str]
    skipped: tuple[str, ...]
    on_progress: OnProgress

    def check(self, checkpoint: Checkpoint, folders: frozenset[str]) -> Found:
        """Read the log up to the point, and raise every refusal that can be known before anything is written."""
        empty = [one.read_aside(LogArchive(one, cluster=self.source).empty_objects) for one in self.stores]
        notes = SalvageNotes(self.stores, self.source)
        salvage = self.stores[0].read_aside(notes.reports)
        try:
            stored, state = self._list_and_read(checkpoint)
        except (CorruptionError, StorageError) as error:
            self._note_closing(error)
            raise
        if self.point == LogPoint() and not self.is_drill:
            notes.require_stored(salvage.result(), stored.end)
        last = state if state.position == stored.end else last_state(self.stores, self.source)
        found = self._with_family(state, stored.end, last)
        if not self.is_drill:
            require_stores(last.stores(), self.stores, self.skipped)
            self._check_positions(found)
        for store in self.stores if self.is_replacement else ():
            check_replacement(store, self.source, by=self.cluster)
        for store, names in zip(self.stores, empty, strict=True):
            _warn_of_empty_parts(store, names.result())
        if self.point == LogPoint() and (why := stored.missing_end()):
            _LOG.warning("the end of the log is missing", extra={"facts": {"why": why}})
        if (stalled := stored._stalled_reader(found.state)) is not None:
            _LOG.warning("a reader cannot continue", extra={"facts": {"why": stalled.render()}})
        return found._replace(folders=folders)

    def close(
        self, found: Found, wait_s: float, on_waiting: Callable[[str], None], *, assume_dead: bool
    ) -> Found:
        """Record the replacement, wait for the closing frame, and read the log that has arrived meanwhile."""
        clock = self.stores[0].environment.clock
        # All stores must show that they can be written, before the first one closes the old cluster.
        for store in self.stores:
            note_successor(store, self.source, by=self.cluster)
        since = max(replace_cluster(one, self.source, by=self.cluster) for one in in_write_order(self.stores))
        if assume_dead and found.last.version >= FENCE_CLUSTER_VERSION:
            # Invariant: a cluster that is dead from the record to the end of the restore comes back fenced.
            # fault: replacement-outruns-the-fence
            wait_s = max(wait_s, SILENCE_S)
        # An earlier attempt may have given the old cluster its time already.
        waited_s = max(0.0, clock.time() - since.timestamp()) if assume_dead else 0.0
        deadline_s, last = clock.monotonic() + wait_s - waited_s, CoreState(found.last.encode())
        seen = found.folders
        on_waiting(self.source)
        while True:
            is_late = clock.monotonic() >= deadline_s
            now = other_folders(self.stores, self.cluster)
            last, seen = last_state(self.stores, self.source, last if now == seen else None), now
            is_closed = is_closed_for_good(self.stores, self.source, last)
            # Another founder may have decided. After a withdrawal, this raises.
            if existing_origin(self.stores, self.cluster) or is_closed or (is_late and assume_dead):
                try:
                    return self._read_rest(found, last)._replace(is_closed=is_closed)
                except (CorruptionError, StorageError) as error:
                    # The log that has arrived may lie behind a gap, which the archiver is about to repair.
                    if is_late:
                        self._note_closing(error)
                        raise
            elif is_late:
                raise self._unfinished(wait_s).error(TimedOutError, retry_after_s=_LOOK_EVERY_S)
            clock.sleep(_LOOK_EVERY_S)

    def _read_rest(self, found: Found, last: CoreState) -> Found:
        stored, state = self._list(), found.state
        if other_folders(self.stores, self.cluster) != found.folders:
            state = stored.state_at(self.point, self.on_progress)
        elif self.point == LogPoint():
            known = max(state, last, key=lambda one: one.position)
            state = last = stored.state_at(self.point, self.on_progress, reads_all=False, known=known)
        return self._with_family(state, stored.end, last)

    def decide(self, found: Found) -> tuple[Origin, bytes | None]:
        """Reserve the start, store the first state, and create the origin in the first store.

        Returns:
            The origin, and the snapshot that it names. The snapshot is None if another founder has chosen another.
        """
        state, last = found.state, found.last
        start = found.start if self.is_drill else found.family.reserve(self.cluster, found.start)
        # The cluster that an inactive copy came from may still act.
        is_copy = not self.is_replacement or last.are_gateways_off
        # fault: publishers-are-not-told
        snapshot = state.restored_at(start, is_copy=is_copy, ancestor=self.source, is_drill=self.is_drill)
        stored = [CoreStates(store, cluster=self.cluster).save(snapshot, start) for store in self.stores]
        wanted = Origin(
            cluster=self.source,
            position=state.position,
            term=state.term,
            time_ns=state.time_ns,
            start=start,
            state=stored[0].name,
            restored_at=datetime.fromtimestamp(self.stores[0].environment.clock.time(), UTC),
            mode="drill" if self.is_drill else "copy" if is_copy else "replacement",
            ancestor_end=found.end,
            ancestor_time_ns=last.time_ns if last.position >= found.end else None,
            is_ancestor_closed=found.is_closed,
            skipped=self.skipped,
            stores=tuple(map(store_name, in_write_order(self.stores))),
        )
        origin = create_origin(in_write_order(self.stores)[0], self.cluster, wanted)
        return origin, snapshot if origin.state == wanted.state else None

    def _list(self) -> StoredCluster:
        return StoredCluster(self.stores, self.source, is_ignored=self.ignored.__contains__)

    def _list_and_read(self, checkpoint: Checkpoint) -> tuple[StoredCluster, CoreState]:
        for _ in range(_MOVE_LOOKS):
            stored = self._list()
            try:
                return stored, self._read(stored, checkpoint)
            except ConfigError, CorruptionError:
                if not any(may_be_lost(store, self.source, stored.end) for store in self.stores):
                    raise
            self.stores[0].environment.clock.sleep(_LOOK_EVERY_S)
        stored = self._list()
        return stored, self._read(stored, checkpoint)

    def _read(self, stored: StoredCluster, checkpoint: Checkpoint) -> CoreState:
        limit = stored.end if self.point.position is None else min(self.point.position, stored.end)
        known = newest_state(self.stores, self.source, self.point._replace(position=limit))
        read_from = known.position
        if (saved := checkpoint.load()) is not None and known.position < saved.position <= limit:
            known = saved

        def on_progress(done: int, whole: int) -> None:
            # The state follows the log in place.
            checkpoint.note(known)
            self.on_progress(done, whole)

        try:
            self._compare_stores(read_from)
            state = stored.state_at(self.point, on_progress, known=known, read_from=read_from)
            self._compare_stores(state.position)
        except ConfigError, CorruptionError:
            checkpoint.remove()
            raise
        return state

    def _compare_stores(self, position: Position) -> None:
        """Check that the stores have one history in front of a position, and at their ends before it.

        Invariant: neither the first state nor the point comes from log that another store shows to be lost.
        """
        if len(self.stores) < 2:  # one store has one history
            return
        archives = [LogArchive(store, cluster=self.source) for store in self.stores]
        # The origin decides which log of an ancestor counts, and that need not be the newer one.
        start = origin.start if (origin := existing_origin(self.stores, self.source)) else 0
        places = (position, *(min(position, one.end()) for one in archives))
        require_one_history(archives, (one for one in places if one > start))

    def _with_family(self, state: CoreState, end: Position, last: CoreState) -> Found:
        family = Family(self.stores, self.source, [one["ancestor"] for one in last.restores()])
        room = room_for_released(self.stores, self.source, last) if end < _COPY_START_MAX else 0
        return Found(state, end, last, family, family.next_start(self.cluster, Position(end + room)))

    def _check_positions(self, found: Found) -> None:
        origins = [one for store in self.stores if (one := read_origin(store, self.source)) is not None]
        if self.is_replacement and (branch := next((one for one in origins if one.is_branch), None)):
            text = (
                f"{self.source} is a lost tail of cluster {branch.cluster}, so a replacement would not close that "
                "cluster."
            )
            step = Step("Restore a copy, stop that cluster yourself, and run {command}.", "backup activate")
            raise Problem("not_replaceable", text, {"cluster": self.source}, (step,)).error(
                ConfigError, path="replace"
            )
        if "drill" in [one.mode for one in origins] + [one["mode"] for one in found.last.restores()]:
            raise ConfigError(
                f"Cluster {self.source} is a drill, whose positions other clusters may have too. Restore the cluster "
                "that it came from, or add --drill.",
                path="source",
            )
        if not self.is_replacement and found.start >= _COPY_START_MAX:
            raise ConfigError(
                "Copies of this cluster have used up half of all positions. Use --drill or --replace.",
                path="drill",
            )

    def _unfinished(self, wait_s: float) -> Problem:
        text = (
            f"The restore is not finished: cluster {self.source} has not closed within {wait_s:g} s, so it may still "
            "acknowledge messages."
        )
        steps = (
            Step("If it runs, make sure that its archiver runs too, and repeat the command."),
            Step("If it is dead, repeat the command with --assume-dead."),
            Step(
                "To keep that cluster instead, run {command} on it; otherwise it closes as soon as its archiver reads "
                "the stores.",
                "backup activate",
            ),
        )
        return Problem("restore_unfinished", text, {"cluster": self.source}, steps)

    def _note_closing(self, error: SequencerError) -> None:
        """Add to a refusal that a replacement has begun. An earlier attempt may have had another UUID."""
        found, is_recorded = problem_of(error), False
        for store in self.stores:
            with suppress(SequencerError):
                if replacement_of(store, self.source) and not finished_replacement(store, self.source):
                    is_recorded = True
        if not is_recorded:
            return
        text = f"An unfinished restore has told cluster {self.source} to refuse all messages. "
        steps = (
            Step(
                "Make sure that its archiver runs, which repairs the stores. Repeat the command in a minute."
            ),
            Step(
                "If that fails, or to keep that cluster, open it again: run {command} on it, with its stores.",
                "backup activate",
            ),
        )
        problem = replace(found, text=text + found.text, steps=(*steps, *found.steps))
        error.args = (problem.render(),)
        problem.attach(error)


def other_folders(stores: Sequence[ObjectStore], cluster: str) -> frozenset[str]:
    """Return the other clusters in the stores. A new one may be a branch, with log that a known state contains."""
    return frozenset(name for store in stores for name in store.folders("clusters")) - {cluster}


def last_state(stores: Sequence[ObjectStore], cluster: str, known: CoreState | None = None) -> CoreState:
    """Return the state of the core at the end of the stored log; an earlier one if that log cannot be used.

    Args:
        known: State at an earlier position, to continue from.

    Raises:
        UnavailableError, NotAuthorizedError: A store does not answer.
    """
    state = known or CoreState()
    with suppress(ConfigError, CorruptionError, StorageError, UnsupportedError):
        stored = StoredCluster(stores, cluster, is_ignored=lambda _name: True)
        if state.position < stored.end:
            state = max(state, newest_state(stores, cluster, LogPoint()), key=lambda one: one.position)
        if state.position < stored.end:
            state = stored.state_at(LogPoint(), reads_all=False, known=state)
    return state


def existing_origin(stores: Sequence[ObjectStore], cluster: str) -> Origin | None:
    """Return the origin that counts. A store that a later attempt has skipped may have that of an earlier one.

    Raises:
        As for `read_origin`.
    """
    found = [one for store in in_write_order(stores) if (one := read_origin(store, cluster)) is not None]
    return max(found, key=lambda one: len(one.skipped), default=None)


def _warn_of_empty_parts(store: ObjectStore, names: Sequence[str]) -> None:
    for name in names:
        facts = {"store": str(store.location), "object": name}
        _LOG.warning(
            "a part of the log was never written completely, and is left out", extra={"facts": facts}
        )
