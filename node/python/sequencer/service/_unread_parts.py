"""Parts of the log that have arrived and are not processed yet. They are handed out in slices that take a short time.

A replica sends outputs, reports and reconnects only between two turns. Without slices, a turn of an overloaded replica
would process all that has arrived during the last one, so its turns would grow without bound, and nobody would get an
answer. The size of a slice follows from the time that the last ones took.

Invariant: the slices are the parts, in their order and cut between frames. The end of a subscription keeps its place.
"""

import math
from collections import deque
from typing import Final, NamedTuple

from sequencer._anchors import frame_size
from sequencer.types import Position

TURN_S: Final = 0.2
"""Time after which a turn begins no further slice."""
_SLICE_S: Final = 0.05
_FIRST_BYTES: Final = 4096
_SLICE_BYTES_MAX: Final = 1 << 30
_BYTES_MAX: Final = 32 << 20
"""Beyond this size, parts are due whatever time they take, because each poll may bring more."""


class Part(NamedTuple):
    """Whole frames, with the commit position when they were read."""

    at: Position
    commit: Position
    frames: bytes


class Ended(NamedTuple):
    """The end of a subscription."""

    reason: str
    position: Position


class UnreadParts:
    """See the module's description.

    Attributes:
        slice_bytes: Size of the log that is expected to take `_SLICE_S`.
    """

    def __init__(self) -> None:
        self._queue: deque[Part | Ended] = deque()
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
        return next((one.commit for one in reversed(self._queue) if isinstance(one, Part)), 0)

    def add(self, item: Part | Ended) -> None:
        """Append a part, or the end of the subscription."""
        self._queue.append(item)
        self._bytes += len(item.frames) if isinstance(item, Part) else 0

    def clear(self) -> None:
        """Drop everything, because reading continues elsewhere."""
        self._queue.clear()
        self._taken = self._bytes = 0

    def take(self) -> Part | Ended:
        """Return the next slice, which has at least one frame unless its part has none."""
        first, start = self._queue[0], self._taken
        if isinstance(first, Ended):
            return self._queue.popleft()
        frames, end = first.frames, len(first.frames)
        self._was_cut = end - start > self.slice_bytes
        if self._was_cut:
            end = start
            while end - start < self.slice_bytes:
                end += frame_size(frames, end)
        self._taken, self._bytes = end, self._bytes - (end - start)
        if end == len(frames):
            self._queue.popleft()
            self._taken = 0
        return Part(Position(first.at + start), first.commit, frames[start:end])

    def note(self, size: int, took_s: float) -> None:
        """Adapt the size of slices to the time that this much log has taken.

        It falls at once. It rises slowly unless it was the limit, since cheap frames may be followed by costly ones.
        """
        if size:
            most = min(_SLICE_BYTES_MAX, self.slice_bytes * (2 if self._was_cut else 1.01) + 1)
            self.slice_bytes = max(1, int(min(most, size * _SLICE_S / took_s if took_s > 0 else math.inf)))
        self._was_cut = False
