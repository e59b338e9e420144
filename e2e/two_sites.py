"""Two Kubernetes clusters of simulated hosts that share nothing but two buckets, and the payments example on them.

The S3 servers run in a network namespace of their own, which has a link to each control plane and forwards nothing.
"""

import asyncio
import contextlib
import json
import os
import secrets
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from unittest import mock

import sequencer.local
from sequencer import Request
from sequencer.errors import SequencerError

from e2e.cluster import ClusterError, Kubectl, default_name, programs, until
from e2e.cluster.local.layout import CONTROL_PLANE
from e2e.cluster.local.machine import find_machine
from e2e.cluster.local.network import ip, on_network_of
from e2e.cluster.local.provider import LocalProvider
from e2e.images import build_all
from e2e.images.s3_program import build_s3_program
from e2e.installation import Installation
from e2e.namespaces import Namespace
from e2e.operated_cluster import KIND, SMALL, OperatedCluster, Resource

PAYMENTS = Path(sequencer.local.__file__).with_name("payments")
SERVICES = ("accounts", "risk", "settlement")
STEP_S = 300.0
_ANSWER_S = 5.0
_STORES = "10.76.0.1"
_SECRET = "backup-credentials"  # noqa: S105  # a name
_ROWS = """
import json, sqlite3
database = sqlite3.connect("/var/lib/sequencer/state/projection.db")
print(json.dumps(database.execute("SELECT cents, status, fee_cents FROM payments").fetchall()))
"""


@contextlib.contextmanager
def second_cluster() -> Iterator[tuple[LocalProvider, Kubectl]]:
    """Run another cluster with one node and an operator of its own."""
    provider = LocalProvider(f"{default_name()}-west")
    try:
        kubectl = Kubectl(programs.find("kubectl"), provider.up(1, print))
        for archive in build_all(["sequencer-node", "sequencer-operator"], print).values():
            provider.load(archive)
        Installation(programs.find("helm"), kubectl).upgrade()
        yield provider, kubectl
    finally:
        provider.down()


class Buckets(contextlib.ExitStack):
    """The buckets `east` and `west`, each with a server of its own."""

    def __init__(self, folder: Path, *clusters: LocalProvider) -> None:
        super().__init__()
        self._folder, self._keys = folder, (secrets.token_hex(8), secrets.token_hex(16))
        self._ports, self._servers = {"east": 9001, "west": 9002}, dict[str, subprocess.Popen[bytes]]()
        self.urls = {
            name: f"s3://{name}?endpoint=http://{_STORES}:{port}&region=us-east-1"
            for name, port in self._ports.items()
        }
        # The namespace and its links end with this process, which says when it has entered the namespace.
        holder = ["unshare", "--net", "sh", "-c", "echo; exec cat"]
        self._holder = self.enter_context(
            subprocess.Popen(holder, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        )
        assert self._holder.stdout is not None
        self._holder.stdout.readline()
        ip("link", "set", "lo", "up", pid=self._holder.pid)
        ip("addr", "add", f"{_STORES}/32", "dev", "lo", pid=self._holder.pid)
        for number, cluster in enumerate(clusters, start=1):
            self._connect(number, cluster)
        for name in self._ports:
            (folder / name / name).mkdir(parents=True)
            self.start(name)
        self.callback(self._stop_all)

    def _stop_all(self) -> None:
        for name in list(self._servers):
            self.stop(name)

    def _connect(self, number: int, cluster: LocalProvider) -> None:
        layout, own = cluster._layout(), self._holder.pid
        plane = find_machine(layout, CONTROL_PLANE)
        assert plane is not None, "the cluster runs"
        link, near, far = f"site-{number}", f"10.76.{number}.1", f"10.76.{number}.2"
        ip("link", "add", link, "type", "veth", "peer", "name", "stores", "netns", str(plane.pid), pid=own)
        for pid, device, address in ((own, link, near), (plane.pid, "stores", far)):
            ip("addr", "add", f"{address}/24", "dev", device, pid=pid)
            ip("link", "set", device, "up", pid=pid)
        ip("route", "add", _STORES, "via", near, pid=plane.pid)
        for addresses in (f"10.77.{layout.number}.0/24", layout.pod_cidr):
            ip("route", "add", addresses, "via", far, pid=own)

    def start(self, name: str) -> None:
        """Start the server of a bucket, with the objects that it had."""
        folder = self._folder / name
        variables = {"S3_KEY": self._keys[0], "S3_SECRET": self._keys[1], "GOMAXPROCS": "1"}
        variables |= {"HOME": str(self._folder), "TMPDIR": str(self._folder), "PATH": os.environ["PATH"]}
        words = [str(build_s3_program()), f"{_STORES}:{self._ports[name]}", str(folder)]
        with (self._folder / f"{name}.log").open("ab") as log:
            self._servers[name] = subprocess.Popen(
                [*on_network_of(self._holder.pid), *words], env=variables, stdout=log, stderr=log
            )

    def stop(self, name: str) -> None:
        """Kill the server of a bucket."""
        (server := self._servers.pop(name)).kill()
        server.wait()

    def grant(self, namespace: Namespace) -> dict[str, Any]:
        """Create the Secret with the credentials, and return the field `backup`."""
        data = dict(zip(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), self._keys, strict=True))
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": _SECRET}, "stringData": data}
        namespace.apply(json.dumps(secret))
        return {"stores": list(self.urls.values()), "credentialsSecret": _SECRET}


def write_project(folder: Path) -> Path:
    """Copy the modules of the example that the three services and the report need."""
    folder.mkdir()
    for name in ("messages", "card_messages", *SERVICES, "report"):
        shutil.copy(PAYMENTS / f"{name}.py", folder)
    return folder


class Site:
    """One site: a namespace with the cluster `main`, the services and the report."""

    def __init__(self, namespace: Namespace, buckets: Buckets, members: int) -> None:
        self.namespace, self.resource = namespace, Resource(namespace, KIND, "main")
        self._spec = SMALL | {"replicas": members, "backup": buckets.grant(namespace)}
        self._spec["resources"] = {"cpu": "200m", "memory": "256Mi"}

    @property
    def uuid(self) -> str:
        """UUID of its cluster."""
        return str(self.resource.status()["clusterId"])

    def manifest(self, **restore: object) -> str:
        """Return the manifest of the cluster, with these fields in `bootstrap.restore`."""
        spec = self._spec | ({"bootstrap": {"restore": restore}} if restore else {})
        head = {
            "apiVersion": "sequencer.dev/v1alpha1",
            "kind": "SequencerCluster",
            "metadata": {"name": "main"},
        }
        return json.dumps(head | {"spec": spec})

    def deploy(self, image: str, *names: str, **more: object) -> None:
        """Apply the manifests of some programs, or of all."""
        own: dict[str, dict[str, Any]] = {"accounts": {"clientSchemas": [101]}, "report": {"kind": "Reader"}}
        for name in names or (*SERVICES, "report"):
            spec = {
                "clusterRef": "main",
                "image": image,
                "entrypoints": [f"{name}:{name.title()}"],
                "replicas": 1,
                "resources": {"cpu": "100m", "memory": "256Mi"},
                "startsWith": {"services": list(SERVICES), "readers": ["report"]},
            }
            self.program(name).apply(spec | own.get(name, {}) | more)

    def program(self, name: str) -> Resource:
        """Return the resource of a service or reader."""
        return Resource(self.namespace, "statemachineservice", name)

    def wait_until(self, what: str, resource: Resource, reason: str, text: str = "") -> None:
        """Wait until the condition `Ready` of the present generation has a reason, and a text in its message."""

        def look() -> bool:
            found = self.namespace.kubectl.get(
                resource.kind, resource.name, "--namespace", self.namespace.name
            )
            ready: dict[str, Any] = next(
                (one for one in found.get("status", {}).get("conditions", ()) if one["type"] == "Ready"), {}
            )
            is_current = ready.get("observedGeneration") == found["metadata"]["generation"]
            return is_current and ready["reason"] == reason and text in ready["message"]

        try:
            until(what, look, limit_s=STEP_S, look="The conditions follow.")
        except ClusterError as error:
            error.add_note(self.namespace.run("get", "seq,sms,pods", "--output=wide"))
            error.add_note(json.dumps(resource.status().get("conditions"), indent=1))
            raise

    def wait_until_serving(self) -> None:
        """Wait until the cluster and all programs are ready as a primary."""
        self.wait_until("the members serve", self.resource, "MembersWell")
        for name in (*SERVICES, "report"):
            self.wait_until(f"{name} serves", self.program(name), "ReplicasReady")

    def rows(self) -> list[tuple[int, str, int | None]]:
        """Return cents, status and fee of each payment in the SQL report."""
        return [
            tuple(one)
            for one in json.loads(self.namespace.run("exec", "report-0", "--", "python", "-c", _ROWS))
        ]


@dataclass
class Customer:
    """Pays again and again, at whichever site is set. A payment without an answer is repeated with its key.

    Attributes:
        cents: Amount of each payment that was sent, by its key.
        authorized: Keys of those that were authorized.
    """

    cluster: OperatedCluster | None = None
    cents: dict[str, int] = field(default_factory=dict)
    authorized: list[str] = field(default_factory=list)

    @contextlib.contextmanager
    def paying(self) -> Iterator[None]:
        """Pay in the background."""
        stopping = threading.Event()
        thread = threading.Thread(target=lambda: asyncio.run(self._pay(stopping)))
        thread.start()
        try:
            yield
        finally:
            stopping.set()
            thread.join()

    def wait_for(self, count: int) -> None:
        """Wait for this many further payments."""
        goal = len(self.authorized) + count
        until(
            "payments",
            lambda: len(self.authorized) >= goal,
            limit_s=STEP_S,
            look="See the logs of the replicas.",
        )

    async def _pay(self, stopping: threading.Event) -> None:
        messages = example_messages()
        while not stopping.is_set():
            assert self.cluster is not None, "the test names a site first"
            with contextlib.suppress(SequencerError, TimeoutError):
                async with (cluster := self.cluster).client() as client, asyncio.timeout(_ANSWER_S) as limit:
                    session = await client.open_session("customer")
                    while not stopping.is_set() and cluster is self.cluster:
                        limit.reschedule(asyncio.get_running_loop().time() + _ANSWER_S)
                        key = f"key-{len(self.authorized)}"
                        cents = self.cents.setdefault(key, 1 + len(self.authorized) % 9)
                        pay = messages.Pay(Request(key), "acct-1", "acct-2", cents)
                        outcome = await session.call("accounts", pay, messages.Authorized | messages.Declined)
                        if isinstance(outcome, messages.Authorized):
                            self.authorized.append(key)
                        await asyncio.sleep(0.2)
            await asyncio.sleep(0.2)


def example_messages() -> Any:  # noqa: ANN401  # a module
    """Import the messages of the example, whose folder is no package."""
    with mock.patch.object(sys, "path", [str(PAYMENTS), *sys.path]):
        return __import__("messages")
