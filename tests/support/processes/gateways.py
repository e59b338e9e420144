"""Runs gateways as real processes, and reads their records."""

import json
import signal
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from support.processes.cluster import Cluster
from support.processes.dev_cluster import wait_for
from support.processes.program import Program
from support.processes.services import TESTS

TIMEOUT_S = 1.2
"""Session timeout of the gateways: four election timeouts, the smallest value that a cluster accepts."""
IN_LINE = "ready: in line"
"""Logged for each new session. No probe shows that moment: a gateway is `warm` before its session is open."""


class GatewayProcess(Program):
    """One gateway process.

    Args:
        gateway: `module:Class` of the gateway.
        group: Name of its group.
        name: Name of the gateway.
        python: Interpreter of the environment in which the package is installed.
    """

    def __init__(
        self,
        cluster: Cluster,
        gateway: str,
        group: str,
        name: str,
        *options: str,
        wrap: Sequence[str] = (),
        timeout_s: float = TIMEOUT_S,
        python: str | Path = sys.executable,
    ) -> None:
        self.name = name
        self.state = cluster.directory / f"{group}-{name}"
        words = [
            *("gateway", gateway),
            *("--connect", ",".join(cluster.addresses.values()), "--cluster", cluster.name),
            *("--group", group, "--name", name, "--timeout", str(timeout_s), "--state", str(self.state)),
            *options,
        ]
        super().__init__(
            words, cluster.directory / f"{group}-{name}.log", python=python, wrap=wrap, cwd=TESTS
        )

    def hand_over(self) -> None:
        """Ask the gateway to hand over the active role and to continue as a warm one."""
        self.process.send_signal(signal.SIGUSR1)

    def session_count(self) -> int:
        """Return how often a gateway of this name has got in line for the role."""
        return self.text().count(IN_LINE)

    def wait_until_in_line(self, count: int = 1) -> None:
        """Wait until `session_count` has reached a number."""
        self.wait_for_text(IN_LINE, count)

    def wait_for_text(self, text: str, count: int = 1) -> None:
        """Wait until the log output contains a text `count` times."""

        def look() -> bool | None:
            has_ended = self.process.poll() is not None
            if self.text().count(text) >= count:
                return True
            assert not has_ended, f"{self.name} has ended without {text!r}:\n{self.text()[-2000:]}"
            return None

        wait_for(look, f"{text!r} in {self._log}")


def read_lines(path: Path) -> list[dict[str, Any]]:
    """Read all complete JSON lines of a file."""
    if not path.exists():
        return []
    return [
        json.loads(line)
        for line in path.read_text(encoding="utf-8").splitlines(keepends=True)
        if line[-1] == "\n"
    ]
