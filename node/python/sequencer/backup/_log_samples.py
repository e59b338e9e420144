"""Finds log that a store lists but does not return, by reading one byte of a few parts.

A lifecycle rule moves objects to an archive by their age, and usually leaves the small ones. So a sample of a stretch
has its oldest part, and its oldest large part.
"""

from itertools import islice
from typing import Final

from sequencer._system._store_provider import PAGE_NAMES
from sequencer.backup._log_archive import LogArchive
from sequencer.object_store._bucket_errors import ColdObjectError
from sequencer.types import Position

_LARGE_BYTES: Final = 128 << 10
"""By default, S3 moves no smaller object to another storage class."""


class LogSamples:
    """Samples of the log in one store, for one operation. All methods block, and raise as those of `LogArchive`."""

    def __init__(self, archive: LogArchive) -> None:
        self._archive = archive
        self._cold: dict[Position, ColdObjectError] = {}
        """Refusals so far, by the end of their part."""

    def refusal(self, first: Position, end: Position) -> ColdObjectError | None:
        """Return why a stretch of the log cannot be read; None if its samples can. It takes at most four reads."""
        self._sample(first, end)
        # Where a store moves the objects that nobody reads, a fixed sample stays readable. The middle moves on.
        if self._cold_end(first, end) == first and end - first > 2 * _LARGE_BYTES:
            self._sample(Position((first + end) // 2), end)
        # The advice is to retrieve the named part and all newer ones.
        return next((self._cold[one] for one in sorted(self._cold) if first < one <= end), None)

    def readable_from(self, first: Position, end: Position) -> Position:
        """Return the end of the newest cold part of a stretch, by bisection; `first` if its samples can be read."""
        high = first if self.refusal(first, end) is None else end
        while (low := self._cold_end(first, end)) < high:
            begin = self._sample(middle := Position((low + high) // 2), end)
            if self._cold_end(first, end) <= middle:
                high = begin
        return low

    def _cold_end(self, first: Position, end: Position) -> Position:
        return max((one for one in self._cold if first < one <= end), default=first)

    def _sample(self, position: Position, end: Position) -> Position:
        """Take the sample at a position, and return where the part with that position begins."""
        parts = (part for part in islice(self._archive.chain(position, end), PAGE_NAMES // 2) if part.hash)
        if (oldest := next(parts, None)) is None:
            return position
        large = (part for part in parts if part.size() >= _LARGE_BYTES)
        for part in (oldest, *islice(large, oldest.size() < _LARGE_BYTES)):
            try:
                self._archive.store._sample(f"clusters/{part.cluster}/log/{part.name}")
            except ColdObjectError as error:
                self._cold[min(part.end, end)] = error
        return min(oldest.first, position)
