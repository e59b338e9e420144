"""Reports data that a deletion could not delete: by a condition with its event, and by a permanent ConfigMap.

The ConfigMap is in the operator's namespace, since the resource is deleted, and possibly its namespace too. It stays
until a user deletes it.
"""

from typing import NamedTuple

from sequencer_operator.api.cluster import StorageType
from sequencer_operator.api.common import JsonObject
from sequencer_operator.plan.cluster.identity import identity_from_status
from sequencer_operator.plan.conditions import Claim, find_true
from sequencer_operator.plan.facts import ClusterFacts, Identity, Member
from sequencer_operator.plan.names import MANAGED_BY, PART_LABEL
from sequencer_operator.plan.refusal import Refusal

DELETING, LEFT = "DeletingData", "DataLeft"
"""Conditions of a resource that is deleted with its data."""
WIPED = "Deleted"
"""Reason of `DeletingData` once no Kubernetes node has data. The status keeps it, since the record is deleted next."""


class LeftData(NamedTuple):
    """Data that could not be deleted."""

    cluster: str
    places: tuple[str, ...]
    """Directories as `kube-node:path`, claims as `PersistentVolumeClaim namespace/name`."""
    why: str
    """Reason, as a clause."""


def deleted_identity(facts: ClusterFacts) -> Identity | None:
    """Return the identity of the deleted cluster; from the status if its namespace was deleted with the record."""
    return facts.identity or identity_from_status(facts.spec, facts.status)


def unwiped_members(facts: ClusterFacts) -> list[Member]:
    """Members whose directories have not been deleted from their Kubernetes nodes."""
    identity, deleting = deleted_identity(facts), find_true(facts.status.conditions, DELETING)
    is_done = deleting is not None and deleting.reason == WIPED
    if identity is None or is_done or facts.spec.storage.type is not StorageType.HOST:
        return []
    return [
        one for one in identity.everyone if one.id not in facts.wipes or not facts.wipes[one.id].succeeded
    ]


def refused_step(facts: ClusterFacts) -> Refusal | None:
    """Return the step of the deletion that the API server refuses, if any."""
    refusal = facts.writes.refusal
    return refusal if refusal is not None and refusal.is_of_deletion and refusal.is_lasting else None


def left_data(facts: ClusterFacts) -> LeftData | None:
    """Return the data that remains if the deletion ends now; None if there is none."""
    identity, members, refusal = deleted_identity(facts), unwiped_members(facts), refused_step(facts)
    if identity is None:
        return None
    places = [f"{one.kube_node}:{facts.spec.storage.path}/{identity.cluster}" for one in members]
    whys = {_why_not_wiped(facts, one) for one in members}
    if refusal is not None and refusal.kind in {"PersistentVolume", "PersistentVolumeClaim"}:
        places += [f"PersistentVolumeClaim {facts.owner.namespace}/{name}" for name in facts.claims]
        whys.add(refusal.sentence)
    return LeftData(identity.cluster, tuple(places), "; ".join(sorted(whys))) if places else None


def left_claim(facts: ClusterFacts, left: LeftData) -> Claim:
    """Build the condition that reports the remaining data."""
    where = ", ".join(left.places)
    kept = f"ConfigMap {left_name(left)} in namespace {facts.operator_namespace} contains this list"
    return Claim(
        LEFT, True, "NotDeleted", f"Some data could not be deleted: {where}. Reason: {left.why}. {kept}."
    )


def left_name(left: LeftData) -> str:
    """Return the name of the ConfigMap that lists the remaining data of a cluster."""
    return f"data-left-{left.cluster}"


def left_manifest(facts: ClusterFacts, left: LeftData) -> JsonObject:
    """Build the ConfigMap that lists the remaining data."""
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {
            "name": left_name(left),
            "namespace": facts.operator_namespace,
            "labels": {**MANAGED_BY, PART_LABEL: "data-left"},
        },
        "data": {
            "resource": f"SequencerCluster {facts.owner.namespace}/{facts.owner.name}",
            "cluster": left.cluster,
            "places": "\n".join(left.places) + "\n",
            "why": left.why,
            "next": "Delete the data in `places` (Kubernetes node:directory), then this ConfigMap.",
        },
    }


def _why_not_wiped(facts: ClusterFacts, member: Member) -> str:
    pod, refusal = facts.wipes.get(member.id), refused_step(facts)
    machine = next((one for one in facts.kube_nodes if one.name == member.kube_node), None)
    if machine is None:
        return f"Kubernetes node {member.kube_node} is gone"
    if not machine.is_ready:
        return f"Kubernetes node {member.kube_node} is not ready"
    if pod is not None:
        return f"pod {pod.name} has not finished" + (f": {pod.trouble}" if pod.trouble else "")
    return "the members' pods did not end in time" if refusal is None else refusal.sentence
