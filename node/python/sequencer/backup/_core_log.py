"""Computes the state of the core of a cluster from its stored log. `_restorable` judges whether that is enough."""

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple, TypeAlias

from sequencer._native import CoreState
from sequencer.backup._archived_log import ArchivedLog
from sequencer.backup._core_states import CoreStates, StoredState
from sequencer.backup._log_archive import LogArchive, chain_from
from sequencer.backup._origin import line_of, read_origin
from sequencer.backup._points import LogPoint
from sequencer.errors import ConfigError, CorruptionError, StorageError
from sequencer.object_store import ObjectStore
from sequencer.types import Position

OnProgress: TypeAlias = Callable[[int, int], None]
"""Called with the bytes of log that were read, and with all bytes."""
_TIME_NS_MAX: Final = 2**64 - 1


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
    chains = [chain_from(state.position, archive.parts()) for archive in archives]
    end = max((chain[-1].end for chain in chains if chain), default=state.position)
    if point.position is not None:
        end = min(end, point.position)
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


def stored_states(stores: Sequence[ObjectStore], cluster: str) -> list[tuple[StoredState, CoreStates]]:
    """Return the snapshots of the core that belong to the log of a cluster, newest first, with those of its ancestors.

    Raises:
        CorruptionError, UnsupportedError: The origin of a restored cluster cannot be read.
        UnavailableError, NotAuthorizedError: A store does not answer.
    """
    found = []
    for store in stores:
        for owner, end in line_of(store, cluster):
            states, origin = CoreStates(store, cluster=owner), read_origin(store, owner)
            for stored in states.all():
                # A founder that came second has stored a state, too, with which the cluster did not begin.
                is_unused = (
                    origin is not None and stored.position == origin.start and stored.name != origin.state
                )
                if not is_unused and (end is None or stored.position <= end):
                    found.append((stored, states))
    return sorted(found, key=lambda one: one[0], reverse=True)


def newest_state(stores: Sequence[ObjectStore], cluster: str, point: LogPoint) -> CoreState:
    """Return the newest intact snapshot up to a point; the state of an empty log if there is none.

    Raises:
        CorruptionError, UnsupportedError, UnavailableError, NotAuthorizedError: As for `stored_states`.
    """
    for stored, states in stored_states(stores, cluster):
        if point.position is None or stored.position <= point.position:
            state = states.load_intact(stored)
            if state is not None and (point.time_ns is None or state.time_ns <= point.time_ns):
                return state
    return CoreState()
