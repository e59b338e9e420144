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
5. A part is deleted only if a larger one contains it (`_merging`), or if retention has cut it off (`_retention`). So a
   reader that misses a part lists again, and a gap counts only after a second listing.

The log of a restored cluster begins with the log of its ancestor, which stays in the folder of the ancestor.
"""

from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from datetime import datetime
from itertools import islice
from typing import Final

from sequencer._native import decode_frames
from sequencer._records._log_piece import LogPiece
from sequencer._system._store_provider import PAGE_NAMES
from sequencer.backup._core_states import CoreStates
from sequencer.backup._listing import Listed, newest_first, oldest_first
from sequencer.backup._log_parts import PART_BYTES_MAX, LogPart, chain_from
from sequencer.backup._manifests import create_hashed, short_hash
from sequencer.backup._origin import Origin, read_origin
from sequencer.backup._part_reading import fetch_part, fetch_parts
from sequencer.errors import CorruptionError, StorageError
from sequencer.object_store import ObjectStore
from sequencer.types import Position, Term

_OVERSIZED_MAX: Final = 8
"""Parts that are examined before the usual start of a listing, in case one is larger than `PART_BYTES_MAX`."""


class NoFrameError(CorruptionError):
    """An intact part has no frame that begins at `position`. That is damage only if a stored state names it."""


class LogArchive:
    """Log of one cluster in one store. All methods block.

    Methods that return a list of parts need memory for all of them. The others keep a page of the listing at most.

    Args:
        cluster: UUID of the cluster.
        keeps_page: `chain` uses its last page of the listing again, until a part turns out to be unusable. This is
            for one operation, which checks a stretch of the log and then reads it.
        damaged: Start and end of parts that count as missing.

    Raises:
        UnavailableError, NotAuthorizedError: The store does not answer. All methods may raise these.
        CorruptionError, UnsupportedError: The origin of a restored cluster cannot be read. Methods that include the
            log of ancestors may raise these.
    """

    def __init__(
        self,
        store: ObjectStore,
        *,
        cluster: str,
        keeps_page: bool = False,
        damaged: Collection[tuple[Position, Position]] = (),
    ) -> None:
        self._damaged = damaged
        self.store = store
        self.cluster = cluster
        self._folder = f"clusters/{cluster}/log"
        self._keeps_page = keeps_page
        self._page: dict[Position, list[LogPart]] = {}

    # The parts in the folder of this cluster.

    def parts_from(self, position: int = 0) -> Iterator[LogPart]:
        """Yield the cluster's own parts that end behind a position, by position, also those that others contain."""
        return (part for part, _ in self.dated_parts(position - PART_BYTES_MAX) if part.end > position)

    def dated_parts(self, at_least: int) -> Iterator[tuple[LogPart, datetime]]:
        """Yield the cluster's own parts that begin at or behind a position, each with the time it was written."""
        for one in oldest_first(self.store, self._folder, at_least):
            if (part := self._part(one)) is not None:
                yield part, one.modified

    def own_parts(self) -> list[LogPart]:
        """Return all parts without those of an ancestor, by position."""
        return list(self.parts_from())

    def lists(self, part: LogPart) -> bool:
        """Return whether a part is still listed. One that cannot be read may have been merged or cut off meanwhile."""
        return part == next((one for one, _ in self.dated_parts(part.first) if one >= part), None)

    def has_log(self) -> bool:
        """Return whether the cluster has a part of its own."""
        return next(self.parts_from(), None) is not None

    def empty_objects(self) -> list[str]:
        """Return the names of the parts near the end of the log whose data was never written."""
        last = self.last_part()
        listed = oldest_first(self.store, self._folder, 0 if last is None else last.first - PART_BYTES_MAX)
        return [f"{self._folder}/{one.name}" for one in listed if not one.bytes and LogPart.parse(one.name)]

    def last_part(self) -> LogPart | None:
        """Return the part of this cluster that reaches furthest; None if it has none."""
        state = next(CoreStates(self.store, cluster=self.cluster).newest(), None)
        near = 0 if state is None else state.position - PART_BYTES_MAX
        last = next(filter(None, map(self._part, newest_first(self.store, self._folder, near=near))), None)
        if last is None:
            return None
        return max(self.parts_from(last.end - 1), key=lambda part: part.end, default=last)

    def _part(self, one: Listed) -> LogPart | None:
        part = LogPart.parse(one.name, self.cluster) if one.bytes > 0 else None
        return None if part is None or (part.first, part.end) in self._damaged else part

    # The whole log, with that of the ancestors.

    def end(self) -> Position:
        """Return the end of the stored log; 0 if there is none."""
        origin, last = read_origin(self.store, self.cluster), self.last_part()
        return Position(max(0 if origin is None else origin.start, 0 if last is None else last.end))

    def chain(
        self, position: Position, upto: Position | None = None, *, without: Collection[str] = ()
    ) -> Iterator[LogPart]:
        """Yield few parts that cover the log from a position on, up to the first gap.

        Args:
            upto: No part behind this position is needed.
            without: Names of parts that must not be used.
        """
        origin = read_origin(self.store, self.cluster)
        if origin is not None and position < origin.position:
            end = Position(origin.position)
            for part in self._ancestor(origin).chain(position, min(end, upto or end), without=without):
                yield _inherited(part, origin)
                position = min(part.end, end)
            if position < end:
                return
        if origin is not None and position < origin.start and (upto is None or position < upto):
            yield _bridge(origin)
            position = Position(origin.start)
        while (upto is None or position < upto) and (parts := self._next_parts(position, without)):
            yield from (part for part in parts if upto is None or max(part.first, position) < upto)
            position = parts[-1].end

    def _next_parts(self, position: Position, without: Collection[str]) -> list[LogPart]:
        """List the log at a position, and return the chain that one page shows; it is empty at a gap.

        Most positions are the end of a part. Listing from there skips all that this part contains.
        """
        if not without and (kept := self._page.get(position)):
            return kept
        self._page = {}
        for listed in (
            oldest_first(self.store, self._folder, position),
            oldest_first(self.store, self._folder, position - PART_BYTES_MAX),
            islice(newest_first(self.store, self._folder, position - PART_BYTES_MAX), _OVERSIZED_MAX),
        ):
            page: list[LogPart] = []
            for count, part in enumerate(map(self._part, listed), 1):
                if part is not None and part.end > position and not (without and part.name in without):
                    page.append(part)
                if page and count % PAGE_NAMES == 0:
                    break
            if parts := chain_from(position, page):
                if self._keeps_page and not without:
                    self._page = {position: parts}
                return parts
        return []

    def reach(self, position: Position, upto: Position) -> Position:
        """Return how far the store lists the log from a position on without a gap, but at most `upto`."""
        return min(upto, max((part.end for part in self.chain(position, upto)), default=position))

    def runs(self) -> Iterator[tuple[Position, Position]]:
        """Yield start and end of each stretch of the log without a gap, oldest first. This lists the whole log."""
        position, end = Position(0), self.end()
        while position < end and (first := self._first_from(position)) is not None:
            reach = self.reach(first, end)
            if reach > first:
                yield first, reach
            position = Position(max(reach, first + 1))

    def _first_from(self, position: Position) -> Position | None:
        """Return the start of the first part that begins at or behind a position."""
        origin = read_origin(self.store, self.cluster)
        if origin is not None and position <= origin.position:
            first = self._ancestor(origin)._first_from(position)
            return Position(origin.position if first is None else min(first, origin.position))
        return next((part.first for part, _ in self.dated_parts(position)), None)

    def parts(self) -> list[LogPart]:
        """Return all parts, by position."""
        parts = self.own_parts()
        if (origin := read_origin(self.store, self.cluster)) is not None:
            end = Position(origin.position)
            parts += [_inherited(part, origin) for part in self._ancestor(origin).parts() if part.first < end]
            parts.append(_bridge(origin))
        return sorted(parts)

    def _ancestor(self, origin: Origin) -> LogArchive:
        return LogArchive(self.store, cluster=origin.cluster, damaged=self._damaged)

    # Writing and reading.

    def save(self, frames: bytes, at: Position, term_before: Term) -> LogPart:
        """Store committed frames that begin at a position, and read them back. A damaged copy is replaced.

        Raises:
            StorageError: The store returns other data.
            ConfigError: The store does not take them.
        """
        part = LogPart(at, Position(at + len(frames)), term_before, short_hash(frames), self.cluster)
        create_hashed(self.store, f"{self._folder}/{part.name}", frames)
        return part

    def delete(self, parts: Sequence[LogPart]) -> None:
        """Delete parts of this cluster."""
        self.store.delete([f"{self._folder}/{part.name}" for part in parts])

    def fetch(self, part: LogPart) -> bytes:
        """Return the frames of a part, with one request, after verifying them.

        Raises:
            CorruptionError: They are damaged.
            StorageError: The object has another size, or is missing; it may have been merged.
        """
        return fetch_part(self.store, part)

    def try_fetch(self, part: LogPart) -> tuple[LogPart, bytes | CorruptionError | StorageError]:
        """Return a part with its frames, or with the reason why they cannot be used."""
        try:
            return part, self.fetch(part)
        except (CorruptionError, StorageError) as error:
            return part, error

    def pieces(self, position: Position, upto: Position) -> Iterator[LogPiece]:
        """Yield the log from the start of a frame up to a position, or a little further, and read ahead.

        If a part is missing or damaged, other parts with the same log take its place.

        Raises:
            CorruptionError, StorageError: There are none, or the log has a gap.
        """
        unusable: set[str] = set()
        failure: CorruptionError | StorageError | None = None
        while position < upto:
            for part, frames in fetch_parts(self.store, self.chain(position, upto, without=unusable)):
                if not isinstance(frames, bytes):
                    unusable.add(part.name)
                    failure = frames
                    break
                yield _piece(part, frames, position)
                position = part.end
            else:
                if position < upto:
                    gap = f"{self.store.location} no longer lists the log from {position} to {upto}."
                    raise failure or StorageError(gap)

    def read(self, position: Position, parts: Sequence[LogPart]) -> Iterator[LogPiece]:
        """Yield the log from the start of a frame on, as far as these parts follow each other.

        Raises:
            CorruptionError, StorageError: As for `fetch`.
        """
        for part, frames in fetch_parts(self.store, chain_from(position, parts)):
            if not isinstance(frames, bytes):
                raise frames
            yield _piece(part, frames, position)
            position = part.end


def _bridge(origin: Origin) -> LogPart:
    return LogPart(Position(origin.position), Position(origin.start), Term(origin.term), "")


def _inherited(part: LogPart, origin: Origin) -> LogPart:
    """Return what a part of the ancestor contributes to the log of a restored cluster."""
    if part.end < origin.position or origin.is_branch:
        return part.upto(Position(origin.position))
    return part.upto(Position(origin.position))._replace(restored_until_ns=origin.time_ns)


def _check_history(part: LogPart, frames: bytes) -> None:
    """Refuse frames that the ancestor has written after the restore, in place of log that it had lost.

    Invariant: no reader gets from such frames into the log of the restored cluster, also if `_branches` has missed it.
    """
    with suppress(CorruptionError):
        decoded = decode_frames(frames, at=part.first, previous_term=part.term_before)
        if all(frame.timestamp_ns <= part.restored_until_ns for frame in decoded):
            return
    raise StorageError(
        f"Cluster {part.cluster} has lost the log before position {part.end} after it was restored, and has stored "
        "other frames there. Use a store that has the branch with the lost log, or a later snapshot."
    )


def _piece(part: LogPart, frames: bytes, position: Position) -> LogPiece:
    if part.restored_until_ns and frames:
        _check_history(part, frames)
    term, skipped = part.term_before, position - part.first
    if skipped and frames:
        try:
            term = decode_frames(frames[:skipped], at=part.first, previous_term=term)[-1].term
        except CorruptionError as error:
            # The hash of the part has matched, so the cut is to blame.
            raise NoFrameError(
                f"No frame of the stored log begins at {position}.", position=position
            ) from error
    return LogPiece(position, term, frames[skipped:], part.end)


def log_archives(store: ObjectStore) -> list[LogArchive]:
    """Return the logs in a store, one for each cluster.

    Raises:
        UnavailableError, NotAuthorizedError: The store does not list them.
    """
    archives = (LogArchive(store, cluster=cluster) for cluster in store.folders("clusters"))
    return [archive for archive in archives if archive.has_log()]
