"""Draws plots as SVG, for a file of their own or for a web page.

A panel has a fixed height. Its horizontal coordinates are percentages, so it fits any width while its text keeps its
size. Invariant: every text passes through `escape`, and a panel contains no script, style or link.
"""

import html
import math
import re
from collections.abc import Callable, Iterator, Sequence
from itertools import groupby
from typing import Final, Literal, NamedTuple

from sequencer._text._printable import printable

COLORS: Final = ("#2a7de1", "#e07b00", "#1a9c6b", "#b455c8", "#8a8f98")
"""Legible on white and on black."""
LEFT_PX: Final = 60
RIGHT_PX: Final = 24
"""Space that the labels of a panel need beside it."""
_TOP_PX: Final = 56
_ROW_PX: Final = 36
_FONT: Final = 'font-family="system-ui, sans-serif" font-size="12" fill="currentColor"'


class Series(NamedTuple):
    """Values with a name; without one, the legend omits them.

    Attributes:
        points: `(x, y)` for a line or dots, `(x, y, low, high)` for dots with error bars, `(x, low, high)` for a band.
            None interrupts a line or a band.
        color: Index in `COLORS`; the default is that of the series.
    """

    name: str
    points: Sequence[tuple[float, ...] | None]
    style: Literal["line", "dots", "band"] = "line"
    color: int | None = None


class Axis(NamedTuple):
    """An axis. By default, it covers all values and has round ticks; a linear one then includes 0."""

    label: str = ""
    text: Callable[[float], str] = "{:,.6g}".format
    is_log: bool = False
    ticks: Sequence[float] = ()
    limits: tuple[float, float] | None = None


class Mark(NamedTuple):
    """A vertical line with a short label, or a shaded range if it has `until`. `note` appears under the pointer."""

    x: float
    label: str = ""
    note: str = ""
    until: float | None = None


class Panel(NamedTuple):
    """A drawn plot, for `inline` or `picture`."""

    title: str
    content: str
    height_px: int


def escape(text: str) -> str:
    """Return a text that HTML and XML only display, in an element or in a quoted attribute."""
    return html.escape(re.sub("[\ufffe\uffff]", "\ufffd", printable(text)))


def plot(
    title: str,
    series: Sequence[Series],
    *,
    x: Axis,
    y: Axis,
    marks: Sequence[Mark] = (),
    height_px: int = 180,
) -> Panel:
    """Draw series over two axes. Values outside of an axis are drawn at its end."""
    points = [point for one in series for point in one.points if point is not None]
    across, x_ticks = _scale(x, [point[0] for point in points])
    up, y_ticks = _scale(y, [value for point in points for value in point[1:]])
    bottom = _TOP_PX + height_px

    def at(x_value: float, y_value: float) -> str:
        return f"{across(x_value) * 1000:.1f} {(1 - up(y_value)) * height_px:.1f}"

    parts = [_heading(title, y.label)]
    for tick in y_ticks:
        level = f"{bottom - up(tick) * height_px:.1f}"
        parts.append(
            f'<line x2="100%" y1="{level}" y2="{level}" stroke="currentColor" opacity=".14"/>'
            f'<text x="-6" y="{level}" dy="4" text-anchor="end" opacity=".75">{escape(y.text(tick))}</text>'
        )
    for tick in x_ticks:
        place = f"{across(tick):.2%}"
        parts.append(
            f'<line x1="{place}" x2="{place}" y1="{bottom}" y2="{bottom + 4}" stroke="currentColor" opacity=".5"/>'
            f'<text x="{place}" y="{bottom + 17}" text-anchor="middle" opacity=".75">{escape(x.text(tick))}</text>'
        )
    if x.label:
        parts.append(f'<text x="50%" y="{bottom + 35}" text-anchor="middle">{escape(x.label)}</text>')
    colors = [
        COLORS[(index if one.color is None else one.color) % len(COLORS)] for index, one in enumerate(series)
    ]
    legend = "".join(
        f'<tspan fill="{color}">■</tspan> {escape(one.name)}\u2003'
        for one, color in zip(series, colors, strict=True)
        if one.name
    )
    parts += [
        f'<text x="{-LEFT_PX}" y="33">{legend}</text>',
        f'<svg y="{_TOP_PX}" height="{height_px}" viewBox="0 0 1000 {height_px}" preserveAspectRatio="none" '
        'overflow="visible" fill="none" stroke-linecap="round" stroke-linejoin="round">',
        *(path for one, color in zip(series, colors, strict=True) for path in _paths(one, color, at)),
        "</svg>",
        *_marks(marks, across, height_px),
    ]
    return Panel(title, "".join(parts), bottom + (44 if x.label else 26))


def bars(title: str, rows: Sequence[tuple[str, float]], text: Callable[[float], str]) -> Panel:
    """Draw one horizontal bar for each name and value."""
    longest = max((value for _, value in rows), default=0) or 1
    parts = [_heading(title, "")]
    for index, (name, value) in enumerate(rows):
        top = 36 + index * _ROW_PX
        parts.append(
            f'<text y="{top}">{escape(name)}</text>'
            f'<text x="100%" y="{top}" text-anchor="end">{escape(text(value))}</text>'
            f'<rect y="{top + 5}" width="{max(value, 0) / longest:.2%}" height="10" rx="2" fill="{COLORS[0]}"/>'
        )
    return Panel(title, "".join(parts), 28 + len(rows) * _ROW_PX)


def inline(panel: Panel) -> str:
    """Return a panel as an element of HTML. Its parent needs `LEFT_PX` and `RIGHT_PX` of padding."""
    return (
        f'<svg width="100%" height="{panel.height_px}" overflow="visible" role="img" '
        f'aria-label="{escape(panel.title)}" {_FONT}>{panel.content}</svg>'
    )


def picture(*panels: Panel, width_px: int = 760) -> str:
    """Return the text of an SVG file with panels below each other."""
    parts, top = [], 12
    for panel in panels:
        parts.append(
            f'<svg x="{LEFT_PX + 12}" y="{top}" width="{width_px - LEFT_PX - RIGHT_PX - 12}" '
            f'height="{panel.height_px}" overflow="visible">{panel.content}</svg>'
        )
        top += panel.height_px + 12
    return (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{width_px}" height="{top}" viewBox="0 0 {width_px} {top}" '
        f'color="#1c2128" {_FONT}><rect width="100%" height="100%" fill="#fff"/>{"".join(parts)}</svg>\n'
    )


def _heading(title: str, unit: str) -> str:
    beside = unit and f'<tspan dx="8" font-size="12" font-weight="400" opacity=".75">{escape(unit)}</tspan>'
    return f'<text x="{-LEFT_PX}" y="14" font-size="14" font-weight="600">{escape(title)}{beside}</text>'


def _scale(axis: Axis, values: list[float]) -> tuple[Callable[[float], float], Sequence[float]]:
    """Return the function from a value to its place between 0 and 1, and the ticks."""
    values = [one for one in (*values, *axis.ticks) if math.isfinite(one) and (one > 0 or not axis.is_log)]
    ticks = axis.ticks or _round_ticks(axis.limits or values or [1], is_log=axis.is_log)
    low, high = axis.limits or (min((*values, *ticks)), max((*values, *ticks)))
    convert: Callable[[float], float] = math.log if axis.is_log else float
    span = convert(high) - convert(low) or 1

    def place(value: float) -> float:
        return (convert(min(high, max(low, value))) - convert(low)) / span

    return place, [tick for tick in ticks if low <= tick <= high]


def _round_ticks(values: Sequence[float], *, is_log: bool) -> list[float]:
    if is_log:
        first = math.floor(math.log10(min(values)))
        decades = max(math.ceil(math.log10(max(values))) - first, 1)
        stride = math.ceil(decades / 6)
        return [10.0 ** (first + one) for one in range(0, decades + stride, stride)]
    low, high = min(0, *values), max(0, *values)
    rough = (high - low or 1) / 5
    unit = 10.0 ** math.floor(math.log10(rough))
    step = next(unit * factor for factor in (1, 2, 5, 10, 20) if unit * factor >= rough)
    return [step * one for one in range(math.floor(low / step), max(math.ceil(high / step), 1) + 1)]


def _paths(series: Series, color: str, at: Callable[[float, float], str]) -> Iterator[str]:
    def stroke(path: str, width: float) -> str:
        return (
            f'<path d="{path}" stroke="{color}" stroke-width="{width}" vector-effect="non-scaling-stroke"/>'
        )

    groups = groupby(series.points, key=lambda point: point is None)
    runs = [run for _, group in groups if (run := [point for point in group if point is not None])]
    if series.style == "band":
        for run in runs:
            outline = [at(x, low) for x, low, _ in run] + [at(x, high) for x, _, high in reversed(run)]
            yield f'<path d="M{" ".join(outline)}Z" fill="{color}" opacity=".18"/>'
    elif series.style == "dots":
        dots = [point for run in runs for point in run]
        yield stroke("".join(f"M{at(x, ends[0])} {at(x, ends[1])}" for x, _, *ends in dots if ends), 1.5)
        yield stroke("".join(f"M{at(x, y)}h.01" for x, y, *_ in dots), 7)
    else:
        yield stroke("".join(f"M{' '.join(at(x, y) for x, y in run)}" for run in runs if len(run) > 1), 1.6)
        # A point without neighbours would be invisible.
        yield stroke("".join(f"M{at(*run[0])}h.01" for run in runs if len(run) == 1), 4)


def _marks(marks: Sequence[Mark], across: Callable[[float], float], height_px: int) -> Iterator[str]:
    labelled = -1.0
    for mark in sorted(marks, key=lambda one: one.x):
        place, note = across(mark.x), mark.note and f"<title>{escape(mark.note)}</title>"
        if mark.until is not None:
            yield (
                f'<rect x="{place:.2%}" y="{_TOP_PX}" width="{max(across(mark.until) - place, 0.003):.2%}" '
                f'height="{height_px}" fill="#e5484d" opacity=".13">{note}</rect>'
            )
            continue
        # Labels that would cover each other are left out.
        label = ""
        if place - labelled >= 0.015:
            labelled = place
            label = (
                f'<text x="{place:.2%}" y="{_TOP_PX - 6}" text-anchor="middle">{escape(mark.label)}</text>'
            )
        yield (
            f'<g>{note}<line x1="{place:.2%}" x2="{place:.2%}" y1="{_TOP_PX - 3}" y2="{_TOP_PX + height_px}" '
            f'stroke="currentColor" stroke-dasharray="3 3" opacity=".55"/>{label}</g>'
        )
