"""Tests the deletion of a cluster, and the second application of the same manifest.

The inputs are both deletion policies. The tests check that a new cluster uses retained data again, that data is deleted
only if both the policy and the annotation demand it, and that no resource waits for ever for a removed operator.
"""

import pytest
from support.processes.load import Load

from e2e.cluster import until
from e2e.installation import NAMESPACE as OPERATOR_NAMESPACE
from e2e.installation import Installation
from e2e.namespaces import POD_WAIT_S, Namespace
from e2e.operated_cluster import KIND, SMALL, Resource, new_cluster

CONFIRM = "sequencer.dev/confirm-delete"

pytestmark = pytest.mark.usefixtures("operator")


def no_pods(namespace: Namespace) -> None:
    """Wait until all pods of a namespace are gone."""
    until(
        f"{namespace.name} has no pods",
        lambda: not namespace.kubectl.get("pods", "--namespace", namespace.name)["items"],
        limit_s=POD_WAIT_S,
        look=f"See `kubectl --namespace {namespace.name} get pods`.",
    )


def test_data_outlives_the_resource_unless_that_says_twice_to_delete_it(namespace: Namespace) -> None:
    cluster = new_cluster(namespace)
    with Load(cluster, rate_per_s=100, client=cluster.client) as load:
        load.finish("before the resource is deleted")
    end = cluster.wait_until_all_agree()
    cluster.resource.delete()
    no_pods(namespace)
    again = new_cluster(namespace, deletionPolicy="Delete")
    assert again.name == cluster.name
    assert again.wait_until_all_agree() > end

    namespace.run("annotate", KIND, "main", f"{CONFIRM}=main")
    again.resource.delete(limit_s=2 * POD_WAIT_S)
    no_pods(namespace)
    for kind, name in (("configmap", "main-members"), ("secret", "main-credentials")):
        assert not Resource(namespace, kind, name).is_there()
    # The same manifest now creates a new cluster, on nodes without data of the first one.
    assert new_cluster(namespace).name != cluster.name


def test_data_outlives_the_namespace(namespace: Namespace) -> None:
    cluster = new_cluster(namespace, replicas=1)
    with Load(cluster, rate_per_s=100, client=cluster.client) as load:
        load.finish("before the namespace is deleted")
    end = cluster.wait_until_all_agree()
    namespace.kubectl.run("delete", "namespace", namespace.name)
    namespace.kubectl.run("create", "namespace", namespace.name)
    again = new_cluster(namespace, replicas=1)
    assert again.name == cluster.name
    assert again.wait_until_all_agree() > end


def test_a_namespace_that_admits_no_such_pods_is_named_until_it_does(namespace: Namespace) -> None:
    label = "pod-security.kubernetes.io/enforce"
    namespace.kubectl.run("label", "--overwrite", "namespace", namespace.name, f"{label}=baseline")
    cluster = Resource(namespace, KIND, "main")
    cluster.apply(
        SMALL | {"deletionPolicy": "Delete", "network": {"ports": {"link": 20900, "admin": 20901}}},
        annotations={CONFIRM: "main"},
    )
    until(
        "the condition names the reason",
        lambda: cluster.condition("Ready").get("reason") == "PodSecurity",
        limit_s=POD_WAIT_S,
        look=f"See `kubectl --namespace {namespace.name} describe {KIND} main`.",
    )
    # Follow the advice in the condition. The operator retries before the back-off of Kubernetes ends.
    namespace.kubectl.run("label", "--overwrite", "namespace", namespace.name, f"{label}=privileged")
    cluster.wait_for("Ready")
    # The namespace is deleted with its content, so the data can no longer be deleted. The report about it must remain.
    data = cluster.status()["clusterId"]
    namespace.kubectl.run("delete", "namespace", namespace.name, limit_s=2 * POD_WAIT_S)
    left = Namespace(OPERATOR_NAMESPACE, namespace.kubectl)
    assert data in left.run("get", "configmap", f"data-left-{data}", "--output=jsonpath={.data.places}")


@pytest.mark.alone
def test_helm_upgrades_and_uninstalls_without_touching_a_cluster(
    namespace: Namespace, operator: Installation
) -> None:
    cluster = new_cluster(namespace, replicas=1, deletionPolicy="Delete")
    before = cluster.uids()
    with Load(cluster, rate_per_s=100, client=cluster.client) as load:
        operator.upgrade(logLevel="debug", replicas=2)
        assert len(operator.pods()) == 2
        gone = operator.kill()
        operator.wait_for_another(gone)
        operator.uninstall()
        # The definitions are kept, but the finalizer is removed, so that deletions do not hang without an operator.
        Resource(namespace, KIND, "other").apply(SMALL | {"paused": True})
        load.wait_for_more()
        operator.upgrade()
        cluster.resource.wait_for("Ready")
        load.finish("the operator is upgraded, removed and installed")
    assert cluster.uids() == before
    operator.uninstall()
    try:
        cluster.resource.delete()
    finally:
        operator.upgrade()
