"""Approves, withdraws and rolls back versions of services.

Each function changes the resource, and the operator acts on it later. So each one waits for the status, and reports
what that says.
"""

import json
import secrets
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

import msgspec

from sequencer._problems import Problem
from sequencer.errors import FailedError
from sequencer.kubernetes._calls import NO_REACTION, Kubectl, kubectl_step, watch_until
from sequencer.kubernetes._resources import PREFIX, SERVICES, CanarySpec, Rollback, Service, read_service

WAIT_S = 90.0
"""Covers the restart of the operator or of a replica."""
ROLLBACK_WAIT_S = 330.0
"""The older image must be pulled and started. The operator refuses a request that it cannot check within 300 s."""
_APPROVE, _ABORT, _RETURN, _RETURN_OPTIONS = (
    f"{PREFIX}/{name}" for name in ("approve", "abort", "return-from", "return-options")
)


@dataclass(frozen=True)
class CanaryDecision:
    """Result of approving or withdrawing a new version.

    Attributes:
        canary: The new version, as it was at the decision.
        service: The service afterwards.
    """

    canary: CanarySpec
    service: Service

    @property
    def is_promoted(self) -> bool:
        """Whether the new version answers."""
        return _active_version(self.service) == self.canary.version


def approve(kubectl: Kubectl, name: str, *, wait_s: float = WAIT_S) -> CanaryDecision:
    """Let the operator promote the new version of a service as soon as it meets all conditions.

    If it meets them already, wait until it answers. With a `wait_s` of 0, only make the request. The approval names the
    digest of the image, so the pods must have started. A withdrawn version is started first.

    Raises:
        FailedError: There is no new version, it cannot answer, or it does not answer in time.
    """
    found, trial = _with_canary(kubectl, name, wait_s)
    _check_promotable(found)
    trial = _started(kubectl, found, trial, wait_s)
    _patch(kubectl, name, annotations={_APPROVE: trial.id})

    def is_due(one: Service) -> bool:
        now = one.status.canary
        is_ready = now is not None and (now.id, now.phase) == (trial.id, "AwaitingApproval")
        return _active_version(one) != trial.version and (
            is_ready or _is_switching(one) or not _is_observed(one)
        )

    found = watch_until(lambda: read_service(kubectl, name), lambda one: not is_due(one), wait_s)
    if wait_s and is_due(found):
        why = found.condition("Canary").message if _is_switching(found) else NO_REACTION
        raise FailedError(
            f"Version {trial.version} of {name} ({trial.id}) is approved, but does not answer after {wait_s:g} s. The "
            f"approval stays. {why}"
        )
    done = CanaryDecision(trial, found)
    if not done.is_promoted and (found.status.canary is None or found.status.canary.id != trial.id):
        raise FailedError(
            f"Version {trial.version} of {name} does not answer, and the approval does not apply any more. "
            f"{found.condition('Canary').message}".rstrip()
        )
    _check_promotable(found)
    return done


def abort(kubectl: Kubectl, name: str, *, wait_s: float = WAIT_S) -> CanaryDecision:
    """Withdraw the new version of a service: the resource gets the code of the active version again.

    The version stays withdrawn if its manifest is applied again, until somebody approves it.

    With a `wait_s` of 0, only make the request.

    Raises:
        FailedError: There is no new version, it is promoted already, or the operator does not confirm in time.
    """
    found, trial = _with_canary(kubectl, name, wait_s)
    active = _active_version(found)
    text = f"Version {trial.version} of {name} is promoted, or being promoted, so its replicas stay."
    step = kubectl_step(
        kubectl, "Once it answers, {command} returns from it.", f"kubectl sequencer rollback {name}"
    )
    facts = {"service": name, "version": trial.version}
    too_late = Problem("already_active", text, facts, (step,))
    if _is_switching(found):
        raise too_late.error(FailedError)
    spec, epoch = found.spec, 0 if found.status.active is None else found.status.active.epoch
    aborted = {"version": spec.version, "image": spec.image, "entrypoints": spec.entrypoints, "epoch": epoch}
    annotations = {_APPROVE: None, _ABORT: json.dumps(aborted)}
    found = _patch(kubectl, name, annotations=annotations, spec=_active_code(found))
    if not wait_s:
        return CanaryDecision(trial, found)
    found = watch_until(lambda: read_service(kubectl, name), _is_observed, wait_s)
    if not _is_observed(found):
        raise FailedError(
            f"The resource names version {active} again, but the operator has not confirmed that within {wait_s:g} s. "
            f"{NO_REACTION}"
        )
    if _is_switching(found) or _active_version(found) != active:
        raise too_late.within("", f"The resource names version {active} again.").error(FailedError)
    return CanaryDecision(trial, found)


def roll_back(
    kubectl: Kubectl,
    name: str,
    *,
    accept: Sequence[str] = (),
    wait_s: float = ROLLBACK_WAIT_S,
) -> Service:
    """Let the version that answered before continue the present state, and return the service afterwards.

    The operator starts the image that the log names for it. The spec stays as it is, and its version is withdrawn.

    Args:
        accept: Names of the losses that a refusal has named.
        wait_s: Longest wait for the operator; 0 only makes the request.

    Raises:
        FailedError: The operator refuses, or the rollback has not ended in time.
    """
    active = read_service(kubectl, name).status.active
    if active is None:
        raise FailedError(
            f"The status of {name} names no active version. See `kubectl describe sms {name}{kubectl.suffix}`."
        )
    leaves, request = active.version, secrets.token_hex(8)
    options = {"leaves": str(leaves), "id": request, "epoch": active.epoch, "accept": list(accept)}
    found = _patch(kubectl, name, annotations={_RETURN: str(leaves), _RETURN_OPTIONS: json.dumps(options)})
    if not wait_s:
        return found

    def result(one: Service) -> Rollback:
        last = one.status.rollback
        return last if last is not None and last.request == request else Rollback("", message=NO_REACTION)

    try:
        watch_until(
            lambda: read_service(kubectl, name),
            lambda one: result(one).phase in {"Returned", "Refused"},
            wait_s,
        )
    finally:
        # The operator writes the phase `Returning` before the switch, and only if the resource is unchanged. So the
        # answer to this patch tells whether a switch may still follow.
        found = _patch(kubectl, name, annotations={_RETURN: None, _RETURN_OPTIONS: None})
    last = result(found)
    if last.phase == "Returned":
        return found
    if last.phase == "Refused":
        raise FailedError(f"{name} was not rolled back. {last.message}")
    if last.phase == "Returning":
        text = f"The rollback has begun, but has not ended within {wait_s:g} s. {last.message}"
        step = kubectl_step(kubectl, "See {command}.", f"kubectl sequencer canary {name}")
        raise Problem("change_unconfirmed", text, {"service": name}, (step,)).error(FailedError)
    raise FailedError(
        f"{name} was not rolled back within {wait_s:g} s, so the request is withdrawn. {last.message}"
    )


def _is_observed(service: Service) -> bool:
    """Return whether the status describes the present spec, and the operator knows which version answers."""
    is_current = service.status.observed_generation >= service.metadata.generation
    return is_current and service.condition("Canary").reason != "NoLeader"


def _is_switching(service: Service) -> bool:
    """Return whether the operator writes a switch, or the log has one that has not ended."""
    return service.condition("Canary").reason in {"Promoting", "Switching"}


def _active_version(service: Service) -> int | None:
    return None if service.status.active is None else service.status.active.version


def _with_canary(kubectl: Kubectl, name: str, wait_s: float) -> tuple[Service, CanarySpec]:
    """Read a service whose new version the operator can act on.

    Raises:
        FailedError: The status is outdated, there is no new version, or the service is paused.
    """
    found = watch_until(lambda: read_service(kubectl, name), _is_observed, wait_s)
    verdict = found.condition("Canary")
    if not _is_observed(found):
        why = verdict.message if verdict.reason == "NoLeader" else NO_REACTION
        raise FailedError(f"The status of {name} is not up to date, so nothing was changed. {why}")
    if found.status.canary is None:
        why = verdict.message if verdict.status == "False" else "Change spec.version, and usually spec.image."
        raise FailedError(f"{name} has no new version on trial. {why}")
    if found.spec.paused:
        text = f"{name} is paused."
        step = kubectl_step(
            kubectl, "Use {command} first.", f"kubectl sequencer resume {found.spec.cluster_ref} --services"
        )
        raise Problem("paused", text, {"paused": [name]}, (step,)).error(FailedError)
    return found, found.status.canary


def _started(kubectl: Kubectl, service: Service, trial: CanarySpec, wait_s: float) -> CanarySpec:
    """Return the new version once its identity contains the digest of its image.

    Raises:
        FailedError: Its pods do not start in time, or the resource has changed meanwhile.
    """
    name = service.name

    def is_starting(one: Service) -> bool:
        now = one.status.canary
        return now is not None and now.phase in {"Starting", "Withdrawn"} and now.image_digest == ""

    if not is_starting(service):
        return trial
    if trial.phase == "Withdrawn":
        _patch(kubectl, name, annotations={_APPROVE: trial.id})
    found = watch_until(lambda: read_service(kubectl, name), lambda one: not is_starting(one), wait_s)
    if is_starting(found):
        text = (
            f"The pods of version {trial.version} of {name} have not started within {wait_s:g} s, and an approval "
            "names the digest of their image."
        )
        step = kubectl_step(
            kubectl, "Repeat the command once {command} shows it.", f"kubectl sequencer canary {name}"
        )
        raise Problem("no_replica", text, {"service": name}, (step,)).error(FailedError)
    if found.metadata.generation != service.metadata.generation:
        raise FailedError(f"The resource of {name} has changed meanwhile, so nothing was approved.")
    _check_promotable(found)
    return found.status.canary or trial


def _check_promotable(service: Service) -> None:
    """Refuse a new version that cannot answer.

    Raises:
        FailedError: The reason, and the next step.
    """
    ready, verdict = service.condition("Ready"), service.condition("Canary")
    # `Ready` becomes true only some seconds after a recovery. So it may describe the halt of the version before, and a
    # new version that is on trial decides alone.
    active = service.status.active
    halted = ready.facts.version
    is_current = active is not None and halted == active.version
    has_stopped = (
        ready.reason in {"Stopped", "Diverged"}
        and is_current
        and (verdict.reason == "Failed" or service.status.canary is None)
    )
    if has_stopped or verdict.reason in {"Failed", "PromotionFailed"}:
        why = ready if has_stopped and verdict.reason != "PromotionFailed" else verdict
        raise FailedError(f"The new version of {service.name} cannot answer. {why.message}")


def _active_code(service: Service) -> dict[str, Any]:
    """Return the fields of the resource that select the code of the replicas that answer."""
    active = service.status.active
    if active is None or not active.image:
        raise FailedError(f"The status of {service.name} does not name the image of its active version.")
    schemas = {} if active.client_schemas is None else {"clientSchemas": active.client_schemas}
    code = {"version": active.version, "image": active.image, "entrypoints": active.entrypoints, **schemas}
    return {**code, **json.loads(active.inputs)}


def _patch(
    kubectl: Kubectl, name: str, *, annotations: dict[str, str | None], spec: dict[str, Any] | None = None
) -> Service:
    """Change a service, and return it as the API server has stored it. None removes an annotation."""
    changes: dict[str, object] = {
        "metadata": {"annotations": annotations},
        **({"spec": spec} if spec else {}),
    }
    return msgspec.json.decode(kubectl.patch(SERVICES, name, changes=changes), type=Service)
