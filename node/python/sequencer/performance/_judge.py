"""Makes the verdicts of a node from its history. `docs/internals/verdicts.md` has the rules.

Invariant: the result is a function of the history alone. Without evidence a service is unknown, never fine.
"""

from collections.abc import Sequence
from itertools import takewhile

from sequencer.performance._node import judge_clock, judge_disk
from sequencer.performance._pace import Pace
from sequencer.performance._state import judge_state
from sequencer.performance._window import FRESH_S, Window
from sequencer.performance.samples import Look
from sequencer.performance.values import (
    OK,
    UNKNOWN,
    Performance,
    PerformanceVerdict,
    ServiceFigures,
    VerdictKind,
)


def judge(history: Sequence[Look]) -> Performance:
    """Return the verdicts at the last look of a history, which has the oldest look first."""
    if not history:
        return Performance()
    now = history[-1]
    verdicts = [one for one in (judge_disk(history), judge_clock(now)) if one is not None]
    services = []
    for service in sorted(now.services):
        figures, found = _judge_service(service, Window(history, service))
        services.append(figures)
        verdicts += found
    *_, first = takewhile(lambda one: one.term == now.term, reversed(history))
    return Performance(
        verdicts=tuple(sorted(verdicts, key=_gravity)),
        services=tuple(services) if now.term else None,
        window_s=now.at_s - first.at_s if now.term else 0.0,
    )


def _judge_service(service: int, window: Window) -> tuple[ServiceFigures, list[PerformanceVerdict]]:
    look = window.now
    pace = Pace(window) if look.arrivals else None
    replicas = () if pace is None else tuple(pace.replicas.values())
    verdicts = [] if pace is None else list(pace.verdicts())
    why = _why_unknown(window, verdicts)
    if not why and pace is not None and not any(one.is_critical for one in verdicts) and pace.may_lag:
        why = f"{look.name} has not been seen at the end of the log yet."
    if why or pace is None:
        return ServiceFigures(
            id=service, name=look.name, state=UNKNOWN, why_unknown=why, replicas=replicas
        ), []
    # A replica that stands still may be encoding its state.
    is_stuck = any(one.kind == VerdictKind.STUCK for one in verdicts)
    if not is_stuck and (state := judge_state(window)) is not None:
        verdicts.append(state)
    return ServiceFigures(
        id=service,
        name=look.name,
        state=min(verdicts, key=_gravity).kind if verdicts else OK,
        behind_s=pace.deciding.behind_s,
        backlog=pace.deciding.backlog,
        replicas=replicas,
    ), verdicts


def _why_unknown(window: Window, verdicts: list[PerformanceVerdict]) -> str:
    look = window.now
    if look.is_switching:
        return f"{look.name} is changing its version."
    samples = [one.sample for one in look.arrivals.values()]
    if (
        samples
        and all(one.history_end for one in samples)
        and all(one.kind != VerdictKind.STUCK for one in verdicts)
    ):
        done, end = max((one.position, one.history_end) for one in samples)
        return f"{look.name} builds its state from history, and has reached position {done} of {end}."
    unheard = ", ".join(str(one) for one in look.connected if one not in look.arrivals)
    is_behind = any(one.is_critical or one.kind == VerdictKind.GROWING_BACKLOG for one in verdicts)
    is_enough = len(window.fresh) >= look.agree
    if unheard and (is_behind or not is_enough):
        if window.times[-1] - window.times[0] <= FRESH_S:
            return f"The first samples of {look.name} have not arrived yet."
        return f"These replicas of {look.name} send no samples, because they hang or are older than 0.3.0: {unheard}."
    return "" if is_enough or is_behind else f"Too few replicas of {look.name} send samples."


def _gravity(verdict: PerformanceVerdict) -> tuple[bool, int]:
    return not verdict.is_critical, list(VerdictKind).index(VerdictKind(verdict.kind))
