"""Finds the state of the core at the end of one store's log: in the store, or behind a gap with a node's snapshot.

Invariant: a node's snapshot is stored only once the stored log has reached it, and not if that log has another frame
there. Otherwise a cluster that loses its tail would leave a state of the lost log behind.
"""

import logging
import math
from collections.abc import Callable
from contextlib import suppress
from typing import Final, NamedTuple

from sequencer._backoff import Backoff
from sequencer._native import CoreState, decode_frames
from sequencer.archiving._write_gate import WriteGate
from sequencer.backup import CoreStates, LogArchive, LogPoint, Span, core_state_at, newest_state
from sequencer.backup._core_log import follow_log
from sequencer.errors import ConfigError, CorruptionError, SequencerError, StorageError, UnsupportedError
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_RETRY_S: Final = 1.0
_PAUSE_S: Final = 10.0


class Found(NamedTuple):
    """A computed state, with its starting snapshot's position and time."""

    state: CoreState
    saved: Position
    saved_ns: int


class _Offer(NamedTuple):
    """A node's snapshot."""

    position: Position
    time_ns: int
    snapshot: bytes


class StateSearch:
    """The attempts to find one state.

    Args:
        saved_state: Returns a snapshot that a node has saved; None if no node returns one.
        on_suspect: Called with a span of the stored log that has a gap or a damaged part.

    Attributes:
        found: Result of the last attempt, until the owner takes it.
        has_met_gap: Whether an attempt has met a gap or a damaged part.
        failure: Why the last attempt could not read or write the store; otherwise empty.
    """

    def __init__(
        self,
        archive: LogArchive,
        saved_state: Callable[[], bytes | None],
        on_suspect: Callable[[Span], None],
        gate: WriteGate,
    ) -> None:
        self._archive = archive
        self._saved_state = saved_state
        self._on_suspect = on_suspect
        self._gate = gate
        self._facts = {"store": str(archive.store.location)}
        self._retry = Backoff(_RETRY_S, _PAUSE_S)
        self._offer: _Offer | None = None
        self._outrun: Found | None = None
        self._lead: float = math.inf
        self.found: Found | None = None
        self.has_met_gap = False
        self.failure = ""

    def has_offer_at(self, position: Position) -> bool:
        """Return whether a stored log with this end has reached a node's snapshot that was ahead of it."""
        offer = self._offer
        return offer is not None and offer.position <= position

    def catch_up(self, position: Position) -> None:
        """Move the result towards an end of the stored log that has outrun it. Raises nothing.

        The next attempt does that as long as attempts gain ground. Otherwise this call blocks, so that the search ends.
        """
        if (found := self.found) is None:
            return
        lead, self._lead = self._lead, position - found.state.position
        if self._lead < lead:
            self._outrun, self.found = found, None
            return
        with suppress(SequencerError):
            if self._follows(found, position):
                return
        self.found = None

    def attempt(self, position: Position, ticket: int) -> float:
        """Try to find the state at a position, and return the pause before the next attempt. This blocks."""
        offer, self._offer = self._offer, None
        try:
            found = self._computed(position)
            if found is None and self._store_offer(offer, position, ticket):
                found = self._computed(position)
        except SequencerError as error:
            self.failure = str(error)
            facts = {**self._facts, "why": self.failure}
            _LOG.warning("no state of the core was found", extra={"facts": facts})
            return self._retry.take()
        if found is None:
            where = {**self._facts, "position": position}
            _LOG.warning("the copy has a gap, so no cluster can be restored yet", extra={"facts": where})
        self.found, self.failure = found, ""
        return _PAUSE_S

    def _computed(self, position: Position) -> Found | None:
        """Return the state at a position; None if a gap or a damaged part lies behind the newest snapshot."""
        outrun, self._outrun = self._outrun, None
        if outrun is not None and self._follows(outrun, position):
            return outrun
        stores, cluster, point = [self._archive.store], self._archive.cluster, LogPoint(position=position)
        state = saved = CoreState()
        try:
            state = saved = newest_state(stores, cluster, point)
            state = core_state_at(stores, cluster, point)
        except (ConfigError, CorruptionError, StorageError, UnsupportedError) as error:
            # A damaged object, or one whose key is gone, is like a gap.
            # fault: damaged-part-ends-the-copy
            _LOG.error("the stored log is damaged", extra={"facts": {**self._facts, "why": str(error)}})
        if state.position == position:
            return Found(state, saved.position, saved.time_ns or self._first_time_ns(position))
        self.has_met_gap = True
        self._on_suspect(Span(state.position, position))
        return None

    def _follows(self, found: Found, position: Position) -> bool:
        return follow_log(found.state, [self._archive], position, None).state.position == position

    def _first_time_ns(self, end: Position) -> int:
        """Return the time of the first frame, from which the hour until the first snapshot counts; 0 without one."""
        with suppress(ConfigError, CorruptionError, StorageError):
            for piece in self._archive.pieces(Position(0), Position(min(end, 1))):
                frames = decode_frames(piece.frames, at=piece.at, previous_term=piece.term_before)
                return frames[0].timestamp_ns
        return 0

    # fault: busy-copy-never-finds-a-state
    def _store_offer(self, offer: _Offer | None, position: Position, ticket: int) -> bool:
        """Store a node's snapshot, or keep it for a later attempt if it is ahead; return whether it is stored."""
        if (offer is None or offer.position > position) and (snapshot := self._saved_state()) is not None:
            state = CoreState(snapshot)
            new = _Offer(state.position, state.time_ns, snapshot)
            # Under load, the newest snapshot may always be ahead.
            offer = min(new, offer or new)
        if offer is None or offer.position > position:
            self._offer = offer
            return False
        if self._contradicts(offer):
            facts = {**self._facts, "position": offer.position}
            _LOG.warning("the snapshot of a node belongs to another log", extra={"facts": facts})
            return False
        with self._gate.writing(ticket) as may_write:
            if may_write:
                CoreStates(self._archive.store, cluster=self._archive.cluster).save(
                    offer.snapshot, offer.position
                )
        return may_write

    def _contradicts(self, offer: _Offer) -> bool:
        """Return whether the stored log has another frame than a snapshot's last; False if it cannot be read there."""
        part = next(self._archive.parts_from(Position(max(0, offer.position - 1))), None)
        if part is None or part.first >= offer.position:
            return False
        try:
            frames = decode_frames(self._archive.fetch(part), at=part.first, previous_term=part.term_before)
        except ConfigError, CorruptionError, StorageError:
            return False
        # A node notes its clock, which may be ahead of the last frame. Frames that replace lost ones come later still.
        return not any(one.end == offer.position and one.timestamp_ns <= offer.time_ns for one in frames)
