"""Builds all objects of a cluster except its StatefulSets and its budget: services, configuration, credentials."""

from sequencer_operator.api.common import JsonObject
from sequencer_operator.plan.cluster.member_set import template_hash
from sequencer_operator.plan.facts import ClusterFacts, Identity
from sequencer_operator.plan.names import (
    CLUSTER_LABEL,
    PART_LABEL,
    cluster_labels,
    config_key,
    config_name,
    credentials_name,
    owned,
    peers_name,
)
from sequencer_operator.plan.node_config import ADMIN_TOKEN_KEY, CREDENTIALS, node_config


def quorum(replicas: int) -> int:
    """Return the number of members in a majority."""
    return replicas // 2 + 1


def cluster_objects(facts: ClusterFacts) -> list[JsonObject]:
    """Build the objects that follow every change of the resource."""
    ports = facts.spec.network.ports
    selector = member_selector(facts)
    service_ports = [
        {"name": "link", "port": ports.link, "targetPort": "link", "protocol": "TCP"},
        {"name": "admin", "port": ports.admin, "targetPort": "admin", "protocol": "TCP"},
    ]
    built: list[JsonObject] = [
        {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": owned_metadata(facts, peers_name(facts.owner.name)),
            # Members must find each other before any of them can be ready.
            "spec": {
                "clusterIP": "None",
                "publishNotReadyAddresses": True,
                "selector": selector,
                "ports": service_ports,
            },
        },
        {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": owned_metadata(facts, facts.owner.name),
            "spec": {"type": "ClusterIP", "selector": selector, "ports": service_ports[:1]},
        },
    ]
    return built


def config_manifest(facts: ClusterFacts, identity: Identity, template: str) -> JsonObject:
    """Build the immutable ConfigMap with the members' configuration for one template; a change creates a new one."""
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {
            **owned_metadata(facts, config_name(facts.owner.name, template)),
            "labels": {**cluster_labels(facts.owner.name), PART_LABEL: "config"},
        },
        "immutable": True,
        "data": {
            config_key(member.id): node_config(facts.spec, identity, member)
            for member in identity.everyone
            if template_hash(facts.spec, identity, member) == template
        },
    }


def credentials_manifest(facts: ClusterFacts) -> tuple[JsonObject, tuple[str, ...]]:
    """Build the cluster's Secret without values, and list its keys. Without an owner, it outlives the resource."""
    keys = (*(name for name, _ in CREDENTIALS), ADMIN_TOKEN_KEY)
    manifest = {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {
            "name": credentials_name(facts.owner.name),
            "namespace": facts.owner.namespace,
            "labels": {**cluster_labels(facts.owner.name), PART_LABEL: "credentials"},
        },
        "type": "Opaque",
    }
    return manifest, keys


def member_selector(facts: ClusterFacts) -> dict[str, str]:
    """Return the labels that select the pods of all members."""
    # fault: budget-counts-learners
    return {CLUSTER_LABEL: facts.owner.name, PART_LABEL: "member"}


def owned_metadata(facts: ClusterFacts, name: str) -> JsonObject:
    """Build the metadata of an object that is deleted with the resource."""
    return {
        "name": name,
        "namespace": facts.owner.namespace,
        "labels": cluster_labels(facts.owner.name),
        "ownerReferences": owned(facts.owner),
    }
