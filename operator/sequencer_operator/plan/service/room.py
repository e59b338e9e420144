"""Gives the room of pods on trial to an active replica that fits on no Kubernetes node, or into no quota.

They also make way for the members, the archiver and the active replicas of other services in the namespace.

A priority class cannot do this: the pods of a new version keep their priority when they take over.

On nodes, only a pod that is older than the waiting replica goes. Its successor is younger, and so queues behind that
replica at the scheduler. If the successor finds room nevertheless, that room did not suit the replica, and it stays.

A quota has no queue: it admits the pod that is created first, which would be the successor. So the StatefulSets on
trial have no replicas until the active one has all its pods.
"""

from sequencer_operator.plan.actions import Action, ApplyObject, DeletePod, PatchObject, Reason
from sequencer_operator.plan.facts import PodFacts, SetFacts
from sequencer_operator.plan.service.image_canary import is_unproved
from sequencer_operator.plan.service.versions import requested, serving
from sequencer_operator.plan.service_facts import ServiceFacts
from sequencer_operator.plan.wordings import Wording


def with_room(facts: ServiceFacts, plan: list[Action]) -> list[Action]:
    """Return a plan in which pods on trial make way. Pods that answer, take over or are the way back stay."""
    active = serving(facts) if facts.others else facts
    if active is None or (facts.log is not None and (facts.log.is_switching or facts.log.is_transferring)):
        return plan
    if any(one.reason is Reason.PROMOTED for one in plan):
        return plan
    sets, pods = _on_trial(facts)
    if not (facts.refused_neighbour or (active.set and Wording.QUOTA_EXCEEDED.is_in(active.set.refused))):
        return _plan_eviction((*active.pods, *facts.pending_neighbours), pods) + plan
    names, body = {one.name for one in sets}, {"spec": {"replicas": 0}}
    emptied: list[Action] = [
        PatchObject(kind="StatefulSet", name=one.name, body=body, reason=Reason.NO_ROOM)
        for one in sets
        if one.replicas
    ]
    return emptied + [one for one in plan if _applied_set(one) not in names]


def _applied_set(action: Action) -> str:
    match action:
        case ApplyObject(manifest={"kind": "StatefulSet", "metadata": {"name": str(name)}}):
            return name
        case _:
            return ""


def _on_trial(facts: ServiceFacts) -> tuple[list[SetFacts], list[PodFacts]]:
    """Return the StatefulSets and the pods of a raised version, and of an image that has not passed."""
    trial = requested(facts)
    found = [(facts.canary_set, facts.canary_pods)] if is_unproved(facts) else []
    if trial is not None and facts.log is not None and trial.spec.version > facts.log.version:
        found.append((trial.set, trial.pods))
    return [held for held, _ in found if held is not None], [pod for _, pods in found for pod in pods]


def _plan_eviction(active: tuple[PodFacts, ...], on_trial: list[PodFacts]) -> list[Action]:
    """Delete at most one pod on trial for an active one that waits for a Kubernetes node."""
    if any(pod.is_deleting for pod in on_trial):
        return []
    waiting = [pod for pod in active if Wording.NO_ROOM.pattern.search(pod.trouble) and not pod.kube_node]
    for pod in on_trial:
        if pod.kube_node and not all(one.is_older(pod.created_at) for one in waiting):
            return [DeletePod(name=pod.name, uid=pod.uid, member=None, reason=Reason.NO_ROOM)]
    return []
