"""Reads the current state of a service."""

import asyncio
from dataclasses import dataclass, replace
from datetime import datetime

from sequencer_operator.api.cluster import SequencerCluster, StorageType
from sequencer_operator.api.common import JsonObject
from sequencer_operator.api.service import ServiceKind, StateMachineService, StateMachineServiceSpec
from sequencer_operator.channel import Channel
from sequencer_operator.kube import KubeApi
from sequencer_operator.node_admin import NodeAdmin
from sequencer_operator.observe.cluster import admin_endpoints, admin_token
from sequencer_operator.observe.events import read_refused_pods
from sequencer_operator.observe.objects import owner_of, pod_facts, set_facts
from sequencer_operator.observe.tls import tls_secret
from sequencer_operator.plan.cluster.identity import parse_identity
from sequencer_operator.plan.facts import CanaryFacts, Lane, OtherVersion, PodFacts, ServiceFacts
from sequencer_operator.plan.names import (
    FOLLOWS_LABEL,
    PART_LABEL,
    SERVICE_LABEL,
    credentials_name,
    digest,
    members_name,
    tls_name,
)
from sequencer_operator.plan.node_config import bracketed
from sequencer_operator.plan.permissions import (
    MEMBERS,
    OPERATOR,
    pod_tls,
    service_identity,
    service_permissions,
)
from sequencer_operator.plan.service.canary import canary_gates
from sequencer_operator.plan.service.command import METRICS_PORT
from sequencer_operator.plan.service.rollback import is_rollback_open
from sequencer_operator.plan.service.versions import (
    active_version,
    expected_arguments,
    gate_arguments,
    next_lane,
    read_lane,
    version_of,
)

PARTS = ("Service", "PodDisruptionBudget", "ConfigMap", "CronJob")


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
    owner = owner_of("StateMachineService", found)
    resource = StateMachineService.model_validate(found)
    spec = resource.spec
    labels = f"{SERVICE_LABEL}={owner.name}"
    sets, pods, *parts = await asyncio.gather(
        *(api.list(kind, owner.namespace, labels=labels) for kind in ("StatefulSet", "Pod", *PARTS))
    )
    record, found_cluster = await asyncio.gather(
        api.read("ConfigMap", owner.namespace, members_name(spec.cluster_ref)),
        api.read("SequencerCluster", owner.namespace, spec.cluster_ref),
    )
    objects = {
        (kind, one["metadata"]["name"]): one
        for kind, found_ones in zip(("StatefulSet", *PARTS), (sets, *parts), strict=True)
        for one in found_ones
    }
    held = next((one for one in sets if _is_of(one, spec)), None)
    # Kubernetes needs a moment to create the pods of a new StatefulSet. So events are read only if pods were missing in
    # the previous round, too.
    own_pods = _pods_of(pods, held)
    lacks_pods = held is not None and len(own_pods) < held["spec"]["replicas"] and _was_lacking(resource)
    refused = await read_refused_pods(api, owner.namespace) if lacks_pods else {}
    cluster = None if found_cluster is None else SequencerCluster.model_validate(found_cluster)
    # If the data is retained, the record remains after the cluster has been deleted.
    identity = None if record is None or cluster is None else parse_identity(record.get("data") or {})
    others = tuple(
        other for one in sets if one is not held and (other := _other(one, owner.name, pods)) is not None
    )
    facts = ServiceFacts(
        owner=owner,
        spec=spec,
        status=resource.status,
        now=now,
        identity=identity,
        has_cluster=cluster is not None,
        backup=None if cluster is None else cluster.spec.backup,
        data_path=f"{cluster.spec.storage.path}/{identity.cluster}"
        if cluster is not None and identity is not None and cluster.spec.storage.type is StorageType.HOST
        else "",
        is_cluster_restarting=cluster is not None and cluster.status.phase == "Restarting",
        election_timeout_ms=0 if cluster is None else cluster.spec.consensus.election_timeout_ms,
        objects=objects,
        set=None if held is None else set_facts(held, refused.get(held["metadata"]["name"], "")),
        pods=await _with_roles(admin, own_pods)
        if spec.kind is ServiceKind.GATEWAY
        else _sorted_facts(own_pods),
        lane=Lane() if held is None else read_lane(held, owner.name),
        others=others,
    )
    own = service_identity(owner.name)
    if cluster is not None and identity is not None and (tls := pod_tls(cluster.spec.tls, identity)):
        known = (
            None
            if cluster.status.tls is None or identity.tls == "Starting"
            else cluster.status.tls.identities.get(own)
        )
        facts = replace(
            facts, tls=tls, awaits_permissions=known != digest(service_permissions(owner.name, spec))
        )
    if cluster is None or identity is None or spec.kind is not ServiceKind.MACHINE:
        return ObservedService(facts, "", {}, admin)
    secret = await api.read("Secret", owner.namespace, credentials_name(spec.cluster_ref))
    token, endpoints = admin_token(secret), admin_endpoints(cluster, identity)
    certificate = await api.read("Secret", owner.namespace, tls_name(spec.cluster_ref, OPERATOR))
    channel = Channel(
        spec.cluster_ref,
        owner.namespace,
        cluster.spec.tls,
        identity,
        tls_secret(certificate) if certificate else None,
    )
    client = admin.to(channel, MEMBERS)
    nodes = await client.read_all(endpoints if token else {}, token)
    leader = next((node for node in nodes.values() if node.leader == node.id), None)
    log = None if leader is None else next((one for one in leader.services if one.name == owner.name), None)
    facts = replace(facts, log=log, leader=None if leader is None else leader.id)
    if (active := active_version(facts)) is not None:
        if held is None and spec.version > active.version:
            facts = replace(facts, lane=next_lane(owner.name, spec, active))
        else:
            # The replicas may still be restarted with other expectations.
            expected, gates = (
                expected_arguments(spec.canary.expected),
                gate_arguments(spec.canary.gates),
            )
            facts = replace(facts, lane=replace(facts.lane, expected=expected, gates=gates))
    if others or is_rollback_open(facts):
        facts = await _with_reports(admin.to(channel, own), facts, pods)
        if any(report.newer for report in facts.reports if report is not None):
            facts = replace(facts, readers=await _read_readers(api, admin, channel, facts))
    return ObservedService(facts, token, endpoints, client)


async def _with_reports(admin: NodeAdmin, facts: ServiceFacts, pods: list[JsonObject]) -> ServiceFacts:
    """Add the reports of the version in the resource, and those of the active version if it is another one."""
    addresses = {_name(one): one.get("status", {}).get("podIP", "") for one in pods}
    # The check of a rollback costs each replica a copy of its state.
    query = canary_gates(facts) | ({"rollback": "true"} if is_rollback_open(facts) else {})

    async def read(of: tuple[PodFacts, ...]) -> tuple[CanaryFacts | None, ...]:
        return tuple(await asyncio.gather(*(_read_canary(admin, addresses[pod.name], query) for pod in of)))

    active = active_version(facts)
    # A first version writes no reports.
    own, theirs = await asyncio.gather(
        read(facts.pods), read(active.pods if active is not None and active.lane.previous else ())
    )
    others = tuple(replace(one, reports=theirs) if one is active else one for one in facts.others)
    return replace(facts, reports=own, others=others)


def _is_of(found: JsonObject, spec: StateMachineServiceSpec) -> bool:
    """Return whether a StatefulSet runs the version in the resource; a gateway has only one."""
    running = version_of(found)
    return spec.kind is not ServiceKind.MACHINE or running is None or running[0] == spec.version


def _other(found: JsonObject, service: str, pods: list[JsonObject]) -> OtherVersion | None:
    running = version_of(found)
    if running is None:
        return None
    version, image, entrypoints = running
    return OtherVersion(
        version=version,
        lane=read_lane(found, service),
        image=image,
        entrypoints=entrypoints,
        set=set_facts(found),
        pods=_sorted_facts(_pods_of(pods, found)),
    )


def _pods_of(pods: list[JsonObject], found: JsonObject | None) -> list[JsonObject]:
    """Return the pods of a StatefulSet."""
    if found is None:
        return []
    owner = found["metadata"]["name"]
    return [one for one in pods if _name(one).rpartition("-")[0] == owner]


def _sorted_facts(pods: list[JsonObject]) -> tuple[PodFacts, ...]:
    return tuple(sorted((pod_facts(one) for one in pods), key=lambda pod: pod.name))


async def _with_roles(admin: NodeAdmin, pods: list[JsonObject]) -> tuple[PodFacts, ...]:
    """Return the pods of gateways, and ask the started ones which of them is active."""

    async def look(pod: JsonObject) -> PodFacts:
        facts, address = pod_facts(pod), pod.get("status", {}).get("podIP", "")
        if not address or not facts.has_started:
            return facts
        return replace(facts, is_active=await admin.read_role(f"{bracketed(address)}:{METRICS_PORT}"))

    return tuple(await asyncio.gather(*(look(pod) for pod in sorted(pods, key=_name))))


def _name(found: JsonObject) -> str:
    return str(found["metadata"]["name"])


async def _read_canary(admin: NodeAdmin, address: str, query: dict[str, str]) -> CanaryFacts | None:
    return await admin.read_canary(f"{bracketed(address)}:{METRICS_PORT}", query) if address else None


async def _read_readers(
    api: KubeApi, admin: NodeAdmin, channel: Channel, facts: ServiceFacts
) -> dict[str, dict[int, int]]:
    """Ask the replicas of the other services of the cluster which schema versions they all read."""
    labels = f"{FOLLOWS_LABEL}={facts.spec.cluster_ref},{PART_LABEL}=replica"
    pods = [
        (service, address)
        for pod in await api.list("Pod", facts.owner.namespace, labels=labels)
        if (service := pod["metadata"]["labels"][SERVICE_LABEL]) != facts.owner.name
        and (address := pod.get("status", {}).get("podIP"))
    ]
    found = await asyncio.gather(
        *(
            admin.to(channel, service_identity(service)).read_schemas(f"{bracketed(address)}:{METRICS_PORT}")
            for service, address in pods
        )
    )
    readers: dict[str, dict[int, int]] = {}
    for (service, _), reads in zip(pods, found, strict=True):
        known = readers.setdefault(service, {})
        known |= {schema: min(version, known.get(schema, version)) for schema, version in reads.items()}
    return readers


def _was_lacking(resource: StateMachineService) -> bool:
    return bool(resource.status.conditions) and resource.status.replicas < resource.spec.replicas
