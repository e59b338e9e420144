"""Keeps a copy of each cluster's record in the operator's namespace, since data outlives the cluster's own namespace.

1. Once a member has data, the copy is written before each change of the record. It also lists the places of the data,
   and the volume of each claim.
2. A resource with neither record nor status continues the copied cluster, if its members would use the same places.
3. Otherwise it waits and names these places, until a person restores that cluster or lists it in `ignoreClusters`.
4. The copy is deleted with the data.

Invariant: a cluster begins with another log than that of an earlier one of its name only with a person's consent.
"""

import json

from sequencer_operator.api.cluster import StorageType
from sequencer_operator.api.common import JsonObject
from sequencer_operator.plan.actions import Action, ApplyObject, DeleteObject, Reason
from sequencer_operator.plan.cluster.volumes import own_volumes
from sequencer_operator.plan.facts import ClusterFacts, Identity
from sequencer_operator.plan.names import (
    MANAGED_BY,
    PART_LABEL,
    claim_name,
    covers,
    record_copy_name,
)

STORAGE_KEY = "storage"
VOLUMES_KEY = "volumes.json"


def places_of(facts: ClusterFacts, identity: Identity) -> str:
    """Return where the members have their data: directories as `kube-node:path`, or claims."""
    if facts.spec.storage.type is StorageType.HOST:
        folder = f"{facts.spec.storage.path}/{identity.cluster}"
        return ", ".join(f"{one.kube_node}:{folder}" for one in identity.members)
    return "the volumes of the claims " + ", ".join(_claims(facts, identity))


def _claims(facts: ClusterFacts, identity: Identity) -> list[str]:
    return [claim_name(facts.owner.name, one.id) for one in identity.members]


def plan_copy(facts: ClusterFacts, identity: Identity, record: JsonObject) -> list[Action]:
    """Write the copy of a record. A cluster without data leaves the copy of an earlier one as it is."""
    volumes = json.dumps({claim: one.name for claim, one in sorted(own_volumes(facts, identity).items())})
    copy = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {
            "name": record_copy_name(facts.owner.name, facts.owner.namespace),
            "namespace": facts.operator_namespace,
            "labels": {**MANAGED_BY, PART_LABEL: "record-copy"},
        },
        "data": record["data"] | {"places": places_of(facts, identity), VOLUMES_KEY: volumes},
    }
    if covers(facts.record_copy, copy["data"]) or not any(one.is_initialised for one in identity.members):
        return []
    return [ApplyObject(manifest=copy, reason=Reason.RECORDED)]


def plan_copy_deletion(facts: ClusterFacts, identity: Identity | None, reason: Reason) -> list[Action]:
    """Delete the copy of a cluster whose data is deleted."""
    if identity is None or facts.record_copy.get("cluster") != identity.cluster:
        return []
    name = record_copy_name(facts.owner.name, facts.owner.namespace)
    return [
        DeleteObject(kind="ConfigMap", name=name, uid="", reason=reason, namespace=facts.operator_namespace)
    ]


def ignored_clusters(facts: ClusterFacts) -> list[str]:
    """Return `spec.bootstrap.ignoreClusters`."""
    return [] if facts.spec.bootstrap is None else list(facts.spec.bootstrap.ignore_clusters or ())


# fault: empty-cluster-beside-its-data
def earlier_cluster(facts: ClusterFacts) -> str | None:
    """Return the UUID of the copied cluster, unless a person has given it up."""
    cluster = facts.record_copy.get("cluster")
    return None if cluster in ignored_clusters(facts) else cluster


def finds_data(facts: ClusterFacts, copied: Identity) -> bool:
    """Return whether the members would look for the data of the copied cluster where it is, and a majority has it."""
    needed = {claim_name(facts.owner.name, one.id) for one in copied.members if one.is_initialised}
    found = needed & {*facts.claims, *facts.volumes}
    has_claims = (
        facts.spec.storage.type is StorageType.HOST or found == needed or 2 * len(found) > len(copied.members)
    )
    return has_claims and facts.record_copy.get("places") == places_of(facts, copied)


def explain_missing_data(facts: ClusterFacts, cluster: str) -> str:
    """Explain why no member starts, and name the ways on; the one that loses nothing comes first."""
    restore = {"restore": {"cluster": cluster, "replace": True, "assumeDead": True}}
    named = json.loads(facts.record_copy.get(VOLUMES_KEY, "{}"))
    volumes = ", ".join(name for claim, name in named.items() if claim not in facts.volumes)
    return (
        f"No member starts, because cluster {cluster} had this name, and the members would not find its data in "
        f"{facts.record_copy.get('places')}. To continue with that data, give spec.storage its earlier values"
        f"{volumes and f', and create the missing PersistentVolumes {volumes} again'}. "
        "If the data is gone and you have a backup, set "
        f"spec.backup, and spec.bootstrap to {json.dumps(restore)}. To begin with an empty log instead, add "
        f"{json.dumps([cluster])} to spec.bootstrap.ignoreClusters."
    )
