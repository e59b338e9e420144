"""The state of the core at the end of one store's log, and its snapshots in that store."""

import logging
import math
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple

from sequencer import _native
from sequencer.backup import CoreStates, LogArchive, LogPoint, Span, core_state_at, newest_state
from sequencer.backup._core_log import follow_log
from sequencer.environment import Environment
from sequencer.errors import ConfigError, CorruptionError, SequencerError, StorageError, UnsupportedError
from sequencer.hosting.intervals import AFTER_CHANGE_NS, AT_LEAST_NS
from sequencer.hosting.recurring import RecurringTask
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_SEARCH_PAUSE_S: Final = 10.0


class _Found(NamedTuple):
    """A state that was computed from the store, and the position and time of the snapshot from which it began."""

    state: _native.CoreState
    saved: Position
    saved_ns: int


class FollowedState:
    """Applies stored frames to the ledger.

    The owner calls `compute`, `follow` and `adopt` one at a time; they block. While the state is unknown, `turn`
    searches for one on another executor, because that may read the whole log behind the newest snapshot.

    A snapshot is stored after `core_bytes` of log, an hour after the last one if the log had news, after a day in any
    case, and when the cluster is closed. These times are those of the log.

    Args:
        on_suspect: Called with a span of the stored log that has a gap or a damaged part.

    Attributes:
        state: None while a gap or a damaged part lies behind the newest snapshot.
    """

    def __init__(
        self,
        archive: LogArchive,
        core_bytes: int,
        saved_state: Callable[[], bytes | None],
        on_suspect: Callable[[Span], None],
        environment: Environment,
    ) -> None:
        self._archive = archive
        self._states = CoreStates(archive.store, cluster=archive.cluster)
        self._core_bytes = core_bytes
        self._saved_state = saved_state
        self._on_suspect = on_suspect
        self._saved = Position(0)
        self._saved_ns = 0
        self._has_news = False
        self._facts = {"store": str(archive.store.location)}
        self._searches = RecurringTask("search", self._search, environment)
        self._found: _Found | None = None
        self._awaited: float = math.inf
        """Position of a node's snapshot that lies ahead of the stored log."""
        self.state: _native.CoreState | None = None

    @property
    def is_searching(self) -> bool:
        """Whether a search is running. It may store a snapshot."""
        return self._searches.is_running

    @property
    def has_found(self) -> bool:
        """Whether a search has found a state, which waits for `adopt`."""
        return self._found is not None

    def wake(self) -> None:
        """End the pause before the next search. Any thread may call this."""
        self._searches.wake()

    def turn(self, position: Position) -> None:
        """Start a search for the state at the end of the stored log if one is needed and due, and return at once."""
        if position >= self._awaited:
            self._awaited = math.inf
            self.wake()
        if not (self.is_searching or self.has_found) and self.state is None:
            self._searches.turn(position)

    def compute(self, position: Position) -> None:
        """Compute the state at a position from the store. No search may be running.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not answer.
        """
        self.state = self._found = None
        if (found := self._computed(position)) is not None:
            self._take(found)

    def adopt(self, position: Position) -> None:
        """Continue the state that a search has found with the log that was stored meanwhile. Raises nothing."""
        if (found := self._found) is None:
            return
        try:
            state = follow_log(found.state, [self._archive], position, None).state
        except SequencerError as error:
            self._warn_of(error)
        else:
            if state.position == position:
                self._take(found._replace(state=state))
            else:
                self._on_suspect(Span(state.position, position))
        self._found = None

    def _take(self, found: _Found) -> None:
        self._saved, self._saved_ns = found.saved, found.saved_ns
        self._has_news, self.state = found.saved < found.state.position, found.state

    def _computed(self, position: Position) -> _Found | None:
        """Return the state at a position; None if a gap or a damaged part lies behind the newest snapshot."""
        stores, cluster, point = [self._archive.store], self._archive.cluster, LogPoint(position=position)
        state = saved = _native.CoreState()
        try:
            state = saved = newest_state(stores, cluster, point)
            state = core_state_at(stores, cluster, point)
        except (ConfigError, CorruptionError, StorageError, UnsupportedError) as error:
            # A damaged object, or one whose key is gone, is like a gap: it must not keep newer log from being stored.
            _LOG.error("the stored log is damaged", extra={"facts": {**self._facts, "why": str(error)}})
        if state.position == position:
            return _Found(state, saved.position, saved.time_ns or self._first_time_ns(position))
        self._on_suspect(Span(state.position, position))
        return None

    def _first_time_ns(self, end: Position) -> int:
        """Return the time of the first frame, from which the hour until the first snapshot counts; 0 without one."""
        with suppress(ConfigError, CorruptionError, StorageError):
            for piece in self._archive.pieces(Position(0), Position(min(end, 1))):
                return _native.decode_frames(piece.frames, at=piece.at, previous_term=piece.term_before)[
                    0
                ].timestamp_ns
        return 0

    def _search(self, position: Position) -> float:
        """Try again to find the state: the store may have been repaired, or a node has one from behind the gap."""
        found = None
        try:
            found = self._computed(position)
            if found is None and (snapshot := self._saved_state()) is not None:
                saved = self._states.save(snapshot, _native.CoreState(snapshot).position)
                if saved.position > position:
                    self._awaited = saved.position
                else:
                    found = self._computed(position)
        except SequencerError as error:
            self._warn_of(error)
        if found is None:
            facts = {**self._facts, "position": position}
            _LOG.warning("the copy has a gap, so no cluster can be restored yet", extra={"facts": facts})
        self._found = found
        return _SEARCH_PAUSE_S

    def _warn_of(self, error: SequencerError) -> None:
        _LOG.warning("no state of the core was found", extra={"facts": {**self._facts, "why": str(error)}})

    def follow(self, frames: bytes, *, has_news: bool) -> None:
        """Apply stored frames, and store a snapshot if one is due. Raises nothing: the frames are stored."""
        if (state := self.state) is None:
            return
        try:
            state.follow(frames)
        except (CorruptionError, UnsupportedError) as error:
            _LOG.error("the log cannot be applied", extra={"facts": {**self._facts, "why": str(error)}})
            self.state = None
            return
        self._saved_ns = self._saved_ns or state.time_ns
        self._has_news = self._has_news or has_news
        if (
            state.position - self._saved >= self._core_bytes
            or state.time_ns - self._saved_ns >= (AFTER_CHANGE_NS if self._has_news else AT_LEAST_NS)
            or self._saved < (state.closed_at or 0)
        ):
            self._save(state)

    def _save(self, state: _native.CoreState) -> None:
        try:
            self._states.save(state.encode(), state.position)
        except SequencerError as error:
            # The next part causes another attempt.
            facts = {**self._facts, "position": state.position, "why": str(error)}
            _LOG.warning("a snapshot of the core could not be stored", extra={"facts": facts})
        else:
            self._saved, self._saved_ns, self._has_news = state.position, state.time_ns, False
