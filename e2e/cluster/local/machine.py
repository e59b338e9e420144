"""Starts simulated hosts in separate namespaces, and runs commands in them. `init.py` runs inside."""

import os
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import IO

from e2e.cluster.cache import REPOSITORY, cache_root
from e2e.cluster.errors import ClusterError

from .init import MachineSpec, Service
from .layout import Layout
from .processes import marks, roots

INIT = Path(__file__).with_name("init.py")
NAMESPACES = ("--net", "--mount", "--pid", "--uts", "--ipc")


@dataclass(frozen=True)
class Machine:
    """A running simulated host; `pid` is the first process in its namespaces, as seen by the real host."""

    name: str
    pid: int

    def run(
        self, *words: str, stdin: IO[bytes] | None = None, check: bool = True
    ) -> subprocess.CompletedProcess[bytes]:
        """Run a command on the simulated host, and capture its output.

        Raises:
            ClusterError: The command failed, and `check` is set. The message contains its output.
        """
        spaces = [f"--net=/proc/{self.pid}/ns/net", f"--mount=/proc/{self.pid}/ns/mnt"]
        source: IO[bytes] | int = subprocess.DEVNULL if stdin is None else stdin
        done = subprocess.run(["nsenter", *spaces, *words], stdin=source, capture_output=True, check=False)
        if check and done.returncode != 0:
            words_text = " ".join(words)
            raise ClusterError(
                f"`{words_text}` on {self.name} failed: {done.stderr.decode(errors='replace').strip()}"
            )
        return done


def find_machine(layout: Layout, name: str) -> Machine | None:
    """Return the simulated host `name`; None if it is not running."""
    found = roots(layout.state, name)
    return Machine(name, found[0]) if found else None


def start_machine(layout: Layout, name: str, services: list[Service], wire: Callable[[int], None]) -> Machine:
    """Start a simulated host: create its namespaces, configure its network by `wire(pid)`, and start its services.

    Raises:
        ClusterError: The simulated host ended at once. The message names its log.
    """
    folder = layout.machine_folder(name)
    logs = folder / "log"
    for path in (folder / "var", logs):
        path.mkdir(parents=True, exist_ok=True)
    keep = [str(REPOSITORY), str(cache_root()), sys.prefix, sys.base_prefix]
    spec = folder / "machine.json"
    MachineSpec(name, str(folder / "var"), str(logs), keep, services).write(spec)
    with (logs / "init.log").open("ab") as log:
        # The programs of Kubernetes are written in Go. With more memory, they spend less time collecting garbage.
        variables = {"GOGC": "400"} | os.environ | marks(layout.state, name)
        pid, start = _spawn([str(INIT), str(spec)], variables, log.fileno())
    with start:
        _wait_for_namespaces(pid, logs)
        wire(pid)
        start.write(b"go\n")
    return Machine(name, pid)


def _spawn(first: list[str], environment: dict[str, str], log: int) -> tuple[int, IO[bytes]]:
    """Start `unshare` with the init below it; return its process id, and a pipe to the init.

    `subprocess` is not suitable, since its objects must exist until their process ends, and this process outlives its
    parent.
    """
    theirs, ours = os.pipe()
    command = [
        "setsid",
        "unshare",
        *NAMESPACES,
        "--fork",
        "--kill-child",
        "--mount-proc",
        sys.executable,
        "-P",
        *first,
    ]
    files = [(os.POSIX_SPAWN_DUP2, theirs, 0), (os.POSIX_SPAWN_DUP2, log, 1), (os.POSIX_SPAWN_DUP2, log, 2)]
    try:
        pid = os.posix_spawnp(command[0], command, environment, file_actions=files)
    finally:
        os.close(theirs)
    return pid, os.fdopen(ours, "wb")


def _wait_for_namespaces(pid: int, logs: Path) -> None:
    """Wait until `unshare` has created the namespaces: their links then differ from those of this process.

    `unshare` creates all namespaces in one call, before it starts the init.
    """
    ours = Path("/proc/self/ns/mnt").readlink()
    while os.waitpid(pid, os.WNOHANG) == (0, 0):
        if Path(f"/proc/{pid}/ns/mnt").readlink() != ours:
            return
        os.sched_yield()
    raise ClusterError(f"`unshare` ended at once. See {logs / 'init.log'}.")
