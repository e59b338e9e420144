"""States of the core that a store has beyond the end of its log, because it has lost parts.

The cluster may have lost that log too, and written other frames. Another history would then continue that state.

Invariant: the stored log reaches such a state only if the frame that ends there is not newer than the state.
"""

from sequencer._native import decode_frames
from sequencer.backup import CoreStates, LogArchive
from sequencer.backup._core_states import StoredState
from sequencer.errors import ConfigError, NotAuthorizedError, StorageError
from sequencer.types import Position, Term


class EarlyStates:
    """The unconfirmed states in one store. All methods block, and raise the errors of the store."""

    def __init__(self, archive: LogArchive) -> None:
        self._states = CoreStates(archive.store, cluster=archive.cluster)
        self._early: list[StoredState] = []

    def find(self, end: Position) -> None:
        """List the states behind the end of the intact log."""
        self._early = list(self._states.oldest(end + 1))

    def settle(self, frames: bytes, at: Position, term_before: Term) -> None:
        """Delete the states that a part is about to reach or to leave behind a gap, unless it confirms them."""
        if not (reached := [one for one in self._early if one.position <= at + len(frames)]):
            return
        times = {one.end: one.timestamp_ns for one in decode_frames(frames, at=at, previous_term=term_before)}
        try:
            self._states.delete([one for one in reached if not self._fits(one, times.get(one.position))])
        except NotAuthorizedError as error:
            raise StorageError(
                f"{error} This store has a state of the core that the log does not confirm. Allow deletions, or give "
                "the archiver another folder."
            ) from error
        self._early = [one for one in self._early if one not in reached]

    def _fits(self, stored: StoredState, frame_ns: int | None) -> bool:
        try:
            state = self._states.load_intact(stored)
        except ConfigError:
            state = None
        if state is None:
            return False
        # No frame ends at the first state of a restored cluster, which a returning store may get before its origin.
        if state.floor == state.position:
            return True
        # A node notes its clock, which may be ahead of the last frame. Frames that replace lost ones come later still.
        return frame_ns is not None and frame_ns <= state.time_ns
