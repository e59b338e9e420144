"""Plots the figures of an analysis over time, with its events and verdicts."""

import math
from collections.abc import Mapping
from typing import Final

from sequencer._text._plots import Axis, Mark, Panel, Series, plot
from sequencer.analysis._text import ns_text, time_text
from sequencer.analysis._values import Analysis, EventKind, ServiceAnalysis

LETTERS: Final = {
    EventKind.ELECTION: "E",
    EventKind.UPGRADE: "U",
    EventKind.PROMOTION: "P",
    EventKind.ROLLBACK: "B",
    EventKind.VOID: "V",
    EventKind.RESTORE: "R",
}
_SHADES_MAX: Final = 40
_LINES_MAX: Final = 25
"""Events that are closer than this part of a plot share one line, so that their letters stay legible."""
_SERVICE_HEIGHT_PX: Final = 150
_DAY_S: Final = 86_400
_STEPS_S: Final = (1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 10_800, 21_600, 43_200)
_PATTERNS: Final = ((60, "%H:%M:%S"), (21_600, "%H:%M"), (_DAY_S, "%a %H:%M"), (60 * _DAY_S, "%b %d"))
"""Formats of times, each for the steps below a number of seconds."""


def plot_traffic(analysis: Analysis) -> Panel:
    """Plot the rates of all messages and outputs."""
    messages = {number: one.messages for number, one in analysis.timeline.items()}
    outputs = {number: one.outputs for number, one in analysis.timeline.items()}
    series, rate = _rates(analysis, messages=messages, outputs=outputs)
    return plot("Rates", series, x=_time_axis(analysis), y=rate, marks=_marks(analysis))


def plot_service(analysis: Analysis, service: ServiceAnalysis) -> tuple[Panel, Panel]:
    """Plot the round trips of a service, and the rate of its outputs."""
    time, marks = _time_axis(analysis), _marks(analysis, service)
    measured = {number: one for number, one in service.timeline.items() if one.measured}

    def line(name: str, field: str, color: int) -> Series:
        # A logarithmic axis has no place for 0.
        points = [
            (_middle(analysis, one), max(getattr(measured[one], field), 1000)) if one in measured else None
            for one in _bins(analysis)
        ]
        return Series(name, points, color=color)

    lines = [line("longest", "max_ns", 4), line("p99", "p99_ns", 3), line("median", "p50_ns", 2)]
    if lines[0].points == lines[1].points:
        del lines[0]
    duration = Axis("", ns_text, is_log=True)
    (outputs,), rate = _rates(
        analysis, outputs={number: one.outputs for number, one in service.timeline.items()}
    )
    return (
        plot("Round trips", lines, x=time, y=duration, marks=marks, height_px=_SERVICE_HEIGHT_PX),
        plot("Rate", [outputs._replace(color=1)], x=time, y=rate, marks=marks, height_px=_SERVICE_HEIGHT_PX),
    )


def _bins(analysis: Analysis) -> range:
    return range((analysis.last_ns - analysis.first_ns) // analysis.bin_ns + 1)


def _middle(analysis: Analysis, number: int) -> float:
    return analysis.first_ns + (number + 0.5) * analysis.bin_ns


def _rates(analysis: Analysis, **counts: Mapping[int, int]) -> tuple[list[Series], Axis]:
    most_per_s = max(max(one.values(), default=0) for one in counts.values()) * 1e9 / analysis.bin_ns
    unit, unit_ns = ("per hour", 3600e9) if 0 < most_per_s < 0.1 else ("per second", 1e9)
    # The log ends within the last bin, so a rate for it would be too low, or mere chance.
    bins = _bins(analysis)[:-1] or range(1)
    series = [
        Series(
            name, [(_middle(analysis, one), by_bin.get(one, 0) * unit_ns / analysis.bin_ns) for one in bins]
        )
        for name, by_bin in counts.items()
    ]
    return series, Axis(unit, _rate_text)


def _rate_text(rate: float) -> str:
    unit, name = (1e6, " M") if rate >= 1e6 else (1e3, " k") if rate >= 1e3 else (1, "")
    return f"{rate / unit:.3g}{name}"


def _time_axis(analysis: Analysis) -> Axis:
    first, last = analysis.first_ns, max(analysis.last_ns, analysis.first_ns + 10**9)
    rough_s = (last - first) / 4e9
    step_s = next((one for one in _STEPS_S if one >= rough_s), math.ceil(rough_s / _DAY_S) * _DAY_S)
    pattern = next((pattern for below_s, pattern in _PATTERNS if step_s < below_s), "%Y-%m")
    step_ns = step_s * 10**9
    ticks = range(-(-first // step_ns) * step_ns, last + 1, step_ns)
    return Axis(text=lambda time_ns: time_text(time_ns, pattern), ticks=ticks, limits=(first, last))


def _marks(analysis: Analysis, service: ServiceAnalysis | None = None) -> list[Mark]:
    """Return the events and verdicts of the cluster, with those of one service or of all."""
    shades = [
        Mark(period.from_ns, note=f"{one.service} {one.kind.replace('_', ' ')}", until=period.until_ns)
        for one in analysis.verdicts
        if service is None or one.service in ("", service.name)
        for period in one.periods
    ]
    near_ns = max(analysis.last_ns - analysis.first_ns, 10**9) / _LINES_MAX
    groups: list[dict[EventKind, int]] = []
    for event in analysis.events:
        if service is None or event.service in (None, service.id):
            if not groups or event.time_ns - min(groups[-1].values()) >= near_ns:
                groups.append({})
            groups[-1].setdefault(event.kind, event.time_ns)
    lines = [
        Mark(
            min(times.values()),
            "".join(LETTERS[kind] for kind in times),
            "; ".join(f"{time_text(time_ns)} {kind}" for kind, time_ns in times.items()),
        )
        for times in groups
    ]
    return [*shades[:_SHADES_MAX], *lines]
