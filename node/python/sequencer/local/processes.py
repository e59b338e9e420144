"""Processes of nodes and replicas that `sequencer dev` starts, and stops when it ends."""

import signal
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from sequencer.local.cluster import config_path, log_path

STOP_WAIT_S = 15.0
RESTART_AFTER_S = 1.0
QUICK_ENDS_MAX = 3
QUICK_END_S = 5.0


@dataclass
class NodeProcess:
    """Process of one node or replica.

    The process has its own process group, so that Ctrl-C reaches only `sequencer dev`. It stops when its standard input
    closes, and therefore never outlives `sequencer dev`.

    Attributes:
        node: Id of the node, or number of the replica.
        words: Arguments of `sequencer`.
        quick_ends: Number of consecutive exits soon after a start.
    """

    node: int
    words: list[str]
    log: Path
    process: subprocess.Popen[bytes]
    started_at_s: float
    ended_at_s: float | None = None
    quick_ends: int = 0

    @classmethod
    def start(cls, directory: Path, node: int) -> "NodeProcess":
        """Start a node with its configuration in the cluster's directory."""
        return cls.run(
            node, ["node", "--config", str(config_path(directory, node))], log_path(directory, node)
        )

    @classmethod
    def run(cls, number: int, words: list[str], log: Path) -> "NodeProcess":
        """Start a command of `sequencer` that writes to a log file."""
        return cls(number, words, log, _spawn(words, log), time.monotonic())

    def has_logged(self, text: str) -> bool:
        """Return whether the log file contains a text."""
        return text.encode() in self.log.read_bytes()

    @property
    def pid(self) -> int:
        """Process id."""
        return self.process.pid

    def poll(self) -> str | None:
        """Return a description of the process's end, once. Return None while it runs and after the first report."""
        if self.ended_at_s is not None or self.process.poll() is None:
            return None
        self.ended_at_s = time.monotonic()
        is_quick = self.ended_at_s - self.started_at_s < QUICK_END_S
        self.quick_ends = self.quick_ends + 1 if is_quick else 0
        return describe_end(self.process.returncode)

    def is_due(self) -> bool:
        """Return whether to restart an ended process now: after a delay, and not after too many quick exits."""
        if self.ended_at_s is None or self.has_given_up():
            return False
        return time.monotonic() - self.ended_at_s >= RESTART_AFTER_S

    def has_given_up(self) -> bool:
        """Return whether the process has exited soon after its start so often that another restart would not help."""
        return self.quick_ends >= QUICK_ENDS_MAX

    def restart(self) -> None:
        """Restart the process."""
        self.process = _spawn(self.words, self.log)
        self.started_at_s, self.ended_at_s = time.monotonic(), None

    def log_tail(self, lines: int = 5) -> str:
        """Return the last lines of the node's log output."""
        try:
            text = self.log.read_text(encoding="utf-8", errors="replace")
        except OSError:
            return ""
        return "\n".join(text.splitlines()[-lines:])


def describe_end(code: int) -> str:
    """Return a description of an exit code: a signal or a status."""
    if code >= 0:
        return f"status {code}"
    try:
        return signal.Signals(-code).name
    except ValueError:
        return f"signal {-code}"


def stop_all(processes: list[NodeProcess], *, wait_s: float = STOP_WAIT_S) -> list[int]:
    """Request all processes to stop, wait, and kill the remaining ones.

    Returns:
        Ids of the killed nodes.
    """
    running = [one for one in processes if one.process.poll() is None]
    for one in running:
        one.process.send_signal(signal.SIGTERM)
    deadline = time.monotonic() + wait_s
    killed = []
    for one in running:
        try:
            one.process.wait(max(0.0, deadline - time.monotonic()))
        except subprocess.TimeoutExpired:
            one.process.kill()
            one.process.wait()
            killed.append(one.node)
    for one in processes:
        if one.process.stdin is not None:
            one.process.stdin.close()
    return killed


def _spawn(words: list[str], path: Path) -> subprocess.Popen[bytes]:
    with path.open("ab") as log:
        return subprocess.Popen(  # noqa: S603  # this program, with paths that it has created
            [sys.executable, "-m", "sequencer.cli", *words, "--stop-with-stdin"],
            stdin=subprocess.PIPE,
            stdout=log,
            stderr=log,
            # A separate process group, but not a separate session: Linux shares the CPU evenly among sessions, so a
            # node that yields would not give time to the others.
            process_group=0,
        )
