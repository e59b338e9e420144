"""Finds and ends the processes of a cluster.

Every process of a cluster has the cluster's folder in its environment, which child processes inherit. So no pid files
are needed, which could be missing, stale or wrong after a kill: the process table of the kernel is sufficient.
"""

import os
import signal
import time
from pathlib import Path

from e2e.cluster.errors import TimeoutExceededError

STATE_MARK = "SEQUENCER_E2E_STATE"
MACHINE_MARK = "SEQUENCER_E2E_MACHINE"


def marks(state: Path, machine: str) -> dict[str, str]:
    """Return the environment variables of processes of `machine` in the cluster with the folder `state`."""
    return {STATE_MARK: str(state), MACHINE_MARK: machine}


def find(state: Path, machine: str | None = None) -> list[int]:
    """Return the process ids of the cluster with the folder `state`, for one simulated host or all, lowest first.

    Processes in containers are not included, since they have their own environment. They end with the init of their
    simulated host.
    """
    wanted = {f"{STATE_MARK}={state}".encode()}
    if machine is not None:
        wanted.add(f"{MACHINE_MARK}={machine}".encode())
    return [pid for pid in _pids() if wanted <= _environment(pid)]


def roots(state: Path, machine: str) -> list[int]:
    """Return the root processes of a simulated host, which no other process of this host has started.

    A host starts short commands all the time. One that ends during the search has no parent, and is no root.
    """
    pids = set(find(state, machine))
    return sorted(pid for pid in pids if _parent(pid) not in {*pids, None})


def end(state: Path, machine: str | None = None, limit_s: float = 20) -> None:
    """Kill the processes of a simulated host or of the whole cluster, and wait until all have ended.

    Raises:
        TimeoutExceededError: A process did not end. The message contains its id.
    """
    deadline = time.monotonic() + limit_s
    killed: set[int] = set()
    # The init of a simulated host loses its environment when it starts to end, and ends after all its other processes.
    # So known processes are tracked by their ids.
    while pids := sorted({*find(state, machine), *(pid for pid in killed if not _has_ended(pid))}):
        killed.update(pids)
        for pid in pids:
            try:
                os.kill(pid, signal.SIGKILL)
            except ProcessLookupError:
                continue
        if time.monotonic() > deadline:
            raise TimeoutExceededError(
                f"the processes {pids} of {state} have ended", limit_s, "Check for a blocked disk."
            )
        time.sleep(0.02)


def _pids() -> list[int]:
    return sorted(int(entry.name) for entry in Path("/proc").iterdir() if entry.name.isdigit())


def _environment(pid: int) -> set[bytes]:
    """Return the environment of a process; empty if the process has ended, even if it is still a zombie."""
    try:
        return set(Path(f"/proc/{pid}/environ").read_bytes().split(b"\0"))
    except OSError:
        return set()


def _has_ended(pid: int) -> bool:
    """Return whether a process has ended or is a zombie."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] in ("Z", "X")
    except OSError:
        return True


def _parent(pid: int) -> int | None:
    try:
        return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])
    except OSError:
        return None
