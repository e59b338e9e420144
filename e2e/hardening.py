"""Asks the API server in which ways the pods of a namespace exceed the pod security level `restricted`."""

import json
from typing import Any

from e2e.installation import NAMESPACE
from e2e.namespaces import Namespace, new_namespace


def check_pods(namespace: Namespace) -> None:
    """Check that these pods and the operator pass, without the exceptions in docs/reference/security.md."""
    kubectl = namespace.kubectl
    pods = [
        pod
        for name in (namespace.name, NAMESPACE)
        for pod in kubectl.get("pods", "--namespace", name)["items"]
    ]
    with new_namespace(kubectl) as strict:
        kubectl.run(
            "label", "--overwrite", "namespace", strict.name, "pod-security.kubernetes.io/enforce=restricted"
        )
        strict.run("create", "serviceaccount", "checked")
        items = [_without_exceptions(pod) for pod in pods]
        strict.run(
            "create",
            "--dry-run=server",
            "-f",
            "-",
            stdin=json.dumps({"apiVersion": "v1", "kind": "List", "items": items}),
        )


def _without_exceptions(pod: dict[str, Any]) -> dict[str, Any]:
    spec = pod["spec"] | {"hostNetwork": False, "serviceAccount": "checked", "serviceAccountName": "checked"}
    spec["initContainers"] = [one for one in spec.get("initContainers", []) if one["name"] != "own-data"]
    spec["volumes"] = [
        {"name": one["name"], "emptyDir": {}} if one["name"] in ("data", "members") else one
        for one in spec["volumes"]
    ]
    for container in spec["containers"]:
        assert container["securityContext"]["readOnlyRootFilesystem"], pod["metadata"]["name"]
        for port in container.get("ports", []):
            port.pop("hostPort", None)
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": pod["metadata"]["name"]}, "spec": spec}
