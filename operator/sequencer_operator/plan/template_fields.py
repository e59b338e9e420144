"""Fields of a resource that its pods depend on. A change of one of these fields restarts the pods.

A field counts unless it is listed as irrelevant to pods. So a new field reaches the pods even if its author forgets
this module. Fields of the first release are hashed in the same way as in that release. Later fields are hashed only if
they are set, so that an upgrade of the operator restarts no pod.
"""

from collections.abc import Mapping
from typing import Any

from sequencer_operator.api.cluster import SequencerClusterSpec
from sequencer_operator.api.common import JsonObject
from sequencer_operator.api.security import TlsMode
from sequencer_operator.api.service import ServiceKind, StateMachineServiceSpec

Fields = Mapping[str, Any]
"""Field names. The value True selects the whole field, a mapping selects fields inside it."""

_RESOURCES: Fields = {"cpu": True, "memory": True}
_MEMBER_FIELDS: Fields = {
    "image": True,
    "image_pull_policy": True,
    "network": {"mode": True, "ports": True},
    "placement": {"tolerations": True},
    "resources": _RESOURCES,
    "consensus": {"heartbeat_ms": True, "election_timeout_ms": True},
    "log": {"durability": True, "segment_bytes": True, "reserve_bytes": True, "retain_bytes": True},
    "idle": True,
    "termination_grace_seconds": True,
    "restart": True,
}
_NOT_OF_MEMBERS: Fields = {
    "replicas": True,
    # These fields only determine the initial location of a member's data, and of the leader.
    "placement": {
        "node_selector": True,
        "zone_key": True,
        "zone_redundant": True,
        "leader_zone": True,
        "replace_lost": True,
        "replace_after_seconds": True,
    },
    "storage": {"type": True, "path": True, "size": True, "class_name": True},
    # Other pods use these fields. Members use them only to restore their log when they begin.
    "backup": True,
    "bootstrap": {"restore": True, "ignore_clusters": True},
    # Members load these fields while they run. Only `Disabled` changes their pods.
    "tls": {
        "mode": True,
        "issuer_ref": True,
        "plain_programs": True,
        "certificate_days": True,
        "ca_days": True,
        "ca_overlap_seconds": True,
    },
    "identities": True,
    # Only the operator uses these fields.
    "network": {"external": True},
    "learners": True,
    "salvage": True,
    "upgrade": True,
    "paused": True,
    "deletion_policy": True,
}
_REPLICA_FIELDS: Fields = {
    "image": True,
    "image_pull_policy": True,
    "entrypoints": True,
    "version": True,
    # Each replica receives the number of replicas, which it needs to judge differences between them. Gateways do not
    # use it, but the first release hashed it for them, too.
    "replicas": True,
    "agree": True,
    "bad_input": True,
    "client_schemas": True,
    "args": True,
    "env": True,
    "config": True,
    "network": {"port": True},
    "resources": _RESOURCES,
    "placement": {"node_selector": True, "tolerations": True},
    "termination_grace_seconds": True,
    "restart": True,
}
_NOT_OF_REPLICAS: Fields = {
    # These fields are immutable.
    "cluster_ref": True,
    "kind": True,
    "state": {"type": True, "size": True, "class_name": True},
    "start": True,
    # Only the operator uses this field.
    "starts_with": True,
    # Only the replicas of a new version receive these fields; see `versions`.
    "canary": True,
    # These fields configure the Kubernetes Service, and not the pods.
    "network": {
        "type": True,
        "node_port": True,
        "external_traffic_policy": True,
        "source_ranges": True,
        "annotations": True,
    },
    "paused": True,
    "deletion_policy": True,
}


def member_fields(spec: SequencerClusterSpec) -> JsonObject:
    """Return the fields that the pod of a member depends on."""
    found = _depended_on(spec, _MEMBER_FIELDS, _NOT_OF_MEMBERS)
    return found | {"tls": False} if spec.tls.mode is TlsMode.DISABLED else found


def replica_fields(spec: StateMachineServiceSpec) -> JsonObject:
    """Return the fields that the pod of a replica depends on."""
    found = _depended_on(spec, _REPLICA_FIELDS, _NOT_OF_REPLICAS)
    return found | {"replicas": 0} if spec.kind in (ServiceKind.READER, ServiceKind.HTTP) else found


def _depended_on(
    spec: SequencerClusterSpec | StateMachineServiceSpec, released: Fields, others: Fields
) -> JsonObject:
    found: JsonObject = spec.model_dump(mode="json", include=dict(released))
    later = spec.model_dump(mode="json", exclude=_merged(released, others), exclude_defaults=True)
    return found | _without_empty({"later": later})


def _merged(one: Fields, other: Fields) -> dict[str, Any]:
    merged = dict(one)
    for name, fields in other.items():
        both = name in one and isinstance(fields, Mapping)
        merged[name] = {**one[name], **fields} if both else fields
    return merged


def _without_empty(found: JsonObject) -> JsonObject:
    """Remove objects without fields, also nested ones."""
    inner = {name: _without_empty(one) if isinstance(one, dict) else one for name, one in found.items()}
    return {name: one for name, one in inner.items() if one != {}}
