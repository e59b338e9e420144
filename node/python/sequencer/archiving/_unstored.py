"""Log that an archiver has read but not stored yet, and the time at which it must be stored."""

import math
from typing import Final

from sequencer import _native
from sequencer._records._bodies import read_record
from sequencer.backup import LogPiece
from sequencer.types import FrameKind, Position, Term

_IDLE_FACTOR: Final = 30
"""Idle log may wait this many times the delay: a minute by default."""
_IDLE_S_MAX: Final = 60.0
_IDLE_KINDS: Final = 1 << FrameKind.TICK | 1 << FrameKind.PROGRESS
_REPORT_KINDS: Final = 1 << FrameKind.RETENTION | 1 << FrameKind.CLUSTER_VERSION


class Unstored:
    """Frames for the next parts.

    A restore loses nothing if it lacks *idle* frames: ticks, progress of services, and reports of stores.

    Attributes:
        at: Position of the first frame.
        end: Position behind the last one.
        due_s: Time at which the part must be stored.
        news_s: Time at which the first frame that is not idle was read; None if there is none.
        opened_at: Position behind the newest added frame that has opened a closed cluster; 0 if there was none.
    """

    def __init__(self, at: Position, delay_s: float) -> None:
        self.at = self.end = at
        self.pieces: list[LogPiece] = []
        self.due_s = math.inf
        self.news_s: float | None = None
        self.opened_at = Position(0)
        self._delay_s = delay_s

    def add(self, frames: bytes, term_before: Term, kinds: int, now_s: float) -> None:
        """Append frames, whose kinds are in a mask."""
        if not self.pieces:
            self.due_s = now_s + max(self._delay_s, min(_IDLE_FACTOR * self._delay_s, _IDLE_S_MAX))
        is_idle = not kinds & ~(_IDLE_KINDS | _REPORT_KINDS)
        if kinds & 1 << FrameKind.RETENTION or (is_idle and kinds & _REPORT_KINDS):
            for frame in _native.decode_frames(frames, at=self.end, previous_term=term_before):
                if 1 << frame.kind & _REPORT_KINDS:
                    name = record.name if (record := read_record(frame)) is not None else ""
                    is_idle = is_idle and _is_report(frame, name)
                    if name == "cluster_replaced":
                        # A replacement waits for this frame, and its clients with it.
                        self.due_s = now_s
                    elif name == "cluster_reopened":
                        self.opened_at = frame.end
        self.pieces.append(LogPiece(self.end, term_before, frames, Position(self.end + len(frames))))
        self.end = self.pieces[-1].end
        if not is_idle:
            self.news_s = now_s if self.news_s is None else self.news_s
            self.hurry(now_s)

    def take(self, limit_bytes: int) -> Unstored:
        """Remove and return the first pieces, up to a size, but at least one."""
        count = max(1, sum(piece.end - self.at <= limit_bytes for piece in self.pieces))
        part = Unstored(self.at, self._delay_s)
        part.pieces, self.pieces = self.pieces[:count], self.pieces[count:]
        part.end, part.news_s = part.pieces[-1].end, self.news_s
        self.at = part.end
        if not self.pieces:
            self.due_s, self.news_s = math.inf, None
        return part

    def hurry(self, now_s: float) -> None:
        """Let the frames wait no longer than the delay."""
        self.due_s = min(self.due_s, now_s + self._delay_s)


def _is_report(frame: _native.Frame, record: str) -> bool:
    if frame.kind == FrameKind.RETENTION and not record:
        return (_native.decode_body(frame.kind, frame.payload) or {}).get("what") == "archived"
    return record == "stored"
