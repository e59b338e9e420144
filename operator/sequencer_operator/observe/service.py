"""Reads the current state of a service."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, replace
from datetime import datetime, timedelta

from sequencer_operator.api.cluster import SequencerCluster, StorageType
from sequencer_operator.api.common import JsonObject
from sequencer_operator.api.pods import IMAGE_USER
from sequencer_operator.api.service import ServiceKind, StateMachineService, StateType
from sequencer_operator.channel import Channel
from sequencer_operator.kube import KubeApi
from sequencer_operator.node_admin import NodeAdmin
from sequencer_operator.observe.cluster import admin_endpoints, admin_token
from sequencer_operator.observe.events import read_refused_pods
from sequencer_operator.observe.objects import pod_facts
from sequencer_operator.observe.references import read_references
from sequencer_operator.observe.service_facts import read_service, verdict_path, with_log, with_verdict
from sequencer_operator.observe.tls import tls_secret
from sequencer_operator.observe.volumes import read_lost_claims
from sequencer_operator.plan.cluster.identity import cluster_id_of, parse_identity
from sequencer_operator.plan.cluster.loss import replaces_lost
from sequencer_operator.plan.facts import Identity, NodeFacts, PodFacts
from sequencer_operator.plan.names import (
    DEPLOYMENT_LABEL,
    FOLLOWS_LABEL,
    PART_LABEL,
    SERVICE_LABEL,
    VERSION_LABEL,
    credentials_name,
    digest,
    members_name,
    tls_name,
)
from sequencer_operator.plan.node_config import bracketed
from sequencer_operator.plan.permissions import (
    MEMBERS,
    OPERATOR,
    group_name,
    logged_name,
    pod_tls,
    service_identity,
    service_permissions,
)
from sequencer_operator.plan.service.command import METRICS_PORT
from sequencer_operator.plan.service.drills import open_drill
from sequencer_operator.plan.service.first_start import first_finalization_by
from sequencer_operator.plan.service.image_canary import canary_name
from sequencer_operator.plan.service.network_policy import is_guarded, policy_name
from sequencer_operator.plan.service.rollout import all_references
from sequencer_operator.plan.service_facts import ServiceFacts
from sequencer_operator.plan.times import created_at
from sequencer_operator.plan.wordings import Wording

KINDS = ("StatefulSet", "Pod", "Service", "PodDisruptionBudget", "ConfigMap", "CronJob")


@dataclass(frozen=True)
class ObservedService:
    """Facts of a service, with the endpoints and the token for commands to members of its cluster."""

    facts: ServiceFacts
    token: str
    admin: dict[int, str]
    """Admin endpoint of each member, as host:port; empty if no command can be necessary."""
    client: NodeAdmin


async def observe_service(
    api: KubeApi, admin: NodeAdmin, found: JsonObject, now: datetime
) -> ObservedService:
    """Read the current state of one service.

    Raises:
        KubeError: An object could not be read.
        ValueError: The cluster's record of members is damaged.
    """
    name, namespace = found["metadata"]["name"], found["metadata"]["namespace"]
    resource = StateMachineService.model_validate(found)
    spec = resource.spec
    policies, *listed = await asyncio.gather(
        api.list("NetworkPolicy", namespace),
        *(api.list(kind, namespace, labels=f"{SERVICE_LABEL}={name}") for kind in KINDS),
    )
    objects = dict(zip(KINDS, listed, strict=True))
    objects["NetworkPolicy"] = [one for one in policies if one["metadata"]["name"] == policy_name(name)]
    record, found_cluster, secret = await asyncio.gather(
        api.read("ConfigMap", namespace, members_name(spec.cluster_ref)),
        api.read("SequencerCluster", namespace, spec.cluster_ref),
        api.read("Secret", namespace, credentials_name(spec.cluster_ref)),
    )
    # Kubernetes needs a moment to create the pods of a new StatefulSet. So events are read only if pods were missing in
    # the previous round, too.
    lacks_pods = len(objects["Pod"]) < sum(one["spec"]["replicas"] for one in objects["StatefulSet"])
    refused = await read_refused_pods(api, namespace) if lacks_pods and _was_lacking(resource) else {}
    cluster = None if found_cluster is None else SequencerCluster.model_validate(found_cluster)
    # If the data is retained, the record remains after the cluster has been deleted.
    identity = None if record is None or cluster is None else parse_identity(record.get("data") or {})
    facts = replace(
        read_service(found, objects=objects, now=now, identity=identity, refused=refused),
        has_cluster=cluster is not None,
        is_guarded=is_guarded(objects["Pod"], policies, name),
        is_cluster_deleted=found_cluster is not None and "deletionTimestamp" in found_cluster["metadata"],
        backup=None if cluster is None or cluster.spec.backup is None else cluster.spec.backup.of_services,
        user_id=IMAGE_USER if cluster is None else cluster.spec.pod.user_id,
        zone_key=(cluster or SequencerCluster()).spec.placement.zone_key,
        outdated_at=None if found_cluster is None else _outdated_at(found_cluster, identity),
        data_path=f"{cluster.spec.storage.path}/{identity.cluster}"
        if cluster is not None
        and identity is not None
        and (cluster.spec.storage.type or identity.storage) == StorageType.HOST
        else "",
        is_cluster_restarting=cluster is not None and cluster.status.phase == "Restarting",
        election_timeout_ms=0 if cluster is None else cluster.spec.consensus.election_timeout_ms,
    )
    if cluster is not None and identity is not None and facts.outdated_at is not None:
        facts = replace(facts, finalization_by=first_finalization_by(cluster, identity, facts.outdated_at))
    facts = replace(facts, references=await read_references(api, namespace, all_references(facts), secret))
    if spec.kind is ServiceKind.HTTP:
        facts = replace(facts, inherited=await _read_inherited(api, facts))
    if facts.canary_set is not None or facts.others:
        pending, lacking = await read_neighbours(api, namespace, name, refused)
        facts = replace(facts, pending_neighbours=pending, refused_neighbour=lacking)
    if objects["CronJob"]:
        drill = open_drill(facts, await api.list("Pod", namespace, labels=f"{PART_LABEL}=drill"))
        facts = replace(facts, drill_pod=None if drill is None else pod_facts(drill))
    if spec.state.type is StateType.CLAIM and cluster is not None and identity is not None:
        replicas = (one for one in objects["Pod"] if _has_claim(one))
        lost = await read_lost_claims(api, namespace, replicas)
        facts = replace(facts, lost_claims=lost, replaces_lost=replaces_lost(cluster.spec, identity))
    addresses = {one["metadata"]["name"]: _metrics_address(one) for one in objects["Pod"]}
    ask = _with_roles if spec.kind is ServiceKind.GATEWAY else _with_waits
    pods, extra = await asyncio.gather(
        *(ask(admin, one, addresses) for one in (facts.pods, facts.canary_pods))
    )
    facts = replace(facts, pods=pods, canary_pods=extra)
    if spec.kind is ServiceKind.READER:
        facts = _with_holder(facts)
    own = service_identity(name)
    if cluster is not None and identity is not None and (tls := pod_tls(cluster.spec.tls, identity)):
        known = (
            None
            if cluster.status.tls is None or identity.tls == "Starting"
            else cluster.status.tls.identities.get(own)
        )
        facts = replace(facts, tls=tls, awaits_permissions=known != digest(service_permissions(name, spec)))
    needs_leader = (
        spec.kind in (ServiceKind.MACHINE, ServiceKind.READER)
        or (spec.starts_with is not None and facts.set is None)
        or facts.owner.deleted_at is not None
    )
    if cluster is None or identity is None or (not needs_leader and facts.backup is None):
        return ObservedService(facts, "", {}, admin)
    certificate = await api.read("Secret", namespace, tls_name(spec.cluster_ref, OPERATOR))
    channel = Channel(
        spec.cluster_ref,
        namespace,
        cluster.spec.tls,
        identity,
        tls_secret(certificate) if certificate else None,
    )
    if identity.is_waiting:
        members = await admin.to(channel, MEMBERS).read_secondaries(
            admin_endpoints(cluster, identity), admin_token(secret)
        )
        waiting = await admin.to(channel, own).read_waiting({pod: at for pod, at in addresses.items() if at})
        primary = max(members.values(), key=lambda one: one.position, default=None)
        return ObservedService(replace(facts, primary=primary, waiting=waiting), "", {}, admin)
    if facts.backup is not None and spec.kind in (ServiceKind.MACHINE, ServiceKind.GATEWAY):
        facts = await _with_uploads(admin.to(channel, own), facts, addresses)
    if not needs_leader:
        return ObservedService(facts, "", {}, admin)
    token, endpoints = admin_token(secret), admin_endpoints(cluster, identity)
    client = admin.to(channel, MEMBERS)
    nodes = await client.read_all(endpoints if token else {}, token)
    # A leader that was replaced may not have noticed it yet.
    leaders = [node for node in nodes.values() if node.leader == node.id]
    if (leader := max(leaders, key=lambda node: node.term, default=None)) is not None:
        facts = await _ask_leader(client, endpoints[leader.id], token, leader, facts)
    if facts.verdict is not None and any(report.newer for report in facts.verdict.reports):
        facts = replace(facts, readers=await _read_readers(api, admin, channel, facts))
    return ObservedService(facts, token, endpoints, client)


async def read_neighbours(
    api: KubeApi, namespace: str, service: str, refused: dict[str, str]
) -> tuple[tuple[PodFacts, ...], str]:
    """Read who needs the room of a service's trial: pending pods, and the refusal of a StatefulSet by a quota.

    Args:
        refused: The refusals of pods, if they were read already.
    """
    pods = await api.list("Pod", namespace, fields="status.phase=Pending")
    sets = await api.list("StatefulSet", namespace)
    sets = [one for one in sets if (one.get("status") or {}).get("replicas", 0) < one["spec"]["replicas"]]
    if not pods and not sets:
        return (), ""
    goes_first = await _precedence(api, namespace, service)
    pending = tuple(
        pod_facts(one)
        for one in pods
        if goes_first(one["metadata"]["name"].rpartition("-")[0], one["metadata"].get("labels") or {})
    )
    if sets and not refused:
        refused = await read_refused_pods(api, namespace)
    for one in sets:
        name, labels = one["metadata"]["name"], one["spec"]["template"]["metadata"].get("labels") or {}
        if Wording.QUOTA_EXCEEDED.is_in(refused.get(name, "")) and goes_first(name, labels):
            return pending, f"{name} lacks a pod: {refused[name]}"
    return pending, ""


async def _precedence(api: KubeApi, namespace: str, service: str) -> Callable[[str, JsonObject], bool]:
    """Return whether the pods of a StatefulSet, with these labels, go first. Two trials would evict each other."""
    active = {
        one["metadata"]["name"]: (one.get("status") or {}).get("active") or {}
        for one in await api.list("StateMachineService", namespace)
    }

    def goes_first(name: str, labels: JsonObject) -> bool:
        if (part := labels.get(PART_LABEL)) != "replica":
            return part in {"member", "backup"}
        owner = labels.get(SERVICE_LABEL, "")
        if owner == service or owner not in active or name == canary_name(owner):
            return False
        # The pods of the first version have no such label.
        return labels.get(VERSION_LABEL) in {
            None,
            str(active[owner].get("version")),
        }

    return goes_first


async def _read_inherited(api: KubeApi, facts: ServiceFacts) -> frozenset[str]:
    """Return the kinds of the objects that an HTTP gateway takes over. Any other object of its name is refused."""
    name, inherited = facts.owner.name, set()
    for kind in ("Service", "PodDisruptionBudget"):
        if (kind, name) not in facts.objects:
            for found in await api.list(kind, facts.owner.namespace, fields=f"metadata.name={name}"):
                selector = found["spec"].get("selector") or {}
                if selector.get("matchLabels", selector).get(DEPLOYMENT_LABEL) == name:
                    inherited.add(kind)
    return frozenset(inherited)


def _has_claim(pod: JsonObject) -> bool:
    claims = (one.get("persistentVolumeClaim", {}).get("claimName") for one in pod["spec"].get("volumes", ()))
    return f"state-{pod['metadata']['name']}" in claims


def _outdated_at(found: JsonObject, identity: Identity | None) -> datetime | None:
    """Return the time up to which pods have started with another cluster of this name."""
    is_new = identity is not None and identity.cluster == cluster_id_of(found["metadata"]["uid"])
    born_at = created_at(found) if is_new else None
    # Pods of the same second belong to this cluster.
    return None if born_at is None else born_at - timedelta(seconds=1)


async def _ask_leader(
    admin: NodeAdmin, address: str, token: str, leader: NodeFacts, facts: ServiceFacts
) -> ServiceFacts:
    """Add what the leader knows about the service. If it does not answer fully, the facts have no leader."""
    facts = replace(facts, performance=leader.performance)
    if facts.spec.kind is not ServiceKind.MACHINE:
        # The order that frees a deleted gateway group would delete a reader of the same name.
        is_sought = facts.spec.kind is ServiceKind.READER or facts.owner.deleted_at is not None
        name = group_name(facts.owner.name, facts.spec) if is_sought else None
        return _with_holder(
            replace(
                facts,
                leader=leader.id,
                cluster_version=leader.cluster_version,
                is_log_closed=leader.is_replaced,
                are_gateways_off=leader.are_gateways_off,
                reader=next((one for one in leader.readers if one.name == name), None),
            )
        )
    wanted = logged_name(facts.owner.name, facts.spec)
    log = next((one for one in leader.services if wanted in {one.name, one.id}), None)
    if log is None:
        return replace(facts, leader=leader.id, cluster_version=leader.cluster_version)
    view = await admin.read_path(address, token, f"/v1/services/{log.id}")
    # Only a leader lists the reports.
    if view is None or view.get("reports") is None:
        return facts
    facts = with_log(facts, leader=leader.id, cluster_version=leader.cluster_version, view=view)
    path = verdict_path(facts)
    verdict = None if path is None else await admin.read_path(address, token, path)
    return facts if verdict is None else with_verdict(facts, verdict)


def _with_holder(facts: ServiceFacts) -> ServiceFacts:
    """Mark the pod of a reader's active instance. Without a leader, none can work."""
    instance = None if facts.reader is None else facts.reader.holder.partition("/")[2]
    pods = tuple(replace(pod, is_active=pod.name.rpartition("-")[2] == instance) for pod in facts.pods)
    extra = tuple(replace(pod, is_active=instance == "canary") for pod in facts.canary_pods)
    return replace(facts, pods=pods, canary_pods=extra)


async def _with_uploads(admin: NodeAdmin, facts: ServiceFacts, addresses: dict[str, str]) -> ServiceFacts:
    """Ask the running pods of all versions whether their snapshots reach the stores."""
    pods = (*facts.pods, *(pod for other in facts.others for pod in other.pods))
    names = [pod.name for pod in pods if pod.has_started and addresses[pod.name]]
    answers = await asyncio.gather(*(admin.read_failed_uploads(addresses[name]) for name in names))
    found = {name: answer for name, answer in zip(names, answers, strict=True) if answer is not None}
    return replace(facts, failed_uploads=found)


async def _with_roles(
    admin: NodeAdmin, pods: tuple[PodFacts, ...], addresses: dict[str, str]
) -> tuple[PodFacts, ...]:
    """Ask the pods of gateways which of them is active, and what a canary waits for."""

    async def look(pod: PodFacts) -> PodFacts:
        if not addresses[pod.name] or pod.trouble:
            return pod
        return await admin.with_role(pod, addresses[pod.name])

    return tuple(await asyncio.gather(*map(look, pods)))


async def _with_waits(
    admin: NodeAdmin, pods: tuple[PodFacts, ...], addresses: dict[str, str]
) -> tuple[PodFacts, ...]:
    """Ask the pods that run, but are not ready, what their new code waits for."""

    async def look(pod: PodFacts) -> PodFacts:
        if pod.is_ready or pod.trouble or pod.is_deleting or not addresses[pod.name]:
            return pod
        # The log says which reader is active.
        return replace(await admin.with_role(pod, addresses[pod.name]), is_active=pod.is_active)

    return tuple(await asyncio.gather(*map(look, pods)))


def _metrics_address(pod: JsonObject) -> str:
    """Return the endpoint of a replica, as host:port; empty while its pod has no address."""
    address = pod.get("status", {}).get("podIP", "")
    return f"{bracketed(address)}:{METRICS_PORT}" if address else ""


async def _read_readers(
    api: KubeApi, admin: NodeAdmin, channel: Channel, facts: ServiceFacts
) -> dict[str, dict[int, int]]:
    """Ask the replicas of the other services of the cluster which schema versions they all read."""
    labels = f"{FOLLOWS_LABEL}={facts.spec.cluster_ref},{PART_LABEL}=replica"
    pods = [
        (service, address)
        for pod in await api.list("Pod", facts.owner.namespace, labels=labels)
        if (service := pod["metadata"]["labels"][SERVICE_LABEL]) != facts.owner.name
        and (address := _metrics_address(pod))
    ]
    found = await asyncio.gather(
        *(admin.to(channel, service_identity(service)).read_schemas(address) for service, address in pods)
    )
    readers: dict[str, dict[int, int]] = {}
    for (service, _), reads in zip(pods, found, strict=True):
        known = readers.setdefault(service, {})
        known |= {schema: min(version, known.get(schema, version)) for schema, version in reads.items()}
    return readers


def _was_lacking(resource: StateMachineService) -> bool:
    status = resource.status
    is_starting = status.canary is not None or status.rollback is not None
    is_starting |= any((one.type, one.status) == ("Canary", "False") for one in status.conditions)
    return is_starting or (bool(status.conditions) and status.replicas < resource.spec.replicas)
