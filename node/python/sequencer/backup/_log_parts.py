"""Parts of a stored log as values: their names, and how they combine. `_log_archive` describes the format."""

import re
from collections.abc import Sequence
from typing import Final, NamedTuple, Self

from sequencer.types import Position, Term

PART_BYTES_MAX: Final = 8 << 20
"""Size of the largest part. Releases before 0.3.0 could exceed it."""
_NAME: Final = re.compile(r"(\d{20})-(\d{20})-t(\d+)-([0-9a-f]{32})\.frames")


class LogPart(NamedTuple):
    """Part of the log in a store."""

    first: Position
    end: Position
    term_before: Term
    hash: str
    """Empty for the positions between a restored log and its ancestor, where there are no frames."""
    cluster: str = ""
    """Cluster whose folder contains the object."""
    unused_bytes: int = 0
    """Rest of the object, which belongs only to the log of the ancestor."""
    restored_until_ns: int = 0
    """If the log of an ancestor ends with this part: time of the newest frame that the restore has read."""

    @classmethod
    def parse(cls, name: str, cluster: str = "") -> Self | None:
        """Return the part with this object name; None for other objects."""
        found = _NAME.fullmatch(name)
        if found is None:
            return None
        return cls(Position(int(found[1])), Position(int(found[2])), Term(int(found[3])), found[4], cluster)

    @property
    def name(self) -> str:
        """Name of the object, without its folder."""
        return f"{self.first:020d}-{self.end + self.unused_bytes:020d}-t{self.term_before}-{self.hash}.frames"

    def size(self) -> int:
        """Return the bytes of frames in the object."""
        return self.end + self.unused_bytes - self.first if self.hash else 0

    def upto(self, end: Position) -> Self:
        """Return the part without the frames from a position on."""
        unused = max(0, self.end - end)
        return self._replace(end=Position(self.end - unused), unused_bytes=self.unused_bytes + unused)


def chain_from(position: Position, parts: Sequence[LogPart]) -> list[LogPart]:
    """Return parts that cover the log from a position on without a gap, as far as possible."""
    chain: list[LogPart] = []
    best: LogPart | None = None
    for part in sorted(parts):
        if part.first > position:
            if best is None or best.end < part.first:
                break
            chain.append(best)
            position = best.end
        if best is None or part.end > best.end:
            best = part
    if best is not None and position < best.end:
        chain.append(best)
    return chain


def unbroken_runs(parts: Sequence[LogPart]) -> list[list[LogPart]]:
    """Return the ranges of the log that have no gap, oldest first, each as parts that cover it."""
    runs: list[list[LogPart]] = []
    end = -1
    for part in sorted(parts):
        if part.first > end:
            runs.append([])
        runs[-1].append(part)
        end = max(end, part.end)
    return [chain for run in runs if (chain := chain_from(run[0].first, run))]
