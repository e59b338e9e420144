"""Computes the state of the core of a cluster from its stored log. `_restorable` judges whether that is enough."""

import heapq
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import Final, NamedTuple

from sequencer._native import CoreState
from sequencer.backup._archived_log import ArchivedLog
from sequencer.backup._core_states import CoreStates, StoredState
from sequencer.backup._log_archive import LogArchive
from sequencer.backup._origin import read_origin
from sequencer.backup._points import LogPoint
from sequencer.errors import ConfigError, CorruptionError, StorageError
from sequencer.object_store import ObjectStore
from sequencer.object_store._bucket_errors import ColdObjectError
from sequencer.types import Position

type OnProgress = Callable[[int, int], None]
"""Called with the bytes of log that were read, and with all bytes."""
_TIME_NS_MAX: Final = 2**64 - 1
_BATCH_MAX: Final = 1000


def no_progress(_done: int, _all: int) -> None:
    """Show nothing."""


class Followed(NamedTuple):
    """How far a state has followed the log."""

    state: CoreState
    is_at_time: bool = False
    """Whether the next frame is newer than the wanted time."""
    damage: CorruptionError | StorageError | None = None
    """Why the next part cannot be read from any store."""


def core_state_at(
    stores: Sequence[ObjectStore], cluster: str, point: LogPoint, on_progress: OnProgress = no_progress
) -> CoreState:
    """Return the state of the core at a point, or where the log before it has a gap.

    Raises:
        ConfigError: No frame begins at the position.
        CorruptionError, StorageError: No store has an intact copy of the log.
        UnsupportedError: A newer release wrote the log.
        UnavailableError, NotAuthorizedError: A store does not answer.
    """
    state = newest_state(stores, cluster, point)
    archives = [LogArchive(store, cluster=cluster) for store in stores]
    limit = max(archive.end() for archive in archives) if point.position is None else point.position
    end = max(archive.reach(state.position, limit) for archive in archives)
    state, _, damage = follow_log(state, archives, end, point.time_ns, on_progress)
    if damage is not None:
        raise damage
    return state


def follow_log(
    state: CoreState,
    archives: Sequence[LogArchive],
    end: Position,
    time_ns: int | None,
    on_progress: OnProgress = no_progress,
) -> Followed:
    """Apply the log up to a position to a state, but no frame that is newer than `time_ns`.

    Raises:
        ConfigError: No frame begins at the position.
        CorruptionError: Intact parts do not continue the state.
        UnsupportedError, UnavailableError, NotAuthorizedError: As for `core_state_at`.
    """
    log, begin = ArchivedLog(archives), state.position
    until_ns = None if time_ns is None else min(max(time_ns, 0), _TIME_NS_MAX)
    if end <= begin or not log.open(begin, end):
        return Followed(state)
    while True:
        try:
            piece = log.read()
        except (CorruptionError, StorageError) as error:
            return Followed(state, damage=error)
        if piece is None:
            return Followed(state)
        on_progress(piece.at - begin, end - begin)
        if not piece.frames and piece.end <= end:
            # The log of an ancestor ends here. The restored cluster began with this state. The pin of a copy may be
            # missing, because a cluster that is restored from this state begins without pins.
            state = CoreState(state.restored_at(piece.end, is_copy=False))
            continue
        try:
            if not state.follow(piece.frames[: end - piece.at], until_ns):
                return Followed(state, is_at_time=True)
        except CorruptionError:
            if piece.end <= end:
                raise
        if state.position < min(end, piece.end):
            raise ConfigError(
                f"No frame begins at {end}. The nearest position before it is {state.position}.", path="point"
            )


def stored_states(
    stores: Sequence[ObjectStore], cluster: str, at_most: Position | None = None
) -> Iterator[tuple[StoredState, CoreStates]]:
    """Yield the snapshots of the core that belong to the log of a cluster, newest first, with those of its ancestors.

    Raises:
        CorruptionError, UnsupportedError: The origin of a restored cluster cannot be read.
        UnavailableError, NotAuthorizedError: A store does not answer.
    """
    each = (_states_in(store, cluster, at_most) for store in stores)
    return heapq.merge(*each, key=lambda one: one[0], reverse=True)


def _states_in(
    store: ObjectStore, cluster: str, at_most: Position | None
) -> Iterator[tuple[StoredState, CoreStates]]:
    states, origin = CoreStates(store, cluster=cluster), read_origin(store, cluster)
    for stored in states.newest(at_most):
        # A founder that came second has stored a state, too, with which the cluster did not begin.
        if origin is None or stored.position > origin.start or stored.name == origin.state:
            yield stored, states
    if origin is not None:
        end = origin.position if at_most is None else min(at_most, origin.position)
        yield from _states_in(store, origin.cluster, Position(end))


def newest_state(
    stores: Sequence[ObjectStore], cluster: str, point: LogPoint, *, skips_cold: bool = True
) -> CoreState:
    """Return the newest intact snapshot up to a point; the state of an empty log if there is none.

    A time is found by a binary search in ever larger batches, because the names show only positions.

    Args:
        skips_cold: Let an older snapshot and the log behind it stand in for one in a cold storage class.

    Raises:
        CorruptionError, UnsupportedError, UnavailableError, NotAuthorizedError: As for `stored_states`.
    """
    listed, count, best = stored_states(stores, cluster, point.position), 1, None
    cold: dict[Position, ColdObjectError] = {}
    while best is None and (batch := list(islice(listed, count))):
        count, locked = min(2 * count, _BATCH_MAX), None
        while batch:
            index = len(batch) - 1 if best is None else len(batch) // 2
            stored, states = batch[index]
            try:
                state = states.load_intact(stored)
            except ConfigError as error:
                # The search may have gone too far back, to a key that the point does not need.
                locked, batch = error, batch[:index]
                continue
            except ColdObjectError as error:
                if not skips_cold:
                    raise
                state, cold[stored.position] = None, error
            if state is None:
                del batch[index]
            elif point.time_ns is None or state.time_ns <= point.time_ns:
                best, batch = state, batch[:index]
            else:
                batch = batch[index + 1 :]
        if best is None and locked is not None:
            raise locked
    found, skipped = best or CoreState(), max(cold, default=Position(0))
    # A cold snapshot does not tell its time, so it may lie behind the point.
    if skipped > found.position and (point.time_ns is None or best is None):
        reach = max(LogArchive(one, cluster=cluster).reach(found.position, skipped) for one in stores)
        if reach < (skipped if point.time_ns is None else 1):
            raise cold[skipped]
    return found
