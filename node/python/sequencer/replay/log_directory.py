"""Reads the log in a node's data directory, and checks where its valid frames end.

The frames on this disk may be uncommitted, and a running node changes them at the same time. Before the check reports
an error, it therefore reads the doubtful part again.
"""

import os
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from enum import StrEnum
from itertools import chain
from pathlib import Path

from sequencer._native import Frame, decode_frames, read_log, scan_log
from sequencer._problems import Problem, Step
from sequencer._records._log_files import (
    Segment,
    Watermark,
    cluster_of,
    read_segments,
    read_start,
    read_watermark,
)
from sequencer._records._log_times import position_before
from sequencer._system import _paths
from sequencer.errors import ConfigError, CorruptionError, FailedError, SequencerError
from sequencer.replay._earlier_log import EarlierLog
from sequencer.types import Position, Term

READ_BYTES = 1 << 20


class Health(StrEnum):
    """State of a log on a disk, with the terms of docs/reference/storage.md."""

    CLEAN = "clean"
    """All acknowledged bytes are valid."""
    DOUBTFUL = "doubtful"
    """Bytes that may have been acknowledged are invalid. The node will fetch them from other members."""
    DAMAGED = "damaged"
    """Acknowledged bytes are invalid or missing."""


@dataclass(frozen=True, slots=True)
class LogCheck:
    """Result of a check.

    Attributes:
        health: State of the log.
        start: First checked position.
        end: Position after the last valid frame.
        frames: Number of valid frames.
        watermark: Positions that the node last recorded.
        reason: Error at the end; empty for a clean log.
    """

    health: Health
    start: Position
    end: Position
    frames: int
    watermark: Watermark
    reason: str


class Walk:
    """Iterator over frames from a position on, which stops at the first invalid frame.

    Attributes:
        position: Position of the next frame.
        term: Term of the frame before it.
        frames: Number of frames that were read.
        stop: Reason for the stop; empty before that, and also at the end of the last file if the file is full.
    """

    def __init__(self, directory: Path, position: Position, term: Term) -> None:
        self._directory = directory
        self.position = position
        self.term = term
        self.frames = 0
        self.stop = ""

    def __iter__(self) -> Iterator[list[Frame]]:
        while True:
            try:
                data = read_log(self._directory, self.position, self.term, READ_BYTES)
            except CorruptionError as error:
                self.stop = str(error).rstrip(".")
                return
            if not data:
                return
            frames = decode_frames(data, at=self.position, previous_term=self.term)
            self.position, self.term = frames[-1].end, frames[-1].term
            self.frames += len(frames)
            yield frames


def most_committed(directories: Sequence[Path]) -> Path:
    """Return the first of the data directories of one cluster that has the most committed log."""

    def committed(directory: Path) -> int:
        try:
            watermark = read_watermark(directory / "log")
        except OSError:
            return -1
        return -1 if watermark is None else watermark.committed

    return max(directories, key=committed)


class LogDirectory:
    """See the module's description.

    Args:
        path: The data directory of a node, or the directory `log` in it.
        stores: As for `EarlierLog`.

    Raises:
        FailedError: The directory contains no log.
    """

    def __init__(self, path: Path, stores: Sequence[str] | None = None) -> None:
        self.path = path = path / "log" if _paths.is_dir(path / "log") else path
        try:
            self.segments = read_segments(path)
            start = read_start(path)
            watermark = read_watermark(path)
        except OSError as error:
            text = f"{path} contains no log ({error.strerror})."
            step = Step("Pass the data directory of a node.")
            raise Problem("path_unusable", text, {"path": str(path)}, (step,)).error(FailedError) from error
        if start is None:
            raise FailedError(
                f"{path / 'logstart'} is damaged, so the start of the log is unknown. Use the data of another node."
            )
        self.start, self.start_term = start
        # Segments before the start remain after a crash during a trim.
        self.segments = [segment for segment in self.segments if segment.base >= self.start]
        if not self.segments:
            raise FailedError(f"{path} contains no segment at or after {self.start}, where the log begins.")
        # A log that was never synced has no watermark.
        self.watermark = watermark or Watermark(self.start, self.start, self.start)
        self.earlier = EarlierLog.of_disk(
            path, cluster=cluster_of(self.segments), end=self.start, stores=stores
        )

    def stored_frames(self, position: Position) -> Iterator[list[Frame]]:
        """Return the frames from a position up to the start of the disk, which only the stores have.

        Raises:
            FailedError: No store has them, or no frame begins at this position.
        """
        try:
            yield from (part.decode() for part in self.earlier.parts(position) if part.frames)
        except ConfigError as error:
            raise FailedError(str(error)) from error

    def _position_before(self, time_ns: int) -> Position:
        """Return a position from which `frames_from` returns all frames from a time on, and few older ones."""
        found = position_before(self.path, time_ns)
        return self.earlier.position_before(time_ns) if found is None else found

    def walk_from_segment(self, position: Position) -> Walk:
        """Start at the segment that contains a position, or at the first one.

        Raises:
            FailedError: The segment's header is damaged.
        """
        holders = [segment for segment in self.segments if segment.base <= position]
        return self.walk_segment(holders[-1]) if holders else Walk(self.path, self.start, self.start_term)

    def walk_segment(self, segment: Segment) -> Walk:
        """Start with the first frame of a segment.

        Raises:
            FailedError: The segment's header is damaged.
        """
        if segment.base == self.start:
            return Walk(self.path, self.start, self.start_term)
        if segment.term_before is None:
            raise FailedError(
                f"The header of the segment at {segment.base} in {self.path} is damaged. To verify its frames, start "
                "at an earlier position."
            )
        return Walk(self.path, segment.base, segment.term_before)

    def skip_valid(self, walk: Walk) -> Iterator[None]:
        """Advance a walk from the start of a segment over valid frames, one segment per step, with all cores.

        Each segment is verified from its own header. It counts only if it continues the previous one.
        """

        def scan(segment: Segment, end: int) -> tuple[int, Position, Term] | None:
            if segment.term_before is None:
                return None
            try:
                _, count, ends, term = scan_log(
                    self.path, segment.base, segment.term_before, end - segment.base, READ_BYTES // 4, 0
                )
            except SequencerError:
                # The walk finds the reason.
                return None
            return (count, ends[-1], term) if ends else None

        segments = [segment for segment in self.segments if segment.base >= walk.position]
        ends = [*(segment.base for segment in segments[1:]), self.segments[-1].room_end]
        pool = ThreadPoolExecutor(os.cpu_count())
        try:
            for segment, found in zip(segments, pool.map(scan, segments, ends), strict=True):
                if found is None or (segment.base, segment.term_before) != (walk.position, walk.term):
                    return
                count, walk.position, walk.term = found
                walk.frames += count
                yield
        finally:
            pool.shutdown(cancel_futures=True)

    def _frames_from(self, walk: Walk, position: Position) -> Iterator[list[Frame]]:
        """Return the frames from a position on: those in the stores, and then the remaining ones of a walk.

        Raises:
            FailedError: No frame begins at this position, or as `stored_frames`.
        """
        yield from self.stored_frames(position)
        wanted = max(position, self.start)
        is_found = False
        for frames in walk:
            if is_found:
                yield frames
            elif frames[-1].end > wanted:
                kept = [frame for frame in frames if frame.at >= wanted]
                first = kept[0].at if kept else None
                if first != wanted:
                    holder = next(frame for frame in reversed(frames) if frame.at < wanted)
                    text = (
                        f"No frame begins at {wanted}. This position is inside the frame from {holder.at} to "
                        f"{holder.end}."
                    )
                    raise Problem("no_frame", text, {"position": wanted}).error(FailedError)
                is_found = True
                yield kept
        if not is_found and walk.position < wanted:
            text = f"The log in {self.path} ends at {walk.position}, before {wanted}."
            raise Problem("beyond_log", text, {"position": wanted, "end": walk.position}).error(FailedError)

    def check(self, verdict: LogCheck) -> None:
        """Raise a `FailedError` if acknowledged frames are damaged or missing."""
        if verdict.health is Health.CLEAN:
            return
        intent = verdict.watermark.intent
        what = (
            f"frames up to {intent} may have been acknowledged, but are missing or invalid"
            if verdict.health is Health.DOUBTFUL
            else f"acknowledged frames up to {intent} are missing or invalid"
        )
        raise FailedError(
            f"The log in {self.path} is {verdict.health} at {verdict.end}: {what}. Reason: {verdict.reason}. After its "
            "start, the node fetches them from other members."
        )

    def frames_from(self, position: Position) -> Iterator[list[Frame]]:
        """Return the frames from a position to the end of the log.

        Raises:
            FailedError: No frame begins at this position, or no store has the log from there up to the disk. After
                the last valid frame, as `check`.
        """
        walk = self.walk_from_segment(position)
        start = walk.position
        yield from self._frames_from(walk, position)
        self.check(self.judge(walk, start))

    def last_frames(self, count: int, *, lowest: int = 0) -> Iterator[list[Frame]]:
        """Return the last frames on the disk, but none before the position `lowest`.

        Raises:
            FailedError: The log is damaged before these frames. After the frames, as `check`.
        """
        # Read backwards, one segment at a time, because the log may be large and only its end is needed.
        last: list[Frame] = []
        verdict: LogCheck | None = None
        end: Position | None = None
        for segment in reversed(self.segments):
            walk = self.walk_segment(segment)
            frames: deque[Frame] = deque(maxlen=count - len(last))
            for read in walk:
                frames.extend(one for one in read if one.at >= lowest and (end is None or one.at < end))
                if end is not None and walk.position >= end:
                    break
            if end is None:
                verdict = self.judge(walk, segment.base)
            elif walk.position < end:
                raise FailedError(
                    f"The log in {self.path} is damaged at {walk.position}: {walk.stop or 'a segment is missing'}."
                )
            last, end = [*frames, *last], segment.base
            if len(last) == count or segment.base <= lowest:
                break
        yield last
        if verdict is not None:
            self.check(verdict)

    def verify(
        self, begin: Position, on_progress: Callable[[int, int], None] = lambda _done, _whole: None
    ) -> LogCheck:
        """Check every frame, from the segment that contains a position. Damage is a result, not an error.

        Args:
            begin: The log from there to the start of the disk is read from the stores.
            on_progress: Called with the checked bytes of the disk, and with all of them.

        Raises:
            FailedError: The log ends before `begin`, or as `stored_frames`.
        """
        stored = sum(map(len, self.stored_frames(begin)))
        walk = self.walk_from_segment(begin)
        start = walk.position
        terms = {segment.base: segment.term_before for segment in self.segments}
        for _ in chain([None], self.skip_valid(walk), walk):
            # The header of each segment must match the frames before it.
            if terms.get(walk.position, walk.term) != walk.term:
                wrong = f"the header of the segment at {walk.position} is damaged, or does not match the previous frame"
                verdict = LogCheck(Health.DAMAGED, start, walk.position, walk.frames, self.watermark, wrong)
                break
            on_progress(walk.position - start, self.watermark.intent - start)
        else:
            verdict = self.judge(walk, start)
        if verdict.health is Health.CLEAN and verdict.end < begin:
            text = f"The log in {self.path} ends at {verdict.end}, before {begin}."
            raise Problem("beyond_log", text, {"position": begin, "end": verdict.end}).error(FailedError)
        return replace(verdict, start=min(begin, start), frames=stored + verdict.frames)

    def segments_of(self, verdict: LogCheck) -> int:
        """Return the number of segments that a check has covered."""
        return sum(verdict.start <= one.base < max(verdict.end, verdict.start + 1) for one in self.segments)

    def judge(self, walk: Walk, start: Position) -> LogCheck:
        """Return the state of the log after a walk has ended."""
        verdict = self._judge(walk, start)
        if verdict.health is Health.CLEAN:
            return verdict
        # The node may have truncated or trimmed the log during the check.
        again = LogDirectory(self.path)
        rest = Walk(self.path, max(walk.position, again.start), walk.term)
        if rest.position != walk.position:
            rest.term = again.start_term
        for _ in rest:
            pass
        rest.frames += walk.frames
        return again._judge(rest, start)

    def _judge(self, walk: Walk, start: Position) -> LogCheck:
        end, known = walk.position, self.watermark
        missing = self._missing()
        if missing is not None and end <= missing:
            health, reason = Health.DAMAGED, f"the segment at {missing} is missing"
        elif end < known.synced:
            health, reason = Health.DAMAGED, walk.stop or f"a segment is missing at {end}"
        elif end < known.intent:
            health, reason = Health.DOUBTFUL, walk.stop or f"a segment is missing at {end}"
        else:
            health, reason = Health.CLEAN, ""
        return LogCheck(health, start, end, walk.frames, known, reason)

    def _missing(self) -> Position | None:
        """Return the position of a missing segment. Later segments prove that it existed."""
        if self.segments[0].base != self.start:
            return self.start
        for one, following in zip(self.segments, self.segments[1:], strict=False):
            if following.base > one.room_end:
                return one.room_end
        return None
