"""Decides whether a service may switch to a version.

1. The log must allow the switch: no other one is pending, and the version is neither active nor withdrawn.
2. Every replica of the version must have sent a recent report from the current epoch, all with the same code.
3. The replicas of both versions must have a method in common.
4. The rehearsal must have succeeded on all replicas, with equal digests, and lose only what the caller accepts.
5. The version must read all messages that the cluster admits, and the active programs must read what it sends.
6. A promotion must pass the gates. A rollback does not, and neither does the successor of a halted version: their
   purpose is to answer differently.
7. A version that computes its own state needs consent for the epochs of other versions.

Invariant: a check that could not run has failed. No report, a stale one or a missing replica never gives `is_ready`.
"""

from sequencer._problems import Problem, Step
from sequencer._records._switch_records import SwitchKind, SwitchMethod
from sequencer.canary._report import Gates, Unmet
from sequencer.node.service_view import ServiceView
from sequencer.verdict._case import Case, judge_log, read_case
from sequencer.verdict._contract import Contract, judge_contract
from sequencer.verdict._findings import (
    has_compared_enough,
    judge_comparison,
    judge_losses,
    judge_schemas,
    judge_successor,
    lost_source,
)
from sequencer.verdict._rehearsals import Rehearsed, judge_return, judge_rounds
from sequencer.verdict._replicas import choose_method, judge_method, judge_replicas
from sequencer.verdict._values import Terms, Verdict
from sequencer.verdict.consents import WITHDRAWN, accepting
from sequencer.verdict.past_rules import judge_past
from sequencer.verdict.repairs import judge_repair


def judge(view: ServiceView, terms: Terms, gates: Gates) -> Verdict:
    """Return the verdict on a switch, from the leader's view of a service, which contains the replicas' reports."""
    if terms.repair:
        return judge_repair(view, terms, gates)
    case = read_case(view, terms)
    method = choose_method(case, terms)
    is_withdrawn = any(one.version == case.version for one in view.withdrawn)
    obstacles = list(judge_log(case, terms))
    is_possible, rehearsed, may_rehearse = not obstacles, Rehearsed(), False
    contract = Contract()
    if is_possible:
        if is_withdrawn and not terms.reinstate:
            step = Step(
                f"Give corrected code a higher version. To use this version nevertheless, pass {accepting(WITHDRAWN)}."
            )
            obstacles.append(
                Unmet(
                    "version_withdrawn", f"version {case.version} was withdrawn", {}, [step], is_lasting=True
                )
            )
        obstacles += judge_replicas(case, terms)
        obstacles += judge_method(case, method)
    if is_possible and method is not None:
        # Only the comparison shows that a replica with the old code has computed the right state.
        is_forced = terms.force and method is SwitchMethod.TRANSFER
        is_compared = not (case.is_rollback or is_forced or case.is_halted)
        has_rounds = method is not SwitchMethod.FRAME_RECOMPUTED
        may_rehearse = has_rounds and not obstacles and (not is_compared or has_compared_enough(case, gates))
        rehearsed = _judge_rehearsal(case, method, terms)
        contract = judge_contract(case, terms, gates)
        schema_obstacles, lost_messages = judge_schemas(case, has_contract=contract.is_checked)
        lost = [*rehearsed.lost, *lost_messages, *contract.lost]
        rehearsed = rehearsed._replace(lost=lost)
        obstacles += [*rehearsed.obstacles, *schema_obstacles, *contract.obstacles]
        obstacles += judge_losses(
            case, lost, [*rehearsed.lost_messages, *lost_messages, *contract.lost], terms
        )
        if not (has_rounds or case.is_rollback):
            obstacles += judge_past(view, case.version, terms.may_lose)
        if is_compared or not has_rounds:
            obstacles += judge_comparison(case, terms, gates, known={one.text for one in obstacles})
        elif not (case.is_rollback or is_forced):
            obstacles += judge_successor(case, gates)
    codes = {one.code for one in case.reports}
    facts = {"service": view.name, "version": case.version}
    problems = {
        one.text: Problem(one.code, f"{one.text}.", {**facts, **one.facts}, tuple(one.steps))
        for one in obstacles
    }
    return Verdict(
        version=case.version,
        run_by=case.run_by,
        continues=view.version,
        kind=SwitchKind.ROLLBACK if case.is_rollback or terms.rollback else SwitchKind.PROMOTION,
        method=method,
        epoch=view.newest_epoch,
        code=codes.pop() if len(codes) == 1 else "",
        is_ready=not obstacles,
        unmet=tuple(problems),
        advice=tuple(dict.fromkeys(one.advice() for one in problems.values() if one.steps)),
        problems=tuple(problems.values()),
        is_blocked=any(one.is_lasting for one in obstacles),
        may_rehearse=may_rehearse,
        lacks_reports=any(one.report is None for one in case.new or (case.old if terms.rollback else ())),
        is_halted=case.is_halted,
        is_withdrawn=is_withdrawn,
        lost=tuple(rehearsed.lost),
        rehearsed_at=rehearsed.at,
        pause_s=rehearsed.pause_s,
        reports=tuple(case.reports),
        catalogue_at=contract.catalogue_at,
        is_stale=contract.is_stale,
        awaits_round=bool(obstacles) and all(one.awaits_round for one in obstacles),
    )


def _judge_rehearsal(case: Case, method: SwitchMethod, terms: Terms) -> Rehearsed:
    if case.run_by is not None:
        return judge_return(
            case.reports, version=case.version, since=terms.rehearsed_since, start=case.start_step
        )
    if method is SwitchMethod.FRAME_RECOMPUTED:
        # Nothing is converted.
        has_skipped = any(one.canary is not None and one.canary.unreadable for one in case.reports)
        skipped = ["past messages in schema versions that it cannot read"] * has_skipped
        return Rehearsed(pause_s=0.0, lost=[*skipped, *lost_source(case)])
    # Both methods of a replica with the old code convert the state in the same way.
    rehearsed = method if method is SwitchMethod.TRANSFER else SwitchMethod.IN_PROCESS
    return judge_rounds(case.reports, method=rehearsed, epoch=case.view.epoch, since=terms.rehearsed_since)
