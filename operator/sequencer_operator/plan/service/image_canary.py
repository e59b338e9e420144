"""Tries a new image in one extra pod, before any running pod is replaced. A new *version* has `canary` instead.

1. While the image or the entrypoints differ from those of the StatefulSet, that StatefulSet keeps its template. So a
   pod that is evicted meanwhile comes back with the old image.
2. A second StatefulSet runs one pod of the new template. Its process checks itself against the log, the running
   programs and the contract, and passes its probes only afterwards.
3. Then the first StatefulSet gets the new template. The extra pod of a service answers until all replicas are replaced,
   and that of a gateway until another new one has started. That of a reader goes first, because it lacks the volume.

An HTTP gateway gets the extra pod for each replacement, whatever has changed. That pod serves until all others are
replaced, so even a single replica fails no request.

Invariant: no pod of the old image is stopped for an image that has not passed. The only exception is a service or
reader whose extra pod fits on no Kubernetes node: its own pods then make the check, one at a time.

Invariant: the operator never stops the last HTTP gateway that serves, not even the extra pod of a superseded release.
"""

from collections.abc import Callable
from dataclasses import replace
from datetime import timedelta
from itertools import takewhile
from typing import Final

from sequencer_operator.api.common import JsonObject
from sequencer_operator.api.service import ServiceKind, StateType
from sequencer_operator.plan.actions import Action, ApplyObject, DeleteObject, DeletePod, Reason
from sequencer_operator.plan.advice import find_advice
from sequencer_operator.plan.conditions import Claim
from sequencer_operator.plan.containers import own_container
from sequencer_operator.plan.facts import PodFacts
from sequencer_operator.plan.retries import plan_retries
from sequencer_operator.plan.service.replica_advice import with_next_step
from sequencer_operator.plan.service.rollout import is_outdated, is_steady, is_well, lacks_content
from sequencer_operator.plan.service.stateful_set import service_set, service_template_hash
from sequencer_operator.plan.service.versions import REPLICAS_MAX, serving
from sequencer_operator.plan.service_facts import ServiceFacts

WAITING: Final = ("Starting", "Comparing", "Conflict")
"""Reasons of the condition `Canary` for which nobody needs to act."""
_REASONS: Final = {"conflict": "Conflict", "stopped": "Failed", "unprovable": "Unproved"}
"""Reasons of that condition, by those of a pod."""
_ROOM_WAIT: Final = timedelta(minutes=1)
"""Time for the scheduler, or an autoscaler, to find a Kubernetes node for the extra pod."""
_OFF: Final = frozenset({"", "0", "false", "f", "no", "n", "off"})
"""Values of a variable that turn a flag of the command line off."""
_RESTS: Final = {
    ServiceKind.MACHINE: "The replicas of the previous image stay as they are.",
    ServiceKind.GATEWAY: "The gateways of the previous image keep the role.",
    ServiceKind.READER: "The instances of the previous image keep the role.",
    ServiceKind.HTTP: "The previous pods stay as they are.",
}


def canary_name(service: str) -> str:
    """Return the name of the StatefulSet with the extra pod."""
    return f"{service}-canary"


def is_unproved(asked: ServiceFacts) -> bool:
    """Return whether the resource names new code of the active version that has not passed yet."""
    facts = _requested(asked)
    return _has_new_code(facts) and not (
        _has_passed(facts) or _lacks_room(facts) or _serves_alone(facts, is_well)
    )


def must_wait(asked: ServiceFacts, deletion: DeletePod) -> bool:
    """Return whether the replacement of a pod waits for the extra pod.

    That of an HTTP gateway must serve first. Others may have to go first: they could take the role, or the room.
    """
    facts = _requested(asked)
    if facts.spec.kind is ServiceKind.HTTP:
        return deletion.reason is Reason.OUTDATED and is_unproved(asked)
    if facts.spec.kind is ServiceKind.GATEWAY or (facts.canary_set is None and not facts.canary_pods):
        return False
    return not is_unproved(asked) and (facts.spec.kind is ServiceKind.READER or not _has_passed(facts))


def plan_image_canary(asked: ServiceFacts) -> list[Action]:
    """Create, update or delete the extra pod."""
    if (asked.spec.kind is ServiceKind.MACHINE and asked.leader is None) or _serves_alone(asked, is_steady):
        return []
    facts, held = _requested(asked), asked.canary_set
    is_current = held is not None and held.template == service_template_hash(facts)
    if not _has_new_code(facts):
        found = facts.objects.get(("StatefulSet", canary_name(facts.owner.name)), {})
        if held is None or (is_current and _still_helps(facts)) or found["metadata"].get("deletionTimestamp"):
            return []
        return [DeleteObject(kind="StatefulSet", name=held.name, uid=held.uid, reason=Reason.UNUSED)]
    if held is not None and lacks_content(facts):
        return []
    if held is None or not is_current or not held.replicas:
        reason = Reason.MISSING if held is None else Reason.CHANGED
        return [ApplyObject(manifest=_canary_set(facts), reason=reason)]
    return plan_retries([held], facts.now) + [
        DeletePod(
            name=pod.name,
            uid=pod.uid,
            member=None,
            reason=Reason.BROKEN if pod.is_finished else Reason.OUTDATED,
        )
        for pod in facts.canary_pods
        if not pod.is_deleting and (pod.is_finished or is_outdated(facts, pod, service_template_hash(facts)))
    ]


def image_canary_claim(asked: ServiceFacts) -> Claim | None:
    """Return the condition `Canary` while code of the active version has not passed; otherwise None."""
    facts = _requested(asked)
    if not is_unproved(asked):
        pods = _current(facts, facts.pods) if facts.spec.kind is ServiceKind.GATEWAY else []
        waits = (
            Claim("Canary", False, _REASONS.get(pod.wait_reason, "Comparing"), f"{pod.name}: {pod.waits_for}")
            for pod in pods
            if pod.waits_for
        )
        return next(waits, None)
    reason, text = _describe(facts, next(iter(_current(facts, facts.canary_pods)), None))
    return Claim("Canary", False, reason, f"{text} {_RESTS[facts.spec.kind]}")


def _describe(facts: ServiceFacts, pod: PodFacts | None) -> tuple[str, str]:
    if pod is None:
        own = (f"{held.name} lacks a pod: {held.refused}" for held in (facts.set, facts.canary_set) if held)
        for refusal in (*own, facts.refused_neighbour):
            if (advice := find_advice(refusal, facts.owner.namespace)) is not None:
                return advice.reason, f"{refusal.rstrip('.')}. {advice.next_step}"
        look = f"`kubectl describe sts {canary_name(facts.owner.name)}`"
        return (
            "Starting",
            f"The pod of the new image does not exist yet; if this lasts, see {look}.",
        )
    is_gateway = facts.spec.kind is ServiceKind.GATEWAY
    variables = " Variables belong in spec.env." * is_gateway
    advice = find_advice(pod.last_error, facts.owner.namespace, pod.last_code)
    if not is_gateway and advice is not None and advice.reason == "CodeDiffers":
        # Each restart finds the difference again, so the condition stays meanwhile.
        return advice.reason, f"{pod.name}: {pod.last_error.rstrip('.')}. {advice.next_step}"
    if trouble := pod.trouble or pod.killed or pod.port_trouble:
        text = f"{pod.name}: {with_next_step(trouble, pod.trouble_code).rstrip('.')}."
        if is_gateway:
            return "Failed", text + variables * (trouble != pod.port_trouble)
        advice = find_advice(trouble, facts.owner.namespace, pod.trouble_code)
        text += "" if advice is None else f" {advice.next_step}"
        if not (pod.fails or pod.killed):
            return "Starting", text
        return "Failed" if advice is None else advice.reason, text
    if pod.waits_for:
        return _REASONS.get(pod.wait_reason, "Comparing"), f"{pod.name}: {pod.waits_for}{variables}"
    return (
        "Starting",
        f"{pod.name} starts{'' if facts.spec.kind is ServiceKind.HTTP else ', and reads the log'}.",
    )


def _requested(facts: ServiceFacts) -> ServiceFacts:
    """Return the facts by which the version in the resource is planned, if it is the active one."""
    active = serving(facts)
    return active if active is not None and active.spec.version == facts.spec.version else facts


def _has_new_code(facts: ServiceFacts) -> bool:
    spec, found = facts.spec, facts.objects.get(("StatefulSet", facts.lane.name or facts.owner.name))
    if spec.kind is ServiceKind.HTTP and facts.set is not None and spec.replicas:
        template = service_template_hash(facts)
        return facts.set.template != template or any(is_outdated(facts, pod, template) for pod in facts.pods)
    switches = [one.value for one in spec.env if one.name == "SEQUENCER_CHECK_CODE"]
    is_checked = not switches or switches[-1].strip().lower() not in _OFF
    if found is None or facts.set is None or not spec.replicas or not is_checked:
        return False
    if spec.kind is ServiceKind.MACHINE and not _is_active(facts):
        return False
    container = own_container(found["spec"]["template"])
    command = container["command"][2 if spec.kind is ServiceKind.GATEWAY else 3 :]
    entrypoints = list(takewhile(lambda word: not word.startswith("-"), command))
    # A version that was started from the log has the digest of its image, too.
    return entrypoints != spec.entrypoints or spec.image not in (
        container["image"],
        container["image"].partition("@")[0],
    )


def _is_active(facts: ServiceFacts) -> bool:
    """Return whether these replicas answer, and no pod of theirs shows the new image already; see `failed_image`."""
    known = facts.status.active
    last = known.version if known is not None and facts.leader is None else 0
    active = last if facts.log is None else facts.log.version
    return active == facts.spec.version and not _current(facts, facts.pods)


def _has_passed(facts: ServiceFacts) -> bool:
    tried = _current(facts, facts.canary_pods)
    if facts.spec.kind is ServiceKind.HTTP:
        # Load balancers need a moment to find a pod.
        return any(is_steady(facts, pod) and not is_outdated(facts, pod, pod.template) for pod in tried)
    return any(is_well(facts, pod) for pod in tried)


def _serves_alone(facts: ServiceFacts, is_enough: Callable[[ServiceFacts, PodFacts], bool]) -> bool:
    """Return whether clients depend on the extra pod of an HTTP gateway. It then stays, and the others try a change."""
    return (
        facts.spec.kind is ServiceKind.HTTP
        and facts.spec.replicas > 0
        and any(is_well(facts, pod) for pod in facts.canary_pods)
        and not any(is_enough(facts, pod) for pod in facts.pods)
    )


def _lacks_room(facts: ServiceFacts) -> bool:
    if facts.spec.kind in (ServiceKind.GATEWAY, ServiceKind.HTTP):
        return False
    unplaced = (pod for pod in _current(facts, facts.canary_pods) if pod.trouble and not pod.kube_node)
    return any(pod.is_older(facts.now - _ROOM_WAIT) and not pod.fails for pod in unplaced)


def _still_helps(facts: ServiceFacts) -> bool:
    """Return whether the extra pod stays, now that the other pods have the new template."""
    new = [pod for pod in _current(facts, facts.pods) if is_well(facts, pod)]
    if facts.spec.kind is ServiceKind.GATEWAY:
        return not new
    return facts.spec.kind is not ServiceKind.READER and _has_passed(facts) and len(new) < facts.spec.replicas


def _current(facts: ServiceFacts, pods: tuple[PodFacts, ...]) -> list[PodFacts]:
    template = service_template_hash(facts)
    return [pod for pod in pods if pod.template == template and not pod.is_deleting]


def _canary_set(facts: ServiceFacts) -> JsonObject:
    """Build the StatefulSet of the extra pod. It has the labels of the others, since it may answer."""
    # A volume would outlive the pod. The kind of the state is no part of the template's hash.
    state = facts.spec.state.model_copy(update={"type": StateType.EPHEMERAL})
    built = service_set(replace(facts, spec=facts.spec.model_copy(update={"state": state})))
    built["metadata"]["name"] = canary_name(facts.owner.name)
    built["spec"]["replicas"] = 1
    built["spec"].pop("ordinals", None)
    container = built["spec"]["template"]["spec"]["containers"][0]
    if facts.spec.kind is ServiceKind.HTTP:
        return built
    container["readinessProbe"]["periodSeconds"] = 1
    flag, name = {
        ServiceKind.MACHINE: ("--replica", str(facts.lane.first_replica + REPLICAS_MAX - 1)),
        ServiceKind.GATEWAY: ("--name", "canary"),
        ServiceKind.READER: ("--instance", "canary"),
    }[facts.spec.kind]
    command = container["command"]
    command[command.index(flag) + 1] = name
    if facts.spec.kind is ServiceKind.MACHINE and facts.spec.replicas == 1:
        # A replica that takes itself for the only one asks nobody for a digest.
        command[command.index("--replicas") + 1] = "2"
    return built
