"""Finds a quantity that grows steadily, such as memory or the used part of a disk."""

from collections.abc import Sequence
from typing import Final, NamedTuple

from sequencer.performance.trend import find_trend

_SPANS_S: Final = (86_400.0, 3600.0, 900.0, 240.0)
_POINTS: Final = 24
_BYTES_MIN: Final = 16 * 2**20
_AGREEMENT: Final = 0.8
_DAY_S: Final = 86_400.0
_FORECAST_SPANS: Final = 60
_LONG_FORECAST_SPANS: Final = 7
"""Beyond a day, a forecast needs more evidence, since the load changes with the time of day."""


class Growth(NamedTuple):
    """Steady growth in the last `span_s`."""

    per_s: float
    span_s: float

    @property
    def forecast_s(self) -> float:
        """Time ahead for which this much evidence allows a forecast."""
        return max(min(_DAY_S, _FORECAST_SPANS * self.span_s), _LONG_FORECAST_SPANS * self.span_s)


def find_growth(points: Sequence[tuple[float, float]], *, span_s_min: float) -> list[Growth]:
    """Return the growth of (seconds, bytes) for each span in which it is steady and goes on; longest span first."""
    found = []
    for limit_s in _SPANS_S:
        part = [one for one in points if one[0] >= points[-1][0] - limit_s]
        span_s = part[-1][0] - part[0][0]
        if span_s < span_s_min or part[-1][1] - part[0][1] < _BYTES_MIN:
            continue
        # New points are denser than old ones, and must not outvote them.
        even = list({int((one[0] - part[0][0]) / span_s * _POINTS): one for one in part}.values())
        trend, lately = find_trend(even), find_trend(even[-(len(even) // 3 + 1) :])
        if trend.agreement >= _AGREEMENT and lately.slope >= trend.slope / 2:
            found.append(Growth(trend.slope, span_s))
    return found
