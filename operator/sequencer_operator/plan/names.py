"""Names, labels and annotations of the operator's objects, and the comparison of desired with observed objects."""

import hashlib
import json
from typing import Any

from sequencer_operator.api.common import JsonObject
from sequencer_operator.plan.facts import Owner

PREFIX = "sequencer.dev"
CLUSTER_LABEL = f"{PREFIX}/cluster"
MEMBER_LABEL = f"{PREFIX}/member"
SERVICE_LABEL = f"{PREFIX}/service"
FOLLOWS_LABEL = f"{PREFIX}/follows"
VERSION_LABEL = f"{PREFIX}/version"
TEMPLATE_LABEL = f"{PREFIX}/template"
PART_LABEL = f"{PREFIX}/part"
TLS_LABEL = f"{PREFIX}/tls"
DEPLOYMENT_LABEL = f"{PREFIX}/http"
"""On the pods of an HTTP gateway that release 0.4.0 has written as a Deployment: its name, and that of its identity."""
ISSUER_ANNOTATION = f"{PREFIX}/issuer"
TRUSTED_ANNOTATION = f"{PREFIX}/trusted-at"
SWITCHED_ANNOTATION = f"{PREFIX}/switched-at"
POLICY_ANNOTATION = "sequencer.dev/reclaim-policy"
"""On a PersistentVolume: the policy that the operator has replaced by `Retain`."""
CONFIG_ANNOTATION = f"{PREFIX}/config"
RETRIED_ANNOTATION = f"{PREFIX}/retried-at"
REHEARSED_ANNOTATION = f"{PREFIX}/rehearsed-at"
PREVIOUS_ANNOTATION = f"{PREFIX}/previous"
CODE_ANNOTATION = f"{PREFIX}/code"
ABORT_ANNOTATION = f"{PREFIX}/abort"
APPROVE_ANNOTATION = f"{PREFIX}/approve"
RETURN_ANNOTATION = f"{PREFIX}/return-from"
RETURN_OPTIONS_ANNOTATION = f"{PREFIX}/return-options"
REPLACE_ANNOTATION = f"{PREFIX}/replace"
CONFIRM_DELETE_ANNOTATION = f"{PREFIX}/confirm-delete"
OPERATOR_PODS = "app.kubernetes.io/name=sequencer-operator"
"""Selector of the operator's own pods."""
FINALIZER = f"{PREFIX}/delete-data"
READER_FINALIZER = f"{PREFIX}/release-reader"
MANAGED_BY = {"app.kubernetes.io/managed-by": "sequencer-operator"}


def member_name(cluster: str, member: int) -> str:
    """Return the name of a member's StatefulSet. The name of its pod has the suffix `-0`."""
    return f"{cluster}-{member}"


def peers_name(cluster: str) -> str:
    """Return the name of the headless service that resolves the names of all members, ready or not."""
    return f"{cluster}-peers"


def backup_name(cluster: str) -> str:
    """Return the name of the StatefulSet that copies the log to object stores."""
    return f"{cluster}-backup"


def drill_name(service: str) -> str:
    """Return the name of the CronJob that tests the backup of a service."""
    return f"{service}-drill"


def claim_name(cluster: str, member: int) -> str:
    """Return the name that Kubernetes gives to the PersistentVolumeClaim of a member."""
    return f"data-{member_name(cluster, member)}-0"


def record_copy_name(cluster: str, namespace: str) -> str:
    """Return the name of the copy of a cluster's record, in the operator's namespace."""
    return f"record.{namespace}.{cluster}"


def members_name(cluster: str) -> str:
    """Return the name of the ConfigMap that records the identity of the cluster; it is kept with the data."""
    return f"{cluster}-members"


def credentials_name(cluster: str) -> str:
    """Return the name of the Secret for members, services, clients and the operator; it is kept with the data."""
    return f"{cluster}-credentials"


def authority_name(cluster: str) -> str:
    """Return the name of the Secret with the operator's CA."""
    return f"{cluster}-ca"


def tls_name(cluster: str, identity: str) -> str:
    """Return the name of the Secret that the programs of an identity mount."""
    return f"{cluster}-tls-{identity}"


def source_name(cluster: str, identity: str) -> str:
    """Return the name of the Secret from which the operator copies a certificate of another CA."""
    return f"{cluster}-source-{identity}"


def certified_name(cluster: str, namespace: str, identity: str) -> str:
    """Return the DNS name in the certificate of an identity. Nobody resolves it."""
    return f"{identity}.{cluster}.{namespace}.sequencer"


def config_key(member: int) -> str:
    """Return the key of a member's configuration in its ConfigMap."""
    return f"node-{member}.toml"


def config_name(cluster: str, template: str) -> str:
    """Return the name of the ConfigMap for one template, so that no pod reads the configuration of another template."""
    return f"{cluster}-config-{template}"


def cluster_labels(cluster: str) -> dict[str, str]:
    """Return the labels of the objects of a cluster."""
    return {**MANAGED_BY, "app.kubernetes.io/name": "sequencer", CLUSTER_LABEL: cluster}


def service_labels(service: str, cluster: str) -> dict[str, str]:
    """Return the labels of the objects of a service."""
    return {
        **MANAGED_BY,
        "app.kubernetes.io/name": "sequencer-service",
        SERVICE_LABEL: service,
        FOLLOWS_LABEL: cluster,
    }


def owned(owner: Owner) -> list[JsonObject]:
    """Build the owner reference, by which Kubernetes deletes an object with its owner even without an operator."""
    return [
        {
            "apiVersion": f"{PREFIX}/v1alpha1",
            "kind": owner.kind,
            "name": owner.name,
            "uid": owner.uid,
            "controller": True,
            "blockOwnerDeletion": False,
        }
    ]


def digest(value: object) -> str:
    """Hash a JSON value to ten characters that are valid in a name."""
    text = json.dumps(value, sort_keys=True, separators=(",", ":"))
    return hashlib.sha256(text.encode()).hexdigest()[:10]


def covers(found: Any, wanted: Any) -> bool:  # noqa: ANN401  # any two parts of JSON
    """Return whether `found` contains all of `wanted`. Fields added by the API server or others are ignored."""
    if isinstance(wanted, dict):
        return isinstance(found, dict) and all(
            name in found and covers(found[name], inner) for name, inner in wanted.items()
        )
    if isinstance(wanted, list):
        return (
            isinstance(found, list)
            and len(found) == len(wanted)
            and all(covers(there, inner) for there, inner in zip(found, wanted, strict=True))
        )
    return bool(found == wanted)


def gateway_config_name(owner: Owner, config: str) -> str:
    """Return the name of a gateway's ConfigMap. Each configuration has its own, so no pod reads a newer one early."""
    return config_name(owner.name, digest(config))
