"""Reads the verdicts and figures in the status of a node.

Invariant: a service that the leader has not judged is `unknown`, never `ok`.
"""

import msgspec

from sequencer._problems import as_sentences, in_shell, steps_of
from sequencer.node.reader_health import ReaderHealth, judge_readers
from sequencer.node.status import NodeStatus
from sequencer.performance._verdicts import make_verdict
from sequencer.performance.values import UNKNOWN, PerformanceVerdict, ServiceFigures


def node_verdicts(status: NodeStatus, options: str = "") -> list[PerformanceVerdict]:
    """Return the verdicts of one node, with `options` appended to the commands in their advice."""
    if status.performance is not None:
        found = status.performance.verdicts
    else:
        # Only nodes of earlier releases need this import, and each command would wait for it.
        from sequencer.node.evidence import judge_status

        found = judge_status(status)
    return [_with_options(one, options) for one in found]


def reader_health(leader: NodeStatus, options: str = "") -> list[ReaderHealth]:
    """Return whether each reader works, with `options` as for `node_verdicts`."""
    return [
        msgspec.structs.replace(one, verdict=one.verdict and _with_options(one.verdict, options))
        for one in judge_readers(leader)
    ]


def _with_options(verdict: PerformanceVerdict, options: str) -> PerformanceVerdict:
    if verdict.problem is None:
        # A released node sends only sentences.
        fields = msgspec.structs.asdict(verdict)
        del fields["advice"], fields["problem"]
        verdict = make_verdict(steps=steps_of(verdict.advice), **fields)
    return msgspec.structs.replace(verdict, advice=as_sentences(verdict.steps, in_shell(options)))


def service_figures(leader: NodeStatus) -> list[ServiceFigures]:
    """Return the figures of each service in use."""
    if leader.performance is None:
        judged, why = {}, "The leader gives no verdicts; it needs release 0.3.0 or later."
    else:
        judged = {one.id: one for one in leader.performance.services or ()}
        why = "The leader has no samples of it yet."
    return [
        judged.get(one.id) or ServiceFigures(id=one.id, name=one.name, state=UNKNOWN, why_unknown=why)
        for one in leader.services
        if one.is_in_use
    ]
