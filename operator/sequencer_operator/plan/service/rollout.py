"""Determines which replicas of a service are healthy, and the order in which their pods are replaced.

1. A pod that has ended, or that fails to start and has an outdated template, is deleted at once. Kubernetes would wait
   for it for ever.
2. Then one pod is replaced at a time. Unhealthy replicas go first: they serve no clients, and the new template may
   repair them.
3. A healthy replica is replaced only if all others have been healthy for `STEADY_S`. State machine replicas go in
   descending order. Warm gateways and readers go before the active one, which hands over as it stops. So the role
   moves once, and not once for each replica. HTTP gateways have no role, and go in any order.
4. No running pod is replaced while an object that its version needs is missing; see `references`.

Invariant: a replacement never stops the last replica that answers, if `replicas` is above 1. Kubernetes' own
`RollingUpdate` can do that, since it replaces the last pod first, even if no other pod is ready.
"""

from datetime import datetime, timedelta

from sequencer_operator.api.pods import ReferenceState
from sequencer_operator.api.service import ServiceKind
from sequencer_operator.plan.actions import Action, DeletePod, Reason
from sequencer_operator.plan.facts import PodFacts
from sequencer_operator.plan.member_addresses import addresses_outdated_at, learner_listed_at
from sequencer_operator.plan.references import (
    Reference,
    changed_at,
    find_missing,
    is_too_recent,
    judge_references,
    replica_references,
)
from sequencer_operator.plan.service.versions import as_it_is
from sequencer_operator.plan.service_facts import ServiceFacts

STEADY_S = 5.0
"""Minimum time for which a replica must be ready, in s. One that halts at its first message is ready only briefly."""


def is_well(facts: ServiceFacts, pod: PodFacts) -> bool:
    """Return whether a replica is healthy. Warm gateways are, also those that are not ready for lack of a relay."""
    if pod.is_deleting or pod.port_trouble:
        return False
    return pod.has_started if facts.spec.kind in (ServiceKind.GATEWAY, ServiceKind.READER) else pod.is_ready


def is_steady(facts: ServiceFacts, pod: PodFacts) -> bool:
    """Return whether a replica has been healthy for `STEADY_S`."""
    is_recent = pod.ready_at is not None and facts.now - pod.ready_at < timedelta(seconds=STEADY_S)
    return is_well(facts, pod) and not is_recent


def is_outdated(facts: ServiceFacts, pod: PodFacts, template: str) -> bool:
    """Return whether a pod has another template, or has started with another cluster, former content or addresses."""
    if pod.template != template or pod.is_older(facts.outdated_at):
        return True
    # A restart could make a pending switch fail.
    is_switching = facts.log is not None and facts.log.is_switching and not pod.trouble
    changes = (
        _content_changed_at(facts),
        addresses_outdated_at(facts.identity),
        learner_listed_at(facts.identity, pod.kube_node),
    )
    return not is_switching and any(map(pod.is_older, changes))


def _content_changed_at(facts: ServiceFacts) -> datetime | None:
    return changed_at(reference_records(facts), replica_references(facts.spec, facts.backup))


def all_references(facts: ServiceFacts) -> list[Reference]:
    """Return the Secrets and ConfigMaps of the version in the resource, and of those that still run."""
    versions = [facts, *(as_it_is(facts, one) for one in facts.others)]
    return [one for version in versions for one in replica_references(version.spec, facts.backup)]


def reference_records(facts: ServiceFacts) -> list[ReferenceState] | None:
    """Return the records of all Secrets and ConfigMaps, for the status."""
    return judge_references(facts.status.references, facts.references, facts.read_at or facts.now)


def lacks_content(facts: ServiceFacts) -> bool:
    """Return whether a new pod of a version could not start, for lack of an object or a key."""
    return bool(find_missing(facts.references, replica_references(facts.spec, facts.backup)))


def plan_replacements(facts: ServiceFacts, template: str) -> list[Action]:
    """Choose the pods to delete now."""
    outdated = [pod for pod in facts.pods if is_outdated(facts, pod, template)]
    broken = [
        pod
        for pod in facts.pods
        if not pod.is_deleting and (pod.is_finished or (pod.trouble and pod in outdated))
    ]
    if broken:
        return [_delete(pod, Reason.BROKEN) for pod in broken]
    if lacks_content(facts) or is_too_recent(_content_changed_at(facts), facts.now):
        return []
    if not outdated or len(facts.pods) < facts.spec.replicas or any(pod.is_deleting for pod in facts.pods):
        return []
    unwell = [pod for pod in outdated if not is_well(facts, pod)]
    if unwell:
        # The replica that was replaced before must have started, but need not be ready: it may be waiting for this one.
        has_room = all(pod.has_started for pod in facts.pods if pod not in outdated)
        return [_delete(unwell[-1], Reason.OUTDATED)] if has_room else []
    if not all(is_steady(facts, pod) for pod in facts.pods):
        return []
    if facts.spec.kind is ServiceKind.MACHINE:
        return [_delete(outdated[-1], Reason.OUTDATED)]
    return [_delete(min(outdated, key=lambda pod: pod.acts), Reason.OUTDATED)]


def _delete(pod: PodFacts, reason: Reason) -> DeletePod:
    return DeletePod(name=pod.name, uid=pod.uid, member=None, reason=reason)
