"""Compares the request in a service's resource with the log. Pods only explain why the two differ.

Invariant: there is a gap unless the requested version answers with the requested image. The only exception is a passing
canary of a raised version that waits for its approval: pipelines wait for `Ready`, and then approve.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from sequencer_operator.api.service import CanaryStatus, ServiceKind
from sequencer_operator.plan.advice import find_advice
from sequencer_operator.plan.conditions import Claim
from sequencer_operator.plan.facts import PodFacts
from sequencer_operator.plan.progress import UPDATING, Gap
from sequencer_operator.plan.service.image_canary import WAITING, image_canary_claim, is_unproved
from sequencer_operator.plan.service.rollback import is_rollback_open
from sequencer_operator.plan.service.rollout import is_outdated
from sequencer_operator.plan.service.stateful_set import service_template_hash
from sequencer_operator.plan.service.versions import requested, serving
from sequencer_operator.plan.service_facts import ServiceFacts

_HALTS: Final = {"Stopped", "Diverged", "NoReplicas", "ReaderStopped", "ReaderOff"}
"""Reasons of `Ready` that no restart of the same pods ends."""
_DEAD_ENDS: Final = {"Withdrawn", "NoReplicas", "PromotionFailed"}
"""Reasons of `Canary` for which the requested version does not get its turn."""


def service_gaps(
    facts: ServiceFacts, canary: CanaryStatus | None, claims: Mapping[str, Claim]
) -> Iterator[Gap]:
    """Yield the gaps of a service, the most important first.

    Args:
        claims: Its conditions by type, with a `Ready` that describes the replicas that answer.
    """
    active, ready = serving(facts) or facts, claims["Ready"]
    of_version = _version_gap(facts, canary, claims)
    is_changing = (
        len(_current(active)) < len(active.pods)
        or is_rollback_open(facts)
        or (of_version is not None and not of_version.needs_person)
    )
    if ready.reason == "Diverged" and is_unproved(facts):
        # New code has nothing to be compared with.
        is_changing = is_rollback_open(facts)
    # A change may be the way out of a halt. One that cannot end is reported as a failing pod, or as a gap of its own.
    if not ready.holds and (_cannot_start(active) or (ready.reason in _HALTS and not is_changing)):
        yield Gap(ready.reason, ready.message)
    for pod in _current(active) if facts.spec.kind is not ServiceKind.GATEWAY else ():
        if pod.wait_reason == "conflict":
            # The other program may be part of the same release.
            yield Gap("Conflict", f"{pod.name}: {pod.waits_for}", needs_person=False, is_cause=True)
        elif pod.wait_reason == "stopped" and facts.spec.kind is not ServiceKind.MACHINE:
            reason = "LoginFailed" if facts.spec.kind is ServiceKind.READER else "Failed"
            yield Gap(reason, f"{pod.name}: {pod.waits_for}", is_cause=True)
    if of_version is not None:
        yield of_version
    if ready.holds and facts.inherited:
        text = (
            f"Deployment {facts.owner.name} still serves. Its Service moves to the new pods in a few seconds."
        )
        yield Gap(UPDATING, text, needs_person=False)


def _version_gap(facts: ServiceFacts, canary: CanaryStatus | None, claims: Mapping[str, Claim]) -> Gap | None:
    log, spec, claim = facts.log, facts.spec, claims.get("Canary")
    if claim is None:
        return None
    if image_canary_claim(facts) is not None:
        is_cause = bool(claims["Available"].holds)
        reason = UPDATING if is_cause and claim.reason in ("Starting", "Comparing") else claim.reason
        return Gap(reason, claim.message, needs_person=claim.reason not in WAITING, is_cause=is_cause)
    if claim.reason in _DEAD_ENDS:
        return Gap(claim.reason, claim.message)
    if log is None or log.is_switching:
        is_open = not claim.holds or claim.reason == "Switching"
        return Gap(claim.reason, claim.message, needs_person=False) if is_open else None
    trial = requested(facts)
    if canary is None or trial is None:
        if spec.version == log.version:
            return None
        text = (
            f"{claim.message} The resource still names version {spec.version}: set it back to version {log.version}, "
            "or deploy corrected code as a higher spec.version."
        )
        return Gap(claim.reason, text)
    if canary.phase == "AwaitingApproval":
        has_failed = any(one.outcome == "void" and one.version == spec.version for one in log.history[-1:])
        return Gap(claim.reason, claim.message) if canary.is_rollback or has_failed else None
    differs = not canary.is_rollback and canary.different > 0
    # The reports of pods that are being replaced say nothing about the request.
    has_failed = (canary.phase == "Failed" or differs) and len(_current(trial)) == len(trial.pods)
    if canary.phase != "Promoting" and (has_failed or _cannot_start(trial)):
        troubles = [(pod.trouble, pod.trouble_code) for pod in _current(trial)]
        troubles += [] if trial.set is None else [(trial.set.refused, "")]
        advice = (find_advice(trouble, facts.owner.namespace, code) for trouble, code in troubles)
        steps = dict.fromkeys(one.next_step for one in advice if one is not None)
        return Gap("Failed", " ".join((claim.message, *steps)))
    return Gap(claim.reason, claim.message, needs_person=False)


def _current(version: ServiceFacts) -> list[PodFacts]:
    template = service_template_hash(version)
    return [pod for pod in version.pods if not pod.is_deleting and not is_outdated(version, pod, template)]


def _cannot_start(version: ServiceFacts) -> bool:
    """Return whether a pod of the desired template fails, has lost its volume for good, or is refused."""
    held = version.set
    is_refused = held is not None and bool(held.refused) and held.template == service_template_hash(version)
    lost = () if version.replaces_lost else [pod.name for pod, claim in version.lost_claims if claim]
    return is_refused or any(pod.fails or pod.port_trouble or pod.name in lost for pod in _current(version))
