"""Runs `sequencer dev` for tests, with access to its events, its command line and its processes."""

import contextlib
import json
import os
import queue
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, TypeVar

from sequencer import admin
from sequencer._cluster_file import read_local_cluster
from sequencer.admin.endpoint import AdminClient
from sequencer.environment import SYSTEM
from sequencer.errors import UnavailableError
from sequencer.node.status import NodeStatus

WAIT_S = 60.0
"""Longest wait for any condition. A busy host may pause a process for seconds."""
LOOK_EVERY_S = 0.05

T = TypeVar("T")


def wait_for(look: Callable[[], T | None], what: str) -> T:
    """As `sequencer.admin.wait_for`, but the timeout fails the test."""
    found = admin.wait_for(look, clock=SYSTEM.clock, timeout_s=WAIT_S, every_s=LOOK_EVERY_S)
    if found is None:
        raise AssertionError(f"{what}: not within {WAIT_S:.0f} s")
    return found


def sequencer(*arguments: str | Path) -> subprocess.CompletedProcess[str]:
    """Run one command and wait until it exits."""
    command = [sys.executable, "-m", "sequencer.cli", *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, check=False, timeout=WAIT_S)


class DevCluster:
    """One run of `sequencer dev`.

    Attributes:
        directory: Directory of the cluster.
        process: The process of `sequencer dev`.
        console: Address of its console.
        pids: Process ids of the nodes, by node id.
    """

    def __init__(self, directory: Path, *options: str) -> None:
        self.directory = directory
        command = [
            sys.executable,
            "-m",
            "sequencer.cli",
            "dev",
            "--dir",
            str(directory),
            "-o",
            "json",
            *options,
        ]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, start_new_session=True)
        self._events: queue.Queue[dict[str, Any]] = queue.Queue()
        self._reader = threading.Thread(target=self._read)
        self._reader.start()
        started = self.event("started")
        self.console: str = started["console"]
        self.pids: dict[int, int] = {node["id"]: node["pid"] for node in started["nodes"]}

    def event(self, name: str) -> dict[str, Any]:
        """Wait for the next event with this name; other events are skipped."""
        return self.events(name)[0]

    def events(self, *names: str) -> list[dict[str, Any]]:
        """Wait for the next event of each name, in any order; other events are skipped.

        Each new kind of event is a step on the way, such as the election before a start, and gets its own time.
        """
        deadline = time.monotonic() + WAIT_S
        found: dict[str, dict[str, Any]] = {}
        last: dict[str, dict[str, Any]] = {}
        while len(found) < len(names):
            try:
                event = self._events.get(timeout=max(0.0, deadline - time.monotonic()))
            except queue.Empty:
                text = f"of {names} only {list(found)} within {WAIT_S:.0f} s, after {list(last.values())}"
                raise AssertionError(f"{text}\n{self._log_ends()}") from None
            if event["event"] not in last:
                deadline = time.monotonic() + WAIT_S
            last[event["event"]] = event
            if event["event"] == "restarted":
                self.pids[event["node"]] = event["pid"]
            if event["event"] in names:
                found.setdefault(event["event"], event)
        return [found[name] for name in names]

    def events_until(self, name: str) -> list[dict[str, Any]]:
        """Wait for the next event with this name, and return all events up to it."""
        deadline = time.monotonic() + WAIT_S
        found: list[dict[str, Any]] = []
        while not found or found[-1]["event"] != name:
            try:
                found.append(self._events.get(timeout=max(0.0, deadline - time.monotonic())))
            except queue.Empty:
                raise AssertionError(f"no {name} within {WAIT_S:.0f} s, but {found}") from None
        return found

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run a command on this cluster."""
        return sequencer(*arguments, "--dir", self.directory)

    def ask(self, *arguments: str) -> Any:  # any JSON value
        """Run a command on this cluster, require that it succeeds, and return its parsed output."""
        result = self.run(*arguments, "-o", "json")
        assert result.returncode == 0, result.stderr
        return json.loads(result.stdout)

    def admin(self, node: int) -> AdminClient:
        """Return a client for the admin endpoint of a node."""
        return AdminClient(
            next(one.admin for one in read_local_cluster(self.directory).nodes if one.id == node)
        )

    def statuses(self) -> dict[int, NodeStatus]:
        """Return the status of each node that answers."""
        found = {}
        for node in self.pids:
            with contextlib.suppress(UnavailableError):
                found[node] = self.admin(node).status()
        return found

    def leader(self) -> int:
        """Wait until a leader accepts messages, and return its id."""

        def look() -> int | None:
            leading = [one for one in self.statuses().values() if one.admits]
            return max(leading, key=lambda one: one.term).node if leading else None

        return wait_for(look, "a leader that takes messages")

    def wait_until_all_agree(self) -> dict[int, NodeStatus]:
        """Wait until all nodes follow the same leader and have the same commit position."""

        def look() -> dict[int, NodeStatus] | None:
            found = self.statuses()
            standings = {
                (one.leader, one.term, one.positions.commit, one.is_caught_up) for one in found.values()
            }
            is_agreed = len(found) == len(self.pids) and len(standings) == 1 and standings.pop()[3]
            return found if is_agreed else None

        return wait_for(look, "agreement of all nodes")

    def stop(self, number: signal.Signals = signal.SIGINT) -> int:
        """Send a signal to `sequencer dev`, wait until it exits, and return its exit code."""
        if self.process.poll() is None:
            os.kill(self.process.pid, number)
        code = self.process.wait(WAIT_S)
        self._reader.join()
        if self.process.stdout is not None:
            self.process.stdout.close()
        return code

    def _log_ends(self) -> str:
        logs = sorted(self.directory.glob("*.log"))
        return "\n".join(f"{log.name}: {log.read_text(errors='replace')[-600:]}" for log in logs)

    def _read(self) -> None:
        assert self.process.stdout is not None
        for line in self.process.stdout:
            self._events.put(json.loads(line))


@contextlib.contextmanager
def running(directory: Path, *options: str) -> Iterator[DevCluster]:
    """Run a cluster, and stop all its processes afterwards."""
    cluster = DevCluster(directory, *options)
    try:
        yield cluster
    finally:
        cluster.stop()


def is_running(pid: int) -> bool:
    """Return whether a process that is not a child of this one still runs."""
    try:
        return Path(f"/proc/{pid}/stat").read_text(encoding="utf-8").rpartition(")")[2].split()[0] not in "ZX"
    except (FileNotFoundError, ProcessLookupError):
        return False
