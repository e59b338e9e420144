"""Timestamps of the newest frames by position, in bounded memory, to find the times of recent causes."""

import sys
from array import array
from bisect import bisect_left
from collections import deque

CHUNK_FRAMES = 1 << 16
FRAMES_MAX = 1 << 21
"""Number of frames to keep, at 16 bytes each: 32 MiB, or two seconds at a million frames per second."""


class _Chunk:
    __slots__ = ("positions", "stamps")

    def __init__(self) -> None:
        self.positions = array("Q")
        self.stamps = array("Q")


class FrameTimes:
    """Timestamps of at least the last `frames_max` frames, rounded up to whole chunks.

    Attributes:
        first: Position of the first frame that was ever added; None without frames.
        last_ns: Newest timestamp; 0 without frames.
    """

    def __init__(self, frames_max: int = FRAMES_MAX) -> None:
        self._chunks: deque[_Chunk] = deque([_Chunk()])
        self._chunk_frames = min(CHUNK_FRAMES, frames_max)
        self._chunks_max = -(-frames_max // self._chunk_frames) + 1
        self.first: int | None = None
        self.last_ns = 0

    def add(self, times: bytes) -> array[int]:
        """Add the times from `decode_inputs`: position and timestamp of each frame, 8 bytes each, little-endian.

        Returns:
            Positions of these frames.
        """
        both = array("Q", times)
        if sys.byteorder == "big":
            both.byteswap()
        positions, stamps = both[::2], both[1::2]
        chunk = self._chunks[-1]
        if len(chunk.positions) >= self._chunk_frames:
            chunk = _Chunk()
            self._chunks.append(chunk)
            if len(self._chunks) > self._chunks_max:
                self._chunks.popleft()
        chunk.positions.extend(positions)
        chunk.stamps.extend(stamps)
        if stamps:
            self.first = positions[0] if self.first is None else self.first
            self.last_ns = stamps[-1]
        return positions

    def of(self, position: int) -> int | None:
        """Return the timestamp of the frame at a position, in ns since the Unix epoch; None if it is too old."""
        for chunk in reversed(self._chunks):
            positions = chunk.positions
            if positions and position >= positions[0]:
                place = bisect_left(positions, position)
                return (
                    chunk.stamps[place] if place < len(positions) and positions[place] == position else None
                )
        return None
