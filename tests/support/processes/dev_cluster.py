"""Runs `sequencer dev` for tests, with access to its events, its command line and its processes."""

import contextlib
import io
import json
import os
import queue
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, TypeVar

from sequencer import admin
from sequencer._cluster_file import read_local_cluster
from sequencer.admin.endpoint import AdminClient
from sequencer.cli import app, output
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


def sequencer_here(
    *arguments: str | Path,
    stdin: str = "",
    environment: Mapping[str, str] | None = None,
    make: Callable[[str | None], Any] = app.make_app,
    name: str = "sequencer",
) -> subprocess.CompletedProcess[str]:
    """Run one command in the test's process, which saves the start of Python.

    Only one command can run at a time. It must not handle signals, start a log, or need a descriptor for a stream.

    Args:
        environment: All variables of the command; by default those of this process.
        make: Returns the application.
        name: Name of the program.
    """
    words = [str(one) for one in arguments]
    streams = [
        io.TextIOWrapper(io.BytesIO(one), "utf-8", write_through=True) for one in (stdin.encode(), b"", b"")
    ]
    streams[2].reconfigure(errors="backslashreplace")
    before = sys.stdin, sys.stdout, sys.stderr
    with _own_variables(environment), _own_modules():
        sys.stdin, sys.stdout, sys.stderr = streams
        try:
            code = app.run_app(app._parser(make, words), words, name=name)
        finally:
            sys.stdin, sys.stdout, sys.stderr = before
            output.advise_for(None)
    return subprocess.CompletedProcess(words, code, *(one.buffer.getvalue().decode() for one in streams[1:]))


@contextlib.contextmanager
def _own_variables(environment: Mapping[str, str] | None) -> Iterator[None]:
    """Set the variables of a command, and undo its changes. Other threads keep seeing those that stay the same."""

    def change_to(wanted: Mapping[str, str]) -> None:
        for name in os.environ.keys() - wanted.keys():
            del os.environ[name]
        os.environ.update(wanted.items() - os.environ.items())

    before = dict(os.environ)
    change_to(before if environment is None else environment)
    try:
        yield
    finally:
        change_to(before)


@contextlib.contextmanager
def _own_modules() -> Iterator[None]:
    """Let a command import the files of the current project anew, and keep them from later tests."""
    path, names = list(sys.path), {one.stem for folder in (".", "src") for one in Path(folder).glob("*.py")}
    hidden = {name: sys.modules.pop(name) for name in names & sys.modules.keys()}
    try:
        yield
    finally:
        for name in names:
            sys.modules.pop(name, None)
        sys.modules.update(hidden)
        sys.path[:] = path


def problem_in(done: subprocess.CompletedProcess[str]) -> dict[str, Any]:
    """Return the problem of a command that has failed with `-o json`."""
    lines = (json.loads(one) for one in (done.stdout + done.stderr).splitlines() if one.startswith("{"))
    problems = [one["problem"] for one in lines if "problem" in one]
    assert len(problems) == 1, done
    return problems[0]


def commands_of(problem: dict[str, Any]) -> list[str]:
    """Return the command lines in the steps of a problem, without the program."""
    return [" ".join((one["command"], *one["arguments"])) for one in problem["steps"] if one["command"]]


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

    def run_here(self, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
        """As `run`, but in the test's process; see `sequencer_here`."""
        return sequencer_here(*arguments, "--dir", self.directory)

    def ask_here(self, *arguments: str) -> Any:  # any JSON value
        """As `ask`, but in the test's process."""
        result = self.run_here(*arguments, "-o", "json")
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
