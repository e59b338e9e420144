"""Plans the PodDisruptionBudget of the members.

Invariant: no eviction leaves the voters without a majority, and none is allowed while a member joins or leaves.
Kubernetes counts ready pods, and not voters. A learner that has caught up is ready, and so is the pod of a dead or
deleted Kubernetes node for about a minute. So the budget is raised while such a member is silent, and from before a new
member gets its pod until the old one has left. If no member answers, the fault may be the operator's own network.

At rest the budget allows an eviction, because some providers refuse to begin a node upgrade otherwise.
"""

from sequencer_operator.api.common import JsonObject
from sequencer_operator.plan.actions import Action, ApplyObject, DeleteObject, Reason
from sequencer_operator.plan.cluster.health import roster
from sequencer_operator.plan.cluster.loss import replaces_lost
from sequencer_operator.plan.cluster.membership import is_changing
from sequencer_operator.plan.cluster.objects import member_selector, owned_metadata, quorum
from sequencer_operator.plan.facts import ClusterFacts, Identity
from sequencer_operator.plan.names import covers

_KIND = "PodDisruptionBudget"


def plan_budget(facts: ClusterFacts, identity: Identity) -> list[Action]:
    """Create, correct or delete the budget."""
    found = facts.objects.get((_KIND, facts.owner.name))
    # fault: secondary-has-a-budget
    if len(identity.members) == 1 or identity.is_waiting:
        # With a single member, or at a secondary site, a budget would block every drain for ever.
        if found is None:
            return []
        uid = found["metadata"].get("uid", "")
        return [DeleteObject(kind=_KIND, name=facts.owner.name, uid=uid, reason=Reason.UNUSED)]
    manifest: JsonObject = {
        "apiVersion": "policy/v1",
        "kind": _KIND,
        "metadata": owned_metadata(facts, facts.owner.name),
        "spec": {
            "minAvailable": _pods_to_keep(facts, identity),
            "selector": {"matchLabels": member_selector(facts)},
            # Without a leader no pod is ready, so `AlwaysAllow` would let drains remove the last copies of the log.
            "unhealthyPodEvictionPolicy": "IfHealthyBudget",
        },
    }
    if covers(found, manifest):
        return []
    return [ApplyObject(manifest=manifest, reason=Reason.MISSING if found is None else Reason.CHANGED)]


# fault: budget-allows-two-drains
def _pods_to_keep(facts: ClusterFacts, identity: Identity) -> int:
    count = len(identity.members)
    there = {one.name for one in facts.kube_nodes}
    is_miscounted = any(
        pod.is_ready
        and ((there and pod.kube_node not in there) or (facts.nodes and member not in facts.nodes))
        for member, pod in facts.pods.items()
    )
    # Without a leader, nobody can confirm that the newest member votes.
    may_be_joining = not roster(facts) and not all(one.is_founder for one in identity.members)
    if may_be_joining or is_changing(facts, identity) or is_miscounted:
        return count
    # A drain may be the first step of a node's deletion, so the next one waits even if a majority would remain.
    return max(quorum(count), count - 1) if replaces_lost(facts.spec, identity) else quorum(count)
