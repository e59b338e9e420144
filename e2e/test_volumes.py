"""Members on persistent volumes: they outlive the namespace and their nodes, and their claims grow.

A replica whose volume is on a deleted node gets another one.
A volume is a directory, so the tests check the requests to Kubernetes. A storage driver would enlarge the disk.
"""

import json
import shutil
from collections.abc import Iterator

import pytest
from support.processes.load import Load

from e2e.cluster import KubeNode, until
from e2e.cluster.local.provider import LocalProvider
from e2e.images import image_named
from e2e.namespaces import POD_WAIT_S, Namespace
from e2e.operated_cluster import OperatedCluster, apply_cluster, new_cluster, new_echo
from e2e.publishing import Publishing


@pytest.fixture
def storage_class(namespace: Namespace, kube_nodes: list[KubeNode]) -> Iterator[str]:
    name = namespace.name
    kind = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "provisioner": "kubernetes.io/no-provisioner",
    }
    spec = {
        "storageClassName": name,
        "capacity": {"storage": "1Gi"},
        "accessModes": ["ReadWriteOnce"],
        "hostPath": {"path": f"/var/lib/{name}", "type": "DirectoryOrCreate"},
    }
    # Kubernetes creates the directory for root only.
    container = {
        "name": "own",
        "image": image_named("sequencer-node").reference,
        "command": ["chown", "10001", "/data"],
        "securityContext": {"runAsUser": 0},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    pod = {
        "nodeName": kube_nodes[0].name,
        "restartPolicy": "Never",
        "containers": [container],
        "volumes": [{"name": "data", "hostPath": spec["hostPath"]}],
    }
    for one in (kind, {"kind": "PersistentVolume", "spec": spec}, {"kind": "Pod", "spec": pod}):
        namespace.apply(json.dumps({"apiVersion": "v1", **one, "metadata": {"name": name}}))
    namespace.run("wait", f"pod/{name}", "--for=jsonpath={.status.phase}=Succeeded", "--timeout=60s")
    yield name
    namespace.kubectl.run("delete", "storageclass,persistentvolume", name, "--wait=false")


def wait(what, condition):
    until(what, condition, limit_s=2 * POD_WAIT_S, look="See `kubectl describe seq,pv --all-namespaces`.")


def volumes_of(namespace):
    found = namespace.kubectl.get("persistentvolumes")["items"]
    return {
        one["metadata"]["name"] for one in found if one["spec"]["claimRef"]["namespace"] == namespace.name
    }


@pytest.mark.usefixtures("operator")
def test_default_volumes_outlive_the_namespace_until_the_data_is_deleted(namespace):
    cluster = new_cluster(namespace, replicas=1, storage={})
    with Load(cluster, rate_per_s=100, client=cluster.client) as load:
        load.finish("before the namespace is deleted")
    end, volumes = cluster.wait_until_all_agree(), volumes_of(namespace)
    namespace.kubectl.run("delete", "namespace", namespace.name)
    namespace.kubectl.run("create", "namespace", namespace.name)
    again = new_cluster(namespace, replicas=1, storage={}, deletionPolicy="Delete")
    assert (again.name, volumes_of(namespace), len(volumes)) == (cluster.name, volumes, 1)
    assert again.wait_until_all_agree() > end
    namespace.run("annotate", "seq", "main", "sequencer.dev/confirm-delete=main")
    again.resource.delete()
    wait("the volume is deleted", lambda: not volumes_of(namespace))


@pytest.mark.soak
@pytest.mark.alone
@pytest.mark.usefixtures("operator")
def test_a_member_takes_its_volume_to_the_next_node_of_its_zone(namespace, provider, first_nodes):
    cluster = new_cluster(namespace, storage={})
    volumes, lost = volumes_of(namespace), first_nodes[cluster.kube_nodes[1]]
    with Publishing(cluster.client()) as publishing:
        provider.kill_node(lost.number)
        namespace.kubectl.run("delete", "node", lost.name)
        publishing.wait_for_more()
        provider.replace_node(lost.number, is_renamed=True)
        wait("it has moved", lambda: cluster.resource.status()["members"][0]["kubeNode"] != lost.name)
        cluster.resource.wait_for("Ready", limit_s=3 * POD_WAIT_S)
        publishing.wait_for_more()
    now = OperatedCluster(namespace, "main")
    assert (now.name, [*now.addresses], volumes_of(namespace)) == (cluster.name, [1, 2, 3], volumes)


@pytest.mark.soak
@pytest.mark.alone
@pytest.mark.usefixtures("operator")
def test_a_log_on_the_disk_of_a_node_stops_before_the_kubelet_evicts(
    namespace, provider, kube_nodes, request
):
    if not isinstance(provider, LocalProvider):
        pytest.skip("needs the kubelets of the provider `local`")
    node, kubectl = kube_nodes[0], namespace.kubectl
    request.addfinalizer(lambda: provider.evict_below(node.number, None))

    def status():
        return kubectl.get("node", node.name)["status"]

    before = status()["allocatable"]
    provider.evict_below(node.number, shutil.disk_usage(kubectl.kubeconfig).free - (900 << 20))
    wait("the kubelet reports its limit", lambda: status()["allocatable"] != before)
    placement = {"nodeSelector": {"kubernetes.io/hostname": node.name}}
    resource = apply_cluster(namespace, "main", replicas=1, log={}, placement=placement)
    assert "has reached its reserve" in resource.wait_for_condition("DisksAndClockOk", "False")["message"]
    assert {one["type"]: one["status"] for one in status()["conditions"]}["DiskPressure"] == "False"


@pytest.mark.usefixtures("operator")
def test_a_volume_grows_once_its_class_allows_it(
    namespace: Namespace, storage_class: str, kube_nodes: list[KubeNode]
) -> None:
    cluster = new_cluster(
        namespace,
        replicas=1,
        # No platform chooses a user here, so the pod runs as that of its image, and without a group for its volumes.
        pod={"userId": "Auto"},
        placement={"nodeSelector": {"kubernetes.io/hostname": kube_nodes[0].name}},
        storage={"type": "Claim", "size": "1Gi", "className": storage_class},
    )
    before = cluster.uids()
    cluster.resource.patch({"storage": {"size": "2Gi"}})
    assert cluster.resource.wait_for_condition("ChangesApplied", "False")["reason"] == "NotExpandable"
    namespace.kubectl.run("patch", "storageclass", storage_class, "--patch", '{"allowVolumeExpansion": true}')
    size = ("get", "pvc", "data-main-1-0", "--output=jsonpath={.spec.resources.requests.storage}")
    until("the claim has grown", lambda: namespace.run(*size) == "2Gi", limit_s=POD_WAIT_S, look="")
    assert cluster.uids() == before
    cluster.resource.patch({"restart": "now"})
    cluster.resource.wait_for("Ready")
    assert cluster.uids() != before


@pytest.mark.soak
@pytest.mark.usefixtures("operator")
def test_a_replica_leaves_the_volume_of_a_deleted_node_and_the_volume_stays(
    namespace: Namespace, storage_class: str, kube_nodes: list[KubeNode], request: pytest.FixtureRequest
) -> None:
    kubectl, lost = namespace.kubectl, f"{namespace.name}-lost"
    rule = {"key": "kubernetes.io/hostname", "operator": "In", "values": ["deleted"]}
    spec = {
        "storageClassName": storage_class,
        "capacity": {"storage": "1Gi"},
        "accessModes": ["ReadWriteOnce"],
        "persistentVolumeReclaimPolicy": "Delete",
        "claimRef": {"namespace": namespace.name, "name": "state-echo-0"},
        "local": {"path": f"/var/lib/{lost}"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [rule]}]}},
    }
    kubectl.apply(
        json.dumps({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": lost}, "spec": spec})
    )
    request.addfinalizer(lambda: kubectl.run("delete", "persistentvolume", lost, "--wait=false"))
    new_cluster(namespace, replicas=1)
    new_echo(
        namespace,
        placement={"nodeSelector": {"kubernetes.io/hostname": kube_nodes[0].name}},
        state={"type": "Claim", "size": "1Gi", "className": storage_class},
    )
    assert (
        namespace.run("get", "pvc", "state-echo-0", "--output=jsonpath={.spec.volumeName}") == storage_class
    )
    old = kubectl.get("persistentvolume", lost)
    assert (old["spec"]["persistentVolumeReclaimPolicy"], old["status"]["phase"]) == ("Retain", "Released")
