"""Judges the wall clocks of the nodes and of this host, and the time of the log.

Each node's clock is known only as an offset from this host's, with an error of half the round trip. Two clocks differ
if their distance exceeds the limit in spite of that error, and agree if it stays below the limit even with it.
The node with the middle offset is the reference, so that one wrong clock gives one finding.
"""

from collections.abc import Iterator
from typing import NamedTuple

from sequencer._text._units import span_text
from sequencer.monitoring.doctor._findings import Finding, Verdict, nodes_text
from sequencer.monitoring.doctor._observations import NO_LEADER_STATUS, Observations
from sequencer.performance.values import VerdictKind

_SYNCHRONIZE = "Find out which clock is wrong, and synchronize it, with NTP for example."


class _Offset(NamedTuple):
    seconds: float
    error_s: float


def judge_clocks(seen: Observations) -> Iterator[Finding]:
    """Return the findings of the check `clocks`."""
    yield from seen.unchecked()
    offsets = {
        one.status.node: _Offset(one.offset_s, one.uncertainty_s)
        for one in seen.admins
        if one.status is not None and one.offset_s is not None
    }
    if offsets:
        yield from _wall_clocks(offsets, seen.thresholds.clock_offset_s)
    off = [one for one in seen.status.verdicts(seen.options) if one.kind == VerdictKind.CLOCK_OFF]
    if seen.status.judge is None:
        if seen.nodes:
            yield NO_LEADER_STATUS
    elif off:
        yield Finding(Verdict.WARNING, "log_clock", off[0].text, off[0].advice, steps=off[0].steps)
    else:
        yield Finding(Verdict.OK, "log_clock", "The time of the log follows the leader's clock.")


def _wall_clocks(offsets: dict[int, _Offset], limit_s: float) -> Iterator[Finding]:
    # Of two nodes in the middle, the one that is nearer to this host is more likely to be right.
    ranked = sorted(offsets, key=lambda node: offsets[node])
    middle = min(
        ranked[(len(ranked) - 1) // 2 : len(ranked) // 2 + 1], key=lambda node: abs(offsets[node].seconds)
    )
    reference = offsets[middle]
    others = {f"node {node}": offset for node, offset in offsets.items() if node != middle}
    bounds = []
    for name, offset in (others | {"this host": _Offset(0.0, 0.0)}).items():
        distance_s, error_s = offset.seconds - reference.seconds, offset.error_s + reference.error_s
        if abs(distance_s) - error_s <= limit_s:
            bounds.append(abs(distance_s) + error_s)
            continue
        is_node = name in others
        effect = (
            "Timestamps and timers will be off when this node leads."
            if is_node
            else "Times that are computed here will not match the log, and valid certificates may be refused."
        )
        yield Finding(
            Verdict.WARNING,
            "node_clock" if is_node else "host_clock",
            f"The clock of {name} is {span_text(abs(distance_s))} {'ahead of' if distance_s > 0 else 'behind'} that of "
            f"node {middle}, give or take {span_text(error_s)}. {effect}",
            _SYNCHRONIZE,
        )
    if bounds and max(bounds) > limit_s:
        yield Finding(
            Verdict.UNKNOWN,
            "clocks_unclear",
            f"The round trips take too long to tell whether the clocks agree within {limit_s:g} s. They differ by at "
            f"most {span_text(max(bounds))}.",
            "Repeat this check, or run it on a host that is nearer to the nodes.",
        )
    elif len(bounds) == len(offsets):
        text = (
            f"The clocks of this host and of {nodes_text(offsets)} are within {span_text(max(bounds))} of node "
            f"{middle}'s."
        )
        yield Finding(Verdict.OK, "clocks_agree", text)
