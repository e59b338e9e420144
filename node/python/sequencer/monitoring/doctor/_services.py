"""Reports the services that do not answer, as `sequencer service status` does, and the verdicts on the others."""

from collections.abc import Iterator
from typing import Final

from sequencer.admin._service_health import CODES
from sequencer.admin._service_views import judge_with_view
from sequencer.monitoring.doctor._findings import Finding, Verdict, advised, listed
from sequencer.monitoring.doctor._observations import NO_LEADER_STATUS, NO_STATUS, Observations
from sequencer.node.gateway_status import HALTED, gateway_problems
from sequencer.performance.values import OK, UNKNOWN, PerformanceVerdict

REMEDIED: Final = frozenset({"replica_trouble", *CODES.values()})
"""Findings whose advice has the form of remedies: each line ends with its command."""
_VERDICTS: Final = {
    "inputs_dropped": Verdict.FAILED,
    "invariant_violated": Verdict.FAILED,
    "invariants_unchecked": Verdict.UNKNOWN,
    # A sender that has a notice knows what to do, and a service that is not strict may never drop a message.
    "inputs_unhandled": Verdict.NOTE,
    "handler_fails": Verdict.NOTE,
    "not_strict": Verdict.NOTE,
    "old_rules": Verdict.NOTE,
}


def judge_service_health(seen: Observations) -> Iterator[Finding]:
    """Return the findings of the check `services`."""
    if seen.leader is None:
        yield NO_LEADER_STATUS if seen.nodes else NO_STATUS
        return
    known = [one for one in seen.leader.services if one.is_in_use]
    services = [judge_with_view(one, seen.views.get(one.id), seen.options) for one in known]
    for absent in (one.problem for one in seen.leader.expected):
        yield advised(Verdict.WARNING, "never_started", absent.text, absent.steps, options=seen.options)
    if not services:
        yield Finding(Verdict.OK, "no_services", "No service is registered.")
    if working := [one.name for one in services if one.state == "up" and not one.remedies]:
        yield Finding(Verdict.OK, "services_up", f"These services answer: {listed(working)}.")
    verdicts = [one for one in seen.status.verdicts(seen.options) if one.service]
    if unknown := [one.name for one in known if one.connected is None]:
        text = f"The leader's release does not report whether these services answer: {listed(unknown)}."
        yield Finding(Verdict.UNKNOWN, "old_release", text, "Upgrade the nodes, one at a time.")
    for status, one in zip(known, services, strict=True):
        if one.state == "unknown":
            if status.connected is not None:
                yield Finding(
                    Verdict.UNKNOWN, "no_view", f"Service {one.name}: {one.why}", "Repeat this check."
                )
        elif one.state != "up" or one.remedies:
            text, *remedies = one.lines() or [f"Service {one.name}: {one.why}"]
            steps = () if one.problem is None else one.problem.steps
            if one.state == "down":
                own = [it for it in verdicts if it.service == one.name]
                text = " ".join([text, *(it.text for it in own)])
                # Another replica would run the same code.
                if of_handlers := [it.advice for it in own if it.handler]:
                    remedies, steps = of_handlers, ()
            verdict = Verdict.WARNING if one.state == "up" else Verdict.FAILED
            code = "replica_trouble" if one.state == "up" else CODES[one.state]
            yield Finding(verdict, code, text, "\n".join(line.strip() for line in remedies), steps=steps)
    for problem in (problem for one in services for problem in one.warnings):
        verdict = _VERDICTS.get(problem.code, Verdict.WARNING)
        yield advised(verdict, problem.code, problem.text, problem.steps, options=seen.options)
    for problem in gateway_problems(seen.leader.troubled_gateways):
        verdict = Verdict.FAILED if problem.code == HALTED else Verdict.WARNING
        yield advised(verdict, problem.code, problem.text, problem.steps, options=seen.options)
    if up := {one.name for one in services if one.state == "up"}:
        yield from _pace(seen, up, verdicts)


def _pace(seen: Observations, up: set[str], verdicts: list[PerformanceVerdict]) -> Iterator[Finding]:
    """Say whether the services that answer keep up."""
    if seen.status.judge is None:
        yield NO_LEADER_STATUS
    for one in verdicts:
        if one.service in up:
            yield Finding(
                Verdict.FAILED if one.is_critical else Verdict.WARNING,
                one.kind,
                one.text,
                one.advice,
                steps=one.steps,
            )
    figures = [one for one in seen.status.figures if one.name in up]
    for found in figures:
        if found.state == UNKNOWN:
            text = f"It is unknown whether {found.name} keeps up. {found.why_unknown}"
            advice = "Repeat this check in a few seconds. Replicas need release 0.3.0 or later."
            yield Finding(Verdict.UNKNOWN, "not_judged", text, advice)
    if well := [one.name for one in figures if one.state == OK]:
        yield Finding(Verdict.OK, "services_keep_up", f"These services keep up: {listed(well)}.")
