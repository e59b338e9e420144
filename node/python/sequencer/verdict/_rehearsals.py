"""Finds the rehearsal of a switch that counts, and what it says about conversion, losses and the pause.

Invariant: a rehearsal counts only if it is recent, belongs to the current epoch, and every replica has made it. So the
replicas have converted the same state, and their digests must be equal.
"""

from collections.abc import Sequence
from typing import Final, NamedTuple

from sequencer._problems import Step
from sequencer.canary._report import (
    NOT_TRIED,
    CanaryReport,
    Round,
    Unmet,
    concerns_messages,
    find_unmet_for_rollback,
)
from sequencer.verdict._values import ReplicaReport
from sequencer.verdict.service_facts import REPORT_AGE_S_MAX

_ROUND_AGE_S_MAX: Final = 120.0
"""Age up to which a round counts, unless the size of the state makes rounds rarer."""


class Rehearsed(NamedTuple):
    """Result of a rehearsal; see the fields of `Verdict`."""

    obstacles: Sequence[Unmet] = ()
    lost: Sequence[str] = ()
    at: int | None = None
    pause_s: float | None = None
    lost_messages: Sequence[str] = ()


def judge_rounds(reports: Sequence[ReplicaReport], *, method: str, epoch: int, since: int) -> Rehearsed:
    """Judge the newest round that all replicas of the next version have made.

    Args:
        method: Method that the round must have rehearsed.
        since: Lowest position of a request that counts.
    """
    recent = [_recent_rounds(one.canary, method, epoch, since) for one in reports]
    shared = set(recent[0]).intersection(*recent[1:])
    if not shared:
        return Rehearsed(
            [Unmet("not_rehearsed", "the switch was not rehearsed on the current state by all replicas yet")]
        )
    request = max(shared)
    rounds = [found[request] for found in recent]
    # A failure of one replica in a later round must not hide behind the success of this one.
    problems = dict.fromkeys(
        one.problem for found in recent for one in (found[request], found[max(found)]) if one.problem
    )
    obstacles = [Unmet("conversion_failed", problem, is_lasting=True) for problem in problems]
    if not obstacles and len({one.digest for one in rounds}) > 1:
        digests = ", ".join(
            f"replica {report.replica} has {one.digest:#018x}"
            for report, one in zip(reports, rounds, strict=True)
        )
        text = f"the replicas convert the same state differently: {digests}"
        step = Step(
            "Make the methods with `@migrates` and `__init__` deterministic, and restart the replicas."
        )
        obstacles.append(Unmet("conversions_differ", text, {"position": request}, [step], is_lasting=True))
    lost = sorted({name for one in rounds for name in one.lost})
    pause_s = max(one.pause_s for one in rounds)
    return Rehearsed(obstacles, lost, request, None if problems else pause_s)


def judge_return(reports: Sequence[ReplicaReport], *, version: int, since: int, start: Step) -> Rehearsed:
    """Judge the trials in which the active replicas have returned to previous code in their own process."""
    by_transfer = Step(
        f"A transfer lowers the schema versions of clients first. For that, stop all replicas of version {version}, "
        f"and use neither --previous nor --recompute."
    )
    obstacles, trials = [], []
    for report in reports:
        canary = report.canary
        trial = None if canary is None else canary.way_back
        if canary is None or (trial is not None and trial.position < since):
            reasons = [Unmet("not_rehearsed", NOT_TRIED, awaits_round=True)]
        elif trial is not None and trial.version != version:
            reasons = [
                Unmet("no_return", f"inside its process, it can return only to version {trial.version}")
            ]
        else:
            # While trials follow each other, the newest finished one began up to two durations ago.
            age_s_max = REPORT_AGE_S_MAX + (0.0 if trial is None else 2 * trial.seconds)
            reasons = list(find_unmet_for_rollback(canary, since=report.time_s - age_s_max))
        for why in reasons:
            steps = (by_transfer, start) if why.code == "would_skip_messages" else ()
            obstacles.append(why.of_replica(report.replica, steps, is_lasting=not why.awaits_round))
        if trial is not None and not any(why.awaits_round for why in reasons):
            trials.append(trial)
    if len(trials) < len(reports):
        return Rehearsed(obstacles)
    lost = sorted({name for one in trials for name in one.lost})
    messages = [name for one in trials for name in one.lost if concerns_messages(one, name)]
    return Rehearsed(obstacles, lost, min(one.position for one in trials), lost_messages=messages)


def _recent_rounds(canary: CanaryReport | None, method: str, epoch: int, since: int) -> dict[int, Round]:
    if canary is None:
        return {}
    age_s_max = max(_ROUND_AGE_S_MAX, 2 * canary.round_every_s)
    return {
        one.request: one
        for one in canary.rounds
        if (one.method, one.epoch) == (method, epoch) and one.request >= since and one.age_s <= age_s_max
    }
