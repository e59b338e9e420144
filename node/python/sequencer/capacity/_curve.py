"""Draws the result of a sweep."""

from sequencer._text._plots import Axis, Mark, Series, bars, picture, plot
from sequencer._text._units import duration_text
from sequencer.capacity._findings import foreign_load, number
from sequencer.capacity._values import SweepResult

_HANDLERS_MAX = 6


def draw_curve(result: SweepResult) -> str:
    """Return the text of an SVG file: the rates with the fitted law, the round trips, and the costliest handlers."""
    law, points = result.law, result.points
    x = Axis("messages in flight", is_log=True, ticks=[one.in_flight for one in points])
    measured = [(one.in_flight, one.per_s, min(one.rounds_per_s), max(one.rounds_per_s)) for one in points]
    fitted = [(one.in_flight, one.per_s.value) for one in law.curve]
    band = [(one.in_flight, one.per_s.low, one.per_s.high) for one in law.curve]
    if law.is_good:
        name = f"fit with 95% band: α = {number(law.contention.value)}, β = {number(law.coherence.value)}"
        fit = [Series("", band, "band", color=1), Series(name, fitted, color=1)]
    else:
        fit = [Series("the law, which does not fit", fitted, color=4)]
    others = foreign_load(result)
    panels = [
        plot(
            f"Rate of {result.service}"
            + (f", while other programs used {others:.0%} of the cores" if others else ""),
            [*fit, Series("mean and range of the rounds", measured, "dots", color=0)],
            x=x,
            y=Axis(
                f"messages/s; nodes: {result.nodes}, durability {result.durability}, {result.cores} cores"
            ),
            marks=[] if law.peak is None else [Mark(law.peak.value, "peak")],
            height_px=240,
        ),
        plot(
            "Round trip",
            [
                Series("p50", [(one.in_flight, one.p50_us / 1e3) for one in points], color=0),
                Series("p99", [(one.in_flight, one.p99_us / 1e3) for one in points], color=3),
            ],
            x=x,
            y=Axis("ms", is_log=True),
            height_px=130,
        ),
    ]
    if shown := [one for one in result.handlers[:_HANDLERS_MAX] if one.share >= 0.005]:
        rows = [(f"{one.name}, {duration_text(one.mean_us / 1e6)} each", one.share) for one in shown]
        panels.append(bars("Time in handlers", rows, "{:.0%}".format))
    return picture(*panels)
