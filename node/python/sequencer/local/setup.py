"""Creates a local cluster: new identities, free ports, and a configuration and an initialised log for each node."""

import contextlib
import os
import random
import shutil
import socket
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple
from uuid import UUID, uuid4

import msgspec

from sequencer._cluster_file import CLUSTER_FILE, LocalCluster, LocalNode, read_local_cluster
from sequencer._system import _paths
from sequencer.errors import ConfigError, FailedError, StorageError
from sequencer.local.cluster import config_path, data_path, has_cluster, log_path, write_cluster
from sequencer.node.config import (
    MIB,
    VOTERS_MAX,
    Durability,
    Founder,
    Idle,
    Limits,
    NodeConfig,
    PeerAddress,
    Timing,
)
from sequencer.node.config_file import config_to_toml, read_config, read_written_config
from sequencer.node.native import init_node, init_restored_node

HOST = "127.0.0.1"
RESERVE_BYTES = 256 * MIB
"""Smaller than the default, because disks of developers are fuller than those of servers."""

_PORTS = range(10_000, 20_000)
"""Below the ports that the kernel gives to other sockets, which could take one while its node is not running."""
_CLAIMS_KEPT = 64
_claims: deque[int] = deque()
_UNFINISHED_FILE = "unfinished-cluster.json"
_HEAD = "# Written by `sequencer dev`; docs/reference/node-config.md describes the fields.\n"


class ClusterSettings(msgspec.Struct, frozen=True, kw_only=True):
    """Settings of a local cluster. None leaves a setting to the existing cluster, or to the default for a new one.

    Attributes:
        nodes: Number of nodes; 3 by default.
        durability: `fsync` by default.
        idle: How nodes wait for work; `wait` by default. It may change between two runs.
        base_port: First port; each node uses two. By default, free ports are chosen.
        limits: Only used for a new cluster.
        timing: Only used for a new cluster.
    """

    nodes: int | None = None
    durability: Durability | None = None
    idle: Idle | None = None
    base_port: int | None = None
    limits: Limits | None = None
    timing: Timing | None = None


class RestoredState(NamedTuple):
    """State with which a restored cluster begins."""

    snapshot: bytes
    stores: tuple[str, ...]


def prepare(directory: Path, settings: ClusterSettings) -> LocalCluster:
    """Create a cluster in the directory, or return the existing one.

    Raises:
        ConfigError: The existing cluster contradicts an option, which is the error's path; or files are in the way.
        StorageError: The directory cannot be used.
    """
    if not has_cluster(directory):
        new = NewCluster(directory, settings, option="--dir")
        new.begin(uuid4())
        return new.finish()
    cluster = read_local_cluster(directory)
    # The nodes will run, so the note of a command that was killed in its last step must go.
    (directory / _UNFINISHED_FILE).unlink(missing_ok=True)
    _check_settings(directory, cluster, settings)
    return cluster


def plan(settings: ClusterSettings, *, cluster: UUID, data: list[UUID], ports: list[int]) -> list[NodeConfig]:
    """Return the configurations of all nodes. Each node needs two ports, the second one for its admin endpoint."""
    ids = range(1, len(data) + 1)
    founders = tuple(Founder(id=number, data=identity) for number, identity in zip(ids, data, strict=True))
    addresses = [f"{HOST}:{port}" for port in ports]
    peers = tuple(PeerAddress(id=number, address=addresses[2 * number - 2]) for number in ids)
    return [
        NodeConfig(
            cluster=cluster,
            node=number,
            data=data[number - 1],
            directory=f"node-{number}",
            listen=addresses[2 * number - 2],
            admin=addresses[2 * number - 1],
            durability=settings.durability or Durability.FSYNC,
            idle=settings.idle or Idle.WAIT,
            insecure=True,
            founders=founders,
            peers=peers,
            limits=settings.limits or Limits(reserve_bytes=RESERVE_BYTES),
            timing=settings.timing or Timing(),
        )
        for number in ids
    ]


class Unfinished(msgspec.Struct, frozen=True, kw_only=True):
    """Note in a directory whose cluster is being created. Its nodes have never run."""

    cluster: UUID
    nodes: int
    request: str
    """What the command was asked for, so that it recognizes its repetition."""


class NewCluster:
    """Creates a cluster in a directory: the constructor checks, `begin` takes the directory, and `finish` fills it.

    Invariant: no file is replaced or deleted, except those of the nodes that a note of `begin` counts.

    Args:
        option: Option that names the directory, for error messages.

    Attributes:
        unfinished: Note that an interrupted command has left in the directory.

    Raises:
        ConfigError: The directory contains a cluster, or other files with the names of a cluster's.
        StorageError: The directory cannot be used. All methods may raise this.
    """

    def __init__(self, directory: Path, settings: ClusterSettings, *, option: str) -> None:
        self._directory = directory
        self._settings = settings
        self._count = 3 if settings.nodes is None else settings.nodes
        if not 1 <= self._count <= VOTERS_MAX:
            raise ConfigError(f"A cluster has from 1 to {VOTERS_MAX} nodes.", path="--nodes")
        self._note = directory / _UNFINISHED_FILE
        self._configs: list[NodeConfig] = []
        self.unfinished: Unfinished | None = None
        with self._errors():
            if has_cluster(directory):
                raise ConfigError(f"{directory} contains a cluster. Choose another directory.", path=option)
            if _paths.exists(directory) and not _paths.is_dir(directory):
                raise ConfigError(f"{directory} is not a directory. Choose another name.", path=option)
            with contextlib.suppress(FileNotFoundError, msgspec.DecodeError):
                self.unfinished = msgspec.json.decode(self._note.read_bytes(), type=Unfinished)
            own = self._files(0 if self.unfinished is None else self.unfinished.nodes)
            for path in self._files(self._count):
                # An empty directory may be the mount point of a disk.
                if path not in own and (
                    any(path.iterdir()) if _paths.is_dir(path) else os.path.lexists(path)
                ):
                    text = f"{path} exists, but {directory} has no {CLUSTER_FILE}. Move it, or choose another place."
                    raise ConfigError(text, path=option)

    def begin(self, cluster: UUID, request: str = "") -> None:
        """Create the directory, remove what an interrupted command has left, and leave a note of this one."""
        if (base := self._settings.base_port) is None:
            ports = free_ports(2 * self._count)
        else:
            ports = list(range(base, base + 2 * self._count))
        configs = plan(
            self._settings, cluster=cluster, data=[uuid4() for _ in range(self._count)], ports=ports
        )
        # Each node then names the admin endpoints of the others, so that one --node reaches the leader.
        peers = tuple(PeerAddress(id=one.node, address=one.listen, admin=one.admin) for one in configs)
        self._configs = [msgspec.structs.replace(one, peers=peers) for one in configs]
        with self._errors():
            self._directory.mkdir(parents=True, exist_ok=True)
            if {path.name for path in self._directory.iterdir()} <= {"dev.lock"}:
                # Exclude the cluster's files from version control, but never those of the user.
                (self._directory / ".gitignore").write_text("*\n", encoding="utf-8")
            for path in self._files(0 if self.unfinished is None else self.unfinished.nodes):
                for one in path.iterdir() if _paths.is_dir(path) else (path,):
                    if _paths.is_dir(one):
                        shutil.rmtree(one)
                    else:
                        one.unlink(missing_ok=True)
            note = Unfinished(cluster=cluster, nodes=self._count, request=request)
            self._note.write_bytes(msgspec.json.encode(note))

    def finish(self, restored: RestoredState | None = None) -> LocalCluster:
        """Write the configurations and logs of the nodes: empty ones, or those of a restored cluster."""
        cluster = LocalCluster(
            cluster=str(self._configs[0].cluster),
            insecure=True,
            nodes=tuple(LocalNode(id=c.node, address=c.listen, admin=c.admin) for c in self._configs),
            stores=() if restored is None else restored.stores,
        )
        with self._errors():
            for config in self._configs:
                path = config_path(self._directory, config.node)
                path.write_text(_HEAD + config_to_toml(config), encoding="utf-8")
                if restored is None:
                    init_node(read_config(path))
                else:
                    init_restored_node(read_config(path), restored.snapshot)
            write_cluster(self._directory, cluster)
            self._note.unlink()
        return cluster

    def _files(self, nodes: int) -> list[Path]:
        kinds = (config_path, data_path, log_path)
        return [path_of(self._directory, node) for node in range(1, nodes + 1) for path_of in kinds]

    @contextlib.contextmanager
    def _errors(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise StorageError(f"{self._directory} cannot be used: {error.strerror}.") from error


def _check_settings(directory: Path, cluster: LocalCluster, settings: ClusterSettings) -> None:
    hint = "omit the option, or use another --dir"
    if settings.nodes not in {None, len(cluster.nodes)}:
        raise ConfigError(
            f"{directory} contains a cluster of {len(cluster.nodes)} nodes; {hint}.", path="--nodes"
        )
    if settings.base_port is not None:
        raise ConfigError(f"The cluster in {directory} already has its ports; {hint}.", path="--base-port")
    for node in cluster.nodes:
        path = config_path(directory, node.id)
        config = read_written_config(path)
        if settings.durability not in {None, config.durability}:
            text = f"The cluster in {directory} uses durability `{config.durability}`; {hint}."
            raise ConfigError(text, path="--durability")
        if settings.idle is not None and settings.idle is not config.idle:
            changed = msgspec.structs.replace(config, idle=settings.idle)
            path.write_text(_HEAD + config_to_toml(changed), encoding="utf-8")


def free_ports(count: int) -> list[int]:
    """Return different ports that are free, and that no other call returns for now, in any process.

    Raises:
        FailedError: There are not enough free ports.
    """
    ports: list[int] = []
    # A seed that the program has set would make all its processes try the same ports.
    candidates = iter(random.Random().sample(_PORTS, len(_PORTS)))  # noqa: S311  # not a secret
    while len(ports) < count:
        if (port := next(candidates, None)) is None:
            raise FailedError(f"There are not {count} free ports on {HOST}. Name some with `--base-port`.")
        with contextlib.suppress(OSError):
            _claim(port)
            ports.append(port)
    return ports


def _claim(port: int) -> None:
    """Check that a TCP port is free, and keep the UDP port of that number as a lock against other calls."""
    with socket.socket(type=socket.SOCK_DGRAM) as lock, socket.socket() as probe:
        lock.bind((HOST, port))
        probe.bind((HOST, port))
        _claims.append(lock.detach())
    if len(_claims) > _CLAIMS_KEPT:
        os.close(_claims.popleft())
