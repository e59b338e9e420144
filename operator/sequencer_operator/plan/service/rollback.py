"""Judges a request to return to the version that the active one has continued.

1. The annotation `sequencer.dev/return-from` names the version to leave. `sequencer.dev/return-options` may add the
   identity of the request, the epoch that the user has seen, and the consent of the user.
2. The log names the target and its image. The operator starts that image as a standby, which rehearses the switch on
   the current state.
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
from sequencer_operator.plan.actions import Action
from sequencer_operator.plan.conditions import MESSAGE_MAX, write_time
from sequencer_operator.plan.log_facts import LoggedService
from sequencer_operator.plan.names import RETURN_ANNOTATION, RETURN_OPTIONS_ANNOTATION
from sequencer_operator.plan.service.approvals import image_of, is_first_after_restore, is_withdrawn
from sequencer_operator.plan.service.halts import service_step
from sequencer_operator.plan.service.images import read_image
from sequencer_operator.plan.service.inputs import logged_spec
from sequencer_operator.plan.service.verdicts import (
    switch_order,
    unmet_by_pods,
    unmet_by_verdict,
    verdict_on,
)
from sequencer_operator.plan.service.versions import (
    as_rollback,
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
    accept: tuple[str, ...] = ()
    """Names of the losses that the user accepts."""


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
    log = facts.log
    if log is None or serving(facts) is None or not is_rollback_open(facts):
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
    return _options(facts).accept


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
    if (older := returning(facts)) is None or (active := serving(facts)) is None:
        return []
    return [switch_order(older, active, may_lose=accepted_losses(facts), request=_logged_request(facts))]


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
    if (older := returning(facts)) is not None:
        return _judge_standby(older, log)
    lacking = f"Version {log.version} has no replicas that could hand over the state: see condition Canary."
    return _RollbackCheck("Refused", _why_no_target(facts, log) or lacking)


def _logged_result(facts: ServiceFacts, log: LoggedService) -> _RollbackCheck | None:
    """Return what the log says about the request; None if it has no switch for it."""
    leaves, known = facts.owner.annotations[RETURN_ANNOTATION], _known(facts)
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
    if verdict is not None and not set(verdict.lost) <= set(accepted_losses(older)):
        return _RollbackCheck("Refused", _loss(older, target, list(verdict.lost)))
    unmet = unmet_by_pods(older) + unmet_by_verdict(older)
    if verdict is not None and verdict.is_blocked:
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
    step = service_step(facts, purpose, "rollback", (*(word for one in lost for word in ("--accept", one)),))
    return f"Version {target} would lose {', '.join(lost)}. {step}"
