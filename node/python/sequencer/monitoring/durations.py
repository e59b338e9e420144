"""Histogram of durations with an error below one percent, over a sliding window of whole seconds.

A bucket contains all durations with the same highest eight bits, as in an HDR histogram with two digits. Adding a
duration costs a shift and a dictionary access. Windows are merged by adding their counts. Memory is limited to 128
buckets for each of the 56 scales of a number. The maximum is exact.
"""

from collections import deque
from collections.abc import Sequence

import msgspec

_BITS = 8
_SLOT_S = 1.0


class Percentiles(msgspec.Struct, frozen=True, kw_only=True):
    """Percentiles of durations, in microseconds.

    Attributes:
        count: Number of durations; if 0, all other fields are 0.
    """

    count: int
    p50_us: float
    p99_us: float
    p999_us: float
    max_us: float


class Counts:
    """Histogram of durations in ns.

    Attributes:
        buckets: Number of durations by bucket.
        max_ns: Longest duration.
    """

    __slots__ = ("buckets", "max_ns")

    def __init__(self) -> None:
        self.buckets: dict[int, int] = {}
        self.max_ns = 0

    def add(self, duration_ns: int) -> None:
        """Add a duration. Negative values count as 0."""
        value = max(duration_ns, 0)
        shift = max(value.bit_length() - _BITS, 0)
        bucket = (shift << _BITS) + (value >> shift)
        self.buckets[bucket] = self.buckets.get(bucket, 0) + 1
        if value > self.max_ns:
            self.max_ns = value

    def merge(self, other: Counts) -> None:
        """Add the counts of another histogram."""
        for bucket, count in other.buckets.items():
            self.buckets[bucket] = self.buckets.get(bucket, 0) + count
        self.max_ns = max(self.max_ns, other.max_ns)

    def quantiles_ns(self, parts: Sequence[float]) -> list[int]:
        """Return the quantiles for ascending fractions from 0 to 1; all 0 without durations."""
        total = sum(self.buckets.values())
        found: list[int] = []
        seen = 0
        for bucket in sorted(self.buckets):
            seen += self.buckets[bucket]
            while len(found) < len(parts) and seen >= parts[len(found)] * total:
                shift = bucket >> _BITS
                highest = ((bucket - (shift << _BITS) + 1) << shift) - 1
                found.append(min(highest, self.max_ns))
        return found + [0] * (len(parts) - len(found))


class SlidingDurations:
    """Histogram of the last seconds.

    Args:
        window_s: Length of the window. It may include up to one more second, because only whole seconds are dropped.
    """

    def __init__(self, window_s: float) -> None:
        self._window_s = window_s
        self._slots: deque[tuple[float, Counts]] = deque()
        self._current = Counts()
        self._current_until_s = float("-inf")

    def now(self, now_s: float) -> Counts:
        """Return the histogram for durations that are measured now, and drop expired ones."""
        if now_s >= self._current_until_s:
            self._current = Counts()
            self._current_until_s = now_s + _SLOT_S
            self._slots.append((self._current_until_s, self._current))
            while self._slots[0][0] < now_s - self._window_s:
                self._slots.popleft()
        return self._current

    def percentiles(self, now_s: float) -> Percentiles:
        """Return the percentiles of the window."""
        merged = Counts()
        for until_s, counts in self._slots:
            if until_s >= now_s - self._window_s:
                merged.merge(counts)
        p50, p99, p999 = merged.quantiles_ns((0.5, 0.99, 0.999))
        return Percentiles(
            count=sum(merged.buckets.values()),
            p50_us=p50 / 1e3,
            p99_us=p99 / 1e3,
            p999_us=p999 / 1e3,
            max_us=merged.max_ns / 1e3,
        )
