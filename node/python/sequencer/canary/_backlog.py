"""The part of the log that a trial has received, and that one of its rounds has yet to apply."""

from collections import deque
from typing import Final

from sequencer.types import Position

BACKLOG_BYTES_MAX: Final = 64 << 20


class Backlog:
    """Buffer of consecutive whole frames. A full buffer accepts no further frames.

    Attributes:
        end: Position of the next frame that it takes.
    """

    def __init__(self) -> None:
        self._parts: deque[tuple[int, bytes]] = deque()
        self.end = Position(0)

    @property
    def start(self) -> Position:
        """Position of the first frame."""
        return Position(self._parts[0][0]) if self._parts else self.end

    @property
    def has_room(self) -> bool:
        """Whether so much is free that it is worth reading the log again."""
        return self.end - self.start < BACKLOG_BYTES_MAX // 2

    def restart(self, position: int) -> None:
        """Drop all frames, and continue at a position."""
        self._parts.clear()
        self.end = Position(position)

    def add(self, frames: bytes, at: int) -> None:
        """Take the frames from `end` on, if they are among these."""
        if at <= self.end < at + len(frames) and self.end - self.start < BACKLOG_BYTES_MAX:
            self._parts.append((self.end, frames[self.end - at :]))
            self.end = Position(at + len(frames))

    def drop_before(self, position: int) -> None:
        """Drop the parts that end at a position or before it."""
        while self._parts and self._parts[0][0] + len(self._parts[0][1]) <= position:
            self._parts.popleft()

    def read(self, start: int, end: int, *, bytes_max: int) -> bytes:
        """Return frames from `start` to `end` at most; the last part may exceed `bytes_max`."""
        found = []
        for at, frames in self._parts:
            if at >= min(end, start + bytes_max):
                break
            if at + len(frames) > start:
                found.append(frames[max(0, start - at) : end - at])
        return b"".join(found)
