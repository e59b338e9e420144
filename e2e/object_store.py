"""Runs an S3 server for backups in a separate namespace. Its data survives the namespace of a cluster."""

import base64
import json
import secrets
from typing import Any

from e2e.cluster import Kubectl, until
from e2e.images import image_named
from e2e.namespaces import POD_WAIT_S, Namespace

BUCKET = "backups"
SECRET = "backup-credentials"  # noqa: S105  # a name
_PORT = 9000
_KEYS = {"AWS_ACCESS_KEY_ID": "S3_KEY", "AWS_SECRET_ACCESS_KEY": "S3_SECRET"}
"""Names of the credentials for clients, and for the server."""


class ObjectStorage:
    """The running server.

    Attributes:
        backup: The field `spec.backup` for clusters that use the store.
    """

    def __init__(self, kubectl: Kubectl, name: str) -> None:
        kubectl.apply(json.dumps({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}))
        self.namespace = Namespace(name, kubectl)
        self._credentials = self._present_credentials() or {key: secrets.token_hex(16) for key in _KEYS}
        url = f"s3://{BUCKET}?endpoint=http://s3.{name}.svc:{_PORT}&region=us-east-1"
        self.backup: dict[str, Any] = {
            "stores": [url],
            "credentialsSecret": SECRET,
            "everyBytes": 1 << 20,
            "verifySchedule": "0 3 * * *",
        }
        for manifest in (self._secret(), _service(), _pod()):
            self.namespace.apply(json.dumps(manifest))
        self.namespace.wait_for_pods("app=s3", 1)

    def grant(self, namespace: Namespace) -> None:
        """Create the Secret with the credentials in another namespace."""
        namespace.apply(json.dumps(self._secret()))

    def wait_for_log(self, namespace: Namespace, cluster: str, end: int) -> None:
        """Wait until the log of a cluster is stored up to a position."""

        def look() -> bool:
            pod = f"{cluster}-backup-0"
            said = namespace.run("exec", pod, "--", "sequencer", "backup", "status", "--output", "json")
            return any(one["log_end"] >= end for one in json.loads(said))

        until(
            f"the log of {cluster} is stored",
            look,
            limit_s=POD_WAIT_S,
            look=f"See `kubectl --namespace {namespace.name} logs {cluster}-backup-0`.",
        )

    def wipe_data(self, cluster: str, kube_nodes: list[str]) -> None:
        """Delete the data of the cluster with this UUID on Kubernetes nodes, as if their disks were lost."""
        for kube_node in kube_nodes:
            self.namespace.apply(json.dumps(_wipe_pod(cluster, kube_node)))
        for kube_node in kube_nodes:
            self.namespace.run(
                *("wait", "--for=jsonpath={.status.phase}=Succeeded", f"pod/wipe-{kube_node}"),
                f"--timeout={POD_WAIT_S:.0f}s",
            )

    def delete(self) -> None:
        """Delete the server with its data, without waiting for it."""
        kubectl = self.namespace.kubectl
        kubectl.run("delete", "namespace", self.namespace.name, "--ignore-not-found", "--wait=false")

    def _present_credentials(self) -> dict[str, str]:
        """Return the credentials of a server that is already running; empty if there is none."""
        found = self.namespace.run("get", "secret", SECRET, "--ignore-not-found", "--output=json")
        data = json.loads(found)["data"] if found else {}
        return {key: base64.b64decode(value).decode() for key, value in data.items()}

    def _secret(self) -> dict[str, Any]:
        return {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": SECRET},
            "stringData": self._credentials,
        }


def _service() -> dict[str, Any]:
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "s3"},
        "spec": {"selector": {"app": "s3"}, "ports": [{"port": _PORT}]},
    }


def _pod() -> dict[str, Any]:
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "s3", "labels": {"app": "s3"}},
        "spec": {
            # Nothing would create the pod again after an eviction from a failed Kubernetes node.
            "tolerations": [{"operator": "Exists", "effect": "NoExecute"}],
            "containers": [
                {
                    "name": "s3",
                    "image": image_named("sequencer-s3").reference,
                    # On a busy host, several threads of Go spin while they wait for each other.
                    "env": [
                        {"name": "GOMAXPROCS", "value": "1"},
                        *(
                            {"name": own, "valueFrom": {"secretKeyRef": {"name": SECRET, "key": key}}}
                            for key, own in _KEYS.items()
                        ),
                    ],
                    "readinessProbe": {"httpGet": {"path": "/health", "port": _PORT}, "periodSeconds": 1},
                    "volumeMounts": [
                        {"name": "bucket", "mountPath": f"/data/{BUCKET}"},
                        {"name": "scratch", "mountPath": "/tmp"},  # noqa: S108  # a volume of the pod's own
                    ],
                }
            ],
            "volumes": [{"name": "bucket", "emptyDir": {}}, {"name": "scratch", "emptyDir": {}}],
        },
    }


def _wipe_pod(cluster: str, kube_node: str) -> dict[str, Any]:
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": f"wipe-{kube_node}"},
        "spec": {
            "restartPolicy": "Never",
            "nodeName": kube_node,
            "containers": [
                {
                    "name": "wipe",
                    "image": image_named("sequencer-node").reference,
                    "command": ["rm", "-r", f"/data/{cluster}"],
                    "securityContext": {"runAsUser": 0},
                    "volumeMounts": [{"name": "data", "mountPath": "/data"}],
                }
            ],
            "volumes": [
                {"name": "data", "hostPath": {"path": "/var/lib/sequencer", "type": "DirectoryOrCreate"}}
            ],
        },
    }
