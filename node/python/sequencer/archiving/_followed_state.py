"""The state of the core at the end of one store's log, and its snapshots in that store."""

import logging
from collections import deque
from collections.abc import Callable
from typing import Final

from sequencer import _native
from sequencer.archiving._state_search import StateSearch
from sequencer.backup import CoreStates, LogArchive
from sequencer.environment import Environment
from sequencer.errors import CorruptionError, SequencerError, UnsupportedError
from sequencer.hosting.intervals import AFTER_CHANGE_NS, AT_LEAST_NS
from sequencer.hosting.recurring import RecurringTask
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
RECENT_BYTES: Final = 32 << 20
"""Stored log that stays in memory during a search. A result that is further behind reads the store again."""


class FollowedState:
    """Applies stored frames to the ledger.

    The owner calls `begin`, `follow` and `adopt` one at a time. While the state is unknown, `turn` searches for it on
    another executor.

    A snapshot is stored after `core_bytes` of log, an hour after the last one if the log had news, after a day in any
    case, and when the cluster is closed. These times are those of the log.

    Attributes:
        state: None until a search has found it.
    """

    def __init__(
        self,
        archive: LogArchive,
        core_bytes: int,
        new_search: Callable[[], StateSearch],
        environment: Environment,
    ) -> None:
        self._states = CoreStates(archive.store, cluster=archive.cluster)
        self._core_bytes = core_bytes
        self._new_search = new_search
        self._search = new_search()
        self._attempts = RecurringTask("search", StateSearch.attempt, environment)
        self._recent = deque[bytes]()
        """The newest stored frames, while the state is unknown."""
        self._recent_bytes = 0
        self._saved = Position(0)
        self._saved_ns = 0
        self._has_news = False
        self._facts = {"store": str(archive.store.location)}
        self.state: _native.CoreState | None = None

    @property
    def is_reading(self) -> bool:
        """Whether the state is unknown, although no gap or damage has shown yet."""
        return self.state is None and not self._search.has_met_gap

    @property
    def failure(self) -> str:
        """Why the last attempt of the search could not use the store; otherwise empty."""
        return self._search.failure

    @property
    def has_found(self) -> bool:
        """Whether a search has found a state, which waits for `adopt`."""
        return self._search.found is not None

    def begin(self) -> None:
        """Forget the state and any search, because the next frames do not continue the last ones."""
        self._search, self.state = self._new_search(), None
        self._forget_recent()
        self.wake()

    def wake(self) -> None:
        """End the pause before the next attempt of the search. Any thread may call this."""
        self._attempts.wake()

    def turn(self, position: Position, ticket: int) -> None:
        """Start an attempt to find the state at the end of the stored log if one is due, and return at once."""
        if not (self._attempts.is_running or self.has_found) and self.state is None:
            if self._search.has_offer_at(position):
                self.wake()
            self._attempts.turn(self._search, position, ticket)

    def adopt(self, position: Position) -> None:
        """Continue the state that a search has found up to the end of the stored log. Raises nothing."""
        search = self._search
        if search.found is not None and search.found.state.position < position - self._recent_bytes:
            search.catch_up(position)
        if (found := search.found) is None:
            self.wake()
            return
        frames = b"".join(self._recent)[found.state.position - (position - self._recent_bytes) :]
        self._forget_recent()
        self._saved, self._saved_ns, self._has_news = found.saved, found.saved_ns, found.saved < position
        if not frames or self._apply(found.state, frames):
            self.state = found.state
        search.found = None

    def follow(self, frames: bytes, *, has_news: bool) -> None:
        """Apply stored frames, and store a snapshot if one is due. Raises nothing: the frames are stored."""
        if self.state is None:
            self._recent.append(frames)
            self._recent_bytes += len(frames)
            while self._recent_bytes > RECENT_BYTES:
                self._recent_bytes -= len(self._recent.popleft())
        else:
            self._has_news = self._has_news or has_news
            if not self._apply(self.state, frames):
                self.state = None

    def _forget_recent(self) -> None:
        self._recent.clear()
        self._recent_bytes = 0

    def _apply(self, state: _native.CoreState, frames: bytes) -> bool:
        try:
            state.follow(frames)
        except (CorruptionError, UnsupportedError) as error:
            _LOG.error("the log cannot be applied", extra={"facts": {**self._facts, "why": str(error)}})
            self._search.has_met_gap = True
            return False
        self._saved_ns = self._saved_ns or state.time_ns
        if (
            state.position - self._saved >= self._core_bytes
            or state.time_ns - self._saved_ns >= (AFTER_CHANGE_NS if self._has_news else AT_LEAST_NS)
            or self._saved < (state.closed_at or 0)
        ):
            self._save(state)
        return True

    def _save(self, state: _native.CoreState) -> None:
        try:
            self._states.save(state.encode(), state.position)
        except SequencerError as error:
            # The next part causes another attempt.
            facts = {**self._facts, "position": state.position, "why": str(error)}
            _LOG.warning("a snapshot of the core could not be stored", extra={"facts": facts})
        else:
            self._saved, self._saved_ns, self._has_news = state.position, state.time_ns, False
