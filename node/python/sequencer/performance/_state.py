"""The verdict on a state that grows."""

import math
from typing import Final

from sequencer._problems import Step
from sequencer._text._units import size_text, span_text
from sequencer.performance._growth import Growth, find_growth
from sequencer.performance._handlers import same_run
from sequencer.performance._verdicts import make_verdict
from sequencer.performance._window import Window
from sequencer.performance._words import growth_text
from sequencer.performance.samples import Arrival
from sequencer.performance.values import PerformanceVerdict, VerdictKind

_SPAN_S_MIN: Final = 120.0
_LARGE_BYTES: Final = 256 * 2**20
"""Far from the limit, growth counts if it has added this much, and a third of the present size."""


def judge_state(window: Window) -> PerformanceVerdict | None:
    """Return the verdict if the memory of all replicas grows, for the one that will reach its limit first."""
    histories = [same_run(window.arrivals[replica]) for replica in window.fresh]
    judged = [_find(one) for one in histories if one[-1].at_s - one[0].at_s >= _SPAN_S_MIN]
    found = [one for one in judged if one is not None]
    if not found or len(found) < len(judged):
        return None
    left_s, growth, arrivals = min(found, key=lambda one: one[0])
    last = arrivals[-1].sample
    size, ago = size_text(last.memory_bytes), span_text(growth.span_s)
    text = f"The memory of {window.now.name} has reached {size}, and grows by {growth_text(growth.per_s)}"
    if left_s <= growth.forecast_s:
        text += f", so it will reach its limit of {size_text(last.memory_limit_bytes)} in about {span_text(left_s)}"
        if last.copy_share:
            peak = size_text(round(last.memory_bytes * (1 + last.copy_share)))
            text += f", in a snapshot or a switch, which needs {peak} now"
    first = next(one for one in arrivals if one.at_s >= arrivals[-1].at_s - growth.span_s - 1e-3).sample
    gains = {name: count - first.entries.get(name, 0) for name, count in last.entries.items()}
    steps = [Step("Remove the entries that the service no longer needs, or give its replicas more memory.")]
    # The sizes of the entries are not known, so the one that gains most need not be the cause.
    if gaining := [name for name, gain in gains.items() if gain > last.entries[name] // 100]:
        listed = (f"`{name}` has {last.entries[name]:,} entries, {gains[name]:,} more" for name in gaining)
        text += f"; {', and '.join(listed)} than {ago} ago"
    else:
        steps.insert(
            0, Step("No attribute gains entries, so look inside their values, and at caches in modules.")
        )
    return make_verdict(
        VerdictKind.GROWING_STATE,
        f"{text}.",
        steps,
        service=window.now.name,
        memory_bytes=last.memory_bytes,
        bytes_per_s=growth.per_s,
    )


def _find(arrivals: list[Arrival]) -> tuple[float, Growth, list[Arrival]] | None:
    last = arrivals[-1].sample
    # The limit is for the replica and its copy together.
    usable_bytes = last.memory_limit_bytes / (1 + last.copy_share) or math.inf
    for growth in find_growth(
        [(one.at_s, one.sample.memory_bytes) for one in arrivals], span_s_min=_SPAN_S_MIN
    ):
        room = max(0, usable_bytes - last.memory_bytes)
        is_large = growth.per_s * growth.span_s >= max(_LARGE_BYTES, last.memory_bytes / 3)
        if is_large or room / growth.per_s <= growth.forecast_s:
            return room / growth.per_s, growth, arrivals
    return None
