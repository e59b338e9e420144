"""Reads the current state of a cluster."""

import asyncio
import base64
import logging
from dataclasses import dataclass, replace
from datetime import datetime

from sequencer_operator.api.cluster import SequencerCluster
from sequencer_operator.api.common import ConditionFacts, JsonObject
from sequencer_operator.api.service import ServiceKind, StateMachineService, StateMachineServiceSpec
from sequencer_operator.channel import Channel
from sequencer_operator.kube import KubeApi
from sequencer_operator.node_admin import NodeAdmin
from sequencer_operator.observe.events import read_refused_pods
from sequencer_operator.observe.objects import (
    claim_size,
    kube_node_facts,
    owner_of,
    pod_facts,
    set_facts,
    taken_ports,
)
from sequencer_operator.observe.references import read_references
from sequencer_operator.observe.search import search_facts
from sequencer_operator.observe.tls import observe_tls
from sequencer_operator.observe.upgrade import read_obstacles
from sequencer_operator.observe.volumes import lost_volumes, read_storage_classes, read_volumes, volume_facts
from sequencer_operator.plan.backup_facts import BackupFacts
from sequencer_operator.plan.cluster.backup import STATUS_PORT
from sequencer_operator.plan.cluster.causes import Cause
from sequencer_operator.plan.cluster.identity import identity_from_status, parse_identity
from sequencer_operator.plan.cluster.orphans import silent_services
from sequencer_operator.plan.cluster.placement import is_zone_redundant
from sequencer_operator.plan.cluster.preparation import needs_check
from sequencer_operator.plan.cluster.storage import needs_default_class
from sequencer_operator.plan.conditions import find_true
from sequencer_operator.plan.facts import ClusterFacts, Identity, LearnerFacts, Owner, PodFacts, SetFacts
from sequencer_operator.plan.names import (
    CLUSTER_LABEL,
    FOLLOWS_LABEL,
    MEMBER_LABEL,
    OPERATOR_PODS,
    PART_LABEL,
    SERVICE_LABEL,
    credentials_name,
    members_name,
    record_copy_name,
)
from sequencer_operator.plan.node_config import ADMIN_TOKEN_KEY, bracketed
from sequencer_operator.plan.permissions import BACKUP, MEMBERS, OPERATOR, logged_name
from sequencer_operator.plan.references import pod_references, store_references
from sequencer_operator.plan.secondary_facts import WAITS, WaitingService
from sequencer_operator.plan.service.image_canary import canary_name

logger = logging.getLogger(__name__)


@dataclass(frozen=True)
class ObservedCluster:
    """Facts of a cluster, with the endpoints and the token for commands to its members."""

    facts: ClusterFacts
    token: str
    """Token of the admin endpoints; empty while there is none."""
    admin: dict[int, str]
    """Admin endpoint of each member, as host:port."""
    client: NodeAdmin


async def observe_cluster(
    api: KubeApi, admin: NodeAdmin, found: JsonObject, now: datetime, operator_namespace: str
) -> ObservedCluster:
    """Read the current state of one cluster.

    Args:
        found: The resource, as just read from the API.

    Raises:
        KubeError: An object could not be read.
        ValueError: The record of members is damaged.
    """
    owner = owner_of("SequencerCluster", found)
    resource = SequencerCluster.model_validate(found)
    namespace, labels = owner.namespace, f"{CLUSTER_LABEL}={owner.name}"
    lists, clusters, secret, copy = await asyncio.gather(
        asyncio.gather(
            api.list("StatefulSet", namespace, labels=labels),
            api.list("Pod", namespace, labels=labels),
            api.list("ConfigMap", namespace, labels=labels),
            api.list("Service", namespace, labels=labels),
            api.list("PodDisruptionBudget", namespace, labels=labels),
            api.list("PersistentVolumeClaim", namespace, labels=labels),
            api.list("Node"),
            api.list("ConfigMap", labels=f"{PART_LABEL}=members"),
        ),
        api.list("SequencerCluster"),
        api.read("Secret", namespace, credentials_name(owner.name)),
        api.read("ConfigMap", operator_namespace, record_copy_name(owner.name, namespace)),
    )
    sets, pods, configs, services, budgets, claims, machines, records = lists
    objects = {
        (kind, one["metadata"]["name"]): one
        for kind, found_ones in (
            ("ConfigMap", configs),
            ("Service", services),
            ("PodDisruptionBudget", budgets),
        )
        for one in found_ones
    }
    objects |= {("StatefulSet", one["metadata"]["name"]): one for one in sets if _part(one) == "backup"}
    identity = _identity(objects.get(("ConfigMap", members_name(owner.name))))
    # While the record is missing, the status provides the addresses of the members.
    known = identity or identity_from_status(resource.spec, resource.status)
    endpoints = admin_endpoints(resource, known)
    tls = await observe_tls(api, owner, resource.spec, known, secret)
    channel = Channel(
        owner.name, namespace, resource.spec.tls, known, None if tls is None else tls.secrets.get(OPERATOR)
    )
    client = admin.to(channel, MEMBERS)
    token = admin_token(secret)
    copier = next((one for one in pods if _part(one) == "backup"), None)
    of_learners = admin_endpoints(resource, known, of_learners=True)
    answers, backup = await asyncio.gather(
        client.read_all(endpoints | of_learners if token else {}, token),
        _read_backup(admin.to(channel, BACKUP), copier),
    )
    # Ignore a node that answers at the address of another member.
    nodes, learners = (
        {member: node for member, node in answers.items() if node.id == member and member in asked}
        for asked in (endpoints, of_learners)
    )
    needed = store_references(resource.spec.backup) + pod_references(resource.spec.pod)
    references = await read_references(api, namespace, needed, secret)
    members = () if known is None or resource.spec.bootstrap is None else known.members
    new = [
        one.id for one in members if not one.is_initialised and one.id in endpoints.keys() - answers.keys()
    ]
    steps = await asyncio.gather(*(client.read_restore_step(endpoints[member]) for member in new))
    is_waiting = known is not None and known.is_waiting and bool(token)
    # Kubernetes needs a moment to create the pods of a new StatefulSet. So events are read only if pods were missing in
    # the previous round, too.
    reported = resource.status.members + (resource.status.learners or [])
    was_lacking = any(member.cause == Cause.NO_POD for member in reported)
    member_pods, learner_pods = _pods(pods, "member"), _pods(pods, "learner")
    lacks_pods = was_lacking and len(member_pods | learner_pods) < len(sets)
    refused = await read_refused_pods(api, namespace) if lacks_pods else {}
    taken = taken_ports(records, clusters, but=(namespace, members_name(owner.name)))
    kube_nodes = tuple(kube_node_facts(one, taken) for one in machines)
    copied = (copy or {}).get("data") or {}
    volumes = await read_volumes(api, namespace, claims, copied)
    facts = ClusterFacts(
        owner=owner,
        spec=resource.spec,
        status=resource.status,
        now=now,
        identity=identity,
        record_copy=copied,
        operator_namespace=operator_namespace,
        has_credentials=secret is not None,
        tls=tls,
        objects=objects,
        sets=_sets(sets, "member", refused),
        pods=member_pods,
        nodes=nodes,
        learners=LearnerFacts(sets=_sets(sets, "learner", refused), pods=learner_pods, nodes=learners),
        kube_nodes=kube_nodes,
        claims=dict(sorted((one["metadata"]["name"], claim_size(one)) for one in claims)),
        volumes={claim: volume_facts(one, kube_nodes) for claim, one in volumes.items()},
        lost_volumes=lost_volumes(claims, volumes, member_pods | learner_pods, kube_nodes),
        wipes=_pods(pods, "wipe"),
        pulls=_pods(pods, "pull"),
        salvages=_pods(pods, "salvage"),
        followers=await _read_followers(api, owner) if silent_services(nodes.values()) else frozenset(),
        programs=await _read_programs(api, owner, operator_namespace)
        if is_zone_redundant(resource.spec)
        else {},
        backup_pod=None if copier is None else pod_facts(copier),
        backup=backup,
        references=references,
        restoring={member: step for member, step in zip(new, steps, strict=True) if step},
        secondaries=await client.read_secondaries(endpoints, token) if is_waiting else {},
        waiting_services=await _read_waiting(api, owner) if is_waiting else (),
        search=search_facts(owner.name, pods, records),
    )
    if needs_default_class(facts):
        facts = replace(facts, storage_classes=await read_storage_classes(api))
    if needs_check(facts):
        facts = replace(facts, obstacles=await read_obstacles(api, client, facts, endpoints, token))
    return ObservedCluster(facts, token, endpoints, client)


async def _read_followers(api: KubeApi, owner: Owner) -> frozenset[str | int]:
    return frozenset(
        logged_name(one["metadata"]["name"], StateMachineServiceSpec.model_validate(one["spec"]))
        for one in await api.list("StateMachineService", owner.namespace)
        if one["spec"].get("clusterRef") == owner.name
    )


async def _read_programs(api: KubeApi, owner: Owner, operator_namespace: str) -> dict[str, tuple[str, ...]]:
    replicas, operators = await asyncio.gather(
        api.list("Pod", owner.namespace, labels=f"{FOLLOWS_LABEL}={owner.name},{PART_LABEL}=replica"),
        api.list("Pod", operator_namespace, labels=OPERATOR_PODS),
    )
    # The one pod that tries a new image answers nobody.
    sets = ((one["metadata"]["name"].rpartition("-")[0], one) for one in replicas)
    pods = [
        *(
            (f"StatefulSet {name}", one)
            for name, one in sets
            if name != canary_name(one["metadata"]["labels"][SERVICE_LABEL])
        ),
        *(("the operator", one) for one in operators),
    ]
    found: dict[str, tuple[str, ...]] = {}
    for name, pod in pods:
        if not (facts := pod_facts(pod)).is_deleting and not facts.is_finished:
            found[name] = (*found.get(name, ()), facts.kube_node)
    return found


async def _read_waiting(api: KubeApi, owner: Owner) -> tuple[WaitingService, ...]:
    listed = await api.list("StateMachineService", owner.namespace)
    found = (_waiting_service(one) for one in listed if one["spec"].get("clusterRef") == owner.name)
    return tuple(sorted(found, key=lambda one: one.name))


def _waiting_service(found: JsonObject) -> WaitingService:
    name, resource = found["metadata"]["name"], StateMachineService.model_validate(found)
    logged, ready = logged_name(name, resource.spec), find_true(resource.status.conditions, "Ready")
    is_current = resource.status.observed_generation == found["metadata"]["generation"]
    facts = (ready.facts if ready is not None else None) or ConditionFacts()
    return WaitingService(
        name=name,
        logged_name=(logged if isinstance(logged, str) else name)
        if resource.spec.kind is ServiceKind.MACHINE
        else None,
        is_ready=is_current and ready is not None and ready.reason == WAITS,
        version=facts.version,
        start_s=facts.start_seconds or 0,
    )


def _identity(record: JsonObject | None) -> Identity | None:
    return None if record is None else parse_identity(record.get("data") or {})


def admin_endpoints(
    resource: SequencerCluster, identity: Identity | None, *, of_learners: bool = False
) -> dict[int, str]:
    """Return the admin endpoint of each member, or of each learner, as host:port."""
    if identity is None:
        return {}
    port = resource.spec.network.ports.admin if identity.ports is None else identity.ports[1]
    asked = identity.learners if of_learners else identity.members
    return {member.id: f"{bracketed(member.host)}:{port}" for member in asked if member.host}


def admin_token(secret: JsonObject | None) -> str:
    """Return the token of the admin endpoints; empty while there is none."""
    if secret is None:
        return ""
    return base64.b64decode((secret.get("data") or {}).get(ADMIN_TOKEN_KEY, "")).decode().strip()


def _member(found: JsonObject) -> int:
    return int((found["metadata"].get("labels") or {}).get(MEMBER_LABEL, 0))


def _part(found: JsonObject) -> str:
    return str((found["metadata"].get("labels") or {}).get(PART_LABEL, ""))


async def _read_backup(admin: NodeAdmin, pod: JsonObject | None) -> BackupFacts | None:
    address = (pod or {}).get("status", {}).get("podIP", "")
    return await admin.read_backup(f"{bracketed(address)}:{STATUS_PORT}") if address else None


def _sets(found: list[JsonObject], part: str, refused: dict[str, str]) -> dict[int, SetFacts]:
    return {
        _member(one): set_facts(one, refused.get(one["metadata"]["name"], ""))
        for one in found
        if _member(one) and _part(one) == part
    }


def _pods(found: list[JsonObject], part: str) -> dict[int, PodFacts]:
    return {
        _member(one): pod_facts(one)
        for one in found
        if _member(one) and one["metadata"]["labels"].get(PART_LABEL) == part
    }
