"""Runs gateways as real processes, and reads their records."""

import json
import signal
import sys
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

from support.processes.cluster import Cluster
from support.processes.dev_cluster import wait_for
from support.processes.probes import free_address, read_json
from support.processes.program import Program
from support.processes.services import TESTS

TIMEOUT_S = 1.2
"""Session timeout of the gateways: four election timeouts, the smallest value that a cluster accepts."""
_SESSIONS: dict[Path, dict[int, int]] = {}
"""Sessions that were seen, by the state directory of a gateway and by process id."""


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
        if "--metrics" not in options:
            options = (*options, "--metrics", free_address())
        self._probes = options[options.index("--metrics") + 1]
        words = [
            *("gateway", gateway),
            *("--connect", ",".join(cluster.addresses.values()), "--cluster", cluster.name),
            *(
                "--group",
                group,
                "--name",
                name,
                "--takeover-after",
                str(timeout_s),
                "--state",
                str(self.state),
            ),
            *options,
        ]
        super().__init__(
            words, cluster.directory / f"{group}-{name}.log", python=python, wrap=wrap, cwd=TESTS
        )

    def hand_over(self) -> None:
        """Ask the gateway to hand over the active role and to continue as a warm one."""
        self.process.send_signal(signal.SIGUSR1)

    def role(self) -> dict[str, Any]:
        """Return the page `/role`; empty if the process does not listen."""
        return read_json(self._probes, "/role") if self.process.poll() is None else {}

    def session_count(self) -> int:
        """Return how often a gateway of this name has got in line. An ended process counts as at its last look."""
        seen = _SESSIONS.setdefault(self.state, {})
        if role := self.role():
            seen[self.process.pid] = role["sessions"]
        return sum(seen.values())

    def snapshots_loaded(self) -> int:
        """Return how many of its starts began with a snapshot. Only the log output says so."""
        return self.text().count("taken up")

    def wait_until_in_line(self, count: int = 1) -> None:
        """Wait until `session_count` has reached a number."""
        self._wait(lambda: self.session_count() >= count, f"session {count}")

    def wait_for_state(self, state: str) -> None:
        """Wait until the gateway has a state, such as `active`."""
        self.wait_for_role(state=state)

    def wait_for_role(self, **fields: object) -> None:
        """Wait until the page `/role` has these fields."""
        self._wait(lambda: fields.items() <= self.role().items(), str(fields))

    def wait_for_text(self, text: str) -> None:
        """Wait until the log output contains a text; only for a test of that line."""
        self._wait(lambda: text in self.text(), repr(text))

    def _wait(self, is_met: Callable[[], bool], what: str) -> None:
        def look() -> bool:
            has_ended = self.process.poll() is not None
            if is_met():
                return True
            assert not has_ended, f"{self.name} has ended without {what}:\n{self.text()[-2000:]}"
            return False

        wait_for(look, f"{what} of the gateway with {self._log}")


def read_lines(path: Path) -> list[dict[str, Any]]:
    """Read all complete JSON lines of a file."""
    if not path.exists():
        return []
    return [
        json.loads(line)
        for line in path.read_text(encoding="utf-8").splitlines(keepends=True)
        if line[-1] == "\n"
    ]
