"""Creates verdicts from their problems, so that the sentences and the values cannot differ."""

from collections.abc import Iterable

from sequencer._problems import Problem, Step
from sequencer.performance.values import PerformanceVerdict


def make_verdict(
    kind: str,
    text: str,
    steps: Iterable[Step],
    *,
    is_critical: bool = False,
    service: str = "",
    reader: str = "",
    replica: int | None = None,
    node: int | None = None,
    handler: str = "",
    is_log_the_cause: bool = False,
    **figures: float | None,
) -> PerformanceVerdict:
    """Return a verdict with its problem. The facts are its subjects and `figures`, without those that it lacks."""
    subjects = {"service": service, "reader": reader, "replica": replica, "node": node, "handler": handler}
    facts = {name: value for name, value in (subjects | figures).items() if value not in (None, "")}
    code = str(kind)
    problem = Problem(code, text, facts, tuple(steps))
    return PerformanceVerdict(
        kind=kind,
        is_critical=is_critical,
        service=service,
        reader=reader,
        replica=replica,
        node=node,
        handler=handler,
        is_log_the_cause=is_log_the_cause,
        text=text,
        advice=problem.advice(),
        problem=problem,
    )
