"""Creates a local cluster: new identities, free ports, and a configuration and an initialised log for each node."""

import contextlib
import os
import random
import socket
from collections import deque
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple
from uuid import UUID, uuid4

import msgspec

from sequencer.cli.exits import FailedError
from sequencer.cli.local_cluster import (
    CLUSTER_FILE,
    LocalCluster,
    LocalNode,
    config_path,
    read_cluster,
    write_cluster,
)
from sequencer.errors import ConfigError
from sequencer.node.config import MIB, Durability, Founder, Idle, Limits, NodeConfig, PeerAddress, Timing
from sequencer.node.config_file import config_to_toml, read_config, read_written_config
from sequencer.node.native import init_node, init_restored_node

HOST = "127.0.0.1"
RESERVE_BYTES = 256 * MIB
"""Smaller than the default, because disks of developers are fuller than those of servers."""

_PORTS = range(10_000, 20_000)
"""Below the ports that the kernel gives to other sockets, which could take one while its node is not running."""
_CLAIMS_KEPT = 64
_claims: deque[int] = deque()
_HEAD = "# Written by `sequencer dev`; docs/reference/node-config.md describes the fields.\n"


class Wishes(msgspec.Struct, frozen=True, kw_only=True):
    """Options of the command line; None where an option is missing."""

    nodes: int | None = None
    durability: Durability | None = None
    idle: Idle | None = None
    base_port: int | None = None
    limits: Limits | None = None
    """Only used for a new cluster."""
    timing: Timing | None = None
    """Only used for a new cluster."""


class Beginning(NamedTuple):
    """State with which a restored cluster begins."""

    snapshot: bytes
    stores: tuple[str, ...]


def prepare(directory: Path, wishes: Wishes) -> LocalCluster:
    """Create a cluster in the directory, or return the existing one.

    Raises:
        ConfigError: The existing cluster contradicts an option, whose name is the error's path.
        StorageError: The directory cannot be used.
    """
    if not (directory / CLUSTER_FILE).exists():
        return _make(directory, wishes)
    cluster = read_cluster(directory)
    _check_wishes(directory, cluster, wishes)
    return cluster


def plan(wishes: Wishes, *, cluster: UUID, data: list[UUID], ports: list[int]) -> list[NodeConfig]:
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
            durability=wishes.durability or Durability.FSYNC,
            idle=wishes.idle or Idle.WAIT,
            insecure=True,
            founders=founders,
            peers=peers,
            limits=wishes.limits or Limits(reserve_bytes=RESERVE_BYTES),
            timing=wishes.timing or Timing(),
        )
        for number in ids
    ]


def prepare_restored(directory: Path, wishes: Wishes, restore: Callable[[str], Beginning]) -> LocalCluster:
    """Create a restored cluster in the directory.

    Args:
        restore: Returns the state with which the cluster of this UUID begins.

    Raises:
        ConfigError: The directory contains a cluster.
        StorageError: The directory cannot be used.
    """
    if (directory / CLUSTER_FILE).exists():
        raise ConfigError(f"{directory} contains a cluster. Choose another directory.", path="--into")
    return _make(directory, wishes, restore)


def _make(directory: Path, wishes: Wishes, restore: Callable[[str], Beginning] | None = None) -> LocalCluster:
    uuid = uuid4()
    beginning = None if restore is None else restore(str(uuid))
    count = wishes.nodes or 3
    directory.mkdir(parents=True, exist_ok=True)
    # Exclude the cluster's files from version control.
    (directory / ".gitignore").write_text("*\n", encoding="utf-8")
    if wishes.base_port is None:
        ports = free_ports(2 * count)
    else:
        ports = [wishes.base_port + offset for offset in range(2 * count)]
    configs = plan(wishes, cluster=uuid, data=[uuid4() for _ in range(count)], ports=ports)
    for config in configs:
        path = config_path(directory, config.node)
        path.write_text(_HEAD + config_to_toml(config), encoding="utf-8")
        if beginning is None:
            init_node(read_config(path))
        else:
            init_restored_node(read_config(path), beginning.snapshot)
    cluster = LocalCluster(
        cluster=str(configs[0].cluster),
        insecure=True,
        nodes=tuple(LocalNode(id=c.node, address=c.listen, admin=c.admin) for c in configs),
        stores=() if beginning is None else beginning.stores,
    )
    # This file is written last. A directory without it is initialised again.
    write_cluster(directory, cluster)
    return cluster


def _check_wishes(directory: Path, cluster: LocalCluster, wishes: Wishes) -> None:
    hint = "omit the option, or use another --dir"
    if wishes.nodes not in {None, len(cluster.nodes)}:
        raise ConfigError(
            f"{directory} contains a cluster of {len(cluster.nodes)} nodes; {hint}.", path="--nodes"
        )
    if wishes.base_port is not None:
        raise ConfigError(f"The cluster in {directory} already has its ports; {hint}.", path="--base-port")
    for node in cluster.nodes:
        path = config_path(directory, node.id)
        config = read_written_config(path)
        if wishes.durability not in {None, config.durability}:
            text = f"The cluster in {directory} uses durability `{config.durability}`; {hint}."
            raise ConfigError(text, path="--durability")
        if wishes.idle is not None and wishes.idle is not config.idle:
            changed = msgspec.structs.replace(config, idle=wishes.idle)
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
