"""Judges a request to return to the previous version, whose code the replicas of the active version then run.

1. The annotation `sequencer.dev/return-from` names the version to leave. `sequencer.dev/return-options` may add the
   identity of the request, and the consent of the user.
2. Each replica of that version tries the return on a copy of its current state. It takes the target from the log.
3. If all replicas name the same target for the current epoch, and none finds an obstacle, the operator writes the
   switch. Otherwise it refuses: at once for an obstacle, and after `CHECK_S_MAX` if the checks do not end.

Invariant: a request has at most one result. The status keeps it, so a refused request never takes effect later.
"""

from datetime import timedelta
from typing import Final, Literal, NamedTuple

from pydantic import ValidationError

from sequencer_operator.api.common import Model
from sequencer_operator.api.service import RollbackStatus, ServiceKind
from sequencer_operator.plan.actions import Action, Reason, SwitchVersion
from sequencer_operator.plan.conditions import MESSAGE_MAX, write_time
from sequencer_operator.plan.facts import LoggedService, RollbackCheck, ServiceFacts
from sequencer_operator.plan.names import RETURN_ANNOTATION, RETURN_OPTIONS_ANNOTATION
from sequencer_operator.plan.service.halts import describe_halt
from sequencer_operator.plan.service.versions import serving
from sequencer_operator.plan.times import parse_time

CHECK_S_MAX: Final = 300.0
"""Time for the checks of all replicas, in s. It covers the restart of one, and the copy of a large state."""
_FORWARD: Final = "Deploy corrected code as a higher spec.version instead."


class _Options(Model):
    """Content of the annotation with the options."""

    leaves: str = ""
    """Value of the other annotation. Options that are left over from another request do not apply."""
    id: str = ""
    may_lose: bool = False
    unchecked_to: int | None = None


class _Verdict(NamedTuple):
    phase: Literal["Checking", "Returning", "Returned", "Refused"]
    message: str
    version: int | None = None


def is_rollback_open(facts: ServiceFacts) -> bool:
    """Return whether the resource has a request without a result."""
    known = _known(facts)
    return RETURN_ANNOTATION in facts.owner.annotations and (
        known is None or known.phase in {"Checking", "Returning"}
    )


def judge_rollback(facts: ServiceFacts) -> RollbackStatus | None:
    """Return the status of the request; None if there is none."""
    known = _known(facts)
    if not is_rollback_open(facts):
        return known
    began_at = write_time(facts.now) if known is None else known.began_at
    verdict = _judge(facts)
    is_undecided = facts.log is None or facts.log.is_switching
    if known is not None and known.phase == "Returning" and is_undecided:
        # The switch is in the log, or may be.
        return known
    if verdict.phase == "Checking" and facts.now - parse_time(began_at) > timedelta(seconds=CHECK_S_MAX):
        why = f"The rollback could not be checked within {CHECK_S_MAX:.0f} s. {verdict.message}"
        verdict = _Verdict("Refused", f"{why} Fix that, and request the rollback again.")
    return RollbackStatus(
        request=_request(facts),
        phase=verdict.phase,
        version=verdict.version,
        message=verdict.message[:MESSAGE_MAX],
        began_at=began_at,
    )


def plan_rollback(facts: ServiceFacts) -> list[Action]:
    """Write the switch of a request that has passed its checks."""
    log, found = facts.log, judge_rollback(facts)
    if log is None or facts.leader is None or log.is_switching:
        return []
    if found is None or found.phase != "Returning" or found.version is None:
        return []
    return [
        SwitchVersion(
            leader=facts.leader,
            service=log.id,
            version=found.version,
            run_by=log.version,
            epoch=log.newest_epoch,
            reason=Reason.RETURNED,
        )
    ]


def _options(facts: ServiceFacts) -> _Options:
    annotations = facts.owner.annotations
    try:
        found = _Options.model_validate_json(annotations.get(RETURN_OPTIONS_ANNOTATION, "{}"))
    except ValidationError:
        return _Options()
    return found if found.leaves == annotations.get(RETURN_ANNOTATION) else _Options()


def _request(facts: ServiceFacts) -> str:
    return _options(facts).id or facts.owner.annotations[RETURN_ANNOTATION]


def _known(facts: ServiceFacts) -> RollbackStatus | None:
    """Return what the status says about the present request."""
    known = facts.status.rollback
    if known is None or RETURN_ANNOTATION not in facts.owner.annotations:
        return None
    return known if known.request == _request(facts) else None


def _judge(facts: ServiceFacts) -> _Verdict:
    log, leaves = facts.log, facts.owner.annotations[RETURN_ANNOTATION]
    if facts.spec.kind is not ServiceKind.MACHINE:
        return _Verdict("Refused", "A gateway has no versions. Set spec.image back instead.")
    if log is None:
        return _Verdict("Checking", "No leader answers that knows the service.")
    if log.run_by is not None and str(log.run_by) == leaves:
        text = f"Version {log.version} answers, run by the replicas of version {log.run_by}."
        return _Verdict("Returned", text, log.version)
    if log.is_switching:
        return _Verdict("Checking", "Another switch of the version has not ended.")
    if why := _why_impossible(facts, log, leaves):
        return _Verdict("Refused", why)
    active = serving(facts)
    if active is None or not active.lane.previous:
        return _Verdict(
            "Refused",
            f"The replicas of version {leaves} do not have the code of an earlier version. {_FORWARD}",
        )
    if facts.awaits_permissions:
        return _Verdict("Checking", "The members do not have the permissions of this service yet.")
    return _judge_reports(active, log)


def _why_impossible(facts: ServiceFacts, log: LoggedService, leaves: str) -> str:
    """Return what forbids the return whatever the replicas report; empty if nothing does."""
    if str(log.version) != leaves:
        return f"The request is for version {leaves}, but version {log.version} answers."
    if log.run_by is not None:
        return (
            f"The service has returned from version {log.run_by} to version {log.version} already. {_FORWARD}"
        )
    if log.halt is not None:
        # The switch would wait for ever for the last output of the halted version, and block all later switches.
        return f"A rollback does not help. {describe_halt(facts, log.halt)}"
    if facts.spec.paused:
        return "The service is paused. Set spec.paused to false, and request the rollback again."
    if facts.spec.version > log.version:
        return (
            f"Version {facts.spec.version} is on trial. Remove it with `kubectl sequencer abort {facts.owner.name}`, "
            "and request the rollback again."
        )
    return ""


def _judge_reports(active: ServiceFacts, log: LoggedService) -> _Verdict:
    """Combine the reports of the replicas of the active version."""
    options, name = _options(active), active.owner.name
    checks: dict[str, RollbackCheck | None] = {}
    for pod, report in zip(active.pods, active.reports, strict=False):
        if report is not None and report.state == "failed":
            return _Verdict("Refused", f"{pod.name} has stopped: {'; '.join(report.unmet)}. Fix that first.")
        if report is not None and report.state == "active":
            checks[pod.name] = report.rollback
    if len(checks) < max(active.spec.replicas, len(active.pods), 1):
        silent = ", ".join(pod.name for pod in active.pods if pod.name not in checks) or "pods are missing"
        return _Verdict("Checking", f"Not all replicas run and have read the log: {silent}.")
    current = {replica: one for replica, one in checks.items() if one is not None}
    for replica, check in current.items():
        if check.epoch == log.epoch and check.is_final:
            return _Verdict("Refused", f"There is no way back: {'; '.join(check.unmet)}. {_FORWARD}")
        if check.epoch != log.epoch or check.unmet:
            return _Verdict(
                "Checking", f"{replica}: {'; '.join(check.unmet) or 'it has checked another epoch'}."
            )
    targets = {check.to for check in current.values()}
    carried = [one.version for one in active.lane.previous]
    if options.unchecked_to is not None:
        targets.add(options.unchecked_to)
    elif len(current) < len(checks):
        guess = str(carried[0]) if len(carried) == 1 else "VERSION"
        return _Verdict(
            "Refused",
            f"The replicas of version {log.version} are of a release that cannot check whether a rollback drops data "
            "or stops the service. Set spec.image to the same code on the current release, and request the rollback "
            f"again. Or return without the checks: `kubectl sequencer rollback {name} --unchecked-to {guess}`, with "
            f"the version that answered before version {log.version}.",
        )
    target = min(targets)
    if len(targets) > 1 or target not in carried:
        return _Verdict(
            "Refused",
            f"The target is not one version whose code the replicas have: the replicas and the request name "
            f"{_listed(sorted(targets))}, and the replicas have {_listed(carried)}. {_FORWARD}",
        )
    lost = sorted({one for check in current.values() for one in check.lost})
    if lost and not options.may_lose:
        return _Verdict(
            "Refused",
            f"Version {target} would lose {', '.join(lost)}. Accept this with `kubectl sequencer rollback {name} "
            "--may-lose`, or deploy corrected code as a higher spec.version.",
        )
    return _Verdict(
        "Returning", f"Version {target} answers once version {log.version} has sent its last output.", target
    )


def _listed(versions: list[int]) -> str:
    return ", ".join(map(str, versions))
