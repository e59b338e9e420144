"""Finds a time in the log on a node's disk. Times never fall, so it needs no index.

1. Segments begin with whole frames, so a bisection finds the last one that begins before the time.
2. A second bisection, over bytes that look like the headers of frames, guesses a place in that segment.
3. A scan verifies all frames from shortly before that place on. If it fails, it begins at the segment's start.

Invariant: a payload may imitate frames, even their checksums. So a guess counts only behind a scan that is longer than
any payload.
"""

import re
from bisect import bisect_left
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, Final

from sequencer._native import FRAME_BYTES_MAX, HEADER_BYTES, read_log, scan_log
from sequencer._records._anchors import anchor_at
from sequencer._records._log_files import (
    FRAMES_AT,
    read_segment,
    read_start,
    read_watermark,
    segment_bases,
    segment_path,
)
from sequencer.errors import CorruptionError, SequencerError
from sequencer.types import Position, Term

_STEP_BYTES: Final = 1 << 18
_WINDOW_BYTES: Final = 1 << 16
_TERMS_TRIED: Final = 8
_HEADER: Final = re.compile(rb"\x01(?=[^\x00]\x00\x00.{12}(.{8}))", re.DOTALL)
"""Version, kind, flags and, behind the source, the timestamp."""
_VERSION_AT: Final = 8
_ALIGNMENT: Final = 8

_Place = tuple[Position, Term]
"""The position of a frame, and the term in front of it."""


def first_time(frames: bytes, at: int) -> int:
    """Return the timestamp of the first one of some verified frames.

    Raises:
        CorruptionError: There is no frame.
    """
    if (anchor := anchor_at(frames, at, at)) is None:
        raise CorruptionError(f"The log has no frame at {at}.", position=Position(at))
    return anchor.time_ns


def position_before(directory: Path, time_ns: int) -> Position | None:
    """Return the position of a committed frame that is older than a time, and close to the last such frame.

    Args:
        directory: The directory `log` of a node, which may be running.

    Returns:
        None if the disk has no such frame. After damage, or a trim during the search, it may be None or far back.
    """
    found = None

    def time_at(place: _Place) -> int:
        return first_time(read_log(directory, *place, 1), place[0])

    with suppress(OSError, SequencerError):
        if (start := read_start(directory)) is None or (watermark := read_watermark(directory)) is None:
            return None
        end, bases = watermark.committed, segment_bases(directory)
        firsts = [start[0]] * (start[0] < end) + [base for base in bases if start[0] < base < end]

        def place_at(first: Position) -> _Place:
            if first == start[0]:
                return start
            if (term := read_segment(directory, first).term_before) is None:
                raise CorruptionError(f"The segment at {first} has no valid header.", position=first)
            return first, term

        if not (count := bisect_left(firsts, time_ns, key=lambda first: time_at(place_at(first)))):
            return None
        place, until = place_at(firsts[count - 1]), [*firsts, end][count]
        base = max((one for one in bases if one <= place[0]), default=place[0])
        with segment_path(directory, base).open("rb") as file:
            guess = _guess(file, base, range(place[0], until), range(time_at(place), time_ns))
        later = _verified(directory, guess, place[1]) if guess > place[0] else None
        if later is not None and later[0] < end and time_at(later) < time_ns:
            place = later
        while place[0] < end and time_at(place) < time_ns:
            found = place[0]
            _, _, ends, term = scan_log(directory, *place, _STEP_BYTES, _STEP_BYTES, 0)
            place = ends[-1], term
    return found


def _guess(file: BinaryIO, base: int, positions: range, times: range) -> int:
    """Return where a frame seems to begin, so far before the last one with such a time that a scan can verify it."""
    low, high = positions.start, positions.stop
    while high - low > _STEP_BYTES:
        middle = (low + high) // 2
        if (header := _next_header(file, base, range(middle, high), times.start)) and header[1] in times:
            low = header[0]
        else:
            high = middle
    back = low - FRAME_BYTES_MAX - 3 * _STEP_BYTES
    header = _next_header(file, base, range(back, low), times.start) if back > positions.start else None
    return positions.start if header is None else header[0]


def _next_header(file: BinaryIO, base: int, positions: range, least_ns: int) -> tuple[int, int] | None:
    """Return the first of some positions at which bytes look like a header that is not too old, with its time."""
    for first in positions[: FRAME_BYTES_MAX + 1 : _WINDOW_BYTES]:
        file.seek(FRAMES_AT + first - base)
        for found in _HEADER.finditer(file.read(_WINDOW_BYTES + HEADER_BYTES), _VERSION_AT):
            at, time_ns = first + found.start() - _VERSION_AT, int.from_bytes(found[1], "little")
            if at % _ALIGNMENT == 0 and at in positions and least_ns <= time_ns < 2 * least_ns:
                return at, time_ns
    return None


def _verified(directory: Path, guess: int, first_term: Term) -> _Place | None:
    """Return the place behind a whole scan from a guess on, if that succeeds in one of the next terms."""
    for term in range(first_term, first_term + _TERMS_TRIED):
        with suppress(SequencerError):
            _, _, ends, last_term = scan_log(
                directory, guess, term, FRAME_BYTES_MAX + _STEP_BYTES, _STEP_BYTES, 0
            )
            if ends and ends[-1] - guess > FRAME_BYTES_MAX:
                return ends[-1], last_term
    return None
