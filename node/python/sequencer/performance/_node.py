"""Verdicts on a node's disk and on the log's clock."""

import math
from collections.abc import Sequence
from typing import Final

from sequencer._problems import Step
from sequencer._text._units import size_text, span_text
from sequencer.performance._growth import find_growth
from sequencer.performance._verdicts import make_verdict
from sequencer.performance._words import growth_text
from sequencer.performance.samples import Look
from sequencer.performance.values import PerformanceVerdict, VerdictKind

_DISK_SPAN_S_MIN: Final = 300.0
_CLOCK_OFFSET_S: Final = 5.0
"""Largest difference that is not reported. A change of the leader may cause a second."""
_SLEW: Final = 8
"""The log's clock never jumps within a term. It runs an eighth faster or slower until it meets the wall clock."""


def judge_disk(history: Sequence[Look]) -> PerformanceVerdict | None:
    """Return the verdict on the disk; None if it will not be full."""
    node, disk = history[-1].node, history[-1].disk
    steps = [Step(f"{disk.holder} holds the oldest part of the log.")] if disk.holder else []
    steps.append(
        Step("Release holds and trim the log, or enlarge the disk; {command} shows the steps.", "doctor")
    )
    is_log = True
    if disk.is_full:
        text = f"The disk of node {node} is full, so the node stores nothing."
    elif disk.is_low:
        text = f"The disk of node {node} has reached its reserve, so the node refuses messages when it leads."
    elif (forecast := _forecast(history)) is not None:
        left_s, per_s, is_log = forecast
        text = (
            f"The disk of node {node} will be full in about {span_text(left_s)}: "
            f"{'the log takes' if is_log else 'other files take'} {growth_text(per_s)}, "
            f"and {size_text(disk.room_bytes)} are left."
        )
        if not is_log:
            steps = [Step("Find the files that grow beside the log, or give the log its own disk.")]
    elif disk.is_filling:
        text = f"The log will fill the disk of node {node}: it has {size_text(disk.log_bytes)} already."
    else:
        return None
    is_critical = disk.is_full or disk.is_low
    return make_verdict(
        VerdictKind.DISK_FILLING,
        text,
        steps,
        is_critical=is_critical,
        node=node,
        is_log_the_cause=is_log,
        room_bytes=disk.room_bytes,
        log_bytes=disk.log_bytes,
    )


def _forecast(history: Sequence[Look]) -> tuple[float, float, bool] | None:
    """Return the seconds until the reserve, the bytes per second of the main cause, and whether that is the log."""
    now = history[-1]
    room = now.disk.room_bytes
    for growth in find_growth(
        [(one.at_s, -one.disk.room_bytes) for one in history], span_s_min=_DISK_SPAN_S_MIN
    ):
        first = next(one for one in history if one.at_s >= now.at_s - growth.span_s - 1e-3)
        log = min(growth.per_s, max(0.0, (now.disk.log_bytes - first.disk.log_bytes) / growth.span_s))
        others, left_s = growth.per_s - log, room / growth.per_s
        if log * left_s > now.disk.log_may_grow_bytes:
            # Trims stop the log before that.
            left_s, log = (room - now.disk.log_may_grow_bytes) / others if others else math.inf, 0.0
        if left_s <= growth.forecast_s:
            return left_s, max(log, others), log >= others
    return None


def judge_clock(look: Look) -> PerformanceVerdict | None:
    """Return the verdict on the log's clock; None if it is near the leader's wall clock."""
    if (offset_s := abs(look.clock_ahead_s)) <= _CLOCK_OFFSET_S:
        return None
    offset, until = span_text(offset_s), span_text(_SLEW * offset_s)
    if look.clock_ahead_s < 0:
        text = f"The log's clock is {offset} behind that of node {look.node}, so timestamps are old and timers late."
        step = Step(
            f"It catches up in {until}. If the node's clock is right, a new term corrects it at once: run "
            "{command}, or restart a single node.",
            "leader transfer",
        )
    else:
        text = f"The log's clock is {offset} ahead of that of node {look.node}."
        step = Step(
            f"Check the node's clock. The log's clock never goes back: it runs slower until they meet, in {until}."
        )
    return make_verdict(VerdictKind.CLOCK_OFF, text, [step], node=look.node, ahead_s=look.clock_ahead_s)
