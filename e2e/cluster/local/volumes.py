"""Provisioner of the default storage class: `python volumes.py SERVER PKI FOLDER`. It imports no project code.

As in a cloud, a volume is made for the zone of its first pod, outlives the nodes of that zone, and is deleted with its
claim unless its policy is `Retain`. It is a folder that all nodes see, and its size is not enforced.
"""

import json
import shutil
import ssl
import sys
import time
import urllib.request
from pathlib import Path
from typing import Any

NAME = "e2e.sequencer.dev/folders"
ZONE = "topology.kubernetes.io/zone"
STORAGE_CLASS = {
    "apiVersion": "storage.k8s.io/v1",
    "kind": "StorageClass",
    "metadata": {"name": "standard", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
    "provisioner": NAME,
    "volumeBindingMode": "WaitForFirstConsumer",
    "reclaimPolicy": "Delete",
}
_OWNER = "pv.kubernetes.io/provisioned-by"


class Provisioner:
    """Creates and deletes the volumes. After an error, the init of its host starts it again."""

    def __init__(self, server: str, pki: str, folder: str) -> None:
        self._server, self._folder = server, Path(folder)
        self._tls = ssl.create_default_context(cafile=f"{pki}/ca.crt")
        # Like that of some real clusters, the CA has no key usage.
        self._tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self._tls.load_cert_chain(f"{pki}/admin.crt", f"{pki}/admin.key")

    def turn(self) -> None:
        """Do what is due."""
        volumes = {one["metadata"]["name"]: one for one in self._ask("GET", "persistentvolumes")["items"]}
        for claim in self._ask("GET", "persistentvolumeclaims")["items"]:
            notes, name = claim["metadata"].get("annotations", {}), f"pvc-{claim['metadata']['uid']}"
            is_ours = notes.get("volume.kubernetes.io/storage-provisioner") == NAME
            if is_ours and name not in volumes and not claim["spec"].get("volumeName"):
                self._create(name, claim, notes["volume.kubernetes.io/selected-node"])
        for name, one in volumes.items():
            is_due = (one["status"]["phase"], one["spec"]["persistentVolumeReclaimPolicy"]) == (
                "Released",
                "Delete",
            )
            if is_due and one["metadata"].get("annotations", {}).get(_OWNER) == NAME:
                shutil.rmtree(self._folder / name, ignore_errors=True)
                self._ask("DELETE", f"persistentvolumes/{name}")

    def _create(self, name: str, claim: dict[str, Any], node: str) -> None:
        zone = self._ask("GET", f"nodes/{node}")["metadata"]["labels"].get(ZONE)
        key, value = (ZONE, zone) if zone else ("kubernetes.io/hostname", node)
        term = {"matchExpressions": [{"key": key, "operator": "In", "values": [value]}]}
        (self._folder / name).mkdir(parents=True, exist_ok=True)
        spec = {
            "storageClassName": claim["spec"]["storageClassName"],
            "capacity": claim["spec"]["resources"]["requests"],
            "accessModes": claim["spec"]["accessModes"],
            "persistentVolumeReclaimPolicy": "Delete",
            "claimRef": {field: claim["metadata"][field] for field in ("namespace", "name", "uid")},
            "local": {"path": str(self._folder / name)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
        }
        self._ask(
            "POST",
            "persistentvolumes",
            {"metadata": {"name": name, "annotations": {_OWNER: NAME}}, "spec": spec},
        )

    def _ask(self, method: str, path: str, body: object = None) -> dict[str, Any]:
        data = None if body is None else json.dumps(body).encode()
        url, headers = f"{self._server}/api/v1/{path}", {"Content-Type": "application/json"}
        # The proxy of the host does not reach the cluster.
        handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self._tls)
        request = urllib.request.Request(url, data, headers, method=method)  # noqa: S310  # the API server
        with urllib.request.build_opener(*handlers).open(request, timeout=10) as answer:
            return dict(json.load(answer))


if __name__ == "__main__":
    provisioner = Provisioner(*sys.argv[1:])
    while True:
        provisioner.turn()
        time.sleep(1)
