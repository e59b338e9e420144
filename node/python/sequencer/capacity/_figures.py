"""Computes the figures of a sweep from its measured slices."""

import math
from bisect import bisect_left
from collections.abc import Sequence
from itertools import accumulate
from statistics import fmean, geometric_mean, linear_regression
from typing import Final, NamedTuple

from sequencer.capacity._values import Cores, SweepPoint

_DRIFT_ROUNDS_MIN: Final = 3


class Measured(NamedTuple):
    """One slice. It begins and ends with no message in flight.

    Attributes:
        round_trips: Times in seconds, each with its number of messages.
    """

    in_flight: int
    messages: int
    seconds: float
    round_trips: list[tuple[float, int]]
    cores: Cores


Rounds = Sequence[Sequence[Measured]]
"""The slices of each round, in the order of time."""


def points_of(rounds: Rounds) -> tuple[SweepPoint, ...]:
    """Return one point for each number of messages in flight."""
    counts = sorted({one.in_flight for one in rounds[0]})
    return tuple(_point([[one for one in slices if one.in_flight == n] for slices in rounds]) for n in counts)


def drift_of(rounds: Rounds) -> float:
    """Return the least relative change of the rate over a round, if all rounds change in one direction; otherwise 0."""
    if len(rounds) < _DRIFT_ROUNDS_MIN:
        return 0.0
    # For each slice: its number in flight, its place in the round from 0 to 1, and the logarithm of its rate.
    tables = []
    for slices in rounds:
        ends = list(accumulate(one.messages for one in slices))
        tables.append(
            [
                (one.in_flight, (end - one.messages / 2) / ends[-1], math.log(one.messages / one.seconds))
                for one, end in zip(slices, ends, strict=True)
            ]
        )
    rows = [row for table in tables for row in table]
    places = {n: fmean(row[1] for row in rows if row[0] == n) for n, _, _ in tables[0]}
    levels = {n: fmean(row[2] for row in rows if row[0] == n) for n in places}
    slopes = [
        linear_regression(
            [at - places[n] for n, at, _ in table], [level - levels[n] for n, _, level in table]
        ).slope
        for table in tables
    ]
    return math.expm1(min(slopes, key=abs)) if min(slopes) * max(slopes) > 0 else 0.0


def _point(rounds: Rounds) -> SweepPoint:
    slices = [one for step in rounds for one in step]
    seconds = [one.seconds for one in slices]
    rates = tuple(sum(one.messages for one in step) / sum(one.seconds for one in step) for step in rounds)
    cores = {
        name: fmean([getattr(one.cores, name) for one in slices], seconds) for name in Cores.__struct_fields__
    }
    times = sorted(pair for one in slices for pair in one.round_trips)
    ranks = list(accumulate(count for _, count in times))
    p50_s, p99_s = (times[bisect_left(ranks, part * ranks[-1])][0] for part in (0.5, 0.99))
    return SweepPoint(
        in_flight=slices[0].in_flight,
        per_s=geometric_mean(rates),
        rounds_per_s=rates,
        p50_us=p50_s * 1e6,
        p99_us=p99_s * 1e6,
        seconds=sum(seconds) / len(rounds),
        cores=Cores(**cores),
    )
