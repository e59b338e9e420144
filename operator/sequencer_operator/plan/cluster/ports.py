"""Keeps two clusters from using the same ports on one Kubernetes node.

The reconciler runs the rounds that take ports one after another. So a conflict needs a cluster with neither record nor
data at that moment, or an earlier operator. A cluster that has never formed then moves to free ports, as soon as none
of its pods has a Kubernetes node. Its members keep their nodes, and with them any data.
"""

from dataclasses import replace

from sequencer_operator.api.cluster import NetworkMode, Ports
from sequencer_operator.api.cluster_status import SequencerClusterStatus
from sequencer_operator.plan.cluster.placement import port_pairs
from sequencer_operator.plan.facts import ClusterFacts, Identity
from sequencer_operator.plan.names import members_name


# fault: two-clusters-get-the-same-ports/1
def takes_ports(facts: ClusterFacts, judged: SequencerClusterStatus) -> bool:
    """Return whether a member gets an address on a Kubernetes node that the record does not have yet."""
    record = facts.objects.get(("ConfigMap", members_name(facts.owner.name)), {})
    recorded = record.get("data", {}).get("addresses", "").split(",")
    learners = set() if facts.identity is None else {one.id for one in facts.identity.learners}
    if any(one.id not in learners for one in judged.learners or ()):
        return True
    return facts.spec.network.mode is NetworkMode.HOST and any(
        one.address not in recorded for one in judged.members
    )


def with_free_ports(facts: ClusterFacts, identity: Identity) -> Identity:
    """Return the identity with other ports, if another cluster has the present ones and this one may still move."""
    if identity.ports is None or not _may_move(facts, identity):
        return identity
    taken = {port for one in identity.members for port in _taken(facts, one.kube_node)}
    if taken.isdisjoint(identity.ports) or any(pod.kube_node for pod in facts.pods.values()):
        return identity
    return replace(identity, ports=next(filter(taken.isdisjoint, port_pairs()), identity.ports))


# fault: two-clusters-get-the-same-ports/2
def why_no_ports(facts: ClusterFacts, identity: Identity) -> str:
    """Explain that the pod of a member waits for ports that another cluster has; empty if none does."""
    waiting = [
        one
        for one in identity.members
        # A member that joins gets another node instead.
        if (one.is_founder or one.is_initialised)
        and one.id in facts.pods
        and not facts.pods[one.id].kube_node
        and not _taken(facts, one.kube_node).isdisjoint(identity.ports or ())
    ]
    if not waiting:
        return ""
    advice = (
        "Delete this resource, and apply it again to get free ports."
        if _may_move(facts, identity)
        else "Delete the other cluster with its ConfigMap NAME-members, or replace its member on that node."
    )
    return (
        f"Another SequencerCluster uses the ports of member {waiting[0].id} on Kubernetes node "
        f"{waiting[0].kube_node}. {advice}"
    )


def _may_move(facts: ClusterFacts, identity: Identity) -> bool:
    """Users rely on the ports that they have named, and on those of a cluster that has formed."""
    return facts.spec.network.ports == Ports() and not all(one.is_initialised for one in identity.founders)


def _taken(facts: ClusterFacts, kube_node: str) -> frozenset[int]:
    return next((one.taken_ports for one in facts.kube_nodes if one.name == kube_node), frozenset())
