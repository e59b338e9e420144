"""Changes the set of members of a cluster under load: `kubectl scale`, and a member that moves to another node.

The input is a cluster with one member. It moves to another Kubernetes node, becomes a cluster of three, and has one
member again. The test checks that each acknowledged message is in the log once, at its position, and that no id is used
twice.
"""

import pytest
from support.processes.cluster import show

from e2e.cluster import KubeNode, until
from e2e.installation import Installation
from e2e.namespaces import POD_WAIT_S, Namespace
from e2e.operated_cluster import OperatedCluster, new_cluster
from e2e.publishing import Publishing

pytestmark = [pytest.mark.soak, pytest.mark.docker]


def test_members_join_and_leave_while_a_client_publishes(
    namespace: Namespace, operator: Installation, kube_nodes: list[KubeNode]
) -> None:
    assert operator.holder()
    first = new_cluster(namespace, replicas=1)
    # Any Kubernetes node may have a member, always at the same port.
    port = first.addresses[1].rpartition(":")[2]
    addresses = [f"{node.address}:{port}" for node in kube_nodes]
    with Publishing(first.client_at(addresses)) as publishing:
        namespace.run("annotate", "seq", "main", "sequencer.dev/replace=1")
        moved = wait_for_members(first, {2})
        assert moved.kube_nodes[2] != first.kube_nodes[1]

        namespace.run("scale", "seq/main", "--replicas=3")
        grown = wait_for_members(first, {2, 3, 4})
        assert len(set(grown.kube_nodes.values())) == 3

        namespace.run("scale", "seq/main", "--replicas=1")
        last = wait_for_members(first, None)
        assert set(last.addresses) < {2, 3, 4}
        publishing.wait_for_more()
    show("one member moves, becomes three, and one again", longest_gap_ms=round(publishing.gap_s * 1000))


def wait_for_members(cluster: OperatedCluster, ids: set[int] | None) -> OperatedCluster:
    """Wait until a cluster is ready with these members, or with a single one, and return it with their addresses."""
    resource = cluster.resource

    def look() -> bool:
        status = resource.status()
        found = {one["id"] for one in status["members"]}
        return status["phase"] == "Ready" and (found == ids if ids else len(found) == 1)

    until(
        f"the cluster has members {ids or 1}",
        look,
        limit_s=2 * POD_WAIT_S,
        look="See `kubectl describe seq main`.",
    )
    return OperatedCluster(resource.namespace, resource.name)
