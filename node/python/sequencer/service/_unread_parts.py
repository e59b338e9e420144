"""Parts of the log that have arrived and are not processed yet. They are handed out in slices that take a short time.

A replica sends outputs, reports and reconnects only between two turns. Without slices, a turn of an overloaded replica
would process all that has arrived during the last one, so its turns would grow without bound, and nobody would get an
answer. The size of a slice follows from the time that the last ones took.

Invariant: the slices are the parts, in their order and cut between frames. The end of a subscription keeps its place.
"""

import math
from collections import deque
from typing import Final

from sequencer._records._anchors import frame_size
from sequencer._records._log_piece import LogPiece, last_term, piece_at
from sequencer.errors import SequencerError
from sequencer.types import Position, Term

TURN_S: Final = 0.02
"""Time after which a turn begins no further slice. Queries are answered only between turns."""
_SLICE_S: Final = 0.05
_FIRST_BYTES: Final = 4096
_SLICE_BYTES_MAX: Final = 1 << 30
_BYTES_MAX: Final = 32 << 20
"""Beyond this size, parts are due whatever time they take, because each poll may bring more."""


class UnreadParts:
    """See the module's description.

    Attributes:
        slice_bytes: Size of the log that is expected to take `_SLICE_S`.
    """

    def __init__(self) -> None:
        self._queue: deque[tuple[LogPiece | SequencerError, Position]] = deque()
        self._term = Term(0)
        """Term in front of the rest of a part that was cut."""
        self._taken = 0
        """Bytes of the first part that have been handed out."""
        self._bytes = 0
        self._was_cut = False
        self._until_s = math.inf
        self.slice_bytes = _FIRST_BYTES

    def __bool__(self) -> bool:
        return bool(self._queue)

    def begin_turn(self) -> None:
        """Allow further slices."""
        self._until_s = math.inf

    def is_due(self, now_s: float) -> bool:
        """Return whether this turn takes another slice. It always takes one."""
        is_in_time, self._until_s = now_s < self._until_s, min(self._until_s, now_s + TURN_S)
        return is_in_time or self._bytes > _BYTES_MAX

    @property
    def commit(self) -> int:
        """Newest commit position among the parts; 0 without any."""
        return next((commit for one, commit in reversed(self._queue) if isinstance(one, LogPiece)), 0)

    def add(self, part: LogPiece, commit: Position) -> None:
        """Append a part, with the commit position when it was read."""
        self._queue.append((part, commit))
        self._bytes += len(part.frames)

    def add_end(self, error: SequencerError) -> None:
        """Append the end of the subscription."""
        self._queue.append((error, Position(0)))

    def clear(self) -> None:
        """Drop everything, because reading continues elsewhere."""
        self._queue.clear()
        self._taken = self._bytes = 0

    def take(self) -> tuple[LogPiece | SequencerError, Position]:
        """Return the next slice with its commit position, or the end. A slice has a frame unless its part has none."""
        first, commit = self._queue[0]
        if not isinstance(first, LogPiece):
            return self._queue.popleft()
        if not self._taken and (size := len(first.frames)) <= self.slice_bytes:
            self._was_cut = False
            self._bytes -= size
            return self._queue.popleft()
        frames, start, end = first.frames, self._taken, len(first.frames)
        self._was_cut = end - start > self.slice_bytes
        if self._was_cut:
            end = start
            while end - start < self.slice_bytes:
                end += frame_size(frames, end)
        self._taken, self._bytes = end, self._bytes - (end - start)
        if end == len(frames):
            self._queue.popleft()
            self._taken = 0
        part = piece_at(
            Position(first.at + start), self._term if start else first.term_before, frames[start:end]
        )
        self._term = last_term(part)
        return part, commit

    def note(self, size: int, took_s: float) -> None:
        """Adapt the size of slices to the time that this much log has taken.

        It falls at once. It rises slowly unless it was the limit, since cheap frames may be followed by costly ones.
        """
        if size:
            most = min(_SLICE_BYTES_MAX, self.slice_bytes * (2 if self._was_cut else 1.01) + 1)
            self.slice_bytes = max(1, int(min(most, size * _SLICE_S / took_s if took_s > 0 else math.inf)))
        self._was_cut = False
