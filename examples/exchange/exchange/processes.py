"""Processes of a whole exchange on this host: nodes, replicas of the services, and clients.

Each process has its own process group, and ends when its standard input ends. So no process remains, however the parent
process ends.
"""

import json
import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final, TypeVar

from sequencer.admin.endpoint import AdminClient
from sequencer.cli.target import ask_all, leader_of
from sequencer.errors import FailedError
from sequencer.local.cluster import LocalCluster
from sequencer.local.processes import NodeProcess, describe_end, stop_all
from sequencer.local.setup import Wishes, prepare
from sequencer.node.config import Timing

from exchange.messages import COMMANDS, AccountStatus, BookDepth
from exchange.wire import MATCHING, RISK, SCHEMAS

WAIT_S: Final = 90.0
"""Timeout of each wait, in s. A busy host may pause a process for seconds."""
LOOK_EVERY_S: Final = 0.02
STOP_WAIT_S: Final = 30.0
_ROOT: Final = Path(__file__).parents[1]

SERVICES: Final[dict[str, list[str]]] = {
    RISK: ["exchange.risk:Risk"],
    MATCHING: ["exchange.matching:Matching", "exchange.market_data:MarketData"],
}
"""State machines of each service, as arguments of `sequencer service`."""
CLIENT_SCHEMAS: Final = {
    RISK: [SCHEMAS[one] for one in (*COMMANDS, AccountStatus)],
    MATCHING: [SCHEMAS[BookDepth]],
}
"""Schemas that clients send to each service."""

T = TypeVar("T")


class Child:
    """One process, which logs to a file.

    Args:
        log: File for its standard error, and for its standard output if `take` is not given.
        take: Called in a thread with each line of its standard output, which must be JSON.
    """

    def __init__(
        self,
        name: str,
        arguments: Sequence[str],
        log: Path,
        take: Callable[[dict[str, Any]], None] | None = None,
    ) -> None:
        self.name = name
        self._arguments = [sys.executable, "-m", *arguments]
        self._log = log
        self._take = take
        self._reader: threading.Thread | None = None
        self.process = self._start()

    def again(self) -> None:
        """Restart the process after its end."""
        self.wait()
        self.process = self._start()

    def kill(self) -> None:
        """Kill the process, like a crash."""
        self.process.send_signal(signal.SIGKILL)
        self.wait()

    def stop(self) -> int:
        """Terminate the process, and return its exit code."""
        if self.process.poll() is None:
            self.process.terminate()
        return self.wait()

    def wait(self, wait_s: float = STOP_WAIT_S) -> int:
        """Wait for the end of the process, kill it after the timeout, and return its exit code."""
        try:
            code = self.process.wait(wait_s)
        except subprocess.TimeoutExpired:
            self.process.kill()
            code = self.process.wait()
        if self.process.stdin is not None:
            self.process.stdin.close()
        if self._reader is not None:
            self._reader.join()
        if self.process.stdout is not None:
            self.process.stdout.close()
        return code

    def check(self, *, may_end: bool = False) -> None:
        """Check that the process is running.

        Raises:
            FailedError: The process has ended. With `may_end`, exit code 0 is accepted.
        """
        code = self.process.poll()
        if code is not None and not (may_end and code == 0):
            raise FailedError(f"{self.name} has ended ({describe_end(code)}):\n{self.tail()}")

    def tail(self, lines: int = 5) -> str:
        """Return the last lines of its log."""
        text = self._log.read_text(encoding="utf-8", errors="replace")
        return "\n".join(text.splitlines()[-lines:])

    def _start(self) -> subprocess.Popen[bytes]:
        environment = dict(os.environ)
        paths = [str(_ROOT), *filter(None, [environment.get("PYTHONPATH")])]
        environment["PYTHONPATH"] = os.pathsep.join(paths)
        with self._log.open("ab") as log:
            process = subprocess.Popen(  # noqa: S603  # programs of this project, with paths of our own
                self._arguments,
                stdin=subprocess.PIPE,
                stdout=log if self._take is None else subprocess.PIPE,
                stderr=log,
                env=environment,
                process_group=0,
            )
        if self._take is not None:
            self._reader = threading.Thread(target=self._read, args=(process, self._take))
            self._reader.start()
        return process

    @staticmethod
    def _read(process: subprocess.Popen[bytes], take: Callable[[dict[str, Any]], None]) -> None:
        for line in process.stdout or ():
            take(json.loads(line))


class Nodes:
    """The nodes of a cluster.

    Attributes:
        cluster: Description of the cluster and its nodes.
    """

    def __init__(self, directory: Path, cluster: LocalCluster) -> None:
        self.cluster = cluster
        self.processes = [NodeProcess.start(directory, node.id) for node in cluster.nodes]
        self._admins = [AdminClient(node.admin, timeout_s=1.0) for node in cluster.nodes]

    def leader(self) -> int | None:
        """Return the id of the leader that accepts messages; None if there is none."""
        found = leader_of(ask_all(self._admins))
        return None if found is None or found.status is None else found.status.node

    def kill(self, node: int) -> None:
        """Kill a node, like a crash."""
        process = self._of(node)
        process.process.send_signal(signal.SIGKILL)
        process.process.wait()

    def again(self, node: int) -> None:
        """Restart a node."""
        self._of(node).restart()

    def are_whole(self) -> bool | None:
        """Return True if all nodes answer, follow one leader and have caught up; otherwise None."""
        statuses = [one.status for one in ask_all(self._admins)]
        found = [one for one in statuses if one is not None and one.is_caught_up]
        return True if len(found) == len(statuses) and len({one.leader for one in found}) == 1 else None

    def check(self) -> None:
        """Check that all nodes are running.

        Raises:
            FailedError: A node has ended.
        """
        for one in self.processes:
            if one.process.poll() is not None:
                raise FailedError(f"Node {one.node} has ended:\n{one.log_tail()}")

    def _of(self, node: int) -> NodeProcess:
        return next(one for one in self.processes if one.node == node)


@contextmanager
def running(
    directory: Path, count: int, timing: Timing | None = None
) -> Iterator[tuple[Nodes, dict[str, list[Child]]]]:
    """Run nodes, and two replicas of each service, during the block. All processes are stopped afterwards."""
    nodes = Nodes(directory, prepare(directory, Wishes(nodes=count, timing=timing)))
    replicas: dict[str, list[Child]] = {name: [] for name in SERVICES}
    try:
        wait_for(nodes.leader, "a leader", nodes.check)
        for name, children in replicas.items():
            children.extend(_replica(directory, name, number) for number in (0, 1))
        yield nodes, replicas
    finally:
        for child in (child for children in replicas.values() for child in children):
            child.stop()
        stop_all(nodes.processes)


def wait_for(look: Callable[[], T | None], what: str, check: Callable[[], None] = lambda: None) -> T:
    """Call `look` repeatedly until it returns a value other than None.

    Args:
        check: Raises an error if further waiting is useless.

    Raises:
        FailedError: `look` has returned no value before the timeout.
    """
    deadline_s = time.monotonic() + WAIT_S
    while (found := look()) is None:
        check()
        if time.monotonic() > deadline_s:
            raise FailedError(f"Timed out after {WAIT_S:.0f} s, waiting for {what}.")
        time.sleep(LOOK_EVERY_S)
    return found


def _replica(directory: Path, service: str, number: int) -> Child:
    """Start a replica."""
    schemas = [text for schema in CLIENT_SCHEMAS[service] for text in ("--client-schema", str(schema))]
    options = ["--dir", str(directory), "--name", service, "--replica", str(number), "--stop-with-stdin"]
    return Child(
        f"replica {number} of {service}",
        ["sequencer.cli", "service", *SERVICES[service], *options, *schemas],
        directory / f"{service}-{number}.log",
    )
