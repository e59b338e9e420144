"""Reads the log on a node's disk by position and in parts, whether the node runs or not.

The survey of a disk runs in native code. The second pass verifies the frames again only above the commit position,
where the node may still replace them.
"""

from bisect import bisect_left
from collections.abc import Iterator, Sequence
from pathlib import Path

from sequencer._native import read_log, scan_log
from sequencer._problems import Problem, Step
from sequencer._records._log_files import cluster_of, read_segments, read_start, read_watermark
from sequencer._system import _paths
from sequencer.counters import CountersError, is_counting, read_counters
from sequencer.errors import ConfigError, CorruptionError, StorageError
from sequencer.replay._earlier_log import EarlierLog, EarlierPart
from sequencer.replay._log_history import SURVEYED_KINDS, LogHistory, Scanned, Survey
from sequencer.replay._segment_files import SegmentFiles
from sequencer.types import Position, Term

PART_BYTES = 1 << 18
"""Approximate size of a part.

In a larger part, the service's own outputs are more often together with the messages that cause them. Such outputs
cannot be compared natively.
"""
_SCAN_BYTES = 16 << 20


class RecordedLog(LogHistory):
    """The log in a node's data directory, and in object stores before the start of that directory.

    Args:
        path: The data directory, or the directory `log` in it.
        stores: URLs of the stores with the log from before a trim or a restore. The default is those of
            `sequencer dev` for one of its nodes, and none otherwise.

    Attributes:
        path: The directory `log`.

    Raises:
        StorageError: The directory contains no log, or cannot be read.
        CorruptionError: The record of the log's first position is damaged.
    """

    def __init__(self, path: str | Path, *, stores: Sequence[str] | None = None) -> None:
        path = Path(path)
        self.path = path = path / "log" if _paths.is_dir(path / "log") else path
        self._running_commit = _commit_of_running_node(path.parent)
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
        self.place = f"in {path}"
        self.earlier = EarlierLog.of_disk(path, cluster=self.cluster, end=self.start, stores=stores)

    def _committed_now(self) -> Position | None:
        # A node records its commit position on the disk only with its next write.
        if self._running_commit is None:
            return None
        written = self.survey(0, begin=max(self.committed, self.start)).end
        return max(self.committed, min(self._running_commit, written))

    def _scan_recent(self, begin: Position, until: Position | None) -> Iterator[Scanned]:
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
                    self.path, position, term, limit, PART_BYTES, SURVEYED_KINDS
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
                yield Scanned(term, found, count, ends, ends[-1])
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
        yield Scanned(term, [], 0, [], position)

    def _recent_parts(self, survey: Survey) -> Iterator[EarlierPart]:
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
                yield EarlierPart(position, term, frames)
                position = end

    def _recent_part(self, position: Position) -> EarlierPart | None:
        term = self.survey(0, begin=position, until=position).terms[-1][1]
        try:
            return EarlierPart(position, term, read_log(self.path, position, term, 1))
        except CorruptionError:
            return None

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
            text = f"No frame {what} at {wanted}."
            step = Step(
                "{command} prints the positions of all frames.", "log dump", ("--log", str(self.path))
            )
            raise Problem("no_frame", text, {"position": wanted}, (step,)).error(ConfigError, path=path)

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


def _commit_of_running_node(directory: Path) -> Position | None:
    try:
        counters = read_counters(directory)
    except CountersError:
        return None
    # A node that has just started may not know the commit position yet.
    commit = counters.values.get("commit_position", 0)
    return Position(commit) if commit and is_counting(counters) else None
