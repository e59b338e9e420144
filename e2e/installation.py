"""Installs the operator like its users: by helm, from the chart, in a separate namespace."""

import subprocess
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from e2e.cluster import ClusterError, Kubectl, until
from e2e.cluster.cache import REPOSITORY
from e2e.namespaces import POD_WAIT_S, Namespace

CHART = REPOSITORY / "charts" / "sequencer"
RELEASE = "sequencer"
NAMESPACE = "sequencer-system"
LABEL = "app.kubernetes.io/name=sequencer-operator"
LEASE_S = 5
"""Duration of the operator's Lease, shorter than the default, so that tests need not wait long for a takeover."""
USER_ID = 54321
"""User that the image does not know, as on OpenShift."""


@dataclass(frozen=True)
class Installation:
    """One release of the chart.

    Attributes:
        helm: Path of the helm program.
        kubectl: Kubectl for the cluster of the installation.
        chart: Folder or package of the chart.
    """

    helm: Path
    kubectl: Kubectl
    chart: Path = CHART

    @property
    def namespace(self) -> Namespace:
        """Namespace of the operator."""
        return Namespace(NAMESPACE, self.kubectl)

    def upgrade(self, *flags: str, **values: object) -> None:
        """Install or upgrade the operator, and wait until it is ready; `flags` are those of helm."""
        options = [word for key, value in values.items() for word in ("--set", f"{key}={value}")]
        command = [
            "upgrade",
            "--install",
            RELEASE,
            str(self.chart),
            "--create-namespace",
            "--wait",
            "--timeout=120s",
        ]
        self._run(*command, "--set", f"leaseSeconds={LEASE_S},userId={USER_ID}", *options, *flags)

    def restart(self) -> None:
        """Replace the pods of the operator, and wait until the new ones are ready."""
        self.namespace.run("rollout", "restart", "deployment/sequencer-operator")
        self.namespace.run("rollout", "status", "deployment/sequencer-operator", "--timeout=120s")

    def uninstall(self) -> None:
        """Remove the release; definitions, clusters and their data stay."""
        self._run("uninstall", RELEASE, "--wait", "--timeout=120s")

    def is_installed(self) -> bool:
        """Return whether the release is installed."""
        return RELEASE in self._run("list", "--short").split()

    def pods(self) -> set[str]:
        """Return the ready pods of the operator."""
        return self.namespace.ready_pods(LABEL)

    def holder(self) -> str:
        """Return the pod of the active operator; empty if none is active."""
        try:
            lease = self.kubectl.get("lease", "sequencer-operator", "--namespace", NAMESPACE)
        except ClusterError as error:
            if "NotFound" in str(error):
                return ""
            raise
        # A random suffix after the name of the pod distinguishes two processes of one pod.
        return str(lease["spec"].get("holderIdentity") or "").rpartition("-")[0]

    def kill(self) -> str:
        """Kill the active operator at once, like a crash, and return the name of its pod."""
        until(
            "an operator is active",
            lambda: self.holder() in self.pods(),
            limit_s=POD_WAIT_S,
            look=self._look(),
        )
        pod = self.holder()
        self.namespace.run("delete", "pod", pod, "--grace-period=0", "--force", "--wait=false")
        return pod

    def wait_for_another(self, pod: str) -> float:
        """Wait until an operator in another pod is active, and return the duration in seconds."""
        began_s = time.monotonic()
        until(
            f"another operator than {pod} is active",
            lambda: self.holder() not in ("", pod),
            limit_s=POD_WAIT_S,
            look=self._look(),
        )
        return time.monotonic() - began_s

    def metrics(self) -> dict[str, Any]:
        """Return the metrics of the active operator, by name and labels in text form."""
        pod = self.holder()
        text = self.kubectl.run(
            "get", "--raw", f"/api/v1/namespaces/{NAMESPACE}/pods/{pod}:8080/proxy/metrics"
        )
        lines = (line.rpartition(" ") for line in text.splitlines() if line and not line.startswith("#"))
        return {name: float(value) for name, _, value in lines}

    def _run(self, *words: str) -> str:
        where = [f"--kubeconfig={self.kubectl.kubeconfig}", "--namespace", NAMESPACE]
        done = subprocess.run([str(self.helm), *words, *where], capture_output=True, text=True, check=False)
        if done.returncode != 0:
            raise ClusterError(f"`helm {' '.join(words)}` failed: {done.stderr.strip()}\n{self._look()}")
        return done.stdout

    def _look(self) -> str:
        return f"See `kubectl --namespace {NAMESPACE} describe pods` and the logs of the operator."
