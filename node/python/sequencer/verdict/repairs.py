"""Decides whether a service may switch to a state that the replicas of a version have computed again.

Invariant: a repair is ready only if every replica of that version has reported on it, none has found another decision,
and the caller has named each loss. No consent covers all of them. The texts of a verdict contain no values.
"""

import dataclasses
import shlex
from collections.abc import Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from sequencer._problems import Problem, Step
from sequencer._records._switch_records import (
    REPAIR_CLUSTER_VERSION,
    RepairWanted,
    SwitchKind,
    SwitchMethod,
    epoch_consent,
)
from sequencer.canary._report import Gates, Unmet
from sequencer.node.service_view import ServiceView, SwitchOutcome
from sequencer.verdict._case import Case, read_case
from sequencer.verdict._contract import Contract, judge_contract
from sequencer.verdict._findings import judge_schemas
from sequencer.verdict._replicas import judge_replicas
from sequencer.verdict._values import RepairReport, Terms, Verdict
from sequencer.verdict.consents import WITHDRAWN
from sequencer.verdict.service_facts import step

_CORRECT: Final = Step("Roll back or promote corrected code, and correct the state with messages.")
_NAMED_DECISIONS: Final = 5


def epoch_versions(view: ServiceView) -> dict[int, int]:
    """Return the version of each epoch that has begun, as far as the history names it; the oldest first."""
    begun = [one for one in view.history if one.outcome is SwitchOutcome.CONVERTED]
    is_whole = not view.history or view.history[0].epoch == 2
    first = {1: begun[0].continues if begun else view.version} if is_whole else {}
    return first | {one.epoch: one.version for one in begun}


def plan_repair(view: ServiceView, version: int, epoch: int) -> RepairWanted | None:
    """Return the request to the replicas; None unless that epoch and all later ones have a base."""
    later = [one for one in view.history if one.outcome is SwitchOutcome.CONVERTED and one.epoch >= epoch]
    if epoch not in epoch_versions(view) or any(one.method is not SwitchMethod.TRANSFER for one in later):
        return None
    return RepairWanted(
        version=version,
        epoch=epoch,
        position=view.registered_at if epoch == 1 else later[0].start or 0,
        compares=int(_can_export(read_case(view, Terms(version=version)))),
    )


def _can_export(case: Case) -> bool:
    reports = (one.report for one in case.old if not one.is_stale)
    return any(one is not None and SwitchMethod.TRANSFER in one.methods for one in reports)


def judge_repair(view: ServiceView, terms: Terms, gates: Gates) -> Verdict:
    """Return the verdict on the repair of the epoch `terms.repair`; by default with the active version."""
    terms = replace(terms, version=terms.version or view.version, allow_unseen=True)
    case = _read_case(view, terms)
    obstacles, contract = list(_judge_log(case, terms.repair)), Contract()
    losses = {
        epoch_consent(
            terms.repair
        ): f"the values that {view.name} has computed since epoch {terms.repair} began"
    }
    obstacles = obstacles or [*judge_replicas(case, terms), *_judge_releases(case)]
    may_rehearse = not obstacles
    found = [one.repair for one in case.reports if one.repair is not None and one.repair.is_done]
    found = [one for one in found if one.epoch == terms.repair and one.request >= terms.rehearsed_since]
    is_done = may_rehearse and len(found) == len(case.reports)
    if may_rehearse and case.version != view.version:
        contract = judge_contract(case, replace(terms, may_lose=("*", *terms.may_lose)), gates)
        unreadable, lost = judge_schemas(case, has_contract=contract.is_checked)
        obstacles += [*unreadable, *map(_with_one_consent, contract.obstacles)]
        losses |= {one: one for one in (*lost, *contract.lost)}
    if is_withdrawn := any(one.version == case.version for one in view.withdrawn):
        losses[WITHDRAWN] = f"version {case.version} was withdrawn, and would answer again"
    if is_done:
        obstacles += _judge_findings(found)
        losses |= {name: why for one in found for name, why in one.losses.items()}
        obstacles = obstacles or [
            _unaccepted(name, why) for name, why in losses.items() if name not in terms.may_lose
        ]
    elif may_rehearse:
        obstacles.append(Unmet("not_rehearsed", "not all replicas have computed the state again yet"))
    facts = {"service": view.name, "version": case.version}
    problems = {
        one.text: Problem(one.code, f"{one.text}.", {**facts, **one.facts}, tuple(one.steps))
        for one in obstacles
    }
    codes = {one.code for one in case.reports}
    return Verdict(
        version=case.version,
        continues=view.version,
        kind=SwitchKind.REPAIR,
        method=SwitchMethod.TRANSFER,
        epoch=view.newest_epoch,
        code=codes.pop() if len(codes) == 1 else "",
        is_ready=not obstacles,
        unmet=tuple(problems),
        advice=tuple(dict.fromkeys(one.advice() for one in problems.values() if one.steps)),
        problems=tuple(problems.values()),
        is_blocked=any(one.is_lasting for one in obstacles),
        may_rehearse=may_rehearse,
        lacks_reports=any(one.report is None for one in case.new),
        is_halted=case.is_halted or not _can_export(case),
        is_withdrawn=is_withdrawn,
        lost=tuple(losses),
        rehearsed_at=min(one.request for one in found) if is_done else None,
        pause_s=max(one.seconds for one in found) if is_done else None,
        reports=tuple(case.reports),
        catalogue_at=contract.catalogue_at,
        is_stale=contract.is_stale,
    )


def _read_case(view: ServiceView, terms: Terms) -> Case:
    case = read_case(view, terms)
    new = [one for one in case.replicas if one.version == case.version]
    reports = [one.report for one in new if one.report is not None]
    if len({one.code for one in reports}) > 1 and len({one.build for one in reports}) == 1:
        # They differ only in the differences that they have declared as canaries.
        reports = [replace(one, code="") for one in reports]
    return dataclasses.replace(case, run_by=None, new=new, reports=reports)


def _judge_log(case: Case, epoch: int) -> Iterator[Unmet]:
    view = case.view
    if view.cluster_version < REPAIR_CLUSTER_VERSION:
        text = f"the cluster has version {view.cluster_version}, and a repair needs {REPAIR_CLUSTER_VERSION}"
        finalize = Step("Upgrade all nodes, and run {command}.", "finalize")
        yield Unmet(
            "not_finalized", text, {"cluster_version": view.cluster_version}, [finalize], is_lasting=True
        )
    elif view.switch is not None or view.until is not None:
        cancel = step(view, "Wait for it, or cancel it with {command}.", "abort NAME")
        yield Unmet("switch_unfinished", "another switch is pending", {}, [cancel])
    elif epoch not in epoch_versions(view):
        history = step(view, "{command} lists the epochs.", "history NAME")
        yield Unmet(
            "no_base", f"the log names no epoch {epoch} that has begun", {}, [history], is_lasting=True
        )
    elif (wanted := plan_repair(view, case.version, epoch)) is None:
        text = f"epoch {epoch} or a later one has begun without a transfer, so its first state is unknown"
        yield Unmet("no_base", text, {}, [_CORRECT], is_lasting=True)
    elif wanted.position < view.kept_from:
        text = f"epoch {epoch} begins at position {wanted.position}, and the log is kept only from {view.kept_from} on"
        yield Unmet("no_base", text, {"position": wanted.position}, [_CORRECT], is_lasting=True)


def _judge_releases(case: Case) -> Iterator[Unmet]:
    for one in case.replicas:
        if one.report is not None and not one.report.knows_repairs:
            text = f"replica {one.number} of version {one.version} runs a release without repairs"
            yield Unmet(
                "replica_unfit",
                text,
                {"replica": one.number},
                [Step("Stop it, or upgrade it.")],
                is_lasting=True,
            )
    for report in case.reports:
        if report.mode.startswith("check"):
            yield Unmet("replica_unfit", f"the code of replica {report.replica} has not passed its check yet")


def _judge_findings(found: Sequence[RepairReport]) -> Iterator[Unmet]:
    for problem in dict.fromkeys(one.problem for one in found if one.problem):
        yield Unmet("repair_failed", problem, {}, [_CORRECT], is_lasting=True)
    worst = max(found, key=lambda one: one.decided)
    # fault: repair-changes-a-decision
    if worst.decided:
        positions = [one.position for one in worst.decisions]
        named = ", ".join(map(str, positions[:_NAMED_DECISIONS])) + ", ..." * (
            worst.decided > _NAMED_DECISIONS
        )
        text = f"this code decides differently from the log on {worst.decided} of the inputs, at {named}"
        facts = {"count": worst.decided, "positions": positions}
        yield Unmet("decisions_differ", text, facts, [_CORRECT], is_lasting=True)


def _unaccepted(name: str, why: str) -> Unmet:
    return Unmet(
        "would_lose",
        f"--accept {shlex.quote(name)} is needed for this: {why}",
        {"lost": [name]},
        is_lasting=True,
    )


def _with_one_consent(conflict: Unmet) -> Unmet:
    """Return a conflict without the advice to pass flags that a repair does not have."""
    return conflict._replace(steps=[one for one in conflict.steps if "nevertheless, pass" not in one.purpose])
