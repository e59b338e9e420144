"""Finds a time in the log on a node's disk. Times never fall, and segments begin with whole frames, so it bisects."""

from bisect import bisect_left
from contextlib import suppress
from pathlib import Path
from typing import Final

from sequencer._native import read_log, scan_log
from sequencer._records._anchors import anchor_at
from sequencer._records._log_files import read_segments, read_start, read_watermark
from sequencer.errors import SequencerError
from sequencer.types import Position, Term

_STEP_BYTES: Final = 1 << 20


def first_time(frames: bytes, at: int) -> int:
    """Return the timestamp of the first one of some verified frames."""
    anchor = anchor_at(frames, at, at)
    assert anchor is not None  # noqa: S101  # there is a frame
    return anchor.time_ns


def position_before(directory: Path, time_ns: int) -> Position | None:
    """Return the position of a committed frame that is older than a time, and close to the last such frame.

    Args:
        directory: The directory `log` of a node, which may be running.

    Returns:
        None if the disk has no such frame. After damage, or a trim during the search, it may be None or far back.
    """
    found = None

    def time_at(place: tuple[Position, Term]) -> int:
        return first_time(read_log(directory, *place, 1), place[0])

    with suppress(OSError, SequencerError):
        if (start := read_start(directory)) is None or (watermark := read_watermark(directory)) is None:
            return None
        end = watermark.committed
        places = [start] * (start[0] < end) + [
            (one.base, one.term_before)
            for one in read_segments(directory)
            if start[0] < one.base < end and one.term_before is not None
        ]
        if not (count := bisect_left(places, time_ns, key=time_at)):
            return None
        place = places[count - 1]
        while place[0] < end and time_at(place) < time_ns:
            found = place[0]
            _, _, ends, term = scan_log(directory, *place, _STEP_BYTES, _STEP_BYTES, 0)
            place = ends[-1], term
    return found
