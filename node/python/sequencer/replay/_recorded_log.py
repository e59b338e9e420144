"""Reads the log on a node's disk by position and in parts, whether the node runs or not.

A replay reads the log twice. The first pass, the survey, runs in native code: it verifies every frame and extracts
frames of a few kinds. It finds the end of the log, its terms, and the frames about one service. The second pass returns
the frames. It verifies them again only above the commit position, where the node may still replace them.
The log before the start of the disk comes from object stores; see `_earlier_log`.
"""

import logging
from bisect import bisect_left
from collections.abc import Callable, Iterator, Sequence
from importlib.util import find_spec
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from sequencer._native import Frame, read_log, scan_log
from sequencer.errors import ConfigError, CorruptionError, StorageError
from sequencer.replay._earlier_log import EarlierLog, Part
from sequencer.replay._segment_files import SegmentFiles
from sequencer.replay.log_records import cluster_of, read_segments, read_start, read_watermark
from sequencer.types import FrameKind, Position, Term

if TYPE_CHECKING:
    import pyarrow

_LOG = logging.getLogger(__name__)

PART_BYTES = 1 << 18
"""Approximate size of a part.

In a larger part, the service's own outputs are more often together with the messages that cause them. Such outputs
cannot be compared natively.
"""
_SCAN_BYTES = 16 << 20
_KINDS = (
    1 << FrameKind.NEW_TERM
    | 1 << FrameKind.OUTPUT_END
    | 1 << FrameKind.PROGRESS
    | 1 << FrameKind.SKIP
    | 1 << FrameKind.SERVICE_REGISTRATION
    | 1 << FrameKind.PROMOTE
    | 1 << FrameKind.ROLLBACK
)


class _Scanned(NamedTuple):
    """One step of a survey."""

    previous_term: Term
    frames: list[Frame]
    """Only those of `_KINDS`."""
    frame_count: int
    part_ends: list[Position]
    end: Position


class Survey(NamedTuple):
    """Result of a survey: the frames about one service, and the end of the log."""

    begin: Position
    end: Position
    """Position of the first invalid frame, or the requested end."""
    frame_count: int
    """Number of frames from `begin` to `end`."""
    terms: list[tuple[Position, Term]]
    """First position of each term. The first entry is `begin` with the term before it."""
    frames: list[Frame]
    """Frames about the service in order: registrations, progress, skips, promotions, rollbacks and ends of epochs."""
    names: dict[int, str]
    """Names by id of all services that are registered in this part of the log."""
    part_ends: list[Position]
    """End positions of the parts in which the disk is read. Each part lies within one segment."""

    def of(self, kind: FrameKind) -> list[Frame]:
        """Return the frames of one kind."""
        return [frame for frame in self.frames if frame.kind == kind]


class RecordedLog:
    """The log in a node's data directory, and in object stores before the start of that directory.

    Args:
        path: The data directory, or the directory `log` in it.
        stores: URLs of the stores with the log from before a trim or a restore. The default is those of
            `sequencer dev` for one of its nodes, and none otherwise.

    Attributes:
        path: The directory `log`.
        start: First position on the disk; above 0 after a trim or a restore.
        earlier: The log before `start`.
        synced: Position up to which the log was on disk when the node last recorded it.
        committed: Last recorded commit position. More of the log may be committed.
        cluster: UUID of the cluster; None if no valid header contains it.

    Raises:
        StorageError: The directory contains no log, or cannot be read.
        CorruptionError: The record of the log's first position is damaged.
    """

    def __init__(self, path: str | Path, *, stores: Sequence[str] | None = None) -> None:
        path = Path(path)
        self.path = path = path / "log" if (path / "log").is_dir() else path
        try:
            self._segments = read_segments(path)
            start = read_start(path)
            watermark = read_watermark(path)
        except OSError as error:
            raise StorageError(
                f"{path} contains no log ({error.strerror}). Pass the data directory of a node, such as "
                ".sequencer/node-1."
            ) from error
        if start is None:
            raise CorruptionError(
                f"{path / 'logstart'} is damaged, so the start of the log is unknown. Use the data directory of "
                "another node.",
                position=Position(0),
            )
        self.start, self._start_term = start
        self.synced = watermark.synced if watermark else self.start
        self.committed = watermark.committed if watermark else self.start
        self.cluster = cluster_of(self._segments)
        self.earlier = EarlierLog(path, cluster=self.cluster, end=self.start, stores=stores)

    def services(
        self, *, until: Position | None = None, on_progress: Callable[[Position], None] = lambda _: None
    ) -> dict[int, str]:
        """Return the services that are registered in the whole log: their names by id.

        Args:
            until: As in `survey`.
            on_progress: As in `survey`.

        Raises:
            ConfigError: As `survey`.
            CorruptionError: As `survey`.
        """
        return self.survey(0, begin=Position(0), until=until, on_progress=on_progress).names

    def survey(
        self,
        service: int,
        *,
        begin: Position,
        until: Position | None = None,
        on_progress: Callable[[Position], None] = lambda _: None,
    ) -> Survey:
        """Scan the log, and verify every frame.

        Args:
            begin: Position at which a frame begins.
            until: Position at which a frame ends; None for the end of the log.
            on_progress: Called with the position up to which the log was scanned.

        Raises:
            ConfigError: No frame begins at `begin`, or none ends at `until`, or `begin` lies before the disk and no
                store has the log from there on.
            CorruptionError: Frames that the node has acknowledged are damaged.
        """
        terms: list[tuple[Position, Term]] = []
        frames: list[Frame] = []
        names: dict[int, str] = {}
        part_ends: list[Position] = []
        count, end = 0, begin
        for step in chain(self._scan_stores(begin, until), self._scan_disk(max(begin, self.start), until)):
            terms = terms or [(begin, step.previous_term)]
            part_ends += step.part_ends
            count, end = count + step.frame_count, step.end
            for frame in step.frames:
                if frame.kind == FrameKind.NEW_TERM:
                    terms.append((frame.at, frame.term))
                elif frame.source_id == service:
                    frames.append(frame)
                if frame.kind == FrameKind.SERVICE_REGISTRATION:
                    names[frame.source_id] = frame.payload[32:].decode()
            on_progress(end)
        return Survey(begin, end, count, terms, frames, names, part_ends)

    def _scan_stores(self, begin: Position, until: Position | None) -> Iterator[_Scanned]:
        for part in self.earlier.parts(begin, until):
            frames = part.decode()
            found = [frame for frame in frames if _KINDS >> frame.kind & 1]
            yield _Scanned(part.previous_term, found, len(frames), [], part.end)

    def _scan_disk(self, begin: Position, until: Position | None) -> Iterator[_Scanned]:
        if until is not None and until < self.start:
            return
        position, term = self._before(begin)
        while until is None or position < until:
            limit = _SCAN_BYTES
            bound = begin if position < begin else until
            if bound is not None:
                # The scan reads at least one frame. If the bound lies within a frame, the scan ends after it, and the
                # check below fails.
                limit = min(limit, bound - position)
            try:
                found, count, ends, term_after = scan_log(
                    self.path, position, term, limit, PART_BYTES, _KINDS
                )
            except CorruptionError as error:
                self._check_end(position, str(error))
                break
            if not ends:
                self._check_end(position, "a segment is missing.")
                break
            if position < begin:
                self._check_boundary(begin, ends[-1], "begins")
            else:
                if until is not None:
                    self._check_boundary(until, ends[-1], "ends")
                yield _Scanned(term, found, count, ends, ends[-1])
            position, term = ends[-1], term_after
        if position < begin:
            raise ConfigError(
                f"The log in {self.path} ends at {position}, before {begin}. Use the data of a node with a longer log, "
                "or an earlier position.",
                path="from",
            )
        if until is not None and position < until:
            raise ConfigError(
                f"The log in {self.path} ends at {position}, before {until}. Use the data of a node with a longer log.",
                path="to",
            )
        yield _Scanned(term, [], 0, [], position)

    def parts(self, survey: Survey) -> Iterator[Part]:
        """Read the surveyed part of the log in parts, each within one segment or one stored object.

        Raises:
            StorageError: The node has truncated or trimmed the log meanwhile, or the log cannot be read.
        """
        yield from self.earlier.parts(survey.begin, survey.end)
        position = max(survey.begin, self.start)
        starts = [at for at, _ in survey.terms]
        with SegmentFiles(self.path, [segment.base for segment in self._segments]) as files:
            for end in survey.part_ends:
                # The frame before this position belongs to the last term that began before it.
                index = max(bisect_left(starts, position), 1) - 1
                term = survey.terms[index][1]
                try:
                    if end <= self.committed:
                        frames = files.read(position, end)
                    else:
                        frames = read_log(self.path, position, term, end - position)
                except CorruptionError as error:
                    raise self._changed(position) from error
                if frames is None or position + len(frames) != end:
                    raise self._changed(position)
                yield Part(position, term, frames)
                position = end

    def to_arrow(self, *messages: type[msgspec.Struct], begin: int = 0) -> "pyarrow.Table":
        """Return the committed messages and outputs of these classes, one row each, in the order of the log.

        The columns are `position`, `time`, `cause` and `source_id`, and then the fields of the class. With several
        classes, each one is a column of structs, and `type` names the filled one. Older versions are upcast.

        Two cases log a warning: a message cannot be decoded, so that its fields are null; or the disk has such messages
        after `committed`, which are left out.

        Args:
            begin: Position of the first frame to read.

        Raises:
            ConfigError: pyarrow is not installed, no message class is given, or as `survey`.
            RejectedError: A value would lose its meaning in its column.
            CorruptionError, StorageError: As `survey` and `parts`.
        """
        return self._batches(messages, Position(begin)).read_all()

    def to_parquet(self, path: str | Path, *messages: type[msgspec.Struct], begin: int = 0) -> int:
        """Write the table of `to_arrow` to a file, with bounded memory. Return the number of rows.

        Raises:
            StorageError: The file exists, and is neither empty nor an earlier export.
            OSError: The file cannot be written.
            As `to_arrow`.
        """
        batches = self._batches(messages, Position(begin))
        from sequencer.replay._parquet_file import write_parquet

        return write_parquet(Path(path), batches)

    def frame_at(self, position: Position) -> bytes:
        """Return the encoded frame at a position.

        Raises:
            ConfigError: No frame begins there.
        """
        if position < self.start:
            part = next(self.earlier.parts(position))
            frame = part.frames and part.frames[: part.decode()[0].end - position]
        else:
            term = self.survey(0, begin=position, until=position).terms[-1][1]
            try:
                frame = read_log(self.path, position, term, 1)
            except CorruptionError:
                frame = b""
        if not frame:
            raise ConfigError(f"The log in {self.path} has no frame at {position}.", path="position")
        return frame

    def _batches(
        self, messages: tuple[type[msgspec.Struct], ...], begin: Position
    ) -> "pyarrow.RecordBatchReader":
        if find_spec("pyarrow") is None:
            raise ConfigError("Tables need pyarrow. Install it: `pip install pyarrow`.", path="pyarrow")
        if not messages:
            raise ConfigError("Name at least one message class.", path="messages")
        from sequencer.replay._tables import count_rows, read_batches

        stored, first = self.earlier.parts(begin), max(begin, self.start)
        survey = self.survey(0, begin=first, until=max(first, self.committed))
        if newer := count_rows(self.parts(self.survey(0, begin=survey.end)), messages):
            _LOG.warning(
                "The newest %d of these messages are left out, because the node has recorded its commit position only "
                "up to %d. It does so with its next write, and when it stops.",
                newer,
                self.committed,
            )
        return read_batches(chain(stored, self.parts(survey)), messages)

    def _before(self, position: Position) -> tuple[Position, Term]:
        """Return the nearest known frame start at or before a position on the disk, and the term before it."""
        found = (self.start, self._start_term)
        for segment in self._segments:
            if self.start <= segment.base <= position and segment.term_before is not None:
                found = (segment.base, segment.term_before)
        return found

    def _check_boundary(self, wanted: Position, found: Position, what: str) -> None:
        if found > wanted:
            path = "from" if what == "begins" else "to"
            raise ConfigError(
                f"No frame {what} at {wanted}. `sequencer log dump {self.path}` prints the positions of all frames.",
                path=path,
            )

    def _check_end(self, position: Position, why: str) -> None:
        """Raise an error if the invalid frame was acknowledged. Otherwise the log ends there."""
        if position >= self.synced:
            return
        raise CorruptionError(
            f"The log in {self.path} is damaged at {position}, although this node had acknowledged it up to "
            f"{self.synced}. Use the data directory of another node. Details: {why}",
            position=position,
        )

    def _changed(self, position: Position) -> StorageError:
        return StorageError(
            f"The log in {self.path} changed at {position} while it was being read, because its node is running. Try "
            "again."
        )
