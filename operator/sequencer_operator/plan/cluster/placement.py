"""Chooses the Kubernetes nodes for the members.

1. A node is suitable if it is ready and schedulable, has the required labels, has only tolerated taints, and if no
   other cluster uses one of the two ports. If the resource names no ports, the cluster gets free ones.
2. Members are placed one after another: each in the zone with the fewest members, and there on the node with the fewest
   used ports. The name breaks ties, so the same facts give the same placement.
3. Either all members are placed or none: the initial members must know each other's addresses before the first one
   starts.
4. In a zone-redundant cluster, no zone gets more than half of `spec.replicas`, and a node without a zone gets no
   member. A member that is not pinned keeps the zone of the chosen node.

A placement is recorded and never changed, since the data of the member stays on that node. If the node is lost, another
member replaces this one; see `membership`.
"""

from collections import Counter
from collections.abc import Collection, Iterator
from dataclasses import replace

from sequencer_operator.api.cluster import Log, NetworkMode, Ports, SequencerClusterSpec, StorageType
from sequencer_operator.api.common import Toleration
from sequencer_operator.plan.facts import ClusterFacts, Identity, KubeNode, Member

HOSTNAME_LABEL = "kubernetes.io/hostname"
PORTS_TRIED = 100
"""Number of pairs of ports that are tried, which limits the clusters with default ports on one Kubernetes node."""


def is_pinned(spec: SequencerClusterSpec) -> bool:
    """Return whether members are pinned to Kubernetes nodes, because they use the node's address or disk."""
    return spec.network.mode is NetworkMode.HOST or spec.storage.type is StorageType.HOST


def is_zone_redundant(spec: SequencerClusterSpec) -> bool:
    """Return whether no zone may have a majority. An even number of members has no other purpose."""
    return spec.placement.zone_redundant or spec.replicas % 2 == 0


def zone_limit(spec: SequencerClusterSpec) -> int:
    """Return the largest number of members in one zone of a zone-redundant cluster."""
    return max(1, spec.replicas // 2)


def machine_of(facts: ClusterFacts, member: Member) -> KubeNode | None:
    """Return the Kubernetes node to which a member is pinned, or else that of its pod."""
    pod = facts.pods.get(member.id)
    name = member.kube_node or (pod.kube_node if pod else "")
    return next((one for one in facts.kube_nodes if one.name == name), None)


def zone_of(facts: ClusterFacts, member: Member) -> str:
    """Return the zone of a member; empty if it is unknown."""
    if (machine := machine_of(facts, member)) is not None:
        return _zone(facts.spec, machine)
    key, _, zone = member.zone_label.partition("=")
    return zone if key == facts.spec.placement.zone_key else ""


def preferred_leaders(facts: ClusterFacts, identity: Identity) -> frozenset[int]:
    """Return the members in `leaderZone`, except those that leave, lack room, or whose node may be drained."""
    # fault: leader-moves-to-a-cordoned-node
    return frozenset(
        one.id
        for one in identity.members
        if zone_of(facts, one) == facts.spec.placement.leader_zone
        and not one.is_leaving
        and (machine := machine_of(facts, one)) is not None
        and not why_unfit(facts.spec, machine)
        and not (one.id in facts.nodes and facts.nodes[one.id].is_disk_low)
    )


def placed(spec: SequencerClusterSpec, member: Member, machine: KubeNode | None) -> Member:
    """Bind a new member to the chosen Kubernetes node, or only to its zone."""
    if machine is None:
        return member
    if not is_pinned(spec):
        return replace(member, zone_label=f"{spec.placement.zone_key}={_zone(spec, machine)}")
    return replace(
        member,
        kube_node=machine.name,
        hostname=machine.labels.get(HOSTNAME_LABEL, ""),
        eviction=machine.eviction,
    )


def eviction_of(spec: SequencerClusterSpec, member: Member) -> tuple[int, int] | None:
    """Return `KubeNode.eviction` if the reserve of a member must lie above it."""
    is_default = spec.log.reserve_bytes == Log().reserve_bytes
    return member.eviction if is_default and spec.storage.type is StorageType.HOST else None


def choose_machines(spec: SequencerClusterSpec, machines: tuple[KubeNode, ...]) -> list[KubeNode] | str:
    """Choose a Kubernetes node for each member, or return a sentence that explains why this is impossible."""
    unfit: Counter[str] = Counter()
    fit: list[KubeNode] = []
    for machine in sorted(machines, key=lambda one: one.name):
        why = why_unfit(spec, machine)
        if why:
            unfit[why] += 1
        else:
            fit.append(machine)
    if len(fit) < spec.replicas:
        rest = "".join(f"; {count} {why}" for why, count in sorted(unfit.items()))
        return (
            f"The cluster needs {spec.replicas} Kubernetes nodes, one for each member, and {len(fit)} are suitable"
            f"{rest}. Add nodes, or change spec.placement or spec.network.ports.{_smaller(len(fit))}"
        )
    zones: Counter[str] = Counter()
    chosen: list[KubeNode] = []
    for _ in range(spec.replicas):
        best = choose_another(spec, tuple(fit), (), zones)
        if isinstance(best, str):
            return f"No zone may have more than {zone_limit(spec)} of the {spec.replicas} members. {best}"
        fit.remove(best)
        zones[_zone(spec, best)] += 1
        chosen.append(best)
    return chosen


def port_pairs() -> Iterator[tuple[int, int]]:
    """Yield the ports for members and for the admin endpoint that a cluster tries, beginning with the default ones."""
    first = Ports()
    return ((first.link + 2 * step, first.admin + 2 * step) for step in range(PORTS_TRIED))


def choose_ports(
    spec: SequencerClusterSpec, machines: tuple[KubeNode, ...]
) -> tuple[SequencerClusterSpec, list[KubeNode] | str]:
    """Choose the Kubernetes nodes as `choose_machines` does, and free ports if another cluster uses the default ones.

    Returns:
        The spec with the chosen ports, and the Kubernetes nodes or the reason why there are too few.
    """
    chosen = choose_machines(spec, machines)
    if (
        not isinstance(chosen, str)
        or spec.network.mode is not NetworkMode.HOST
        or spec.network.ports != Ports()
    ):
        return spec, chosen
    for link, admin in port_pairs():
        ports = Ports(link=link, admin=admin)
        other = spec.model_copy(update={"network": spec.network.model_copy(update={"ports": ports})})
        found = choose_machines(other, machines)
        if not isinstance(found, str):
            return other, found
    return spec, chosen


def choose_another(
    spec: SequencerClusterSpec,
    machines: tuple[KubeNode, ...],
    used: Collection[str],
    zones: Counter[str],
    of_learners: Collection[str] = (),
) -> KubeNode | str:
    """Choose a Kubernetes node for one more member, or return a sentence that explains why there is none.

    Args:
        used: Names of the Kubernetes nodes that have a member.
        zones: Number of the members that stay, by zone.
        of_learners: Those with a learner, which would have to leave. In each zone, they are the last choice.
    """
    fit = [one for one in machines if one.name not in used and not why_unfit(spec, one)]
    # fault: successor-goes-to-any-zone
    if is_zone_redundant(spec):
        fit = [one for one in fit if _zone(spec, one) and zones[_zone(spec, one)] < zone_limit(spec)]
    if not fit:
        where = where_to_add(spec, zones)
        return f"A new member needs a suitable Kubernetes node without a member, and there is none. Add one{where}."
    return min(
        fit,
        key=lambda one: (zones[_zone(spec, one)], one.name in of_learners, len(one.taken_ports), one.name),
    )


def where_to_add(spec: SequencerClusterSpec, zones: Counter[str]) -> str:
    """Describe the zones that can take another member, as the end of "Add a node"; empty if all can."""
    if not is_zone_redundant(spec):
        return ""
    full = " and ".join(sorted(zone for zone, count in zones.items() if zone and count >= zone_limit(spec)))
    return f" with the label {spec.placement.zone_key}" + (full and f", in a zone other than {full}")


def _smaller(fit: int) -> str:
    """Suggest a smaller cluster to users without more Kubernetes nodes, for example on a laptop."""
    if not fit:
        return ""
    replicas = fit if fit % 2 else fit - 1
    cost = "; a single member is unavailable while its Kubernetes node is down" if replicas == 1 else ""
    return f" Or delete this resource and apply it again with `replicas: {replicas}`{cost}."


def why_unfit(spec: SequencerClusterSpec, machine: KubeNode) -> str:
    """Explain why a Kubernetes node cannot run a member, as the end of "2 ..."; empty if it can."""
    if not machine.is_ready:
        return "are not ready"
    if not machine.is_schedulable:
        return "are cordoned"
    if not machine.address:
        return "have no internal address"
    if any(machine.labels.get(key) != value for key, value in spec.placement.node_selector.items()):
        return "lack a label of spec.placement.nodeSelector"
    if any(
        effect in {"NoSchedule", "NoExecute"}
        and not any(_tolerates(one, key, value, effect) for one in spec.placement.tolerations)
        for key, value, effect in machine.taints
    ):
        return "have a taint without a toleration in spec.placement.tolerations"
    ports = {spec.network.ports.link, spec.network.ports.admin}
    if spec.network.mode is NetworkMode.HOST and ports & machine.taken_ports:
        return "have a port that another SequencerCluster uses"
    return ""


def _zone(spec: SequencerClusterSpec, machine: KubeNode) -> str:
    return machine.labels.get(spec.placement.zone_key, "")


def _tolerates(toleration: Toleration, key: str, value: str, effect: str) -> bool:
    if toleration.effect is not None and toleration.effect != effect:
        return False
    if toleration.key is None:
        return toleration.operator == "Exists"
    if toleration.key != key:
        return False
    return toleration.operator == "Exists" or (toleration.value or "") == value
