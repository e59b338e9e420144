"""Judges a request to return to the version that the active one has continued.

1. The annotation `sequencer.dev/return-from` names the version to leave. `sequencer.dev/return-options` may add the
   identity of the request, the epoch that the user has seen, and the consent of the user.
2. The log names the target and its image. The operator starts that image as a standby, which rehearses the switch on
   the current state. Replicas with the code of previous versions make the rehearsal themselves, and then run that code.
3. If the rehearsal finds no obstacle, the operator writes the switch. Otherwise it refuses: at once for an obstacle,
   and after `CHECK_S_MAX` if the checks do not end.

Invariant: a request has at most one result. The status keeps it, so a refused request never takes effect later.
"""

from dataclasses import replace
from datetime import timedelta
from typing import Final, Literal, NamedTuple

from pydantic import ValidationError

from sequencer_operator.api.common import Model
from sequencer_operator.api.service import RollbackStatus, ServiceKind
from sequencer_operator.plan.actions import Action, Reason, SwitchVersion
from sequencer_operator.plan.conditions import MESSAGE_MAX, write_time
from sequencer_operator.plan.log_facts import LoggedService, RollbackCheck
from sequencer_operator.plan.names import RETURN_ANNOTATION, RETURN_OPTIONS_ANNOTATION
from sequencer_operator.plan.service.approvals import image_of, is_first_after_restore, is_withdrawn
from sequencer_operator.plan.service.halts import describe_halt, service_step
from sequencer_operator.plan.service.images import read_image
from sequencer_operator.plan.service.inputs import logged_spec
from sequencer_operator.plan.service.verdicts import (
    ALL,
    switch_order,
    unmet_by_pods,
    unmet_by_verdict,
    verdict_on,
)
from sequencer_operator.plan.service.versions import (
    as_rollback,
    is_released,
    returns_by_transfer,
    serving,
    version_facts,
)
from sequencer_operator.plan.service_facts import ServiceFacts
from sequencer_operator.plan.times import parse_time

CHECK_S_MAX: Final = 300.0
"""Time for the checks of all replicas, in s. It covers the start of an image, and the copy of a large state."""
_FORWARD: Final = "Deploy corrected code as a higher spec.version instead."


class _Options(Model):
    """Content of the annotation with the options."""

    leaves: str = ""
    """Value of the other annotation. Options that are left over from another request do not apply."""
    id: str = ""
    epoch: int | None = None
    """Epoch that was active when the user made the request."""
    may_lose: bool = False
    unchecked_to: int | None = None


class _RollbackCheck(NamedTuple):
    phase: Literal["Checking", "Returning", "Returned", "Refused"]
    message: str
    version: int | None = None


def is_rollback_open(facts: ServiceFacts) -> bool:
    """Return whether the resource has a request without a result."""
    known = _known(facts)
    return RETURN_ANNOTATION in facts.owner.annotations and (
        known is None or known.phase in {"Checking", "Returning"}
    )


def returning(facts: ServiceFacts) -> ServiceFacts | None:
    """Return the facts of the older version that an open request needs replicas of; None if there is none."""
    log, active = facts.log, serving(facts)
    if log is None or active is None or not is_rollback_open(facts) or not returns_by_transfer(facts, active):
        return None
    if _logged_result(facts, log) or _why_impossible(facts, log) or _why_no_target(facts, log):
        return None
    last = log.last_switch
    assert last is not None  # noqa: S101  # it names the target
    logged = read_image(last.previous_image)
    older = version_facts(facts, last.continues, logged)
    assert older is not None and logged is not None  # noqa: S101  # the log names its image
    if not logged.is_of(older.spec):
        # Its StatefulSet is left over from a manifest with another image.
        spec = logged_spec(older, last.continues, logged)
        older = replace(older, spec=spec, pinned_image=logged.pinned)
    return as_rollback(older)


def accepted_losses(facts: ServiceFacts) -> tuple[str, ...]:
    """Return the data whose loss the request accepts."""
    return ALL if _options(facts).may_lose else ()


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
        verdict = _RollbackCheck("Refused", f"{why} Fix that, and request the rollback again.")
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
    if (older := returning(facts)) is not None and (active := serving(facts)) is not None:
        return [switch_order(older, active, may_lose=accepted_losses(facts), request=_logged_request(facts))]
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


def _logged_request(facts: ServiceFacts) -> str:
    """Return the identity of the request for the log. One without an id is not told from an earlier one there."""
    return _options(facts).id[:64]


def _known(facts: ServiceFacts) -> RollbackStatus | None:
    """Return what the status says about the present request."""
    known = facts.status.rollback
    if known is None or RETURN_ANNOTATION not in facts.owner.annotations:
        return None
    return known if known.request == _request(facts) else None


def _judge(facts: ServiceFacts) -> _RollbackCheck:
    log = facts.log
    if facts.spec.kind is not ServiceKind.MACHINE:
        return _RollbackCheck("Refused", "A gateway has no versions. Set spec.image back instead.")
    if log is None:
        return _RollbackCheck("Checking", "No leader answers that knows the service.")
    if result := _logged_result(facts, log):
        return result
    if log.is_switching:
        return _RollbackCheck("Checking", "Another switch of the version has not ended.")
    if why := _why_impossible(facts, log):
        return _RollbackCheck("Refused", why)
    active = serving(facts)
    if active is not None and returns_by_transfer(facts, active):
        older = returning(facts)
        return (
            _RollbackCheck("Refused", _why_no_target(facts, log))
            if older is None
            else _judge_standby(older, log)
        )
    if log.halt is not None:
        # The switch would wait for ever for the last output of the halted version, and block all later switches.
        return _RollbackCheck("Refused", f"A rollback does not help. {describe_halt(facts, log.halt)}")
    if active is None or not active.lane.previous:
        return _RollbackCheck(
            "Refused",
            f"The replicas of version {log.version} do not have the code of an earlier version. {_FORWARD}",
        )
    if facts.awaits_permissions:
        return _RollbackCheck("Checking", "The members do not have the permissions of this service yet.")
    return _judge_reports(active, log)


def _logged_result(facts: ServiceFacts, log: LoggedService) -> _RollbackCheck | None:
    """Return what the log says about the request; None if it has no switch for it."""
    leaves, known = facts.owner.annotations[RETURN_ANNOTATION], _known(facts)
    if log.run_by is not None and str(log.run_by) == leaves:
        text = f"Version {log.version} answers, run by the replicas of version {log.run_by}."
        return _RollbackCheck("Returned", text, log.version)
    last = log.last_switch
    if last is not None and last.is_rollback and str(last.continues) == leaves:
        return _RollbackCheck("Returned", f"Version {log.version} answers.", log.version)
    newest = log.history[-1] if log.history else None
    if newest is None or not newest.is_rollback or newest.outcome == "converted":
        return None
    image, request = read_image(newest.image), _logged_request(facts)
    is_own = image is not None and image.request == request
    if not is_own or not (request or (known is not None and known.phase == "Returning")):
        return None
    if newest.outcome == "pending":
        return _RollbackCheck("Returning", f"Version {newest.version} converts the state.", newest.version)
    why = f"The switch to version {newest.version} has failed: {newest.reason.rstrip('.')}."
    return _RollbackCheck("Refused", f"{why} Version {log.version} still answers.")


def _why_impossible(facts: ServiceFacts, log: LoggedService) -> str:
    """Return what forbids the return whatever the replicas report; empty if nothing does."""
    leaves, epoch = facts.owner.annotations[RETURN_ANNOTATION], _options(facts).epoch
    if str(log.version) != leaves:
        return f"The request is for version {leaves}, but version {log.version} answers."
    if epoch not in {None, log.epoch}:
        return f"The request is for epoch {epoch}, but the service is in epoch {log.epoch}."
    if log.run_by is not None:
        return (
            f"The service has returned from version {log.run_by} to version {log.version} already. {_FORWARD}"
        )
    if facts.spec.paused:
        return "The service is paused. Set spec.paused to false, and request the rollback again."
    if facts.spec.version > log.version and not is_withdrawn(facts):
        step = service_step(facts, "Remove it with {command}, and request the rollback again.", "abort")
        return f"Version {facts.spec.version} is on trial. {step}"
    return ""


def _why_no_target(facts: ServiceFacts, log: LoggedService) -> str:
    """Return why the log names no image that the operator may start; empty if it names one."""
    last = log.last_switch
    by_manifest = service_step(facts, "apply its manifest, and run {command}", "approve")
    if last is None:
        return f"The log names no version that version {log.version} has continued. {_FORWARD}"
    if last.is_rollback:
        return (
            f"The service has returned from version {last.continues} to version {log.version} already. Deploy "
            f"corrected code as a higher spec.version. For a still older version, {by_manifest}."
        )
    logged = read_image(last.previous_image)
    if logged is None:
        return f"The log does not name the image of version {last.continues}. To return to it, {by_manifest}."
    if facts.spec.version == last.continues and not logged.is_of(facts.spec):
        return (
            f"The resource names version {last.continues} with other code than {logged.image}, which has answered. "
            + service_step(facts, "Return to that code with {command}, or correct the resource.", "approve")
        )
    if _options(facts).epoch is None and is_first_after_restore(facts):
        step = service_step(facts, "Use {command}.", "rollback")
        return f"The cluster was restored, so the request may be an old one. {step}"
    return ""


def _judge_standby(older: ServiceFacts, log: LoggedService) -> _RollbackCheck:
    """Judge the replicas of the older version, which the operator has started for the request."""
    target, verdict = older.spec.version, verdict_on(older)
    logged = read_image(log.last_switch.previous_image) if log.last_switch else None
    running = image_of(older).digest
    if logged is not None and logged.digest and running not in {"", logged.digest}:
        return _RollbackCheck(
            "Refused",
            f"{logged.image} is not the image any more with which version {target} has answered ({logged.digest}). "
            f"Push that image again. Or apply a manifest of version {target}, "
            + service_step(older, "and run {command}.", "approve"),
        )
    if _options(older).unchecked_to not in {None, target}:
        return _RollbackCheck(
            "Refused", f"Version {log.version} has continued version {target}. Omit --unchecked-to."
        )
    if verdict is not None and verdict.lost and not _options(older).may_lose:
        return _RollbackCheck("Refused", _loss(older, target, list(verdict.lost)))
    unmet = unmet_by_pods(older) + unmet_by_verdict(older)
    if is_released(older) or (verdict is not None and verdict.is_blocked):
        return _RollbackCheck("Refused", f"There is no way back: {'; '.join(unmet)}. {_FORWARD}")
    if verdict is not None and "conflict" in verdict.codes:
        why = verdict.unmet[verdict.codes.index("conflict")]
        text = f"Version {target} cannot return alone: {why}. Apply the previous manifest, which returns all programs."
        return _RollbackCheck("Refused", text)
    if unmet or not running:
        why = unmet[0] if unmet else "its pods do not show the digest of their image yet"
        return _RollbackCheck("Checking", f"Version {target} is not ready yet: {why}.", target)
    return _RollbackCheck("Returning", f"Version {target} answers once it has converted the state.", target)


def _loss(facts: ServiceFacts, target: int, lost: list[str]) -> str:
    purpose = "Accept this with {command}, or deploy corrected code as a higher spec.version."
    step = service_step(facts, purpose, "rollback", ("--may-lose",))
    return f"Version {target} would lose {', '.join(lost)}. {step}"


def _judge_reports(active: ServiceFacts, log: LoggedService) -> _RollbackCheck:
    """Combine the reports of the replicas of the active version."""
    options = _options(active)
    checks: dict[str, RollbackCheck | None] = {}
    for pod, report in zip(active.pods, active.reports, strict=False):
        if report is not None and report.state == "failed":
            return _RollbackCheck(
                "Refused", f"{pod.name} has stopped: {'; '.join(report.unmet)}. Fix that first."
            )
        if report is not None and report.state == "active":
            checks[pod.name] = report.rollback
    if len(checks) < max(active.spec.replicas, len(active.pods), 1):
        silent = ", ".join(pod.name for pod in active.pods if pod.name not in checks) or "pods are missing"
        return _RollbackCheck("Checking", f"Not all replicas run and have read the log: {silent}.")
    current = {replica: one for replica, one in checks.items() if one is not None}
    for replica, check in current.items():
        if check.epoch == log.epoch and check.is_final:
            return _RollbackCheck("Refused", f"There is no way back: {'; '.join(check.unmet)}. {_FORWARD}")
        if check.epoch != log.epoch or check.unmet:
            return _RollbackCheck(
                "Checking", f"{replica}: {'; '.join(check.unmet) or 'it has checked another epoch'}."
            )
    targets = {check.to for check in current.values()}
    carried = [one.version for one in active.lane.previous]
    if options.unchecked_to is not None:
        targets.add(options.unchecked_to)
    elif len(current) < len(checks):
        guess = str(carried[0]) if len(carried) == 1 else "VERSION"
        step = service_step(
            active, "Or return without the checks: {command},", "rollback", ("--unchecked-to", guess)
        )
        return _RollbackCheck(
            "Refused",
            f"The replicas of version {log.version} are of a release that cannot check whether a rollback drops data "
            "or stops the service. Set spec.image to the same code on the current release, and request the rollback "
            f"again. {step} with the version that answered before version {log.version}.",
        )
    target = min(targets)
    if len(targets) > 1 or target not in carried:
        return _RollbackCheck(
            "Refused",
            f"The target is not one version whose code the replicas have: the replicas and the request name "
            f"{_listed(sorted(targets))}, and the replicas have {_listed(carried)}. {_FORWARD}",
        )
    lost = sorted({one for check in current.values() for one in check.lost})
    if lost and not options.may_lose:
        return _RollbackCheck("Refused", _loss(active, target, lost))
    return _RollbackCheck(
        "Returning", f"Version {target} answers once version {log.version} has sent its last output.", target
    )


def _listed(versions: list[int]) -> str:
    return ", ".join(map(str, versions))
