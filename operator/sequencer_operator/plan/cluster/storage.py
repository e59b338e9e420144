"""Chooses the storage of a cluster without `spec.storage.type`.

A new cluster gets volumes of the default class. The field has no default in the resource definition, which a manifest
would get again whenever it is replaced.

Invariant: a cluster keeps the type of storage with which it has begun, however its manifest is applied.
"""

from dataclasses import replace

from sequencer_operator.api.cluster import Storage, StorageType
from sequencer_operator.plan.cluster.record_copy import STORAGE_KEY, earlier_cluster
from sequencer_operator.plan.facts import ClusterFacts


def with_storage(facts: ClusterFacts) -> ClusterFacts:
    """Return the facts with `spec.storage.type` filled in."""
    if facts.spec.storage.type is not None:
        return facts
    storage = facts.spec.storage.model_copy(update={"type": _type_of(facts)})
    return replace(facts, spec=facts.spec.model_copy(update={"storage": storage}))


def needs_default_class(facts: ClusterFacts) -> bool:
    """Return whether a cluster would begin on volumes, and its resource says nothing about their class."""
    storage = facts.spec.storage
    is_new = facts.identity is None and not facts.status.cluster_id and earlier_cluster(facts) is None
    return is_new and storage.type is storage.class_name is None and _type_of(facts) is StorageType.CLAIM


def _type_of(facts: ClusterFacts) -> StorageType:
    recorded = (facts.identity and facts.identity.storage) or facts.status.storage
    if not recorded and (facts.identity is not None or facts.status.cluster_id):
        # Release 0.4.0 has recorded no type.
        return StorageType.CLAIM if facts.claims else StorageType.HOST
    if not recorded and earlier_cluster(facts) is not None:
        recorded = facts.record_copy.get(STORAGE_KEY)
    has_own_path = facts.spec.storage.path != Storage().path
    return StorageType(recorded or (StorageType.HOST if has_own_path else StorageType.CLAIM))
