"""Reads what prevents the upgrade of a cluster to this release; `plan.upgrade_check` decides."""

import asyncio

from sequencer_operator.kube import KubeApi
from sequencer_operator.node_admin import NodeAdmin
from sequencer_operator.plan.facts import ClusterFacts
from sequencer_operator.plan.upgrade_check import Obstacle, find_obstacles, services_to_view


async def read_obstacles(
    api: KubeApi, client: NodeAdmin, facts: ClusterFacts, endpoints: dict[int, str], token: str
) -> tuple[Obstacle, ...]:
    """Ask the leader, and read the resources of the cluster's services.

    Args:
        endpoints: Admin endpoint of each member, as host:port.

    Raises:
        KubeError: The resources could not be read.
    """
    leaders = (one for one in facts.nodes.values() if one.role == "leader")
    leader = max(leaders, key=lambda one: one.term, default=None)
    address = "" if leader is None else endpoints[leader.id]
    status = await client.read_path(address, token, "/v1/status") if address else None
    services = [] if status is None else services_to_view(status)
    views = await asyncio.gather(
        *(client.read_path(address, token, f"/v1/services/{one}") for one in services)
    )
    fields = [
        (one["metadata"]["name"], field)
        for one in await api.list("StateMachineService", facts.owner.namespace)
        for field in ("inProcess", "recompute")
        if one["spec"].get("clusterRef") == facts.owner.name and (one["spec"].get("canary") or {}).get(field)
    ]
    return tuple(find_obstacles(status, dict(zip(services, views, strict=True)), fields=fields))
