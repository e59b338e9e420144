"""A cluster whose nodes and replicas are processes on this host."""

import contextlib
import fcntl
import os
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Final

from sequencer._cluster_file import LocalCluster
from sequencer._native import CLUSTER_VERSION
from sequencer._problems import Problem, Step
from sequencer._system import _tls
from sequencer.admin import Admin, Connection, wait_for
from sequencer.admin._readiness import nodes_behind
from sequencer.environment import SYSTEM
from sequencer.errors import FailedError, RefusedError, RetryableError
from sequencer.local.cluster import config_path, data_path, log_path
from sequencer.local.processes import Process, stop_all
from sequencer.local.setup import ClusterSettings, prepare
from sequencer.node.status import NodeStatus

LEADER_WAIT_S: Final = 30.0


class RunningCluster:
    """The processes of a cluster that `run_cluster` has started. Nothing restarts a process by itself.

    Attributes:
        directory: Directory with the files of the cluster.
        description: UUID of the cluster, and addresses of its nodes.
        connection: For clients: `connection.client()`.
        admin: Administers the cluster.
        nodes: Process of each node, by its id.
        variables: Environment variables that all its processes get.
    """

    def __init__(
        self, directory: Path, description: LocalCluster, tls: Path | None = None, *, isolated: bool = False
    ) -> None:
        self._is_isolated = isolated
        self.directory = directory
        self.description = description
        self.variables = (
            {} if tls is None else dict.fromkeys((_tls.VARIABLE, "SEQUENCER_NODE_TLS_DIR"), str(tls))
        )
        # Otherwise the nodes inherit the variables of this process, and so its certificates.
        inherited = "" if isolated else _tls.own_directory()
        self.connection = replace(Connection.from_directory(directory), tls=str(tls or inherited))
        self.admin = Admin(self.connection)
        self.nodes: dict[int, Process] = {}
        self._programs: list[Process] = []

    def leader(self) -> NodeStatus | None:
        """Return the status of the leader that accepts messages; None if there is none at the moment."""
        return self.admin.status().leader

    def ready_leader(self) -> NodeStatus | None:
        """As `leader`, but first finalize a cluster that an older release has begun. All nodes here run this one.

        While a running node has not joined yet, the result is None. The cluster keeps its version if a node has ended,
        or if its archiver is of an earlier release or does not run.
        """
        leader = self.leader()
        is_whole = all(node.poll() is None for node in self.nodes.values())
        if leader is None or leader.cluster_version >= CLUSTER_VERSION or not is_whole:
            return leader
        try:
            self.admin.finalize()
        except RetryableError:
            return None
        except RefusedError as error:
            return None if error.kind in ("member_silent", "not_leader") else leader
        return self.leader()

    def wait_for_leader(self, timeout_s: float = LEADER_WAIT_S) -> NodeStatus:
        """Return the status of the leader, as soon as there is one; see `ready_leader`.

        Raises:
            FailedError: All nodes have ended, or none became the leader in time. The message shows their logs.
        """

        def look() -> NodeStatus | None:
            if all(node.poll() is not None for node in self.nodes.values()):
                self.check()
            return self.ready_leader()

        leader = wait_for(look, clock=SYSTEM.clock, timeout_s=timeout_s, every_s=0.02)
        if leader is None:
            raise no_leader_error(self, timeout_s)
        return leader

    def is_caught_up(self) -> bool:
        """Return whether all nodes answer, follow one leader and have caught up with it."""
        return bool(self.nodes) and not nodes_behind(self.admin.status(), self.nodes)

    def check(self) -> None:
        """Check that all nodes are running.

        Raises:
            FailedError: A node has ended.
        """
        for node in self.nodes.values():
            node.check()

    def data_directory(self, node: int) -> Path:
        """Return the directory with the log of a node, which `sequencer.replay.RecordedLog` reads."""
        return data_path(self.directory, node)

    def start_replica(
        self,
        machines: Sequence[str],
        *,
        service: str,
        replica: int = 0,
        options: Sequence[str] = (),
        variables: Mapping[str, str] | None = None,
    ) -> Process:
        """Start a replica, which stops with the cluster at the latest. It answers once it has caught up.

        Args:
            machines: State machines as `module:Class`, which the current directory or PYTHONPATH must contain.
            service: Name of the service.
            replica: Number of the replica.
            options: Further options of `sequencer service run`.
            variables: Further environment variables.
        """
        words = [*machines, f"--dir={self.directory}", f"--name={service}", f"--replica={replica}", *options]
        command = ["sequencer.cli", "service", "run", *words, "--stop-with-stdin"]
        return self._start(f"replica {replica} of {service}", command, f"{service}-{replica}", variables)

    def start_gateway(self, gateway: str, *, group: str, name: str, options: Sequence[str] = ()) -> Process:
        """Start a gateway, which stops with the cluster at the latest.

        Args:
            gateway: Its class as `module:Class`, which the current directory or PYTHONPATH must contain.
            group: Name of its group.
            name: Its name in the group.
            options: Further options of `sequencer gateway`.
        """
        words = [gateway, f"--dir={self.directory}", f"--group={group}", f"--name={name}", *options]
        command = ["sequencer.cli", "gateway", *words, "--stop-with-stdin"]
        return self._start(f"gateway {group}/{name}", command, f"{group}-{name}", {"PYTHONUNBUFFERED": "1"})

    def start_reader(
        self, reader: str, *, name: str, instance: str = "a", options: Sequence[str] = ()
    ) -> Process:
        """Start an instance of a reader, which stops with the cluster at the latest.

        Args:
            reader: Its class as `module:Class`, which the current directory or PYTHONPATH must contain.
            name: Name of the reader.
            instance: Name of this instance.
            options: Further options of `sequencer reader run`.
        """
        words = [reader, f"--dir={self.directory}", f"--name={name}", f"--instance={instance}", *options]
        command = ["sequencer.cli", "reader", "run", *words, "--stop-with-stdin"]
        return self._start(
            f"reader {name}/{instance}", command, f"{name}-{instance}", {"PYTHONUNBUFFERED": "1"}
        )

    def _start_http(self, name: str) -> Process:
        """Start an HTTP gateway of the project in the current directory, which takes names as tokens."""
        command = ["sequencer.cli", "http", name, f"--dir={self.directory}", "--dev", "--stop-with-stdin"]
        return self._start(f"HTTP gateway {name}", command, name)

    def start_program(
        self, command: Sequence[str], *, name: str, variables: Mapping[str, str] | None = None
    ) -> Process:
        """Start any program, which stops with the cluster at the latest, together with its child processes.

        SEQUENCER_DIR leads it to the cluster. The command is looked up beside this interpreter first.

        Args:
            command: Its command line. The first word `python` stands for this interpreter.
            name: Name of its log file, without `.log`.
            variables: Further environment variables.
        """
        first, *rest = command
        own = {
            "SEQUENCER_DIR": str(self.directory.absolute()),
            "PATH": os.pathsep.join((str(Path(sys.executable).parent), os.environ.get("PATH", os.defpath))),
            "PYTHONUNBUFFERED": "1",
        }
        words = ["sequencer._program_guard", sys.executable if first == "python" else first, *rest]
        return self._start(f"program {name}", words, name, own | dict(variables or {}))

    def _start(
        self, title: str, words: Sequence[str], log: str, variables: Mapping[str, str] | None = None
    ) -> Process:
        process = Process(
            title,
            words,
            self.directory / f"{log}.log",
            variables={**self.variables, **(variables or {})},
            isolated=self._is_isolated,
        )
        self._programs.append(process)
        return process

    def stop(self) -> list[int]:
        """Stop all other processes, and then the nodes. Return the ids of the nodes that had to be killed."""
        stop_all(self._programs)
        killed = stop_all(self.nodes.values())
        return [node for node, process in self.nodes.items() if process in killed]

    def kill(self) -> None:
        """Kill all processes, like a loss of power that spares the page cache."""
        for process in (*self._programs, *self.nodes.values()):
            process.kill()


@contextlib.contextmanager
def run_cluster(
    directory: str | Path | None = None,
    settings: ClusterSettings | None = None,
    *,
    parent: Path | None = None,
    tls: Path | None = None,
    isolated: bool = False,
) -> Iterator[RunningCluster]:
    """Run a cluster during a `with` block. It listens on the loopback interface, and asks for no credentials.

    The block begins when the processes have started; `wait_for_leader` waits until they accept messages.

    Args:
        directory: Directory for its files. If it contains a cluster, that one continues. None for a temporary one.
        settings: None for three nodes with the defaults of `sequencer dev`.
        parent: Parent of the temporary directory; None for that of the system.
        tls: Directory with the certificate of `members` and `access.toml`, which all processes then use.
        isolated: Whether its processes get none of this one's SEQUENCER_ variables, such as stores and certificates.

    Raises:
        ConfigError: The cluster in the directory contradicts the settings, or other files are in the way.
        FailedError, StorageError: Another process runs this cluster, or the directory cannot be used.
    """
    with contextlib.ExitStack() as stack:
        if directory is None:
            home = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="sequencer-", dir=parent)))
        else:
            home = Path(directory)
        stack.enter_context(_locked(home))
        cluster = RunningCluster(home, prepare(home, settings or ClusterSettings()), tls, isolated=isolated)
        # An orderly stop would sync a temporary log that is deleted next.
        stack.callback(cluster.kill if directory is None else cluster.stop)
        for node in cluster.description.nodes:
            words = [
                "sequencer.cli",
                "node",
                "--config",
                str(config_path(home, node.id)),
                "--stop-with-stdin",
            ]
            cluster.nodes[node.id] = Process(
                f"node {node.id}",
                words,
                log_path(home, node.id),
                variables=cluster.variables,
                isolated=isolated,
            )
        yield cluster


def no_leader_error(cluster: RunningCluster, waited_s: float) -> FailedError:
    """Return the error for a cluster that has not elected a leader."""
    tails = "\n".join(node.log_tail() for node in cluster.nodes.values())
    return FailedError(
        f"No leader was elected within {waited_s:.0f} s. Last log lines of the nodes:\n{tails}"
    )


@contextlib.contextmanager
def _locked(directory: Path) -> Iterator[None]:
    """Lock the directory, so that only one process runs its cluster."""
    with contextlib.ExitStack() as stack:
        try:
            directory.mkdir(parents=True, exist_ok=True)
            lock = stack.enter_context((directory / "dev.lock").open("a"))
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError as error:
            text = f"Another `sequencer dev` is running the cluster in {directory}."
            step = Step("Stop it, or use another --dir.")
            raise Problem("directory_in_use", text, {"path": str(directory)}, (step,)).error(
                FailedError
            ) from error
        except OSError as error:
            text = f"{directory} cannot be used: {error}."
            raise Problem("path_unusable", text, {"path": str(directory)}).error(FailedError) from error
        yield
