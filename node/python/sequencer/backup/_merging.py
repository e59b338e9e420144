"""Merges the small parts of a stored log into large ones, and deletes them an hour later.

1. `plan_merges` divides the log into groups of at most `PART_BYTES_MAX`. A group is *closed* if the next part does not
   fit, or a gap follows. A closed group becomes one part for good, and a bookmark moves behind it.
2. The last group is still open. Its newest parts are merged once they are many, and together much larger than each of
   them. So readers of the newest log need few requests, and yet a byte is written four times at most.
3. `sweep` deletes the parts that a larger one contains.

Invariant: a part is deleted only if a larger part was written an hour ago, was just read intact, and contains the
same bytes at the same positions. No part contains a larger one, so several archivers may merge and sweep at once, and
may be killed at any step. The hour is for readers of earlier releases, which do not list again.
"""

import logging
from collections.abc import Iterable, Iterator
from datetime import datetime
from typing import Final, NamedTuple

from sequencer._system._store_provider import PAGE_NAMES
from sequencer.backup._log_archive import LogArchive
from sequencer.backup._log_parts import PART_BYTES_MAX, LogPart, chain_from
from sequencer.backup._manifests import short_hash
from sequencer.backup._notes import Bookmark
from sequencer.errors import ConfigError, CorruptionError, StorageError
from sequencer.object_store._sealing import VARIABLE as KEY_VARIABLE
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
GRACE_S: Final = 3600.0
_CLOSED_MIN: Final = 3
"""A busy log has parts of several MiB. Halving their number is not worth writing them again."""
_OPEN_MIN: Final = 64
_GROWTH: Final = 32


class Merge(NamedTuple):
    """Next step of merging."""

    parts: list[LogPart]
    """Parts that follow each other, and shall become one; empty if the step only passes over large ones."""
    done: Position | None
    """End of the closed group; None for the open one."""


def plan_merges(chain: Iterable[LogPart], upto: Position) -> Iterator[Merge]:
    """Yield the steps for parts that follow each other. If they end before `upto`, a gap follows them."""
    group: list[LogPart] = []
    for part in chain:
        if group and part.end - group[0].first > PART_BYTES_MAX:
            yield _closed(group)
            group = []
        group.append(part)
    if group and group[-1].end < upto:
        yield _closed(group)
        return
    start, largest = None, 0
    for index in reversed(range(len(group))):
        largest = max(largest, group[index].size())
        if len(group) - index >= _OPEN_MIN and group[-1].end - group[index].first >= _GROWTH * largest:
            start = index
    if start is not None:
        yield Merge(group[start:], None)


def _closed(group: list[LogPart]) -> Merge:
    return Merge(group if len(group) >= _CLOSED_MIN else [], group[-1].end)


class Merger:
    """Merges the log of one cluster in one store. Each call does a bounded piece of work, and blocks.

    Raises:
        UnavailableError, NotAuthorizedError, ConfigError, StorageError: The store does not answer, or refuses a write
            or a deletion. Both methods may raise these, and can be called again.
    """

    def __init__(self, archive: LogArchive) -> None:
        self._archive = archive
        self._merged = Bookmark(archive.store, archive.cluster, "merged")
        self._swept = Bookmark(archive.store, archive.cluster, "swept")

    # fault: parts-are-never-merged
    def merge(self, upto: Position) -> bool:
        """Merge one group of the log before a position; return whether more work may be waiting."""
        first = next(self._archive.parts_from(done := self._merged.read()), None)
        if first is None or max(first.first, done) >= upto:
            return False
        chain = self._archive.chain(max(first.first, done), upto)
        for count, step in enumerate(plan_merges(chain, upto), 1):
            # Parts that cannot be read must not be tried for ever.
            done = max(done, self._join(step.parts), step.done or done)
            if step.parts or count == PAGE_NAMES:
                self._merged.advance(done)
                return step.done is not None
        has_moved = done > self._merged.read()
        self._merged.advance(done)
        return has_moved

    def _join(self, parts: list[LogPart]) -> Position:
        """Store parts as one, or as several around those that cannot be used. Return the end of the last of those."""
        joined: list[LogPart] = []
        data, unusable = bytearray(), Position(0)
        for part, frames in zip(
            parts, self._archive.store.read_ahead(parts, self._read, LogPart.size), strict=True
        ):
            joined_end = joined[-1].end if joined else part.first
            shared = data[max(0, part.first - joined[0].first) :] if joined else b""
            if frames is None or (joined and part.first < joined[0].first) or not frames.startswith(shared):
                self._save(joined, data)
                joined, data, unusable = [], bytearray(), part.end
            else:
                joined.append(part)
                data += frames[joined_end - part.first :]
        self._save(joined, data)
        return unusable

    def _save(self, joined: list[LogPart], data: bytearray) -> None:
        if len(joined) > 1:
            self._archive.save(bytes(data), joined[0].first, joined[0].term_before)

    def _read(self, part: LogPart) -> bytes | None:
        try:
            return self._archive.fetch(part)
        except (CorruptionError, StorageError, ConfigError) as error:
            # One damaged part or lost key must not end the merging of all later log.
            if isinstance(error, ConfigError) and error.path != KEY_VARIABLE:
                raise
            _LOG.error("a part of the log cannot be merged", extra={"facts": {"why": str(error)}})
            return None

    def sweep(self) -> bool:
        """Delete what one larger part contains; return whether more work may be waiting."""
        due_s = self._archive.store.environment.clock.time() - GRACE_S
        done, merged, has_more = self._swept.read(), self._merged.read(), False
        for count, (part, written, contained) in enumerate(_nested(self._archive.dated_parts(done)), 1):
            # fault: restored-cluster-keeps-merged-parts
            if count == 1:
                # The log of a restored cluster, or of a store that began late, starts far behind the bookmark.
                merged = max(merged, part.first)
            is_young = bool(contained) and written.timestamp() > due_s
            # The parts of the open group will be merged again.
            done = part.first if part.first <= merged else done
            if (is_young and part.first < merged) or part.first > merged + PART_BYTES_MAX:
                break
            has_more = bool(contained) and not is_young and self._delete(contained, part)
            if has_more := has_more or (count >= PAGE_NAMES and done == part.first):
                break
        self._swept.advance(done)
        return has_more

    def _delete(self, contained: list[LogPart], larger: LogPart) -> bool:
        """Delete the parts that a larger one contains, or repair it from them; return whether anything has changed."""
        if (frames := self._read(larger)) is None:
            self._join(chain_from(larger.first, contained))
            return self._read(larger) is not None
        offset = larger.first
        same = [
            one for one in contained if short_hash(frames[one.first - offset : one.end - offset]) == one.hash
        ]
        self._archive.delete(same)
        return bool(same)


def _nested(listed: Iterable[tuple[LogPart, datetime]]) -> Iterator[tuple[LogPart, datetime, list[LogPart]]]:
    """Yield each part that no other contains, with its time, and the smaller parts that it contains."""
    outer: tuple[LogPart, datetime, list[LogPart]] | None = None
    for part, written in listed:
        if outer is not None and part.end <= outer[0].end:
            if part.size() < outer[0].size():
                outer[2].append(part)
        elif outer is not None and part.first == outer[0].first:
            outer = part, written, [*outer[2], outer[0]]
        else:
            if outer is not None:
                yield outer
            outer = part, written, []
    if outer is not None:
        yield outer
