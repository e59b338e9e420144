"""The verdict of a sweep in sentences: a pure function of its figures."""

import math
from collections.abc import Iterator, Mapping
from statistics import geometric_mean, median, stdev
from typing import Final

from sequencer._text._units import duration_text
from sequencer.capacity._law import ERROR_MAX, Estimate
from sequencer.capacity._values import SweepFinding, SweepPoint, SweepResult

_SATURATED: Final = 0.8
"""Part of a core, or of all cores, from which it counts as the limit."""
_GENERATOR_BUSY: Final = 0.5
"""The generator and the replica partly take turns, so the generator slows a sweep before its core is full."""
_FAST_US: Final = 20
_NEAR_BEST: Final = 0.9
_STEP_S_MIN: Final = 0.05
"""The kernel counts CPU time in ticks of 10 ms."""


def find_all(result: SweepResult) -> tuple[SweepFinding, ...]:
    """Return the findings: reasons for doubt, the law, the handlers, the limit, and last the capacity."""
    best = max(result.points, key=lambda one: one.per_s)
    enough = _knee(result)
    text = f"{result.service} took up to {number(best.per_s)} messages/s, with {best.in_flight:,} in flight."
    if enough is not best:
        text += f" {enough.in_flight:,} in flight gave {enough.per_s / best.per_s:.0%} of that, with a p99 of"
    else:
        text += " The p99 there was"
    capacity = SweepFinding("capacity", f"{text} {duration_text(enough.p99_us / 1e6)}.")
    return (*_doubts(result), *_law(result), _handlers(result), *_limit(result, best), capacity)


def number(value: float) -> str:
    """Format a number with three significant digits, without an exponent unless it is tiny."""
    if abs(value) < 1e-4:
        return f"{value:.1e}" if value else "0"
    digits = 2 - math.floor(math.log10(abs(value)))
    return f"{round(value, digits):,.{max(0, digits)}f}"


def mix(counts: Mapping[str, int]) -> str:
    """Format the shares of classes."""
    total = sum(counts.values())
    return ", ".join(f"{name} {count / total:.0%}" for name, count in counts.items()) or "none"


def foreign_load(result: SweepResult) -> float:
    """Return the part of the cores that other programs used; 0 if it is too small to distort the rates."""
    others = median(one.cores.host - one.cores.sweep for one in result.points) / result.cores
    return min(others, 1) if others > 0.2 else 0


def _knee(result: SweepResult) -> SweepPoint:
    """Return the first point whose rate is near the best one."""
    best_per_s = max(one.per_s for one in result.points)
    return next(one for one in result.points if one.per_s >= _NEAR_BEST * best_per_s)


def _interval(estimate: Estimate) -> str:
    return f"{number(estimate.value)} ({number(estimate.low)} to {number(estimate.high)})"


def _doubts(result: SweepResult) -> Iterator[SweepFinding]:
    if result.unanswered >= 0.005:
        text = (
            f"{result.unanswered:.0%} of the messages had no output. Queries found out when they were processed, "
            "which costs time with few messages in flight."
        )
        yield SweepFinding("unanswered", text)
    if result.passes > 1:
        text = (
            f"Each round sent the messages up to {result.passes:,} times. If the service recognizes duplicates, the "
            "rates are those of duplicates."
        )
        yield SweepFinding("repeated", text)
    if (shortest_s := min(one.seconds for one in result.points)) < _STEP_S_MIN:
        text = (
            f"A step lasted only {duration_text(shortest_s)}, so the figures are rough. Supply more messages."
        )
        yield SweepFinding("short_steps", text)
    if (last := result.points[-1].in_flight) * 2 <= result.window:
        text = (
            f"The steps end at {last:,} in flight, below the window of {result.window:,}: more would only have waited, "
            "or needed more messages. More --seconds or more messages extend the range."
        )
        yield SweepFinding("short_range", text)
    if others := foreign_load(result):
        text = f"Other programs used {others:.0%} of the cores meanwhile. Repeat the sweep on a quiet host."
        yield SweepFinding("busy_host", text)
    if result.drift < -ERROR_MAX:
        text = (
            f"The rate fell by at least {-result.drift:.0%} during each round. If a handler's cost grows "
            "with the state, the capacity will fall further; the figures hold for the middle of a round."
        )
        yield SweepFinding("slowing", text)


def _law(result: SweepResult) -> Iterator[SweepFinding]:
    law = result.law
    if not law.is_good:
        n, error = max(law.errors.items(), key=lambda pair: abs(pair[1]))
        text = (
            f"The Universal Scalability Law does not describe these rates: it misses the one at {n:,} in flight by "
            f"{abs(error):.0%}. {_why_bad(result, n)} Use the table."
        )
        yield SweepFinding("bad_fit", text)
        return
    text = (
        f"Fit, with 95% intervals: λ = {_interval(law.single_per_s)} messages/s, contention α = "
        f"{_interval(law.contention)}, coherence β = {_interval(law.coherence)}."
    )
    yield SweepFinding("law", text)
    n, error = max(law.omitted_errors.items(), key=lambda pair: abs(pair[1]))
    if abs(error) > ERROR_MAX:
        text = f"Without the point at {n:,} in flight, the fit misses it by {abs(error):.0%}. Trust the table there."
        yield SweepFinding("uncertain_point", text)
    if law.peak is None:
        text = f"The rate has no certain peak up to {result.points[-1].in_flight:,} in flight."
        yield SweepFinding("no_peak", text)
    else:
        yield SweepFinding(
            "peak", f"The rate peaks at {_interval(law.peak)} in flight, and falls beyond that."
        )


def _why_bad(result: SweepResult, worst: int) -> str:
    if foreign_load(result):
        return "The other programs may be the reason."
    points = result.points
    # A round that is slow as a whole does not bend the curve.
    levels = [geometric_mean(rates) for rates in zip(*(one.rounds_per_s for one in points), strict=True)]
    rates = next(one.rounds_per_s for one in points if one.in_flight == worst)
    shapes = [math.log(rate / level) for rate, level in zip(rates, levels, strict=True)]
    if len(shapes) == 1 or 3 * stdev(shapes) / math.sqrt(len(shapes)) > abs(
        math.log1p(result.law.errors[worst])
    ):
        return "That may be noise; raise --rounds or --seconds."
    for at, low in enumerate(points):
        for high in points[at + 1 :]:
            if high.per_s / high.in_flight > (1 + ERROR_MAX) * low.per_s / low.in_flight:
                return (
                    f"From {low.in_flight:,} to {high.in_flight:,} in flight, the rate grows faster than linearly, "
                    "which the law excludes. Batching can do that."
                )
    knee = _knee(result)
    if knee is not points[-1] and result.law.errors[knee.in_flight] < 0:
        return f"The knee at {knee.in_flight:,} in flight is sharper than the law allows, as when one core is full."
    return "The cost of a message changes with the size of the batches."


def _handlers(result: SweepResult) -> SweepFinding:
    if not result.handlers:
        return SweepFinding(
            "handlers", "The cost of the handlers is unknown: the replica has reported no samples."
        )
    top = result.handlers[0]
    each = duration_text(top.mean_us / 1e6)
    text = f"{top.name} costs most: {each} for each message, {top.share:.0%} of all handlers' time."
    if top.mean_us < _FAST_US:
        text += " Such a short time depends on the CPU's caches, and may be far lower under full load."
    return SweepFinding("handlers", text)


def _limit(result: SweepResult, best: SweepPoint) -> Iterator[SweepFinding]:
    cores = best.cores
    if best.seconds < _STEP_S_MIN or not cores.replica:
        return
    used = f"The replica used {min(cores.replica, 1):.0%} of a core"
    if cores.replica >= _SATURATED:
        yield SweepFinding(
            "service_limits", f"The service is the limit. {used}, and cannot use a second one."
        )
        return
    # The rate of a whole core does not follow from this: larger batches make a message up to ten times cheaper.
    used += "."
    if cores.node >= _SATURATED:
        yield SweepFinding(
            "node_limits", f"The log is the limit: a node used {cores.node:.0%} of a core. {used}"
        )
    elif cores.generator >= max(cores.replica, _GENERATOR_BUSY):
        text = f"The load generator is a limit: it used {cores.generator:.0%} of a core. {used}"
        yield SweepFinding("generator_limits", text)
    elif cores.host >= _SATURATED * result.cores:
        yield SweepFinding("host_limits", f"This host is the limit: all of its cores were busy. {used}")
    else:
        advice = " More messages in flight may raise the rate." if best is result.points[-1] else ""
        yield SweepFinding(
            "no_limit", f"No core was full, because the processes waited for each other. {used}{advice}"
        )
