"""Processing times of the handlers of one replica: the present ones, and whether they have risen."""

from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from statistics import median
from typing import Final, NamedTuple

from sequencer.performance.samples import Arrival, HandlerSample
from sequencer.performance.trend import find_trend
from sequencer.performance.values import HandlerFigures

PERIODS: Final = 4
"""A level holds if all but one of this many periods reach it."""
_PERIOD_S: Final = 5.0
_PERIOD_INPUTS: Final = 5
_FRESH_S: Final = 120.0
"""A handler without inputs for this long has no present time."""
_BASELINE_PERIODS: Final = 5
_BASELINE_PERIODS_MIN: Final = 3
"""Size of the first baseline, so that a verdict is possible soon."""
_BASELINE_S: Final = 50.0
"""Old periods are long, because the history is thinned. Fewer of them are a baseline if they last this long."""
_RATIO: Final = 1.5
_RATIO_TO_END: Final = 1.12
_RATIO_TO_HOST: Final = 1.35
_EXTRA_S: Final = 0.0005
_EXTRA_SHARE: Final = 0.1
"""A rise counts if it costs `_EXTRA_S` for each input, or this part of a core. Cold caches cost less."""


class Period(NamedTuple):
    """A handler in about `_PERIOD_S`, or in as much more as it needs for `_PERIOD_INPUTS`."""

    at_s: float
    span_s: float
    inputs: int
    mean_s: float
    probe_s: float
    """Time of the fixed computation in the same replica; 1 if it is unknown."""

    @property
    def per_s(self) -> float:
        """Inputs per second."""
        return self.inputs / self.span_s


class _Level(NamedTuple):
    """Time of a handler: in seconds, and in runs of the fixed computation. The speed of a shared core varies."""

    time_s: float
    probes: float


class Slowdown(NamedTuple):
    """A handler that takes longer than it did.

    Attributes:
        share_per_s: Rise of its part of a core, if that rises steadily; otherwise 0.
    """

    name: str
    mean_s: float
    before_s: float
    ago_s: float
    share_per_s: float

    @property
    def ratio(self) -> float:
        """Present time over the earlier one."""
        return self.mean_s / self.before_s


def same_run(arrivals: Sequence[Arrival]) -> list[Arrival]:
    """Return the samples whose counters can be compared with those of the last one."""
    return [one for one in arrivals if one.sample.run == arrivals[-1].sample.run]


def handler_figures(arrivals: Sequence[Arrival]) -> list[HandlerFigures]:
    """Return the figures of all handlers between the first sample and the last one, highest share first."""
    first, last = same_run(arrivals)[0], arrivals[-1]
    span_s = last.at_s - first.at_s
    figures = []
    for now in last.sample.handlers:
        before = _find(first, now.name) or now
        count, total_s = max(0, now.count - before.count), max(0.0, now.total_s - before.total_s)
        figures.append(
            HandlerFigures(
                name=now.name,
                schema=now.schema,
                per_s=count / span_s if count else 0.0,
                mean_s=total_s / count if count else None,
                share=min(1.0, total_s / span_s) if count else 0.0,
                count=now.count,
                total_s=now.total_s,
            )
        )
    return sorted(figures, key=lambda one: (-one.share, -one.total_s, one.name))


def may_matter(figures: HandlerFigures) -> bool:
    """Return whether a handler takes so long that a rise can count."""
    mean_s = figures.mean_s or figures.total_s / max(1, figures.count)
    return mean_s >= _EXTRA_S or figures.share >= _EXTRA_SHARE


def is_noticeable(extra_s: float, per_s: float) -> bool:
    """Return whether this much more time for each input counts, at this rate."""
    return extra_s >= _EXTRA_S or extra_s * per_s >= _EXTRA_SHARE


def periods_of(arrivals: Sequence[Arrival], name: str) -> list[Period]:
    """Return the periods of a handler, newest first; none if it has had too few inputs lately."""
    periods: list[Period] = []
    end: tuple[Arrival, HandlerSample] | None = None
    # The bounds of the periods stay where they are as time passes, so that a verdict does not come and go.
    for arrival in {one.at_s // _PERIOD_S: one for one in reversed(arrivals)}.values():
        if (found := _find(arrival, name)) is None:
            continue
        if end is None or end[0].sample.run != arrival.sample.run or end[1].count == found.count:
            end = arrival, found
            continue
        span_s, count = end[0].at_s - arrival.at_s, end[1].count - found.count
        if span_s >= _PERIOD_S / 2 and count >= _PERIOD_INPUTS:
            mean_s = max(1e-9, (end[1].total_s - found.total_s) / count)
            probes, probes_s = (
                end[0].sample.probes - arrival.sample.probes,
                end[0].sample.probes_s - arrival.sample.probes_s,
            )
            probe_s = probes_s / probes if probes > 0 and probes_s > 0 else 1.0
            periods.append(Period(end[0].at_s, span_s, count, mean_s, probe_s))
            end = arrival, found
    return periods if periods and arrivals[-1].at_s - periods[0].at_s <= _FRESH_S else []


def level_s(periods: Sequence[Period]) -> float:
    """Return the time that all but one of the newest periods reach."""
    return sorted(one.mean_s for one in periods[:PERIODS])[1]


def find_slowdown(name: str, periods: Sequence[Period]) -> Slowdown | None:
    """Compare the present time of a handler with its fastest earlier time; None if it has not risen enough."""
    if len(periods) < PERIODS + _BASELINE_PERIODS_MIN:
        return None
    per_s = median(one.per_s for one in periods[:PERIODS])
    level = cache(lambda start: _level(periods[start : start + PERIODS]))
    now_s, baselines = level(0).time_s, []
    for group in _baselines(periods[PERIODS:]):
        before = _Level(
            median(one.mean_s for one in group), median(one.mean_s / one.probe_s for one in group)
        )
        # At a higher rate the caches are warmer, so a small handler was faster then.
        is_alike = now_s - before.time_s >= _EXTRA_S / 2 or median(one.per_s for one in group) <= 2 * per_s
        if is_alike and _has_risen(map(level, range(len(periods) - PERIODS)), before, per_s):
            baselines.append((before.time_s, group[len(group) // 2].at_s))
    if not baselines:
        return None
    before_s, then_s = min(baselines)
    trend = find_trend([(one.at_s, one.mean_s * per_s) for one in reversed(periods[: 3 * PERIODS])])
    mean_s = max(now_s, min(one.mean_s for one in periods[:2]))
    return Slowdown(
        name, mean_s, before_s, periods[0].at_s - then_s, trend.slope if trend.agreement >= 0.8 else 0.0
    )


def _level(periods: Sequence[Period]) -> _Level:
    return _Level(level_s(periods), median(one.mean_s / one.probe_s for one in periods))


def _has_risen(levels: Iterable[_Level], before: _Level, per_s: float) -> bool:
    """Return whether one of the levels, which begin with the newest, was high, and none since then has been low."""
    for now in levels:
        if min(now.time_s / before.time_s, now.probes / before.probes) < _RATIO_TO_END:
            return False
        is_high = now.time_s >= _RATIO * before.time_s and now.probes >= _RATIO_TO_HOST * before.probes
        if is_high and is_noticeable(now.time_s - before.time_s, per_s):
            return True
    return False


def _baselines(periods: Sequence[Period]) -> Iterator[list[Period]]:
    """Return groups of consecutive periods that are long enough to say how fast a handler was."""
    group: list[Period] = []
    size = _BASELINE_PERIODS_MIN
    for period in reversed(periods):
        group.append(period)
        has_inputs = sum(one.inputs for one in group) >= _BASELINE_PERIODS * _PERIOD_INPUTS
        if len(group) == size or (has_inputs and sum(one.span_s for one in group) >= _BASELINE_S):
            yield group
            group, size = [], _BASELINE_PERIODS


def _find(arrival: Arrival, name: str) -> HandlerSample | None:
    return next((one for one in arrival.sample.handlers if one.name == name), None)
