"""A trend that outliers do not move: the estimator of Theil and Sen."""

from collections.abc import Sequence
from itertools import combinations
from statistics import median
from typing import Final, NamedTuple

_POINTS_MAX: Final = 30
"""The work grows with the square of this number."""


class Trend(NamedTuple):
    """A straight line through points.

    Attributes:
        slope: Median of the slopes between all pairs of points.
        agreement: Share of the pairs that rise minus the share that fall, from -1 to 1 (Kendall's tau). A single step
            in the middle reaches about 0.5, and a steady rise 1.
    """

    slope: float
    agreement: float


def find_trend(points: Sequence[tuple[float, float]]) -> Trend:
    """Return the trend of (x, y) in the order of x; a flat one without two different x.

    Of many points, evenly spaced ones count.
    """
    if (count := len(points)) > _POINTS_MAX:
        points = [points[index * (count - 1) // (_POINTS_MAX - 1)] for index in range(_POINTS_MAX)]
    slopes = [(y2 - y1) / (x2 - x1) for (x1, y1), (x2, y2) in combinations(points, 2) if x2 != x1]
    if not slopes:
        return Trend(0.0, 0.0)
    return Trend(median(slopes), sum((one > 0) - (one < 0) for one in slopes) / len(slopes))
