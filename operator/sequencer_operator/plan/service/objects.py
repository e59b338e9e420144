"""Builds all objects of a service except its StatefulSet: Kubernetes services, disruption budget, configuration."""

from sequencer_operator.api.common import JsonObject
from sequencer_operator.api.service import ServiceKind
from sequencer_operator.plan.names import (
    CONFIG_ANNOTATION,
    PART_LABEL,
    SERVICE_LABEL,
    digest,
    gateway_config_name,
    owned,
    service_labels,
)
from sequencer_operator.plan.service.command import METRICS_PORT, config_file, port_name
from sequencer_operator.plan.service.drills import drill_job
from sequencer_operator.plan.service.image_canary import canary_name
from sequencer_operator.plan.service.network_policy import KIND, policy_name, policy_spec
from sequencer_operator.plan.service.rollout import is_well
from sequencer_operator.plan.service.versions import serving
from sequencer_operator.plan.service_facts import ServiceFacts


def service_objects(facts: ServiceFacts) -> list[JsonObject]:
    """Build the objects that follow every change of the resource."""
    selector = {SERVICE_LABEL: facts.owner.name}
    built = [] if facts.spec.kind is ServiceKind.HTTP else [_headless(facts, selector)]
    built.append(_budget(facts, selector))
    backup = facts.backup
    # The replicas of a secondary site drill by themselves.
    has_log = facts.spec.kind is ServiceKind.MACHINE and not (facts.identity and facts.identity.is_waiting)
    if has_log and backup is not None and backup.verify_schedule != "Never":
        built.append(drill_job(facts, backup, backup.verify_schedule))
    if facts.spec.network is not None:
        built.append(_way_in(facts, selector))
    if (policy := policy_spec(facts)) is not None:
        metadata = _metadata(facts, policy_name(facts.owner.name))
        built.append(
            {"apiVersion": "networking.k8s.io/v1", "kind": KIND, "metadata": metadata, "spec": policy}
        )
    return built


def gateway_config(facts: ServiceFacts) -> JsonObject | None:
    """Build the immutable ConfigMap with `spec.config`; a change creates a new one."""
    if facts.spec.config is None:
        return None
    metadata = _metadata(facts, gateway_config_name(facts.owner, facts.spec.config))
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {**metadata, "labels": {**metadata["labels"], PART_LABEL: "config"}},
        "immutable": True,
        "data": {config_file(facts.spec)[1]: facts.spec.config},
    }


def _headless(facts: ServiceFacts, selector: dict[str, str]) -> JsonObject:
    metrics = {"name": "metrics", "port": METRICS_PORT, "targetPort": "metrics", "protocol": "TCP"}
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": _metadata(facts, facts.owner.name),
        "spec": {
            "clusterIP": "None",
            "publishNotReadyAddresses": True,
            "selector": selector,
            "ports": [metrics],
        },
    }


def _budget(facts: ServiceFacts, selector: dict[str, str]) -> JsonObject:
    """Limit drains to one replica at a time. Pods that are on trial do not count, so a failing release blocks none."""
    is_gateway, active = facts.spec.kind is ServiceKind.GATEWAY, serving(facts)
    on_trial = {f"{canary_name(facts.owner.name)}-0"}
    if active is not None and active.pods:
        known = (*facts.pods, *(pod for one in facts.others for pod in one.pods))
        on_trial |= {pod.name for pod in known} - {pod.name for pod in active.pods}
    others = {"key": "statefulset.kubernetes.io/pod-name", "operator": "NotIn", "values": sorted(on_trial)}
    return {
        "apiVersion": "policy/v1",
        "kind": "PodDisruptionBudget",
        "metadata": _metadata(facts, facts.owner.name),
        "spec": {
            **({"minAvailable": _gateways_to_keep(facts)} if is_gateway else {"maxUnavailable": 1}),
            "selector": {"matchLabels": selector, **({} if is_gateway else {"matchExpressions": [others]})},
            "unhealthyPodEvictionPolicy": "AlwaysAllow",
        },
    }


def _gateways_to_keep(facts: ServiceFacts) -> int:
    """Return how many ready pods an eviction must leave, so that all gateways but one keep working.

    Kubernetes counts only ready pods. A warm gateway without a relay is never ready, so it lowers the number instead.
    It must say that it is warm, because the pod of a dead Kubernetes node also has started and is not ready. Only
    gateways of the first release all say nothing. With `maxUnavailable`, a waiting canary would block every drain.
    """
    are_silent = all(pod.is_active is None for pod in facts.pods)
    uncounted = sum(
        is_well(facts, pod) and not pod.is_ready and (are_silent or pod.is_active is False)
        for pod in facts.pods
    )
    return max(facts.spec.replicas - 1 - uncounted, 0)


def _way_in(facts: ServiceFacts, selector: dict[str, str]) -> JsonObject:
    network = facts.spec.network
    assert network is not None  # noqa: S101  # the caller has looked
    port: JsonObject = {
        "name": port_name(facts.spec),
        "port": network.port,
        "targetPort": port_name(facts.spec),
        "protocol": "TCP",
    }
    if network.node_port is not None:
        port["nodePort"] = network.node_port
    spec: JsonObject = {"type": network.type, "selector": selector, "ports": [port]}
    name = facts.owner.name if facts.spec.kind is ServiceKind.HTTP else f"{facts.owner.name}-gateway"
    if facts.spec.kind is ServiceKind.HTTP and network.type == "ClusterIP":
        # That is the default of Kubernetes. A Service that was taken over keeps its load balancer.
        del spec["type"]
    if network.external_traffic_policy is not None:
        spec["externalTrafficPolicy"] = network.external_traffic_policy
    if network.source_ranges:
        spec["loadBalancerSourceRanges"] = list(network.source_ranges)
    # Without the hash, the comparison would miss a field that the resource has dropped.
    annotations = network.annotations | {CONFIG_ANNOTATION: digest(network.model_dump(exclude_defaults=True))}
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {**_metadata(facts, name), "annotations": annotations},
        "spec": spec,
    }


def _metadata(facts: ServiceFacts, name: str) -> JsonObject:
    return {
        "name": name,
        "namespace": facts.owner.namespace,
        "labels": service_labels(facts.owner.name, facts.spec.cluster_ref),
        "ownerReferences": owned(facts.owner),
    }
