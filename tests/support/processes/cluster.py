"""A cluster of real node processes that tests can kill, stop and restart.

Each node runs `sequencer node` as its own process on the loopback interface, with its data below the test's directory.
Every wait is for a condition, with a time limit. Each started process is ended by its process id, even if the test
fails.
"""

import contextlib
import errno
import json
import subprocess
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Any, Self
from uuid import uuid4

import msgspec
from sequencer import _native
from sequencer.admin import Admin, Connection
from sequencer.admin.endpoint import AdminClient
from sequencer.counters import Counters, read_counters
from sequencer.errors import CertificateRefusedError, CorruptionError, RefusedError, UnavailableError
from sequencer.local.cluster import config_path, data_path, log_path
from sequencer.local.setup import ClusterSettings, free_ports, plan
from sequencer.node.config import MIB, Durability, Limits, NodeConfig, PeerAddress, Timing
from sequencer.node.config_file import FIRST_VERSION_VARIABLE, config_to_toml, read_admin_token, read_config
from sequencer.node.native import init_node
from sequencer.node.status import NodeStatus, Role
from sequencer.types import Position, Term
from support.processes.dev_cluster import WAIT_S, wait_for
from support.processes.program import Program

STATUS_WAIT_S = 1.0
"""A stopped node does not answer, so status requests need a short timeout."""
_READ_BYTES = 1 << 20
_SHOWN_CHARACTERS = 1500

SMALL = Limits(
    segment_bytes=128 * 1024,
    reserve_bytes=0,
    payload_bytes=4096,
    buffer_bytes=MIB,
    uncommitted_bytes=256 * 1024,
    inflight_bytes=256 * 1024,
)
"""Limits with which a few thousand messages fill several segments, and older ones are read from files."""


@dataclass(frozen=True)
class Place:
    """Where to start a process: in the current network namespace or another one.

    Attributes:
        host: Address at which others reach the process.
        wrap: Command prefix that starts the process there.
    """

    host: str = "127.0.0.1"
    wrap: Sequence[str] = ()


class Cluster:
    """Node processes, with methods to stop, change and inspect them.

    Args:
        directory: Directory for configurations, logs and data.
        nodes: Number of nodes. One is enough for a test of replicas or commands in which no node fails.
        version: Cluster version at which it begins; None for that of a user's new cluster.
        limits: Limits of each node.
        durability: Durability of each node.
        change: Final changes to each node's configuration.
        wrap: Returns the command prefix of each node.
        environment: Additional environment variables of each node.
        options: Additional options of `sequencer node`. With `--init`, the nodes create their data themselves.

    Attributes:
        directory: Directory for configurations, logs and data.
        configs: Configuration of each node, by its id.
    """

    _operator: str | None = None
    """Directory with the certificate of the administrator, if the nodes require TLS."""

    def __init__(
        self,
        directory: Path,
        *,
        nodes: int = 3,
        version: int | None = None,
        limits: Limits | None = None,
        durability: Durability = Durability.FSYNC,
        change: Callable[[NodeConfig], NodeConfig] | None = None,
        wrap: Callable[[int], Sequence[str]] | None = None,
        environment: Mapping[str, str] | None = None,
        options: Sequence[str] = (),
    ) -> None:
        self.directory = directory
        directory.mkdir(exist_ok=True)
        self._options = options
        self._wrap = wrap
        self._environment = {FIRST_VERSION_VARIABLE: str(version or ""), **(environment or {})}
        self._processes: dict[int, Program] = {}
        configs = plan(
            ClusterSettings(durability=durability),
            cluster=uuid4(),
            data=[uuid4() for _ in range(nodes)],
            ports=free_ports(2 * nodes),
        )
        self.configs: dict[int, NodeConfig] = {}
        named = tuple(PeerAddress(id=one.node, address=one.listen, admin=one.admin) for one in configs)
        for config in configs:
            peers = named if {"--init", "--restore"} & set(options) else config.peers
            changed = msgspec.structs.replace(config, limits=limits or Limits(reserve_bytes=0), peers=peers)
            self.configure(change(changed) if change else changed)

    def __enter__(self) -> Self:
        try:
            for node in self.configs if "--init" not in self._options else ():
                init_node(read_config(config_path(self.directory, node)))
            self.start(*self.configs)
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    # Control of the nodes.

    def configure(self, config: NodeConfig) -> None:
        """Write a node's configuration; it takes effect when the node starts next."""
        self.configs[config.node] = config
        config_path(self.directory, config.node).write_text(config_to_toml(config), encoding="utf-8")

    def start(self, *nodes: int) -> None:
        """Start nodes that are not running."""
        for node in nodes:
            if node in self._processes:
                self._processes[node].wait()
            self._processes[node] = Program(
                ["node", "--config", str(config_path(self.directory, node)), *self._options],
                log_path(self.directory, node),
                python=self.python(node),
                wrap=self._wrap(node) if self._wrap else (),
                environment=self._environment,
            )

    def python(self, node: int) -> Path:
        """Return the interpreter for the next start of a node; its environment contains the package."""
        return Path(sys.executable)

    def kill(self, *nodes: int) -> None:
        """Kill the processes of nodes; several are killed at the same time."""
        for node in nodes:
            self._processes[node].process.kill()
        for node in nodes:
            self._processes[node].wait()

    def terminate(self, node: int) -> int:
        """Ask a node to stop, wait until it exits, and return its exit code."""
        return self._processes[node].stop()

    def wait_for_end(self, node: int) -> int:
        """Wait until a node exits by itself, and return its exit code."""
        return self._processes[node].wait()

    def freeze(self, node: int) -> None:
        """Stop a node with SIGSTOP, until `thaw`."""
        self._processes[node].pause()

    def thaw(self, node: int) -> None:
        """Continue a stopped node."""
        self._processes[node].resume()

    def close(self) -> None:
        """Kill all running nodes."""
        self.kill(*self._processes)

    def start_transfer(self, *, to: int) -> None:
        """Ask the leader to transfer its leadership to a node; it may give that up."""
        self.tell_leader("/v1/leader/transfer", {"to": to})

    def hand_over(self, to: int) -> None:
        """Make a node the leader, once it has caught up."""
        wait_for(
            lambda: (status := self.status(to)) and status.is_caught_up, f"node {to}, which has caught up"
        )
        self.leader()
        endpoints = [self.configs[node].admin for node in self.running]
        Admin(Connection(admin_endpoints=endpoints, tls=self._operator)).transfer_leadership(
            to, wait_s=WAIT_S
        )

    def finalize(self) -> None:
        """Raise a cluster of an older version to the newest one."""
        self.wait_until_all_agree()
        self.tell_leader("/v1/finalize", {})

    def tell_leader(self, path: str, body: dict[str, Any]) -> dict[str, Any]:
        """Post a request that may be repeated, and follow the leader: a busy host causes elections at any time."""

        def send() -> dict[str, Any] | None:
            try:
                return self.admin(self.leader()).send("POST", path, body)
            except RefusedError as error:
                if error.kind not in {"not_leader", "member_silent"}:
                    raise
                return None

        return wait_for(send, f"a leader that takes {path}")

    # State of the nodes.

    @property
    def running(self) -> list[int]:
        """Return the ids of the nodes whose processes run."""
        return [node for node, one in self._processes.items() if one.process.poll() is None]

    def pid(self, node: int) -> int:
        """Return the process id of a running node."""
        return self._processes[node].process.pid

    @property
    def addresses(self) -> dict[int, str]:
        """Return the address for clients of each node."""
        return {node: config.listen for node, config in self.configs.items()}

    @property
    def name(self) -> str:
        """Return the UUID of the cluster."""
        return str(self.configs[1].cluster)

    def log_directory(self, node: int) -> Path:
        """Return the log directory of a node."""
        return data_path(self.directory, node) / "log"

    def log_text(self, node: int) -> str:
        """Return the log output of a node's process."""
        try:
            return log_path(self.directory, node).read_text(encoding="utf-8", errors="replace")
        except FileNotFoundError:
            return ""

    def wait_for_log(self, node: int, text: str) -> None:
        """Wait until a node has logged this text. It logs a change some time after its status shows it."""
        wait_for(lambda: text in self.log_text(node) or None, f"{text!r} in the log of node {node}")

    def wait_for_certificates(self, node: int, digest: str) -> None:
        """Wait until a node uses the certificates and rules with this digest."""

        def look() -> object:
            # Until then, it may show the certificate of another CA.
            with contextlib.suppress(CertificateRefusedError):
                return (one := self.status(node)) and one.tls and one.tls.digest == digest

        wait_for(look, f"{digest} on node {node}")

    def explain(self, error: BaseException) -> None:
        """Add the end of each node's log output to an error."""
        for node in self.configs:
            standing = "runs" if node in self.running else "does not run"
            error.add_note(
                f"Node {node} {standing}, and logged at last:\n{self.log_text(node)[-_SHOWN_CHARACTERS:]}"
            )

    def admin(self, node: int) -> AdminClient:
        """Return a client for the admin endpoint of a node."""
        return AdminClient(self.configs[node].admin, token=read_admin_token(self.configs[node]))

    def status(self, node: int) -> NodeStatus | None:
        """Return the status of a node; None if it does not answer."""
        try:
            return self.admin(node).status(timeout_s=STATUS_WAIT_S)
        except UnavailableError:
            return None

    def counters(self, node: int) -> Counters:
        """Return a node's counters, which are some milliseconds old."""
        return read_counters(data_path(self.directory, node))

    def leader(self, *, other_than: int | None = None) -> int:
        """Wait until a leader accepts messages, and return its id."""

        def look() -> int | None:
            # A leader that was stopped may still consider itself the leader, so the highest term counts.
            found = [self.status(node) for node in self.running if node != other_than]
            leading = [one for one in found if one and one.role is Role.LEADER and one.admits]
            return max(leading, key=lambda one: one.term).node if leading else None

        return wait_for(look, "a leader that takes messages")

    def wait_until_all_agree(self) -> int:
        """Wait until all nodes run, follow one leader and have committed what any of them had; return that position.

        Ticks keep the log growing, so a slow host may never see equal commit positions.
        """
        goals: dict[tuple[int | None, int], int] = {}

        def look() -> int | None:
            found = [one for node in self.configs if (one := self.status(node))]
            standings = {(one.leader, one.term) for one in found}
            if (
                len(found) < len(self.configs)
                or len(standings) != 1
                or not all(one.is_caught_up for one in found)
            ):
                return None
            commits = [one.positions.commit for one in found]
            return min(commits) if min(commits) >= goals.setdefault(standings.pop(), max(commits)) else None

        return wait_for(look, "agreement of all nodes")

    def read_from_disk(self, node: int, end: int) -> bytes:
        """Read a node's log from its segment files, at least up to a position."""
        log = bytearray()
        term = Term(0)
        while len(log) < end:
            at = Position(len(log))
            try:
                piece = _native.read_log(self.log_directory(node), at, term, _READ_BYTES)
            except CorruptionError as error:
                raise AssertionError(f"node {node} has on disk only {at} of {end} bytes: {error}") from error
            term = _native.decode_frames(piece, at=at, previous_term=term)[-1].term
            log += piece
        return bytes(log)

    def closed_segments(self, node: int) -> list[Path]:
        """Return the complete segment files of a node's log, oldest first."""
        return sorted(self.log_directory(node).glob("*.segment"))[:-1]


@contextlib.contextmanager
def frozen(cluster: Cluster, node: int) -> Iterator[None]:
    """Stop a node with SIGSTOP for the duration of the body."""
    cluster.freeze(node)
    try:
        yield
    finally:
        cluster.thaw(node)


def with_patient_leader(config: NodeConfig) -> NodeConfig:
    """Give a transfer seconds instead of 0.3 s, for tests of programs that request it only once."""
    return msgspec.structs.replace(config, timing=Timing(election_timeout_ms=4000))


def change_limits(cluster: Cluster, node: int, **changes: int) -> None:
    """Change limits of a node; they take effect when it starts next."""
    config = cluster.configs[node]
    limits = msgspec.structs.replace(config.limits, **changes)
    cluster.configure(msgspec.structs.replace(config, limits=limits))


@contextlib.contextmanager
def small_disk(directory: Path, size_bytes: int) -> Iterator[None]:
    """Mount a small file system at a directory for the duration of the body; requires root.

    Raises:
        PermissionError: This process may not mount file systems.
    """
    directory.mkdir(parents=True)
    options = ["-t", "tmpfs", "-o", f"size={size_bytes}", "tmpfs", str(directory)]
    mounted = subprocess.run(["mount", *options], capture_output=True, text=True, check=False)
    if mounted.returncode != 0:
        raise PermissionError(mounted.stderr)
    try:
        yield
    finally:
        # A process that is about to exit may still use it, so the unmount is lazy.
        subprocess.run(["umount", "--lazy", str(directory)], check=True)


def fill_disk(path: Path) -> None:
    """Write a file until the disk is full, also while other processes write to it."""
    with path.open("wb", buffering=0) as file:
        try:
            while True:
                file.write(bytes(MIB))
        except OSError as error:
            if error.errno != errno.ENOSPC:
                raise


def flip_bit(path: Path, offset: int, bit: int = 3) -> None:
    """Flip one bit of a file."""
    with path.open("r+b") as file:
        file.seek(offset)
        byte = file.read(1)[0]
        file.seek(offset)
        file.write(bytes([byte ^ (1 << bit)]))


def show(what: str, **facts: Any) -> None:  # any JSON value
    """Print measured values; pytest shows them with -s or -rP."""
    sys.stdout.write(f"{what}: {json.dumps(facts)}\n")
