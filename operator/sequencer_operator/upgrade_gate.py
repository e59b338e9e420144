"""Decides whether this operator may replace one of an earlier release. It changes nothing.

The chart runs it before `helm upgrade` changes anything. It is also the init container of the operator, so that the
earlier pods stay with any tool that applies manifests.

Invariant: it refuses only while a pod of an earlier operator exists. So each restart after the upgrade passes.
"""

import asyncio
import re
import time
from datetime import UTC, datetime
from typing import Final

import aiohttp
from kubernetes.aio.client import ApiClient

from sequencer_operator.api.common import JsonObject
from sequencer_operator.kube import KubeApi
from sequencer_operator.node_admin import NodeAdmin
from sequencer_operator.observe.cluster import observe_cluster
from sequencer_operator.observe.objects import pod_facts
from sequencer_operator.observe.upgrade import read_obstacles
from sequencer_operator.plan.cluster.preparation import describe_obstacle
from sequencer_operator.plan.names import OPERATOR_PODS
from sequencer_operator.plan.upgrade_check import UNKNOWN, Obstacle
from sequencer_operator.process import load_config

PATIENCE_S: Final = 15.0
"""Time for an election or a restart that is under way, in s."""
_EARLIER: Final = re.compile(r"0\.[0-4]\..*")


async def find_refusals(namespace: str, watched: tuple[str, ...] = ()) -> list[str]:
    """Return each reason to keep the earlier operator, with its step.

    Args:
        namespace: Namespace of the operator's pods.
        watched: The only namespaces with resources; empty for all.

    Raises:
        KubeError: The API server refused or did not answer.
        ValueError: A resource, or the record of its members, is damaged.
    """
    deadline_s = time.monotonic() + PATIENCE_S
    async with ApiClient(await load_config()) as client, aiohttp.ClientSession(trust_env=False) as session:
        api, admin = KubeApi(client, watched), NodeAdmin(session)
        if not any(map(_is_earlier, await api.list("Pod", namespace, labels=OPERATOR_PODS))):
            return []
        while True:
            clusters = await api.list("SequencerCluster")
            each = await asyncio.gather(*(_obstacles(api, admin, one, namespace) for one in clusters))
            found = [(one["metadata"], it) for one, own in zip(clusters, each, strict=True) for it in own]
            if {it.code for _, it in found} != {UNKNOWN} or time.monotonic() >= deadline_s:
                return [
                    f"Cluster {one['name']} in {one['namespace']}: {describe_obstacle(it)}"
                    for one, it in found
                ]
            await asyncio.sleep(1.0)


def _is_earlier(pod: JsonObject) -> bool:
    facts, release = pod_facts(pod), pod["metadata"]["labels"].get("app.kubernetes.io/version", "")
    return bool(_EARLIER.fullmatch(release)) and not facts.is_deleting and not facts.is_finished


async def _obstacles(api: KubeApi, admin: NodeAdmin, found: JsonObject, namespace: str) -> list[Obstacle]:
    if found["metadata"].get("deletionTimestamp") or not (found.get("status") or {}).get("clusterId"):
        return []
    seen = await observe_cluster(api, admin, found, datetime.now(UTC), namespace)
    facts, identity = seen.facts, seen.facts.identity
    has_log = bool(facts.nodes) or (
        identity is not None and any(one.is_initialised for one in identity.members)
    )
    obstacles = await read_obstacles(api, seen.client, facts, seen.admin, seen.token)
    # Neither a secondary site nor a cluster that has never started runs anything. The operator leaves a paused one
    # alone, and checks it before it stops a member.
    return [one for one in obstacles if one.code != UNKNOWN or (has_log and not facts.spec.paused)]
