"""Test environment for `kubectl sequencer`: the real plugin, a small `kubectl`, and an API server in memory.

See `support.fakes.kubectl` and `support.fakes.kubernetes_api`. The resources are those of the namespace `trading`.
"""

import asyncio
import base64
import json
import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from sequencer.cli.kubectl.plugin import make_app
from support.fakes.kubernetes_api import FakeKubernetes, merged
from support.operator.sidecars import PROXY
from support.processes.dev_cluster import sequencer_here

WAIT_S = 60.0
CLUSTER = "5f0c2a4e-6f0e-4c58-8d5e-3f1f2f9f1a01"
MANAGED = {"app.kubernetes.io/managed-by": "sequencer-operator"}
_PLUGIN = "from sequencer.cli.kubectl import main; main()"


def condition(name: str, status: str, reason: str = "Usual", message: str = "") -> dict[str, str]:
    """Return a condition."""
    return {
        "type": name,
        "status": status,
        "reason": reason,
        "message": message,
        "lastTransitionTime": "2026-05-31T14:30:00Z",
    }


def member(number: int, **changes: Any) -> dict[str, Any]:  # fields of the status
    """Return a healthy member; the first one leads."""
    return {
        "id": number,
        "data": f"data-{number}",
        "kubeNode": f"kube-{number}",
        "address": f"127.0.0.1{number}:20000",
        "role": "Leader" if number == 1 else "Follower",
        "healthy": True,
        **changes,
    }


class PluginStage:
    """An API server with one healthy cluster, and the plugin.

    Attributes:
        runs_here: Whether `run`, `lines` and `refusal` run the plugin in the test's process. `started` never does.
    """

    def __init__(self, folder: Path, server: str, kube: FakeKubernetes, *, runs_here: bool = False) -> None:
        self.folder, self.kube, self.runs_here = folder, kube, runs_here
        self.set_lease("2999-01-01T00:00:00.000000Z")
        (folder / "logs").mkdir()
        (folder / "forbidden").touch()
        (folder / "network").write_text("{}", encoding="ascii")
        (folder / "bin").mkdir()
        program = folder / "bin" / "kubectl"
        source = Path(__file__).parents[1] / "fakes/kubectl.py"
        program.write_text(f"#!/bin/sh\nexec '{sys.executable}' -IS '{source}' \"$@\"\n", encoding="ascii")
        program.chmod(0o755)
        self.environment = {
            **os.environ,
            "PATH": f"{folder / 'bin'}{os.pathsep}{os.environ['PATH']}",
            "FAKE_SERVER": server,
            "FAKE_FOLDER": str(folder),
            "NO_PROXY": "*",
            "PYTHONUNBUFFERED": "1",
        }

    def command(self, *words: str) -> list[str]:
        """Return the command line of the plugin."""
        return [sys.executable, "-W", "error", "-c", _PLUGIN, *words]

    def run(self, *words: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
        """Run the plugin, and wait until it ends."""
        if self.runs_here:
            return sequencer_here(
                *words, stdin=stdin, environment=self.environment, make=make_app, name="kubectl sequencer"
            )
        return subprocess.run(
            self.command(*words),
            env=self.environment,
            input=stdin,
            capture_output=True,
            text=True,
            check=False,
            timeout=WAIT_S,
        )

    def lines(self, *words: str, stdin: str = "") -> list[str]:
        """Run the plugin, require that it succeeds, and return the lines of its output."""
        done = self.run(*words, stdin=stdin)
        assert (done.returncode, done.stderr) == (0, ""), done
        return done.stdout.splitlines()

    def refusal(self, *words: str, stdin: str = "", code: int = 1) -> str:
        """Run the plugin, require that it fails, and return its only sentence."""
        done = self.run(*words, stdin=stdin)
        assert done.returncode == code, done
        assert "Traceback" not in done.stderr, done.stderr
        assert done.stderr.count("\n") == 1, done.stderr
        return done.stderr.strip()

    @contextmanager
    def started(self, *words: str) -> Iterator[subprocess.Popen[str]]:
        """Run the plugin during the block."""
        process = subprocess.Popen(
            self.command(*words),
            env=self.environment,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        with process:
            try:
                yield process
            finally:
                process.kill()

    def calls(self) -> list[list[str]]:
        """Return the command lines that `kubectl` has got."""
        return [json.loads(line) for line in (self.folder / "calls").read_text(encoding="utf-8").splitlines()]

    # Objects.

    def add_cluster(self, name: str = "main", namespace: str = "trading", **status: Any) -> None:
        """Add a ready cluster, with some fields of its status changed."""
        found = {
            "observedGeneration": 1,
            "clusterId": CLUSTER,
            "phase": "Ready",
            "ready": "3/3",
            "leader": 1,
            "term": 4,
            "addresses": "127.0.0.11:20000,127.0.0.12:20000,127.0.0.13:20000",
            "members": [member(number) for number in (1, 2, 3)],
            "conditions": [condition("Ready", "True"), condition("Available", "True")],
            **status,
        }
        manifest = {
            "metadata": {"name": name, "namespace": namespace},
            "spec": {"image": "node:1", "replicas": 3, "network": {"ports": {"link": 20000, "admin": 20001}}},
            "status": found,
        }
        self.kube.put("sequencerclusters", manifest)

    def add_service(self, name: str, spec: dict[str, Any], **status: Any) -> None:
        """Add a ready service of the cluster `main`."""
        found = {"phase": "Ready", "ready": "2/2", "conditions": [condition("Ready", "True")], **status}
        manifest = {
            "metadata": {"name": name, "namespace": "trading"},
            "spec": {"clusterRef": "main", "image": "code:1", "replicas": 2, **spec},
            "status": found,
        }
        self.kube.put("statemachineservices", manifest)

    def add_pod(self, name: str, labels: dict[str, str], *, is_ready: bool = True) -> None:
        """Add a pod that runs, with the proxy of a service mesh in front of its container."""
        own = "node" if labels["part"] == "member" else labels["part"]
        labels = {f"sequencer.dev/{key}": value for key, value in labels.items()}
        self.kube.put(
            "pods",
            {
                "metadata": {"name": name, "namespace": "trading", "labels": {**MANAGED, **labels}},
                "spec": {"containers": [{"name": PROXY["name"]}, {"name": own}], "nodeName": "kube-1"},
                "status": {
                    "podIP": "127.0.0.1",
                    "conditions": [{"type": "Ready", "status": str(is_ready)}],
                    "containerStatuses": [PROXY, {"name": own, "restartCount": 0, "state": {"running": {}}}],
                },
            },
        )

    def add_members(self) -> None:
        """Add the pods of the members."""
        for number in ("1", "2", "3"):
            self.add_pod(f"main-{number}-0", {"cluster": "main", "part": "member", "member": number})

    def set_lease(self, renewed_at: str, holder: str = "operator-1") -> None:
        """Write the Lease of an operator."""
        spec = {"holderIdentity": holder, "renewTime": renewed_at, "leaseDurationSeconds": 15}
        self.kube.put(
            "leases", {"metadata": {"name": "sequencer-operator", "namespace": "stage"}, "spec": spec}
        )

    def confirm(self) -> None:
        """Mark the status of all resources as current, like the operator."""
        for plural in ("sequencerclusters", "statemachineservices"):
            for one in self.kube.all(plural):
                metadata = one["metadata"]
                self.set(plural, metadata["name"], status={"observedGeneration": metadata["generation"]})

    def add_secret(self, name: str, values: dict[str, str]) -> None:
        """Add a Secret."""
        data = {key: base64.b64encode(value.encode()).decode() for key, value in values.items()}
        self.kube.put("secrets", {"metadata": {"name": name, "namespace": "trading"}, "data": data})

    def route(self, addresses: dict[str, str]) -> None:
        """Let pods reach these addresses, each with the real address behind it."""
        path = self.folder / "network"
        path.write_text(
            json.dumps(json.loads(path.read_text(encoding="ascii")) | addresses), encoding="ascii"
        )

    def add_nodes(self, cluster: Any) -> None:  # a `Cluster` or `SecureCluster`
        """Add the cluster `main` with real nodes. Only pods reach the addresses that its resource names."""
        self.add_cluster(clusterId=cluster.name, leader=cluster.leader())
        self.add_members()
        for node, config in cluster.configs.items():
            address = cluster.addresses[node]
            self.route(
                {f"127.0.0.1{node}:20000": address, f"127.0.0.1{node}:20001": config.admin, address: address}
            )
        if hasattr(cluster, "certificates"):
            folder = cluster.certificates.directory / "operator"
            self.add_secret("main-tls-operator", {one.name: one.read_text() for one in folder.iterdir()})
            self.set("sequencerclusters", "main", status={"tls": {"state": "Encrypted"}})

    def set(self, plural: str, name: str, **changes: Any) -> None:  # parts of a manifest
        """Change parts of a resource, such as its status; None removes a field."""
        self.kube.put(plural, merged(self.kube.get(plural, name), changes))


@contextmanager
def plugin_stage(folder: Path, *, runs_here: bool = False) -> Iterator[PluginStage]:
    """Serve the API during the block, in a thread."""
    kube, loop = FakeKubernetes(), asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    served = kube.served()
    try:
        server = asyncio.run_coroutine_threadsafe(served.__aenter__(), loop).result(WAIT_S)
        try:
            yield PluginStage(folder, server, kube, runs_here=runs_here)
        finally:
            asyncio.run_coroutine_threadsafe(served.__aexit__(None, None, None), loop).result(WAIT_S)
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()
