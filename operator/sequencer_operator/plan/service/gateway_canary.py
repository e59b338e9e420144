"""Tries a new image of a gateway in one extra pod, before any pod of the group is replaced.

1. While the image or the entrypoints differ from those of the group's StatefulSet, that StatefulSet keeps its template.
   So a pod that is evicted meanwhile comes back with the old image.
2. A second StatefulSet runs one pod of the new template. The gateway in it compares itself with the active one, and
   passes its startup probe only once the log admits its version.
3. Then the group gets the new template, and the extra pod goes as soon as another new one has started.

Invariant: no gateway of the old image is stopped for an image that has not passed.
"""

from dataclasses import replace

from sequencer_operator.api.common import JsonObject
from sequencer_operator.api.service import ServiceKind, StateType
from sequencer_operator.plan.actions import Action, ApplyObject, DeleteObject, DeletePod, Reason
from sequencer_operator.plan.conditions import Claim
from sequencer_operator.plan.containers import own_container
from sequencer_operator.plan.facts import Lane, PodFacts, ServiceFacts
from sequencer_operator.plan.names import TEMPLATE_LABEL
from sequencer_operator.plan.service.replica_advice import with_next_step
from sequencer_operator.plan.service.rollout import is_outdated, lacks_content
from sequencer_operator.plan.service.stateful_set import service_set, service_template_hash

_OFF = frozenset({"", "0", "false", "f", "no", "n", "off"})
"""Values of a variable that turn a flag of the command line off."""


def canary_name(gateway: str) -> str:
    """Return the name of the StatefulSet with the extra pod."""
    return f"{gateway}-canary"


def is_unproved(facts: ServiceFacts) -> bool:
    """Return whether the resource names new code of a gateway that has not passed yet."""
    return _has_new_code(facts) and not any(pod.has_started for pod in _current(facts, facts.canary_pods))


def plan_gateway_canary(facts: ServiceFacts) -> list[Action]:
    """Create, update or delete the extra pod."""
    if facts.spec.kind is not ServiceKind.GATEWAY:
        return []
    name, template = canary_name(facts.owner.name), service_template_hash(facts)
    found = facts.objects.get(("StatefulSet", name))
    is_current = (
        found is not None and found["metadata"].get("annotations", {}).get(TEMPLATE_LABEL) == template
    )
    if not _has_new_code(facts):
        is_replaced = any(pod.has_started for pod in _current(facts, facts.pods))
        if found is None or (is_current and not is_replaced) or found["metadata"].get("deletionTimestamp"):
            return []
        uid = found["metadata"].get("uid", "")
        return [DeleteObject(kind="StatefulSet", name=name, uid=uid, reason=Reason.UNUSED)]
    if found is not None and lacks_content(facts):
        return []
    if not is_current:
        return [
            ApplyObject(
                manifest=_canary_set(facts), reason=Reason.MISSING if found is None else Reason.CHANGED
            )
        ]
    return [
        DeletePod(
            name=pod.name,
            uid=pod.uid,
            member=None,
            reason=Reason.BROKEN if pod.is_finished else Reason.OUTDATED,
        )
        for pod in facts.canary_pods
        if not pod.is_deleting and (pod.is_finished or is_outdated(facts, pod, template))
    ]


def gateway_canary_claims(facts: ServiceFacts) -> list[Claim]:
    """Return the condition `Canary` while a gateway runs code that has not passed; otherwise none."""
    waiting = [pod for pod in _current(facts, facts.pods) if pod.waits_for]
    if not is_unproved(facts):
        return [Claim("Canary", False, "Comparing", f"{pod.name}: {pod.waits_for}") for pod in waiting[:1]]
    rest = "The gateways of the previous image keep the role."
    pod = next(iter(_current(facts, facts.canary_pods)), None)
    if pod is None:
        name = canary_name(facts.owner.name)
        text = (
            f"The pod of the new image does not exist yet; if this lasts, see `kubectl describe sts {name}`."
        )
        return [Claim("Canary", False, "Starting", f"{text} {rest}")]
    if trouble := pod.trouble or pod.killed:
        text = f"{pod.name}: {with_next_step(trouble).rstrip('.')}. Variables belong in spec.env."
        return [Claim("Canary", False, "Failed", f"{text} {rest}")]
    if pod.port_trouble:
        return [Claim("Canary", False, "Failed", f"{pod.name}: {pod.port_trouble}. {rest}")]
    if pod.waits_for:
        return [
            Claim(
                "Canary",
                False,
                "Comparing",
                f"{pod.name}: {pod.waits_for} Variables belong in spec.env. {rest}",
            )
        ]
    return [Claim("Canary", False, "Starting", f"{pod.name} starts, and reads the log. {rest}")]


def _has_new_code(facts: ServiceFacts) -> bool:
    spec, found = facts.spec, facts.objects.get(("StatefulSet", facts.owner.name))
    switches = [one.value for one in spec.env if one.name == "SEQUENCER_CHECK_CODE"]
    is_checked = not switches or switches[-1].strip().lower() not in _OFF
    if spec.kind is not ServiceKind.GATEWAY or found is None or not spec.replicas or not is_checked:
        return False
    container = own_container(found["spec"]["template"])
    running = (container["image"], *container["command"][2 : 2 + len(spec.entrypoints)])
    return running != (spec.image, *spec.entrypoints)


def _current(facts: ServiceFacts, pods: tuple[PodFacts, ...]) -> list[PodFacts]:
    template = service_template_hash(facts)
    return [pod for pod in pods if pod.template == template and not pod.is_deleting]


def _canary_set(facts: ServiceFacts) -> JsonObject:
    """Build the StatefulSet of the extra pod. It has the labels of the group, since it may get the role."""
    # A volume would outlive the pod. The kind of the state is no part of the template's hash.
    state = facts.spec.state.model_copy(update={"type": StateType.EPHEMERAL})
    built = service_set(replace(facts, spec=facts.spec.model_copy(update={"state": state}), lane=Lane()))
    built["metadata"]["name"] = canary_name(facts.owner.name)
    built["spec"]["replicas"] = 1
    command = built["spec"]["template"]["spec"]["containers"][0]["command"]
    command[command.index("--name") + 1] = "canary"
    return built
