"""Runs kubectl on a cluster, and decodes its output."""

import json
import re
import subprocess
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from .errors import ClusterError


@dataclass(frozen=True)
class Kubectl:
    """kubectl for one cluster.

    Attributes:
        program: Path of the kubectl program.
        kubeconfig: File with the address of the cluster and the user's credentials.
    """

    program: Path
    kubeconfig: Path

    def run(self, *words: str, stdin: str | None = None, limit_s: float = 60) -> str:
        """Run kubectl, and return its output.

        Args:
            words: Arguments of kubectl.
            stdin: Standard input, such as a manifest for `apply -f -`.
            limit_s: Timeout, in seconds, beyond a `--timeout=...s` among the words.

        Raises:
            ClusterError: kubectl failed or did not end in time. The message contains its output.
        """
        command = [str(self.program), f"--kubeconfig={self.kubeconfig}", *words]
        text = f"kubectl {' '.join(words)}"
        limit_s += sum(int(found[1]) for one in words if (found := re.fullmatch(r"--timeout=(\d+)s", one)))
        try:
            done = subprocess.run(
                command, input=stdin, capture_output=True, text=True, check=False, timeout=limit_s
            )
        except subprocess.TimeoutExpired:
            raise ClusterError(f"`{text}` did not end within {limit_s:.0f} s.") from None
        if done.returncode != 0:
            raise ClusterError(f"`{text}` failed: {done.stderr.strip()}")
        return done.stdout

    def get(self, *words: str) -> Any:  # noqa: ANN401  # the API's objects have no type here
        """Run `kubectl get ... -o json`, and return the decoded output."""
        return json.loads(self.run("get", *words, "-o", "json"))

    def apply(self, manifest: str, namespace: str | None = None) -> None:
        """Apply a manifest, YAML or JSON."""
        where = ["--namespace", namespace] if namespace else []
        self.run(*where, "apply", "-f", "-", stdin=manifest)
