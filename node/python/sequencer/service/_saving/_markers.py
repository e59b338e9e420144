"""Splits the log after each frame that requests a snapshot, so that all replicas take it at the same position."""

from collections.abc import Iterator
from typing import NamedTuple

from sequencer._records._bodies import is_wanted
from sequencer.hosting.service_frames import frames_of_service
from sequencer.state_machine.inputs import END, PAYLOAD
from sequencer.types import FrameKind, Position


class MarkedFrames(NamedTuple):
    """Frames for one call of `Kernel.apply_frames`."""

    frames: bytes
    at: Position
    is_wanted: bool
    """Whether a snapshot is requested at their end."""


def cut_frames(frames: bytes, at: Position, *, service: int, also: int = 0) -> Iterator[MarkedFrames]:
    """Split whole frames that begin at a position, after each frame that requests a snapshot.

    The last piece requests none; it is left out if it is empty.

    Args:
        also: Start of a frame at which a piece must end as well.
    """
    markers = frames_of_service(frames, at, service=service, kind=FrameKind.SNAPSHOT_MARKER)
    ends = [marker[END] for marker in markers if is_wanted(marker[PAYLOAD])]
    begin = 0
    for end in sorted({*ends, also}) if at < also < at + len(frames) else ends:
        yield MarkedFrames(frames[begin : end - at], Position(at + begin), is_wanted=end in ends)
        begin = end - at
    if begin < len(frames):
        yield MarkedFrames(frames[begin:] if begin else frames, Position(at + begin), is_wanted=False)
