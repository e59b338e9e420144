"""Gives the room of a pod on trial to an active replica that fits on no Kubernetes node.

A priority class cannot do this: the pods of a new version keep their priority when they take over.

Only a pod that is older than the waiting replica goes. Its successor is younger, and so queues behind that replica at
the scheduler. If the successor finds room nevertheless, that room did not suit the replica, and the successor stays.
"""

from sequencer_operator.plan.actions import Action, DeletePod, Reason
from sequencer_operator.plan.service.image_canary import is_unproved
from sequencer_operator.plan.service.versions import requested, serving
from sequencer_operator.plan.service_facts import ServiceFacts
from sequencer_operator.plan.wordings import Wording


def plan_room(facts: ServiceFacts) -> list[Action]:
    """Delete at most one pod on trial. Pods that answer, take over or are the way back stay."""
    if facts.log is not None and (facts.log.is_switching or facts.log.is_transferring):
        return []
    trial = requested(facts)
    is_new = trial is not None and facts.log is not None and trial.spec.version > facts.log.runner
    on_trial = (*(trial.pods if trial and is_new else ()), *(facts.canary_pods if is_unproved(facts) else ()))
    active = serving(facts) if facts.others else facts
    if active is None or any(pod.is_deleting for pod in on_trial):
        return []
    waiting = [
        pod for pod in active.pods if Wording.NO_ROOM.pattern.search(pod.trouble) and not pod.kube_node
    ]
    for pod in on_trial:
        if pod.kube_node and not all(one.is_older(pod.created_at) for one in waiting):
            return [DeletePod(name=pod.name, uid=pod.uid, member=None, reason=Reason.NO_ROOM)]
    return []
