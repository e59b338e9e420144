"""Checks that all replicas have reported, and chooses the method by which they switch."""

from collections.abc import Iterator
from typing import Final

from sequencer._problems import Step
from sequencer._records._switch_records import SwitchMethod, VoidReason
from sequencer.canary._report import Unmet
from sequencer.verdict._case import Case
from sequencer.verdict._values import Terms
from sequencer.verdict.consents import FEWER_REPLICAS, accepting
from sequencer.verdict.service_facts import (
    RECORD_METHODS,
    Replica,
    runner_of,
)

_PREFERENCE: Final = (
    SwitchMethod.IN_PROCESS,
    SwitchMethod.FRAME_CONTINUED,
    SwitchMethod.TRANSFER,
    SwitchMethod.FRAME_RECOMPUTED,
)
"""Replicas that have the old code rehearse with it, so they use a transfer only if that code cannot be used."""


def judge_replicas(case: Case, terms: Terms) -> Iterator[Unmet]:
    """Yield each sign that a replica which would answer has no current report, or has other code than the rest."""
    view, version = case.view, case.run_by or case.version
    if not case.new:
        yield Unmet(
            "no_replica", f"no replica of version {version} is connected to the leader", {}, [case.start_step]
        )
        return
    for one in case.new:
        if one.report is None:
            yield _silent(one)
        elif one.is_stale:
            yield Unmet(
                "report_missing",
                f"replica {one.number} has sent its last report {one.age_s:.0f} s ago",
                {"replica": one.number},
            )
        elif one.report.problem and not (case.is_halted and one.report.methods):
            steps = case.restart_advice if one.report.previous and not one.is_active else ()
            yield Unmet("replica_unfit", one.report.problem).of_replica(one.number, steps)
        elif one.report.epoch != view.epoch:
            yield Unmet(
                "report_missing",
                f"replica {one.number} has not read the log up to epoch {view.epoch} yet",
                {"replica": one.number},
            )
    count = len({one.number for one in case.new})
    declared = 0 if terms.allow_unseen else max((one.replicas for one in case.reports), default=0)
    needed = max(terms.replicas, view.agree)
    left_out = {one.number for one in case.replicas if one.version == version} - {
        one.number for one in case.new
    }
    if left_out and count < max(needed, declared):
        numbers = ", ".join(map(str, sorted(left_out)))
        text = f"some replicas of version {version} have a state of their own, and take no other: {numbers}"
        yield Unmet("no_method", text, {"replicas": sorted(left_out)}, case.restart_advice)
    if count < needed:
        text = f"there are reports of only {count} replicas of version {version}, and {needed} are needed"
        yield Unmet("too_few_replicas", text, {"count": count, "needed": needed}, [case.start_step])
    elif count < declared:
        text = f"there are reports of only {count} of {declared} replicas of version {version}"
        steps = case.start_step, Step(f"Or do without the others: pass {accepting(FEWER_REPLICAS)}.")
        yield Unmet("too_few_replicas", text, {"count": count, "needed": declared}, steps)
    if count < len(case.new):
        yield Unmet(
            "replicas_unlike",
            f"several replicas of version {version} have the same number",
            {},
            (Step("Stop one of them."),),
        )
    if len({one.code for one in case.reports}) > 1:
        yield Unmet(
            "replicas_unlike",
            f"the replicas of version {version} differ in their code, packages or expectations",
            {},
            (Step("Restart them with the same code and options."),),
        )


def _silent(replica: Replica) -> Unmet:
    return Unmet(
        "report_missing",
        f"replica {replica.number} of version {replica.version} sends no reports",
        {"replica": replica.number},
    )


def choose_method(case: Case, terms: Terms) -> SwitchMethod | None:
    """Return the best method that all replicas of the next version list; `judge_method` checks the old ones."""
    if not case.reports:
        return None
    methods = set(case.reports[0].methods).intersection(*(one.methods for one in case.reports))
    if case.run_by is not None:
        methods = (methods & {SwitchMethod.IN_PROCESS}) | {SwitchMethod.FRAME_CONTINUED}
    if SwitchMethod.TRANSFER in methods and (case.is_halted or _have_other_environments(case)):
        return SwitchMethod.TRANSFER
    # A frame cannot become void, so it does not repeat a switch whose conversion has just failed.
    failures = (VoidReason.FAILED, VoidReason.DIFFERS)
    has_failed = any(one.version == case.version and one.reason in failures for one in case.view.history[-1:])
    if terms.is_planned or (not has_failed and any(_judge_old_replicas(case, SwitchMethod.IN_PROCESS))):
        methods.discard(SwitchMethod.IN_PROCESS)
    return next((one for one in _PREFERENCE if one in methods), None)


def judge_method(case: Case, method: SwitchMethod | None) -> Iterator[Unmet]:
    """Yield why the replicas cannot switch with this method."""
    restart = case.restart_advice
    if method is None:
        if case.reports:
            text = f"the replicas of version {case.version} are not all canaries of the same kind"
            if not any(one.methods for one in case.reports):
                text = f"the replicas of version {case.version} have a state of their own, and take no other"
            yield Unmet("no_method", text, {}, restart, is_lasting=True)
    elif case.is_halted and method is not SwitchMethod.TRANSFER:
        text = f"version {case.view.version} has halted, so only a canary with no state of its own can continue it"
        yield Unmet("no_method", text, {}, restart, is_lasting=True)
    elif case.is_rollback and method is SwitchMethod.FRAME_RECOMPUTED:
        text = f"the replicas of version {case.version} have a state of their own, and a rollback keeps the present one"
        yield Unmet("no_method", text, {}, restart, is_lasting=True)
    elif method in RECORD_METHODS:
        yield from _judge_old_replicas(case, method)
    if method in (SwitchMethod.IN_PROCESS, SwitchMethod.FRAME_CONTINUED) and _have_other_environments(case):
        text = (
            f"version {case.version} has another interpreter or other packages than version {case.view.version}, so "
            "it cannot run that version's code"
        )
        yield Unmet("no_method", text, {}, restart, is_lasting=True)


def _have_other_environments(case: Case) -> bool:
    """Return whether the old code would run with another interpreter or other packages in the new replicas."""
    reports = [one.report for one in (*case.old, *case.new) if one.report is not None]
    return case.run_by is None and len({one.environment for one in reports if one.environment}) > 1


def _judge_old_replicas(case: Case, method: SwitchMethod) -> Iterator[Unmet]:
    """Yield why the active version cannot hand over its state with the records of a switch."""
    view = case.view
    # A replica that does not know these records would go on as if nothing had happened.
    yield from (_silent(one) for one in case.replicas if one.report is None)
    reports = [one.report for one in case.old if one.report is not None and not one.is_stale]
    if len(case.old) < view.agree or not reports:
        text = f"too few replicas of version {runner_of(view)} run, and only they can hand over the state"
        look = Step("{command} names the next step.", "service status", (view.name,))
        yield Unmet("no_handover", text, {"active": runner_of(view)}, [look])
    for one in reports:
        if method not in one.methods:
            why = one.problem or f"it is in mode {one.mode}"
            yield Unmet(
                "no_handover",
                f"replica {one.replica} cannot hand over the state: {why}",
                {"replica": one.replica},
            )
