"""What a replay needs of a log, whether it comes from a node's disk or from a running cluster.

A replay reads the log twice. The first pass, the survey, verifies every frame and extracts frames of a few kinds. It
finds the end of the log, its terms, and the frames about one service. The second pass returns the frames.
The log from before a trim or a restore comes from object stores; see `_earlier_log`.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from importlib.util import find_spec
from itertools import chain
from pathlib import Path
from typing import TYPE_CHECKING, Literal, NamedTuple

import msgspec

from sequencer._native import Frame
from sequencer._problems import Problem, Step
from sequencer._records._bodies import registered_names
from sequencer._records._switch_records import ExportPart, read_frame
from sequencer.errors import ConfigError, RejectedError
from sequencer.replay._earlier_log import EarlierLog, EarlierPart
from sequencer.types import FrameKind, Position, Term

if TYPE_CHECKING:
    import pyarrow

SURVEYED_KINDS = (
    1 << FrameKind.NEW_TERM
    | 1 << FrameKind.OUTPUT_END
    | 1 << FrameKind.PROGRESS
    | 1 << FrameKind.SKIP
    | 1 << FrameKind.SERVICE_REGISTRATION
    | 1 << FrameKind.PROMOTE
    | 1 << FrameKind.ROLLBACK
    | 1 << FrameKind.CANCEL
    | 1 << FrameKind.DIVERGENCE_REPORT
    | 1 << FrameKind.CLUSTER_VERSION
)


class Scanned(NamedTuple):
    """One step of a survey."""

    previous_term: Term
    frames: list[Frame]
    """Only those of `SURVEYED_KINDS`."""
    frame_count: int
    part_ends: list[Position]
    end: Position

    @classmethod
    def of(cls, part: EarlierPart) -> Scanned:
        """Verify and scan frames that are in memory."""
        frames = part.decode()
        found = [frame for frame in frames if SURVEYED_KINDS >> frame.kind & 1]
        return cls(part.previous_term, found, len(frames), [], part.end)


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
    """Frames about the service in order: those of `SURVEYED_KINDS`, without the parts of exports."""
    names: dict[int, str]
    """Names by id of all services that are registered in this part of the log."""
    part_ends: list[Position]
    """End positions of the parts in which a disk is read. Each part lies within one segment."""

    def of(self, kind: FrameKind) -> list[Frame]:
        """Return the frames of one kind."""
        return [frame for frame in self.frames if frame.kind == kind]


class LogHistory(ABC):
    """A log from its first frame on. `RecordedLog` reads it from a disk, and `ClusterLog` from a running cluster.

    Attributes:
        start: First position that the node has; above 0 after a trim or a restore.
        earlier: The log before `start`, in object stores.
        synced: Position up to which the log is known to be on disk.
        committed: Position up to which the log is known to be committed. More of it may be.
        cluster: UUID of the cluster; None if a disk has no valid header with it.
        place: Words that follow "the log" in messages, such as "in .sequencer/node-1/log".
    """

    start: Position
    earlier: EarlierLog
    synced: Position
    committed: Position
    cluster: str | None
    place: str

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
            ConfigError: No frame begins at `begin`, or none ends at `until`, or `begin` lies before `start` and no
                store has the log from there on.
            CorruptionError: Frames that the node has acknowledged are damaged.
        """
        terms: list[tuple[Position, Term]] = []
        frames: list[Frame] = []
        names: dict[int, str] = {}
        part_ends: list[Position] = []
        count, end = 0, begin
        for step in self._scan(begin, until):
            terms = terms or [(begin, step.previous_term)]
            part_ends += step.part_ends
            count, end = count + step.frame_count, step.end
            for frame in step.frames:
                if frame.kind == FrameKind.NEW_TERM:
                    terms.append((frame.at, frame.term))
                elif frame.source_id == service and not isinstance(read_frame(frame), ExportPart):
                    frames.append(frame)
                names |= registered_names([frame])
            on_progress(end)
        return Survey(begin, end, count, terms, frames, names, part_ends)

    def parts(self, survey: Survey) -> Iterator[EarlierPart]:
        """Read the surveyed part of the log again.

        Raises:
            StorageError: The node has truncated or trimmed the log meanwhile, or the log cannot be read.
        """
        yield from self.earlier.parts(survey.begin, survey.end)
        yield from self._recent_parts(survey)

    def between(self, survey: Survey, begin: Position, end: Position) -> Iterator[EarlierPart]:
        """Read a range of the surveyed log again. Both positions are boundaries of frames.

        Raises:
            StorageError: As `parts`.
        """
        if (begin, end) == (survey.begin, survey.end):
            return self.parts(survey)
        return self.parts(self.survey(0, begin=begin, until=end)) if begin < end else iter(())

    def stream(self, begin: Position, until: Position | None = None) -> Iterator[EarlierPart]:
        """Read a range of the log once, without a survey, and with bounded memory.

        Raises:
            SequencerError: As `survey` and `parts`, but only when the reader gets to the fault.
        """
        yield from self.earlier.parts(begin, until)
        if until is None or until >= self.start:
            yield from self._stream_recent(max(begin, self.start), until)

    def to_arrow(
        self,
        *messages: type[msgspec.Struct],
        begin: int = 0,
        until: int | None = None,
        decimal_places: int | None = 18,
        time_unit: Literal["ns", "us"] = "ns",
    ) -> pyarrow.Table:
        """Return the committed messages and outputs of these classes, one row each, in the order of the log.

        The columns are `position`, `time`, `cause` and `source_id`, and then the fields of the class. With several
        classes, each one is a column of structs, and `type` names the filled one. Older versions are upcast.

        Args:
            begin: Position of the first frame to read.
            until: Position at which the last frame ends; None for the end of the committed log.
            decimal_places: Scale of the columns for `Decimal`, which have 38 digits; None for text. Nothing is rounded.
            time_unit: `us` cuts `time` to microseconds. Without pandas, `to_pylist` needs that.

        Raises:
            ConfigError: pyarrow is not installed, no message class is given, or as `survey`.
            RejectedError: A value would be missing, or lose its meaning in its column; or the disk of a node that does
                not run has such messages behind `committed`.
            CorruptionError, StorageError: As `survey` and `parts`.
        """
        table = self._batches(messages, Position(begin), until, decimal_places).read_all()
        from sequencer.replay._tables import with_time_unit

        return with_time_unit(table, time_unit)

    def to_parquet(
        self,
        path: str | Path,
        *messages: type[msgspec.Struct],
        begin: int = 0,
        until: int | None = None,
        decimal_places: int | None = 18,
    ) -> int:
        """Write the table of `to_arrow` to a file, with bounded memory. Return the number of rows.

        Raises:
            StorageError: The file exists, and is neither empty nor an earlier export.
            OSError: The file cannot be written.
            As `to_arrow`.
        """
        batches = self._batches(messages, Position(begin), until, decimal_places)
        from sequencer.replay._parquet_file import write_parquet

        return write_parquet(Path(path), batches)

    def frame_at(self, position: Position) -> bytes:
        """Return the encoded frame at a position.

        Raises:
            ConfigError: No frame begins there.
        """
        return self.part_at(position).first_frame()

    def part_at(self, position: Position) -> EarlierPart:
        """Return the frame at a position, and perhaps some behind it.

        Raises:
            ConfigError: No frame begins there.
        """
        part = next(self.earlier.parts(position)) if position < self.start else self._recent_part(position)
        if part is None or not part.frames:
            raise ConfigError(f"The log {self.place} has no frame at {position}.", path="position")
        return part

    @abstractmethod
    def _scan_recent(self, begin: Position, until: Position | None) -> Iterator[Scanned]:
        """Scan the log from a position at or after `start`, in at least one step."""

    @abstractmethod
    def _recent_parts(self, survey: Survey) -> Iterator[EarlierPart]:
        """Read the surveyed log from `start` on."""

    @abstractmethod
    def _recent_part(self, position: Position) -> EarlierPart | None:
        """Return a part from a position at or after `start` on; None or no frames at the end of the log."""

    def _stream_recent(self, begin: Position, until: Position | None) -> Iterator[EarlierPart]:
        """Read the log from a position at or after `start`, each step directly after its scan."""
        for step in self._scan_recent(begin, until):
            terms = [(one.at, one.term) for one in step.frames if one.kind == FrameKind.NEW_TERM]
            terms.insert(0, (begin, step.previous_term))
            yield from self._recent_parts(
                Survey(begin, step.end, step.frame_count, terms, [], {}, step.part_ends)
            )
            begin = step.end

    def _scan(self, begin: Position, until: Position | None) -> Iterator[Scanned]:
        yield from map(Scanned.of, self.earlier.parts(begin, until))
        if until is None or until >= self.start:
            yield from self._scan_recent(max(begin, self.start), until)

    def _committed_parts(self, begin: Position, until: Position) -> Iterator[EarlierPart]:
        """Check the range, and return the log between two committed positions at or after `start`."""
        return self.parts(self.survey(0, begin=begin, until=until))

    def _committed_now(self) -> Position | None:
        """Return the end of the committed log; None if more than `committed` may be."""
        return self.committed

    def _batches(
        self,
        messages: tuple[type[msgspec.Struct], ...],
        begin: Position,
        until: int | None,
        decimal_places: int | None,
    ) -> pyarrow.RecordBatchReader:
        if find_spec("pyarrow") is None:
            raise ConfigError("Tables need pyarrow. Install it: `pip install pyarrow`.", path="pyarrow")
        if not messages:
            raise ConfigError("Name at least one message class.", path="messages")
        known = self._committed_now()
        self.committed = known or self.committed
        if until is not None and not begin <= until <= self.committed:
            raise ConfigError(
                f"The table cannot end at {until}: it begins at {begin}, and the log {self.place} is known to be "
                f"committed up to {self.committed}.",
                path="to",
            )
        from sequencer.replay._tables import count_rows, read_batches

        first = max(begin, self.start)
        stored = self.earlier.parts(begin, None if until is None else Position(until))
        end = Position(max(first, self.committed if until is None else until))
        recent = self._committed_parts(first, end)
        is_open = until is None and known is None
        if is_open and (newer := count_rows(self.parts(self.survey(0, begin=end)), messages)):
            text = (
                f"Nothing is exported: the log {self.place} has {newer} of these messages behind position "
                f"{self.committed}, and its node has not recorded whether they are committed."
            )
            steps = (
                Step("Export from the running cluster."),
                Step(f"To leave these messages out, pass --to {self.committed}."),
            )
            facts = {"position": self.committed, "messages": newer}
            raise Problem("export_incomplete", text, facts, steps).error(RejectedError)
        return read_batches(chain(stored, recent), messages, decimal_places)
