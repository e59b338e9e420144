"""A `SequencerCluster` as users see it: managed by `kubectl`, and accessed from outside with certificates."""

import atexit
import base64
import json
import shutil
import tempfile
import time
import zlib
from pathlib import Path
from typing import Any

from sequencer.admin.endpoint import AdminClient
from sequencer.client import Client
from sequencer.errors import UnavailableError
from sequencer.node.status import NodeStatus

from e2e.cluster import ClusterError, until
from e2e.images import image_named
from e2e.namespaces import POD_WAIT_S, Namespace

KIND = "sequencercluster"
SMALL: dict[str, Any] = {
    "image": image_named("sequencer-node").reference,
    # Leaves room for several clusters on a host with two cores, whose capacity Kubernetes counts three times.
    "resources": {"cpu": "400m", "memory": "256Mi"},
    "log": {"segmentBytes": 4 << 20, "reserveBytes": 64 << 20},
    "terminationGraceSeconds": 10,
    # Many tests read or empty these folders. `storage={}` gives the default, which is volumes.
    "storage": {"type": "Host"},
}
"""Fields of the specification in which tests differ from the defaults."""


class Resource:
    """A custom resource of the operator in a namespace."""

    def __init__(self, namespace: Namespace, kind: str, name: str) -> None:
        self.namespace = namespace
        self.kind = kind
        self.name = name

    def apply(self, spec: dict[str, Any], **metadata: Any) -> None:  # noqa: ANN401  # parts of a manifest
        """Apply the resource with a spec."""
        kind = {"sequencercluster": "SequencerCluster", "statemachineservice": "StateMachineService"}[
            self.kind
        ]
        made = {
            "apiVersion": "sequencer.dev/v1alpha1",
            "kind": kind,
            "metadata": {"name": self.name, **metadata},
            "spec": spec,
        }
        self.namespace.apply(json.dumps(made))

    def patch(self, spec: dict[str, Any]) -> None:
        """Change fields of its spec."""
        self.namespace.run(
            "patch", self.kind, self.name, "--type=merge", "--patch", json.dumps({"spec": spec})
        )

    def status(self) -> dict[str, Any]:
        """Return its status; empty if there is none yet."""
        found = self.namespace.kubectl.get(self.kind, self.name, "--namespace", self.namespace.name)
        return dict(found.get("status") or {})

    def condition(self, name: str) -> dict[str, str]:
        """Return one of its conditions; empty if it is not reported yet."""
        found = [one for one in self.status().get("conditions", []) if one["type"] == name]
        return dict(found[0]) if found else {}

    def wait_for(self, phase: str, *, limit_s: float = POD_WAIT_S) -> float:
        """Wait until the resource reaches a phase with its current spec, and return the duration in seconds."""
        began_s = time.monotonic()

        def look() -> bool:
            found = self.namespace.kubectl.get(self.kind, self.name, "--namespace", self.namespace.name)
            status = found.get("status") or {}
            return bool(
                status.get("phase") == phase
                and status.get("observedGeneration") == found["metadata"]["generation"]
            )

        until(f"{self.kind} {self.name} is {phase}", look, limit_s=limit_s, look=self._look())
        return time.monotonic() - began_s

    def wait_for_condition(self, name: str, status: str, *, limit_s: float = POD_WAIT_S) -> dict[str, str]:
        """Wait until one of its conditions has this status, and return the condition."""
        until(
            f"{self.kind} {self.name} has the condition {name}={status}",
            lambda: self.condition(name).get("status") == status,
            limit_s=limit_s,
            look=self._look(),
        )
        return self.condition(name)

    def is_there(self) -> bool:
        """Return whether the resource exists, even if it is being deleted."""
        try:
            self.namespace.run("get", self.kind, self.name)
        except ClusterError as error:
            if "NotFound" in str(error):
                return False
            raise
        return True

    def delete(self, *, limit_s: float = POD_WAIT_S) -> None:
        """Delete the resource, and wait until it is gone."""
        self.namespace.run("delete", self.kind, self.name, "--wait=false")
        until(
            f"{self.kind} {self.name} is gone",
            lambda: not self.is_there(),
            limit_s=limit_s,
            look=self._look(),
        )

    def _look(self) -> str:
        return f"See `kubectl --namespace {self.namespace.name} describe {self.kind} {self.name}`."


class OperatedCluster:
    """Members of a ready `SequencerCluster`, accessed with the credentials of the cluster.

    Attributes:
        name: The cluster's id.
        addresses: Addresses for clients, by the member's id.
    """

    def __init__(self, namespace: Namespace, name: str) -> None:
        self.resource = Resource(namespace, KIND, name)
        status = self.resource.status()
        secret = namespace.kubectl.get("secret", f"{name}-credentials", "--namespace", namespace.name)["data"]
        self._secrets = {key: base64.b64decode(value) for key, value in secret.items()}
        token = self._secrets["admin-token"].decode()
        is_plain = status.get("tls", {}).get("state", "Plain") == "Plain"
        self._tls, of_admin = ("" if is_plain else self.certificate(one) for one in ("clients", "operator"))
        self.namespace = namespace
        self.name: str = status["clusterId"]
        self.addresses: dict[int, str] = {one["id"]: one["address"] for one in status["members"]}
        self._admin = {
            member: AdminClient(_admin_address(address), token=token, timeout_s=2.0, tls=of_admin)
            for member, address in self.addresses.items()
        }
        self._selector = f"sequencer.dev/cluster={name},sequencer.dev/part=member"
        self.kube_nodes: dict[int, str] = {one["id"]: one["kubeNode"] for one in status["members"]}

    def client(self) -> Client:
        """Create a client with the credentials for clients."""
        return self.client_at(list(self.addresses.values()))

    def client_at(self, addresses: list[str]) -> Client:
        """Create a client that knows these addresses."""
        return Client(
            addresses,
            cluster=self.name,
            identity="clients",
            secret=self._secrets["clients"].strip(),
            tls=self._tls,
        )

    def certificate(self, identity: str) -> str:
        """Copy the Secret of an identity into a new directory, and return its path."""
        directory = tempfile.mkdtemp(prefix="sequencer-tls-")
        atexit.register(shutil.rmtree, directory)
        found = self.resource.namespace.run(
            "get", "secret", f"{self.resource.name}-tls-{identity}", "--output=jsonpath={.data}"
        )
        for name, content in json.loads(found).items():
            Path(directory, name).write_bytes(base64.b64decode(content))
        return directory

    def uids(self) -> dict[int, str]:
        """Return the uid of each member's pod."""
        return {member: self.namespace.pod_uid(self.pod(member)) for member in self.addresses}

    def admin(self, member: int) -> AdminClient:
        """Return a client for the admin endpoint of a member."""
        return self._admin[member]

    def status(self, member: int) -> NodeStatus | None:
        """Return the status of a member; None if it does not answer."""
        try:
            return self._admin[member].status()
        except UnavailableError:
            return None

    def leader(self) -> int:
        """Wait until a leader accepts messages, and return its id."""
        found: list[int] = []

        def look() -> bool:
            found[:] = [one for one in self.addresses if (s := self.status(one)) is not None and s.admits]
            return len(found) == 1

        until("one node is the leader", look, limit_s=POD_WAIT_S, look=self._look())
        return found[0]

    def wait_until_all_agree(self) -> int:
        """Wait until all members have committed what any of them had, and return that position.

        Ticks keep the log growing, so a slow host may never see equal commit positions.
        """
        rounds: list[list[int]] = []

        def look() -> bool:
            told = [self.status(member) for member in self.addresses]
            ends = [status.positions.commit for status in told if status is not None and status.is_caught_up]
            if len(ends) < len(told):
                return False
            rounds.append(ends)
            return min(ends) >= max(rounds[0])

        until("all nodes have the same log", look, limit_s=POD_WAIT_S, look=self._look())
        return min(rounds[-1])

    def pod(self, member: int) -> str:
        """Return the name of a member's pod."""
        return f"{self.resource.name}-{member}-0"

    def delete_pod(self, member: int) -> None:
        """Delete a member's pod by Kubernetes, and wait until its replacement is ready."""
        before = self.namespace.pod_uid(self.pod(member))
        self.namespace.run("delete", "pod", self.pod(member), "--wait=false")
        until(
            f"pod {self.pod(member)} is replaced",
            lambda: self.namespace.pod_uid(self.pod(member)) not in ("", before),
            limit_s=POD_WAIT_S,
            look=self._look(),
        )
        self.wait_for_pods()

    def wait_for_pods(self) -> None:
        """Wait until the pods of all members are ready."""
        self.namespace.wait_for_pods(self._selector, len(self.addresses))

    def explain(self, error: BaseException) -> None:
        """Add the status of each member to an error."""
        for member in self.addresses:
            error.add_note(f"node {member}: {self.status(member)}")

    def _look(self) -> str:
        return f"See `kubectl --namespace {self.namespace.name} describe pods` and the logs of the pods."


def new_cluster(namespace: Namespace, name: str = "main", **spec: Any) -> OperatedCluster:  # noqa: ANN401
    """Apply a small cluster, and wait until it is ready."""
    apply_cluster(namespace, name, **spec).wait_for("Ready")
    return OperatedCluster(namespace, name)


def apply_cluster(namespace: Namespace, name: str, **spec: Any) -> Resource:  # noqa: ANN401
    """Apply a small cluster."""
    resource = Resource(namespace, KIND, name)
    # Clusters that tests create at the same moment would choose the same ports.
    link = 21000 + 2 * (zlib.crc32(f"{namespace.name}/{name}".encode()) % 4000)
    resource.apply(SMALL | {"network": {"ports": {"link": link, "admin": link + 1}}} | spec)
    return resource


def new_echo(namespace: Namespace, **spec: Any) -> Resource:  # noqa: ANN401
    """Apply the service `echo` with one replica for the cluster `main`, and wait until it is ready."""
    echo = Resource(namespace, "statemachineservice", "echo")
    echo.apply(
        {
            "clusterRef": "main",
            "replicas": 1,
            "image": SMALL["image"],
            "entrypoints": ["sequencer.service.echo:Echo"],
            "resources": {"cpu": "200m", "memory": "256Mi"},
            **spec,
        }
    )
    echo.wait_for("Ready")
    return echo


def _admin_address(link: str) -> str:
    """Return the address of the admin endpoint, which by default has the next port."""
    host, _, port = link.rpartition(":")
    return f"{host}:{int(port) + 1}"
