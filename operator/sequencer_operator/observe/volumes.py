"""Reads the persistent volumes of members, and finds the members and replicas whose volume is gone."""

import asyncio
import json
import logging
from collections.abc import Iterable
from functools import partial

from sequencer_operator.api.common import JsonObject
from sequencer_operator.kube import KubeApi, KubeError
from sequencer_operator.observe.objects import kube_node_facts, pod_facts
from sequencer_operator.plan.cluster.record_copy import VOLUMES_KEY
from sequencer_operator.plan.facts import KubeNode, LostClaim, PodFacts, Volume
from sequencer_operator.plan.names import MEMBER_LABEL, POLICY_ANNOTATION

logger = logging.getLogger(__name__)

_OF_ONE_NODE = ("/hostname", "/node", "/nodename")
"""Endings of the labels by which storage drivers bind a local volume to its Kubernetes node."""
_DEFAULT_CLASS = "storageclass.kubernetes.io/is-default-class"


async def read_storage_classes(api: KubeApi) -> tuple[str, ...] | None:
    """Return the names of all storage classes; None if one of them is the default."""
    classes = [one["metadata"] for one in await api.list("StorageClass")]
    has_default = any((one.get("annotations") or {}).get(_DEFAULT_CLASS) == "true" for one in classes)
    return None if has_default else tuple(sorted(one["name"] for one in classes))


async def read_volumes(
    api: KubeApi,
    namespace: str,
    claims: list[JsonObject],
    copied: dict[str, str],
) -> dict[str, JsonObject]:
    """Return the volumes of some claims, and of those that the copy of a record names, by the name of the claim."""
    bound = {one["metadata"]["name"]: one["spec"].get("volumeName") for one in claims}
    names = json.loads(copied.get(VOLUMES_KEY, "{}")) | {claim: name for claim, name in bound.items() if name}
    volumes = await asyncio.gather(*(api.read("PersistentVolume", "", name) for name in names.values()))
    return {
        claim: found
        for claim, found in zip(names, volumes, strict=True)
        # Somebody may have given a retained volume to another claim.
        if found
        and {"namespace": namespace, "name": claim}.items() <= found["spec"].get("claimRef", {}).items()
    }


def volume_facts(found: JsonObject, machines: tuple[KubeNode, ...]) -> Volume:
    """Convert a PersistentVolume into facts."""
    return Volume(
        name=found["metadata"]["name"],
        size=found["spec"]["capacity"]["storage"],
        policy=found["spec"]["persistentVolumeReclaimPolicy"],
        former_policy=(found["metadata"].get("annotations") or {}).get(POLICY_ANNOTATION, ""),
        kube_nodes=frozenset(one.name for one in machines if _can_attach(found, one)),
    )


def _can_attach(volume: JsonObject, machine: KubeNode) -> bool:
    def holds(rule: JsonObject) -> bool:
        value, values = machine.labels.get(rule["key"]), rule.get("values") or ()
        return {
            "In": value in values,
            "NotIn": value not in values,
            "Exists": value is not None,
            "DoesNotExist": value is None,
        }.get(rule["operator"], False)

    terms = _terms(volume)
    return not terms or any(
        all(map(holds, term.get("matchExpressions") or []))
        and all(
            (machine.name in one["values"]) == (one["operator"] == "In")
            for one in term.get("matchFields") or []
        )
        for term in terms
    )


def _terms(volume: JsonObject) -> list[JsonObject]:
    return volume["spec"].get("nodeAffinity", {}).get("required", {}).get("nodeSelectorTerms") or []


def lost_volumes(
    claims: list[JsonObject],
    volumes: dict[str, JsonObject],
    pods: dict[int, PodFacts],
    machines: tuple[KubeNode, ...],
) -> dict[int, str]:
    """Return why the volume of a member is gone, as a clause, by member. `volumes` is from `read_volumes`."""
    lost: dict[int, str] = {}
    for claim in claims:
        member = int((claim["metadata"].get("labels") or {}).get(MEMBER_LABEL, 0))
        is_waiting = member in pods and not pods[member].kube_node
        if found := _loss(claim, volumes.get(claim["metadata"]["name"]) if is_waiting else None, machines):
            lost[member] = found.why
    return lost


async def read_lost_claims(
    api: KubeApi, namespace: str, pods: Iterable[JsonObject]
) -> tuple[tuple[PodFacts, LostClaim | None], ...]:
    """Return the pods of replicas that wait for a volume that is gone, each with its claim if that still exists."""
    waiting = [pod for pod in map(pod_facts, pods) if not pod.kube_node and not pod.is_deleting]
    if not waiting:
        return ()
    # A StatefulSet creates a claim before its pod, so a claim that is missing now was deleted.
    listed, nodes = await asyncio.gather(api.list("PersistentVolumeClaim", namespace), api.list("Node"))
    claims = {one["metadata"]["name"]: one for one in listed}
    machines = tuple(kube_node_facts(one, {}) for one in nodes)
    lost: list[tuple[PodFacts, LostClaim | None]] = []
    for pod in waiting:
        claim = claims.get(f"state-{pod.name}")
        found = None if claim is None else _loss(claim, await _read_volume(api, claim), machines)
        if claim is None or found is not None:
            lost.append((pod, found))
    return tuple(lost)


async def _read_volume(api: KubeApi, claim: JsonObject) -> JsonObject | None:
    """Return the volume of a claim; None if it cannot be read, so that it does not count as lost."""
    name = claim["spec"].get("volumeName", "")
    try:
        return await api.read("PersistentVolume", "", name) if name else None
    except KubeError as error:
        logger.warning("cannot check whether volume %s is lost: %s", name, error)
        return None


def _loss(claim: JsonObject, volume: JsonObject | None, machines: tuple[KubeNode, ...]) -> LostClaim | None:
    """Return the evidence that the volume of a claim is gone. Without `volume` or `machines`, only the claim counts."""
    name = claim["spec"].get("volumeName", "")
    loss = partial(LostClaim, name=claim["metadata"]["name"], uid=claim["metadata"]["uid"])
    if claim.get("status", {}).get("phase") == "Lost":
        return loss(volume="", why=f"its volume {name} is deleted")
    if volume is None or not machines or not _is_on_deleted_node(volume, machines):
        return None
    return loss(volume=name, why=f"the Kubernetes node of its volume {name} is deleted")


def _is_on_deleted_node(volume: JsonObject, machines: tuple[KubeNode, ...]) -> bool:
    """A zone without nodes is no evidence, because its volumes stay."""
    terms = _terms(volume)

    def names_missing_node(rule: JsonObject) -> bool:
        # A node that has just registered lacks the labels of storage drivers, so its name counts, too.
        known = {name for one in machines for name in (one.name, one.labels.get(rule["key"]))}
        return (
            rule["key"].endswith(_OF_ONE_NODE)
            and rule["operator"] == "In"
            and not known & set(rule["values"])
        )

    return bool(terms) and all(
        any(map(names_missing_node, term.get("matchExpressions") or [])) for term in terms
    )
