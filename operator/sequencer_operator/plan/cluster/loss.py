"""Evidence that a member cannot continue where it is.

Invariants:
- Silence is no evidence: neither a Kubernetes node that is not ready, nor a member that does not answer.
- A check that could not run is no evidence. A failed request ends the round, and an empty list of nodes proves nothing.
- Wrong evidence costs a copy of the log, and nothing else: see the invariants of `membership`.
"""

from sequencer_operator.api.cluster import NetworkMode, SequencerClusterSpec
from sequencer_operator.plan.cluster.volumes import next_machine
from sequencer_operator.plan.facts import ClusterFacts, Identity, KubeNode, Member, PodFacts
from sequencer_operator.plan.wordings import code_of


def replaces_lost(spec: SequencerClusterSpec, identity: Identity) -> bool:
    """Return `placement.replaceLost`, or the default that was recorded at the creation of the cluster."""
    wanted = spec.placement.replace_lost
    return identity.replaces_lost if wanted is None else wanted


def why_lost(facts: ClusterFacts, member: Member) -> str:
    """Return the evidence that a member's data or address is gone, as a clause; empty if there is none."""
    if is_node_deleted(facts, member):
        if facts.identity is not None and next_machine(facts, facts.identity, member) is not None:
            return ""
        # Its pod may run for a while, until Kubernetes collects it.
        return f"its Kubernetes node {member.kube_node} is deleted"
    if member.id in facts.nodes:
        return ""
    if member.id in facts.lost_volumes:
        return facts.lost_volumes[member.id]
    pod = facts.pods.get(member.id)
    if member.is_initialised and pod is not None and lacks_log(pod):
        return "its disk is empty"
    if (address := node_address(facts, member)) != member.host:
        return f"its Kubernetes node {member.kube_node} has the new address {address}"
    return ""


def is_node_deleted(facts: ClusterFacts, member: Member) -> bool:
    """Return whether the API server has no Node object for a pinned member."""
    return bool(member.kube_node and facts.kube_nodes) and kube_node_of(facts, member) is None


def kube_node_of(facts: ClusterFacts, member: Member) -> KubeNode | None:
    """Return the Kubernetes node to which a member is pinned; None without one."""
    return next((one for one in facts.kube_nodes if one.name == member.kube_node), None)


def node_address(facts: ClusterFacts, member: Member) -> str:
    """Return the address that a member would get now: that of its Kubernetes node, or else the recorded one."""
    machine = kube_node_of(facts, member)
    if facts.spec.network.mode is not NetworkMode.HOST or machine is None:
        return member.host
    return machine.address or member.host


def keeps_addresses(facts: ClusterFacts, identity: Identity) -> bool:
    """Return whether a member whose Kubernetes node has a new address is replaced, instead of moved to that address.

    A move needs a restart of the members that connect to it, which would cost a working cluster its majority. Without a
    majority, no member can be replaced, and a move is the only repair.
    """
    return replaces_lost(facts.spec, identity) and 2 * len(facts.nodes) > len(identity.members)


def lacks_log(pod: PodFacts) -> bool:
    """Return whether a member ends at its start, because its disk is empty."""
    return code_of(pod.trouble, pod.trouble_code) == "not_formatted"
