"""Counts the requests of one process."""

from bisect import bisect_left
from collections import Counter, defaultdict
from typing import Final

BUCKETS_S: Final = (0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0)


class Figures:
    """The numbers behind the metrics.

    Attributes:
        requests, streams: Those that are open.
        ended: Requests by route, status and code.
        buckets: By route, the number of commands or queries up to each of `BUCKETS_S`, and beyond.
        seconds: Their total time, by route.
    """

    def __init__(self) -> None:
        self.requests = self.streams = 0
        self.ended: Counter[tuple[str, int, str]] = Counter()
        self.buckets: defaultdict[str, list[int]] = defaultdict(lambda: [0] * (len(BUCKETS_S) + 1))
        self.seconds: defaultdict[str, float] = defaultdict(float)

    def note(self, route: str, status: int, code: str, seconds: float | None) -> None:
        """Count a request that has ended; a stream has no time."""
        self.ended[route, status, code] += 1
        if seconds is not None:
            self.buckets[route][bisect_left(BUCKETS_S, seconds)] += 1
            self.seconds[route] += seconds
