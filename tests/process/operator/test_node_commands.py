"""The operator's commands against real nodes: they change the membership under one lease, also across a new leader.

Input: three nodes on loopback. A learner is added, the leadership moves, and the learner is removed again.
"""

import asyncio
from pathlib import Path
from uuid import uuid4

import aiohttp
import pytest
from sequencer._native import CLUSTER_VERSION
from sequencer.client import Client
from sequencer.types import FrameKind, Position
from sequencer_operator.apply.orders import Leases, Orders
from sequencer_operator.node_admin import NodeAdmin, OrderRefusedError
from sequencer_operator.plan.actions import ChangeMember, MemberChange, Reason
from support.processes.cluster import Cluster, with_patient_leader
from support.processes.dev_cluster import WAIT_S, wait_for


def test_all_commands_go_on_under_one_lease_whoever_leads(tmp_path: Path) -> None:
    async def story(cluster: Cluster) -> None:
        admin = {node: config.admin for node, config in cluster.configs.items()}
        async with aiohttp.ClientSession() as session:
            orders = Orders(
                NodeAdmin(session), Leases(), cluster=cluster.name, epoch=1, endpoints=admin, token=""
            )

            async def change(what: MemberChange, leader: int, member: int) -> None:
                order = ChangeMember(
                    change=what, leader=leader, member=member, data=data[member], reason=Reason.CHANGED
                )
                async with asyncio.timeout(WAIT_S):
                    # A leader changes the membership itself when it first hears from a founding member.
                    while True:
                        try:
                            return await orders.change_member(order)
                        except OrderRefusedError as error:
                            if error.kind != "change_pending":
                                raise

            async def transfer(to: int) -> None:
                await orders.transfer(leader=cluster.leader(), to=to)
                await asyncio.to_thread(
                    wait_for, lambda: cluster.leader() == to, f"the election of node {to}"
                )

            data = {4: str(uuid4()), 5: str(uuid4())}
            first = cluster.leader()
            second = min(set(admin) - {first})
            await change(MemberChange.ADD, first, 4)
            await transfer(second)
            await change(MemberChange.ADD, second, 5)
            await transfer(first)
            await change(MemberChange.REMOVE, first, 4)
            await change(MemberChange.REMOVE, first, 5)
            nodes = await NodeAdmin(session).read_all(admin, token="")
            assert nodes[first].members == {1: True, 2: True, 3: True}
            assert nodes[first].takeover_ms is not None

            await orders.compare(first)
            await asyncio.to_thread(cluster.wait_until_all_agree)
            nodes = await NodeAdmin(session).read_all(admin, token="")
            assert nodes[first].checkpoint is not None
            assert [node.checkpoint for node in nodes.values()] == [nodes[first].checkpoint] * 3
            await orders.finalize(leader=first, version=nodes[first].supported_version)
            reports = await NodeAdmin(session).read_all(admin, token="")
            assert reports[first].cluster_version == CLUSTER_VERSION

    with Cluster(tmp_path, change=with_patient_leader, version=1) as cluster:
        asyncio.run(story(cluster))


def test_commands_go_on_after_the_lease_has_expired_in_a_quiet_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def story(cluster: Cluster) -> None:
        admin, leader = {node: config.admin for node, config in cluster.configs.items()}, cluster.leader()
        client = Client(list(cluster.addresses.values()), cluster=cluster.name)
        async with aiohttp.ClientSession() as session, client, asyncio.timeout(WAIT_S):
            orders = Orders(
                NodeAdmin(session), Leases(), cluster=cluster.name, epoch=1, endpoints=admin, token=""
            )
            with monkeypatch.context() as short:
                short.setattr("sequencer_operator.node_admin.LEASE_TIMEOUT_MS", 1500)
                await orders.fence(leader)
            await anext(client.subscribe(Position(0), kinds=[FrameKind.SESSION_CLOSE]))
            with pytest.raises(OrderRefusedError) as refused:
                await orders.finalize(leader=leader, version=2)
            assert refused.value.kind == "session_expired"
            await orders.finalize(leader=leader, version=2)
            assert (await NodeAdmin(session).read_all(admin, token=""))[leader].cluster_version == 2

    with Cluster(tmp_path, nodes=1, version=1) as cluster:
        cluster.wait_until_all_agree()
        asyncio.run(story(cluster))
