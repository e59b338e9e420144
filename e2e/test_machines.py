"""Replaces all Kubernetes nodes of a default cluster, one after another, while a client publishes and services run.

One node returns with an empty disk, one is drained and deleted, and one is deleted while its pods run. No step touches
the cluster's resource, and only the disruption budget decides when the next node goes, as in a provider's node upgrade.
The test checks that the budget opens only for three voters, that the log has each acknowledged message once at its
position, that the bank's balance is right, and that its replicas, a gateway and the archiver follow the new members.
The object store runs on one of the nodes, so it begins empty again at the end.
"""

import json
import time

import pytest
from support.processes.cluster import show

from e2e.bank import GATEWAY, SMALL, Bank, load_banks
from e2e.cluster import ClusterError, KubeNode, Provider, until
from e2e.namespaces import POD_WAIT_S, Namespace
from e2e.object_store import ObjectStorage
from e2e.operated_cluster import OperatedCluster, Resource, new_cluster
from e2e.publishing import Publishing

pytestmark = [pytest.mark.alone, pytest.mark.soak, pytest.mark.docker]

STEP_S = 2 * POD_WAIT_S
"""Kubernetes takes a minute to collect the pods of a deleted node, among which the operator may be."""


def test_all_kubernetes_nodes_are_replaced_under_load(
    first_nodes: dict[str, KubeNode], namespace: Namespace, provider: Provider, storage: ObjectStorage
) -> None:
    kubectl, began_s = namespace.kubectl, time.monotonic()
    load_banks(provider, 1)
    bank = Bank(first := new_cluster(namespace))
    resource = first.resource
    assert resource.condition("BackupMissing")["status"] == "True"
    storage.grant(namespace)
    resource.patch({"backup": storage.backup})
    bank.apply(1)
    door = new_gateway(namespace)
    bank.answers(1)
    door.wait_for("Ready")
    emptied, drained, deleted = (first_nodes[first.kube_nodes[member]] for member in (1, 2, 3))
    with Publishing(first.client()) as publishing:
        publishing.wait_for_more()
        provider.replace_node(emptied.number)
        now = wait_for_the_budget(first, next_member=2, voters={2, 3, 4})
        assert now.kube_nodes[4] == emptied.name

        words = ("drain", drained.name, "--ignore-daemonsets", "--delete-emptydir-data", "--force")
        kubectl.run(*words, limit_s=STEP_S)
        kubectl.run("delete", "node", drained.name)
        provider.replace_node(drained.number, is_renamed=True)
        wait_for_the_budget(first, next_member=3, voters={3, 4, 5})

        kubectl.run("delete", "node", deleted.name)
        until(
            "the operator asks for a node",
            lambda: resource.condition("PlacementSatisfied").get("reason") == "ReplacementBlocked",
            limit_s=STEP_S,
            look="See `kubectl describe seq main`.",
        )
        provider.replace_node(deleted.number, is_renamed=True)
        bank.cluster = wait_for_the_budget(first, next_member=4, voters={4, 5, 6})
        publishing.wait_for_more()

    storage.namespace.run("delete", "pod", "s3", "--ignore-not-found", "--force")
    storage = ObjectStorage(kubectl, storage.namespace.name)

    def all_follow() -> bool:
        pods = ("bank-0", "bank-1", "door-0", "door-1", "main-backup-0")
        try:
            told = [namespace.run("exec", pod, "--", "printenv", "SEQUENCER_ADDRESSES") for pod in pods]
        except ClusterError:
            return False
        current = set(bank.cluster.addresses.values())
        return all(len(current & set(one.strip().split(","))) >= 2 for one in told)

    until("all pods know most addresses", all_follow, limit_s=STEP_S, look="See `kubectl get pods`.")
    bank.answers(1)
    door.wait_for("Ready")
    assert door.status()["activeGateway"]
    storage.wait_for_log(namespace, "main", bank.cluster.wait_until_all_agree())
    assert set(bank.cluster.kube_nodes.values()) == {one.name for one in provider.nodes()}
    assert [past["result"] for past in resource.status()["history"]] == ["Succeeded"] * 3
    show(
        "all Kubernetes nodes were replaced",
        seconds=round(time.monotonic() - began_s),
        messages=publishing.acknowledged,
        longest_gap_ms=round(publishing.gap_s * 1000),
    )


def new_gateway(namespace: Namespace) -> Resource:
    """Apply a gateway with two replicas."""
    door = Resource(namespace, "statemachineservice", "door")
    spec = {
        **GATEWAY,
        "replicas": 2,
        "network": {"port": 8080},
    }
    door.apply(spec | SMALL)
    return door


def wait_for_the_budget(cluster: OperatedCluster, *, next_member: int, voters: set[int]) -> OperatedCluster:
    """Wait until the budget has refused to evict a member, and then allows it. Check who votes at that moment."""
    namespace, pod = cluster.namespace, cluster.pod(next_member)
    path = f"/api/v1/namespaces/{namespace.name}/pods/{pod}/eviction?dryRun=All"
    eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod}})

    def may_evict() -> bool:
        try:
            namespace.kubectl.run("create", "--raw", path, "--filename=-", stdin=eviction)
        except ClusterError as error:
            if "disruption budget" not in str(error):
                raise
            return False
        return True

    look = f"See `kubectl --namespace {namespace.name} describe seq,pdb main`."
    until("the budget is used up", lambda: not may_evict(), limit_s=STEP_S, look=look)
    until(f"the budget allows to evict {pod}", may_evict, limit_s=STEP_S, look=look)
    now = OperatedCluster(namespace, cluster.resource.name)
    members = now.admin(next_member).status().members
    assert {one.id: one.role for one in members} == dict.fromkeys(voters, "voter")
    cluster.resource.wait_for("Ready")
    return OperatedCluster(namespace, cluster.resource.name)
