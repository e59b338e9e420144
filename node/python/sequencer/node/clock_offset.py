"""Says when the timestamps of the log differ from the leader's wall clock, as they do after a host has slept.

The log's clock never jumps within a term. It runs an eighth faster or slower until it meets the wall clock, so it needs
eight times the difference. A new leader jumps forward, but never back.
"""

from typing import Final

from sequencer._units import span_text
from sequencer.node.status import NodeStatus

OFFSET_NS_MAX: Final = 5_000_000_000
"""Largest difference that is not reported. A change of the leader may cause a second."""
_SLEW: Final = 8


def describe_clock(status: NodeStatus) -> str | None:
    """Return the difference, its effect and the remedy; None if it is small, or if this node is not the leader."""
    behind_ns, ahead_ns = status.clock.held_back_ns, status.clock.ahead_ns
    if behind_ns > OFFSET_NS_MAX:
        return (
            f"The log's clock is {_duration(behind_ns)} behind that of node {status.node}, so timestamps are old and "
            f"timers late. It catches up in {_duration(_SLEW * behind_ns)}. If the node's clock is right, a new term "
            "corrects it at once: run `sequencer leader transfer`, or restart a single node."
        )
    if ahead_ns > OFFSET_NS_MAX:
        return (
            f"The log's clock is {_duration(ahead_ns)} ahead of that of node {status.node}. Check the node's clock. "
            f"The log's clock never goes back: it runs slower until they meet, in {_duration(_SLEW * ahead_ns)}."
        )
    return None


def _duration(span_ns: int) -> str:
    return span_text(span_ns / 1e9)
