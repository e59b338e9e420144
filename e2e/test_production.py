"""Applies manifests/production.yaml and manifests/canary.yaml, with the test's images, store and sizes.

Everything is real, except for the server behind the gate, which answers in the format of Prometheus. The test checks
zones, cores, the backup, and that the gate holds a version back. Then it tries the cluster from the host network:
without a certificate, and with a narrow one.
"""

import base64
import json
from collections.abc import Callable
from typing import Any

import pytest
import yaml
from sequencer.admin.endpoint import AdminClient
from sequencer.client.blocking import Client
from sequencer.errors import FailedError, NotAuthorizedError, RefusedError
from sequencer.types import Position
from support.fakes.kubernetes_api import merged

from e2e import bank as banks
from e2e.canaries import canary_of, wait
from e2e.cluster import ClusterError, Provider, until
from e2e.cluster.cache import REPOSITORY
from e2e.cluster.local.configuration import has_exclusive_cores
from e2e.images import image_named
from e2e.namespaces import POD_WAIT_S, Namespace
from e2e.object_store import ObjectStorage
from e2e.operated_cluster import KIND, SMALL, OperatedCluster, Resource
from e2e.plugin import run_plugin

ALERTS = """
import http.server, json, os

class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        series = [] if os.path.exists("/tmp/resolved") else [{"metric": {"alertname": "Fire"}, "value": [0, "1"]}]
        body = json.dumps({"data": {"resultType": "vector", "result": series}}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

http.server.ThreadingHTTPServer(("", 9090), Handler).serve_forever()
"""


@pytest.mark.usefixtures("operator")
def test_the_manifests_to_copy_keep_their_promises(
    namespace: Namespace, storage: ObjectStorage, provider: Provider, say: Callable[[str], None]
) -> None:
    is_static = provider.name == "local" and has_exclusive_cores()
    storage.grant(namespace)
    secret = json.loads(namespace.run("get", "secret", storage.backup["credentialsSecret"], "--output=json"))
    namespace.apply(json.dumps(secret | {"metadata": {"name": "replica-credentials"}}))
    own = SMALL | {"storage": {}, "backup": {"stores": storage.backup["stores"]}}
    if is_static:
        del own["resources"]
    apply(namespace, read("production.yaml"), own)
    banks.load_banks(provider, 1, 2)
    resource = Resource(namespace, KIND, "main")
    resource.wait_for("Ready", limit_s=2 * POD_WAIT_S)
    cluster = OperatedCluster(namespace, "main")

    nodes = (namespace.kubectl.get("node", name) for name in cluster.kube_nodes.values())
    assert len({one["metadata"]["labels"]["topology.kubernetes.io/zone"] for one in nodes}) == 3
    for member, address in cluster.addresses.items():
        status = namespace.kubectl.get("pod", cluster.pod(member), "--namespace", namespace.name)["status"]
        assert (status["qosClass"], status["hostIP"]) == ("Guaranteed", address.rpartition(":")[0])
    check_canary(cluster)
    for part, wanted in (("replica", "replica-credentials"), ("backup", "backup-credentials")):
        selected = f"--selector=sequencer.dev/part={part}", "--output=jsonpath={..envFrom[*].secretRef.name}"
        assert set(namespace.run("get", "pods", *selected).split()) == {wanted}
    resource.wait_for_condition("BackupReady", "True")
    if is_static:
        check_cores(cluster)
    else:
        say("exclusive cores were not checked: that needs the provider `local` on a host with eight cores")
    check_certificates(namespace, resource, cluster)


def read(name: str) -> dict[str, Any]:
    return dict(yaml.safe_load((REPOSITORY / "manifests" / name).read_text(encoding="utf-8")))


def apply(namespace: Namespace, manifest: dict[str, Any], spec: dict[str, Any]) -> None:
    namespace.apply(json.dumps(merged(manifest, {"spec": spec})))


def check_canary(cluster: OperatedCluster) -> None:
    """Version 2 waits while an alert fires, and then for its approval."""
    namespace, bank, manifest = cluster.namespace, banks.Bank(cluster), read("canary.yaml")
    server = {
        "name": "alerts",
        "image": image_named("sequencer-node").reference,
        "command": ["python", "-c", ALERTS],
        "readinessProbe": {"tcpSocket": {"port": 9090}, "periodSeconds": 1},
    }
    metadata = {"name": "alerts", "labels": {"app": "alerts"}}
    spec = {"containers": [server], "terminationGracePeriodSeconds": 1}
    namespace.apply(json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}))
    apply(namespace, manifest, banks.SMALL | {"image": banks.bank_image(1), "version": 1, "canary": None})
    bank.answers(1)

    namespace.wait_for_pods("app=alerts", 1)
    address = namespace.run("get", "pod", "alerts", "--output=jsonpath={.status.podIP}").strip()
    gates = [one | {"url": f"http://{address}:9090"} for one in manifest["spec"]["canary"]["gates"]]
    canary = {"minMessages": 0, "minSeconds": 1, "gates": gates}
    apply(namespace, manifest, banks.SMALL | {"image": banks.bank_image(2), "canary": canary})
    wait(bank.resource, "the gate is closed", lambda: "Fire" in str(canary_of(bank.resource).get("unmet")))
    assert canary_of(bank.resource)["phase"] != "AwaitingApproval"
    namespace.run("exec", "alerts", "--", "touch", "/tmp/resolved")  # noqa: S108  # in the pod
    bank.reaches("AwaitingApproval")
    run_plugin(namespace, "approve", "bank")
    bank.answers(2)


def check_cores(cluster: OperatedCluster) -> None:
    """Each member has two cores, which the archiver on the same Kubernetes node may not use."""
    namespace = cluster.namespace

    def cores(pod: str) -> set[str]:
        script = "import os; print(*os.sched_getaffinity(1))"
        return set(namespace.run("exec", pod, "--", "python", "-c", script).split())

    shared = namespace.run("get", "pod", "main-backup-0", "--output=jsonpath={.spec.nodeName}").strip()
    for member, kube_node in cluster.kube_nodes.items():
        own = cores(cluster.pod(member))
        assert len(own) == 2
        assert kube_node != shared or own.isdisjoint(cores("main-backup-0"))


def check_certificates(namespace: Namespace, resource: Resource, cluster: OperatedCluster) -> None:
    """Everybody needs a certificate, and has only the permissions of its identity."""
    assert (
        resource.condition("Encrypted")["status"]
        == resource.condition("CertificatesValid")["status"]
        == "True"
    )
    addresses, pods = list(cluster.addresses.values()), cluster.uids()

    # Not even the shared secrets help.
    shared = namespace.kubectl.get("secret", "main-credentials", "--namespace", namespace.name)["data"]
    secret, token = (base64.b64decode(shared[key]) for key in ("clients", "admin-token"))
    for member, address in cluster.addresses.items():
        with (
            pytest.raises(NotAuthorizedError, match="requires TLS"),
            Client([address], cluster=cluster.name, identity="clients", secret=secret) as client,
        ):
            client.open_session("stranger")
        with (
            pytest.raises(NotAuthorizedError, match="requires TLS"),
            Client([address], cluster=cluster.name) as client,
        ):
            list(client.subscribe(Position(0), live=False))
        admin = AdminClient(cluster.admin(member).url.removeprefix("https://"), token=token.decode())
        with pytest.raises((RefusedError, FailedError), match="requires TLS"):
            admin.metrics()
        with pytest.raises((RefusedError, FailedError), match="requires TLS"):
            admin.send("POST", "/v1/leader/transfer", {})

    def set_identities(*identities: object) -> None:
        resource.patch({"identities": identities})
        until(
            "the members know the identities",
            lambda: ("feed" in resource.status()["tls"]["identities"]) == bool(identities),
            limit_s=POD_WAIT_S,
            look="See `kubectl describe seq`.",
        )

    # The new identity gets its certificate from a second CA.
    namespace.run("delete", "secret", "main-ca")
    set_identities({"name": "feed", "publish": [0]})
    tls = cluster.certificate("feed")
    with Client(addresses, cluster=cluster.name, tls=tls) as feed, feed.open_session("feed/1") as session:
        at = session.publish(b"price")
        with pytest.raises(NotAuthorizedError, match="`read`"):
            list(feed.subscribe(at, live=False))
    set_identities()
    with (
        pytest.raises(NotAuthorizedError, match="no identity"),
        Client(addresses, cluster=cluster.name, tls=tls) as feed,
    ):
        feed.open_session("feed/1")
    assert cluster.wait_until_all_agree() > at
    assert cluster.uids() == pods
    with pytest.raises(ClusterError, match="an encrypted cluster cannot change"):
        resource.patch({"tls": {"mode": "Disabled"}})
