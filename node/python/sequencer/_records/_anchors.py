"""Ties a state to the log from which it was computed.

A cluster that loses committed log writes other frames at the same positions, possibly in the same term. But it writes
them later. So two logs that have a frame with the same position, size and timestamp are equal up to that frame.
"""

import struct
from typing import Final, NamedTuple

from sequencer._native import ALIGNMENT, survey_frames
from sequencer.types import Position

OTHER_HISTORY: Final = "other_history"
"""Reason with which a subscription ends if the log lacks an anchor."""
_LENGTH: Final = struct.Struct("<I")
_TIME: Final = struct.Struct("<24xQ")


class Anchor(NamedTuple):
    """The last frame that a state includes."""

    at: Position
    end: Position
    time_ns: int


def frame_size(frames: bytes, offset: int) -> int:
    """Return the size of the frame at an offset, with its padding."""
    length: int = _LENGTH.unpack_from(frames, offset)[0]
    return length + -length % ALIGNMENT


def anchor_at(frames: bytes, at: int, position: int) -> Anchor | None:
    """Read the header at a position within frames that begin `at`; None if they end before.

    If no frame begins there, the result equals no real anchor.
    """
    if not 0 <= position - at <= len(frames) - _TIME.size:
        return None
    (time_ns,) = _TIME.unpack_from(frames, position - at)
    return Anchor(Position(position), Position(position + frame_size(frames, position - at)), time_ns)


def anchor_before(frames: bytes, at: int, position: int) -> Anchor | None:
    """Return the frame that ends at a position, among verified frames that begin `at`; None if it is not among them."""
    if not at < position <= at + len(frames):
        return None
    return anchor_at(frames, at, at + survey_frames(frames[: position - at])[1])


def contradicts(frames: bytes, at: int, anchor: Anchor) -> bool:
    """Return whether verified frames that begin `at` prove that their log lacks an anchor.

    A younger frame in front of the anchor does so too, because the timestamps of one log never fall.
    """
    if anchor.at < at + len(frames):
        return anchor.at >= at and anchor_at(frames, at, anchor.at) != anchor
    last = anchor_before(frames, at, at + len(frames))
    return last is not None and last.time_ns > anchor.time_ns
