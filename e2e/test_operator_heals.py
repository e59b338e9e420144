"""Tests a cluster of the operator under external load, while pods, Kubernetes nodes and operators fail.

The input is a `SequencerCluster` with three members. The tests delete pods, power off one Kubernetes node, disconnect
one, power off two of three at once, and kill the operator during an upgrade of all members. They check that the cluster
recovers without intervention, that its conditions are correct in the meantime, and that each acknowledged message is in
the log once.
"""

import random
import time

import pytest
from support.processes.cluster import show
from support.processes.load import Load

from e2e.cluster import Provider, until
from e2e.images import image_named
from e2e.installation import Installation
from e2e.namespaces import POD_WAIT_S, Namespace
from e2e.operated_cluster import OperatedCluster, new_cluster

pytestmark = pytest.mark.alone

KILLS = 3
SEED = 8


@pytest.fixture
def cluster(namespace: Namespace, operator: Installation) -> OperatedCluster:
    began_s = time.monotonic()
    made = new_cluster(namespace)
    show("from apply to Ready", seconds=round(time.monotonic() - began_s, 1))
    assert operator.holder()
    return made


def test_it_is_whole_again_after_pods_and_nodes_fail(cluster: OperatedCluster, provider: Provider) -> None:
    resource = cluster.resource
    numbers = {node.name: node.number for node in provider.nodes()}
    with Load(cluster, rate_per_s=100, client=cluster.client) as load:
        leader = cluster.leader()
        follower = min(set(cluster.addresses) - {leader})
        began_s = time.monotonic()
        cluster.delete_pod(follower)
        resource.wait_for("Ready")
        show("a follower's pod was deleted; back and caught up", seconds=round(time.monotonic() - began_s, 1))

        cluster.delete_pod(cluster.leader())
        resource.wait_for("Ready")
        load.wait_for_more()

        powerless = numbers[cluster.kube_nodes[cluster.leader()]]
        provider.kill_node(powerless)
        try:
            load.wait_for_more()
            resource.wait_for("Degraded")
            # `kubectl describe` shows this message, which must name the missing member.
            assert "member " in resource.condition("Ready")["message"]
        finally:
            provider.start_node(powerless)
        resource.wait_for("Ready")

        disconnected = numbers[cluster.kube_nodes[cluster.leader()]]
        provider.cut(disconnected)
        try:
            load.wait_for_more()
        finally:
            provider.heal(disconnected)
        cluster.wait_for_pods()
        resource.wait_for("Ready")
        load.finish("pods and nodes fail, and the operator heals")


@pytest.mark.soak
def test_while_quorum_is_lost_nothing_is_touched_and_it_says_so(
    cluster: OperatedCluster, provider: Provider
) -> None:
    resource = cluster.resource
    numbers = {node.name: node.number for node in provider.nodes()}
    keeper = 1
    away = [numbers[node] for member, node in cluster.kube_nodes.items() if member != keeper]
    left = cluster.uids()[keeper]
    for node in away:
        provider.kill_node(node)
    try:
        lost = resource.wait_for_condition("QuorumLost", "True")
        # A restart that is requested now must wait.
        resource.patch({"restart": "now"})
        until(
            "the operator has seen the change",
            lambda: resource.status()["observedGeneration"] == 2,
            limit_s=POD_WAIT_S,
            look=str(lost),
        )
        assert "2" in lost["message"]
        assert "3" in lost["message"]
        assert cluster.uids()[keeper] == left
    finally:
        for node in away:
            provider.start_node(node)
    # The operator then performs the restart, one member after another.
    resource.wait_for("Ready", limit_s=2 * POD_WAIT_S)
    assert cluster.uids()[keeper] != left


def test_an_upgrade_goes_on_whoever_is_killed_in_the_middle_and_a_missing_image_stops_no_member(
    cluster: OperatedCluster, operator: Installation
) -> None:
    rng = random.Random(SEED)  # noqa: S311  # it need not be hard to guess
    before = cluster.uids()
    with Load(cluster, rate_per_s=100, client=cluster.client) as load:
        cluster.resource.patch({"image": "localhost/no-such-image:1"})
        blocked = cluster.resource.wait_for_condition("UpgradeBlocked", "True")
        assert blocked["reason"] == "ImageFailed", blocked
        assert cluster.uids() == before, "no member was stopped"
        cluster.resource.patch({"image": image_named("sequencer-node").next_reference})
        for kill in range(KILLS):
            replaced = sum(uid != before[member] for member, uid in cluster.uids().items())
            # Use a random delay instead of a condition, so that the kill hits any moment in the restart of a member.
            time.sleep(rng.uniform(0.0, 3.0))
            gone = operator.kill()
            seconds = operator.wait_for_another(gone)
            show("an operator was killed", kill=kill, replaced=replaced, another_after_s=round(seconds, 1))
        cluster.resource.wait_for("Ready", limit_s=2 * POD_WAIT_S)
        after = cluster.uids()
        assert all(after[member] != uid for member, uid in before.items())
        load.finish("all members were upgraded, the leader last")
    newest = cluster.resource.status()["history"][0]
    assert (newest["type"], newest["result"]) == ("Upgrade", "Succeeded"), newest
    assert newest["image"] == image_named("sequencer-node").next_reference
