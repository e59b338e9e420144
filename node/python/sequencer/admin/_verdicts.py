"""Reads the verdicts and figures in the status of a node.

Invariant: a service that the leader has not judged is `unknown`, never `ok`.
"""

import re
from collections.abc import Iterator

import msgspec

from sequencer.admin._service_health import is_in_use
from sequencer.node.clock_offset import describe_clock
from sequencer.node.status import NodeStatus
from sequencer.performance.values import UNKNOWN, PerformanceVerdict, ServiceFigures, VerdictKind

_COMMAND = re.compile(r"`(sequencer (?!bench|dev|lint)[^`]+)`")
"""A command in advice that connects to the cluster."""


def node_verdicts(status: NodeStatus, options: str = "") -> list[PerformanceVerdict]:
    """Return the verdicts of one node, with `options` appended to the commands in their advice."""
    found = _of_released_node(status) if status.performance is None else status.performance.verdicts
    return [
        msgspec.structs.replace(one, advice=_COMMAND.sub(lambda match: f"`{match[1]}{options}`", one.advice))
        for one in found
    ]


def _of_released_node(status: NodeStatus) -> Iterator[PerformanceVerdict]:
    if status.disk.is_low or status.disk.is_filling:
        yield PerformanceVerdict(
            kind=VerdictKind.DISK_FILLING,
            is_critical=status.disk.is_low,
            text=f"The disk of node {status.node} has reached its reserve."
            if status.disk.is_low
            else f"The log will fill the disk of node {status.node}.",
            advice="Trim the log, release the oldest hold, or enlarge the disk.",
        )
    if (trouble := describe_clock(status)) is not None:
        text, _, advice = trouble.partition(". ")
        yield PerformanceVerdict(kind=VerdictKind.CLOCK_OFF, text=f"{text}.", advice=advice)


def service_figures(leader: NodeStatus) -> list[ServiceFigures]:
    """Return the figures of each service in use."""
    if leader.performance is None:
        judged, why = {}, "The leader's release gives no verdicts."
    else:
        judged = {one.id: one for one in leader.performance.services or ()}
        why = "The leader has no samples of it yet."
    return [
        judged.get(one.id) or ServiceFigures(id=one.id, name=one.name, state=UNKNOWN, why_unknown=why)
        for one in leader.services
        if is_in_use(one)
    ]
