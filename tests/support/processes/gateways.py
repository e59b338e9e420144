"""Runs gateways as real processes, and reads their records."""

import json
import signal
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Self

from support.processes.cluster import Cluster
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.services import TESTS

TIMEOUT_S = 1.2
"""Session timeout of the gateways: four election timeouts, the smallest value that a cluster accepts."""


class GatewayProcess:
    """One gateway process.

    Args:
        gateway: `module:Class` of the gateway.
        group: Name of its group.
        name: Name of the gateway.
        python: Interpreter of the environment in which the package is installed.

    Attributes:
        process: The running process.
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
        self._log = cluster.directory / f"{group}-{name}.log"
        self._command = [
            *wrap,
            *(str(python), "-m", "sequencer.cli", "gateway", gateway),
            *("--connect", ",".join(cluster.addresses.values()), "--cluster", cluster.name),
            *("--group", group, "--name", name, "--timeout", str(timeout_s), "--state", str(self.state)),
            *("--stop-with-stdin", *options),
        ]
        self.process = self._start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.process.send_signal(signal.SIGCONT)
        self.kill()

    def again(self) -> None:
        """Restart the gateway after its process has exited."""
        assert self.process.poll() is not None
        self.process = self._start()

    def kill(self) -> None:
        """Kill the process."""
        self.process.kill()
        self.wait()

    def pause(self) -> None:
        """Stop the process with SIGSTOP, until `resume`."""
        self.process.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        """Continue the process."""
        self.process.send_signal(signal.SIGCONT)

    def hand_over(self) -> None:
        """Ask the gateway to hand over the active role and to continue as a warm one."""
        self.process.send_signal(signal.SIGUSR1)

    def stop(self) -> int:
        """Ask the gateway to stop, and return its exit code."""
        self.process.terminate()
        return self.wait()

    def wait(self) -> int:
        """Wait until the process exits, and return its exit code."""
        code = self.process.wait(WAIT_S)
        if self.process.stdin is not None:
            self.process.stdin.close()
        return code

    def text(self) -> str:
        """Return the log output of the process."""
        return self._log.read_text(encoding="utf-8", errors="replace")

    def wait_for_text(self, text: str, count: int = 1) -> None:
        """Wait until the log output contains a text `count` times."""

        def look() -> bool | None:
            has_ended = self.process.poll() is not None
            if self.text().count(text) >= count:
                return True
            assert not has_ended, f"{self.name} has ended without {text!r}:\n{self.text()[-2000:]}"
            return None

        wait_for(look, f"{text!r} in {self._log}")

    def _start(self) -> subprocess.Popen[bytes]:
        with self._log.open("ab") as log:
            return subprocess.Popen(self._command, stdin=subprocess.PIPE, stdout=log, stderr=log, cwd=TESTS)


def read_lines(path: Path) -> list[dict[str, Any]]:
    """Read all complete JSON lines of a file."""
    if not path.exists():
        return []
    return [
        json.loads(line)
        for line in path.read_text(encoding="utf-8").splitlines(keepends=True)
        if line[-1] == "\n"
    ]
