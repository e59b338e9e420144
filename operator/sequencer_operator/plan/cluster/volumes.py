"""Keeps the volumes of the members, whatever happens to their claims and to their Kubernetes nodes.

1. Each volume gets the reclaim policy `Retain`, so it outlives the namespace. An annotation has its former policy,
   which returns when the cluster is deleted with its data.
2. A cluster that is applied again reserves these volumes for its new claims, before it creates a StatefulSet.
3. A member whose pod waits for a Kubernetes node that cannot take it is pinned to one where its volume can attach. It
   keeps its id and its data, so this needs no majority. Kubernetes ends a pod before it creates the next one.
4. Volumes grow to `spec.storage.size`, without a restart.

Invariant: a volume goes only to the member that has written it.
"""

from collections import Counter
from dataclasses import replace
from typing import Final

from sequencer_operator.api.cluster import StorageType
from sequencer_operator.api.common import JsonObject, amount_of
from sequencer_operator.plan.actions import Action, PatchObject, Reason
from sequencer_operator.plan.cluster.placement import choose_another, placed, why_unfit, zone_of
from sequencer_operator.plan.conditions import PLACED, Claim
from sequencer_operator.plan.facts import ClusterFacts, Identity, KubeNode, Member, Volume
from sequencer_operator.plan.names import POLICY_ANNOTATION, claim_name

MOVING: Final = "Moving"
VERSION_WITH_MOVES: Final = 6
"""Members that support it find one at a new address without their restart."""


def own_volumes(facts: ClusterFacts, identity: Identity) -> dict[str, Volume]:
    """Return the volumes of a cluster by the names of their claims, without those of an earlier one of its name."""
    is_copied = facts.record_copy.get("cluster") == identity.cluster
    return {name: one for name, one in facts.volumes.items() if is_copied or name in facts.claims}


def plan_volumes(facts: ClusterFacts, identity: Identity) -> list[Action]:
    """Raise the size of each claim that is too small. Claims of former members stay as they are."""
    size = facts.spec.storage.size
    if size is None:
        return []
    names = [claim_name(facts.owner.name, member.id) for member in identity.everyone]
    body = {"spec": {"resources": {"requests": {"storage": size}}}}
    return [
        PatchObject(kind="PersistentVolumeClaim", name=name, body=body, reason=Reason.CHANGED)
        for name in names
        if amount_of(facts.claims.get(name, size)) < amount_of(size)
    ]


# fault: volumes-go-with-the-namespace
def plan_retention(facts: ClusterFacts, identity: Identity) -> list[Action]:
    """Retain each volume. Until Kubernetes allows that, the cluster is not ready."""
    volumes = own_volumes(facts, identity).values()
    return [
        _with_policy(one, "Retain", one.policy, Reason.CHANGED) for one in volumes if one.policy != "Retain"
    ]


def plan_release(facts: ClusterFacts, identity: Identity, reason: Reason) -> list[Action]:
    """Give the volumes of a cluster that is deleted with its data the policy of their class again."""
    volumes = own_volumes(facts, identity).values()
    return [_with_policy(one, one.former_policy, None, reason) for one in volumes if one.former_policy]


def _with_policy(volume: Volume, policy: str, former: str | None, reason: Reason) -> Action:
    body: JsonObject = {
        "metadata": {"annotations": {POLICY_ANNOTATION: former}},
        "spec": {"persistentVolumeReclaimPolicy": policy},
    }
    return PatchObject(kind="PersistentVolume", name=volume.name, body=body, reason=reason)


def reserved_size(facts: ClusterFacts, identity: Identity, member: Member) -> str | None:
    """Return the size of a member's volume that has outlived its claim. A larger claim would get an empty one."""
    left = _left_volume(facts, identity, member)
    return None if left is None else left.size


def _left_volume(facts: ClusterFacts, identity: Identity, member: Member) -> Volume | None:
    name = claim_name(facts.owner.name, member.id)
    return None if name in facts.claims else own_volumes(facts, identity).get(name)


# fault: new-claim-gets-an-empty-volume
def plan_reservations(facts: ClusterFacts, identity: Identity) -> list[Action]:
    """Reserve the volumes of members without a StatefulSet for the next claims of the same names."""
    sets, body = facts.with_learners().sets, {"spec": {"claimRef": {"uid": None, "resourceVersion": None}}}
    left = (_left_volume(facts, identity, one) for one in identity.everyone if one.id not in sets)
    return [
        PatchObject(kind="PersistentVolume", name=one.name, body=body, reason=Reason.MISSING)
        for one in left
        if one is not None
    ]


def _movable_volume(facts: ClusterFacts, identity: Identity, member: Member) -> Volume | None:
    if not member.kube_node or member.is_learner or member.is_leaving or member.id in facts.lost_volumes:
        return None
    has_majority = 2 * len(facts.nodes) > len(identity.members)
    if has_majority and any(one.supported_version < VERSION_WITH_MOVES for one in facts.nodes.values()):
        return None
    return facts.volumes.get(claim_name(facts.owner.name, member.id))


def move_claim(facts: ClusterFacts, identity: Identity, *, are_replaced: bool) -> Claim | None:
    """Return the condition `PlacementSatisfied` while a member moves, or could; otherwise None.

    Args:
        are_replaced: Whether a new member takes the place of one that cannot move.
    """
    names = {one.name for one in facts.kube_nodes}
    for member in identity.members:
        if (volume := _movable_volume(facts, identity, member)) is None:
            continue
        pod, is_gone = facts.pods.get(member.id), member.kube_node not in names
        has_moved = not is_gone and pod is not None and not pod.kube_node and pod.is_older(member.listed_at)
        if has_moved or (is_gone and next_machine(facts, identity, member) is not None):
            return Claim(
                PLACED, False, MOVING, f"Member {member.id} moves to another Kubernetes node with its volume."
            )
        if is_gone and not are_replaced:
            why = (
                f"The Kubernetes node of member {member.id} is gone, and its volume {volume.name} can attach to no "
                "suitable node without a member. Add a node in the zone of that volume."
            )
            return Claim(PLACED, False, "TooFewNodes", why)
    return None


def next_machine(facts: ClusterFacts, identity: Identity, member: Member) -> KubeNode | None:
    """Return another Kubernetes node to which a pinned member could take its volume; None if there is none."""
    if (volume := _movable_volume(facts, identity, member)) is None:
        return None
    found = choose_another(
        facts.spec,
        tuple(one for one in facts.kube_nodes if one.name in volume.kube_nodes),
        {one.kube_node for one in identity.members},
        Counter(zone_of(facts, one) for one in identity.members if one.id != member.id),
        {one.kube_node for one in identity.learners},
    )
    return None if isinstance(found, str) else found


def with_moves(facts: ClusterFacts, identity: Identity) -> Identity:
    """Return the identity with a new Kubernetes node and address for each member that cannot run where it is pinned."""
    if facts.spec.storage.type is not StorageType.CLAIM or facts.spec.paused:
        return identity
    for member in identity.members:
        if _is_stranded(facts, member) and (machine := next_machine(facts, identity, member)) is not None:
            moved = replace(placed(facts.spec, member, machine), host=machine.address, listed_at=facts.now)
            members = tuple(moved if one is member else one for one in identity.members)
            identity = replace(identity, members=members, moved_at=facts.now)
    return identity


# fault: member-stays-without-a-node
def _is_stranded(facts: ClusterFacts, member: Member) -> bool:
    pod, volume = facts.pods.get(member.id), facts.volumes.get(claim_name(facts.owner.name, member.id))
    if pod is None or pod.kube_node or volume is None:
        return False
    machine = next((one for one in facts.kube_nodes if one.name == member.kube_node), None)
    return machine is None or machine.name not in volume.kube_nodes or bool(why_unfit(facts.spec, machine))
