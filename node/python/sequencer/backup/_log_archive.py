"""The committed log of a cluster in an object store.

```text
clusters/CLUSTER/log/FIRST-END-tTERM-HASH.frames
```
Each object is a part of the log: whole frames from position FIRST up to END, as the nodes store them. TERM is the term
before the first frame, and HASH the start of the data's BLAKE2b hash. Positions have 20 digits. Invariants:

1. Only committed frames are stored. So all parts of one cluster agree, also if several writers have cut the log at
   different positions, and a reader may combine any of them.
2. An object is created once and never changed. A writer that repeats a request finds its own object.
3. Readers verify size and hash, because stores do not detect every damage.
4. An empty object is no part. Earlier releases named a file before they synced it, so a power loss could leave one. Its
   log was not reported as stored, and the nodes still have it.

The log of a restored cluster begins with the log of its ancestor, which stays in the folder of the ancestor.
"""

import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple, Self

from sequencer._native import decode_frames
from sequencer.backup._manifests import create_hashed, short_hash
from sequencer.backup._origin import read_origin
from sequencer.errors import CorruptionError
from sequencer.object_store import ObjectStore
from sequencer.types import Position, Term

_FOLDER: Final = re.compile(r"clusters/([^/]+)/log/")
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

    def upto(self, end: Position) -> Self:
        """Return the part without the frames from a position on."""
        unused = max(0, self.end - end)
        return self._replace(end=Position(self.end - unused), unused_bytes=self.unused_bytes + unused)


class LogPiece(NamedTuple):
    """Whole frames that begin at a position."""

    at: Position
    term_before: Term
    """Term of the frame before the first one."""
    frames: bytes
    end: Position
    """Position of the next frame. Behind the log of an ancestor, there are no frames before it."""


class LogArchive:
    """Log of one cluster in one store. All methods block.

    Args:
        cluster: UUID of the cluster.
    """

    def __init__(self, store: ObjectStore, *, cluster: str) -> None:
        self.store = store
        self.cluster = cluster
        self._folder = f"clusters/{cluster}/log"

    def parts(self) -> list[LogPart]:
        """Return all parts, by position.

        Raises:
            CorruptionError, UnsupportedError: The origin of a restored cluster cannot be read.
            UnavailableError, NotAuthorizedError: The store does not list them.
        """
        parts = self.own_parts()
        if (origin := read_origin(self.store, self.cluster)) is not None:
            end, start = Position(origin.position), Position(origin.start)
            before = LogArchive(self.store, cluster=origin.cluster).parts()
            parts += [part.upto(end) for part in before if part.first < end]
            parts.append(LogPart(end, start, Term(origin.term), ""))
        return sorted(parts)

    def own_parts(self) -> list[LogPart]:
        """Return the parts without those of an ancestor, by position.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not list them.
        """
        names = (one.name.rpartition("/")[2] for one in self.store.list(self._folder) if one.bytes > 0)
        return sorted(part for name in names if (part := LogPart.parse(name, self.cluster)) is not None)

    def empty_objects(self) -> list[str]:
        """Return the names of the parts whose data was never written.

        Raises:
            UnavailableError, NotAuthorizedError: The store does not list them.
        """
        names = (one.name for one in self.store.list(self._folder) if one.bytes == 0)
        return [name for name in names if LogPart.parse(name.rpartition("/")[2]) is not None]

    def save(self, frames: bytes, at: Position, term_before: Term) -> LogPart:
        """Store committed frames that begin at a position.

        Raises:
            UnavailableError, NotAuthorizedError, ConfigError: The store does not take them.
        """
        part = LogPart(at, Position(at + len(frames)), term_before, short_hash(frames), self.cluster)
        create_hashed(self.store, f"{self._folder}/{part.name}", frames)
        return part

    def fetch(self, part: LogPart) -> bytes:
        """Return the frames of a part, after verifying them.

        Raises:
            CorruptionError: They are damaged.
            StorageError: The object is missing or has another size.
            UnavailableError, NotAuthorizedError: The store does not return it.
        """
        if not part.hash:
            return b""
        size = part.end - part.first
        name = f"clusters/{part.cluster}/log/{part.name}"
        frames = b"".join(self.store.download(name, size + part.unused_bytes))
        if short_hash(frames) != part.hash:
            raise CorruptionError(
                f"The log from {part.first} to {part.end} in {self.store.location} is damaged: its hash does not "
                "match.",
                position=part.first,
            )
        return frames[:size] if part.unused_bytes else frames

    def read(self, position: Position, parts: Sequence[LogPart]) -> Iterator[LogPiece]:
        """Yield the log from a position on, as far as the parts follow each other.

        Args:
            position: Start of a frame.

        Raises:
            CorruptionError, StorageError, UnavailableError, NotAuthorizedError: As for `fetch`.
        """
        for part in chain_from(position, parts):
            frames, term, skipped = self.fetch(part), part.term_before, position - part.first
            if skipped and frames:
                term = decode_frames(frames[:skipped], at=part.first, previous_term=term)[-1].term
            yield LogPiece(position, term, frames[skipped:], part.end)
            position = part.end


def log_archives(store: ObjectStore) -> list[LogArchive]:
    """Return the logs in a store, one for each cluster.

    Raises:
        UnavailableError, NotAuthorizedError: The store does not list them.
    """
    names = (_FOLDER.match(one.name) for one in store.list("clusters") if one.bytes > 0)
    return [LogArchive(store, cluster=cluster) for cluster in sorted({name[1] for name in names if name})]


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
