"""An exchange with one host per process, and the faults that can be injected there.

Three nodes, two replicas of each service and two gateways run, each on its own host with a network link that can be
interrupted. The nodes have small disks that can be filled.
"""

import contextlib
import heapq
import itertools
import os
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final, Protocol

from chaos.network import Network, listen_at
from chaos.plan import EVERYBODY, LEADER, NODES, OTHERS, Fault, Kind, Round
from sequencer.local.cluster import data_path
from sequencer.node.config import MIB, Limits
from support.exchange.processes import Exchange
from support.processes.cluster import Cluster, small_disk
from support.processes.dev_cluster import wait_for
from support.processes.gateways import TIMEOUT_S, GatewayProcess
from support.processes.probes import read_page
from support.processes.services import ReplicaProcess

_NODE_IDS: Final = (1, 2, 3)
_NODE: Final = "node "
_LIMITS: Final = Limits(
    segment_bytes=MIB,
    reserve_bytes=8 * MIB,
    snapshot_every_bytes=4 * MIB,
    payload_bytes=4096,
    buffer_bytes=2 * MIB,
    uncommitted_bytes=512 * 1024,
    inflight_bytes=256 * 1024,
)
_DISK_MIB: Final = 64
_DISK_MIB_PER_S: Final = 0.5
"""Upper estimate for the growth of the log."""
_SHOWN_CHARACTERS: Final = 1500


class Victim(Protocol):
    """A process that can be the target of a fault."""

    def kill(self) -> None:
        """Kill the process."""

    def again(self) -> None:
        """Restart the process after `kill`."""

    def pause(self) -> None:
        """Stop the process with SIGSTOP."""

    def resume(self) -> None:
        """Continue the process."""

    def wait_until_started(self) -> None:
        """Wait until the process has imported its code."""


class _ChangingCluster(Cluster):
    """Nodes that start with the next of their builds each time."""

    builds: dict[int, Iterator[Path]]

    def python(self, node: int) -> Path:
        return next(self.builds[node])


class _Node:
    """A node as the target of a fault."""

    def __init__(self, cluster: Cluster, node: int) -> None:
        self._cluster, self._node = cluster, node

    def kill(self) -> None:
        self._cluster.kill(self._node)

    def again(self) -> None:
        self._cluster.start(self._node)

    def pause(self) -> None:
        self._cluster.freeze(self._node)

    def resume(self) -> None:
        self._cluster.thaw(self._node)

    def wait_until_started(self) -> None:
        def look() -> str | None:
            # The endpoint answers before the log is open. Right after an outage, the host may have no route.
            with contextlib.suppress(OSError):
                return read_page(self._cluster.configs[self._node].admin, "/healthz")
            return None

        wait_for(look, f"a start of node {self._node}")


class World:
    """The exchange, its hosts and their faults.

    Args:
        directory: Directory for all files.
        seconds: Duration of the run, which determines the size of the disks.
        released: Interpreter of the released build. Each start of a node then changes between both builds.

    Attributes:
        cluster: The nodes.
        exchange: Services and gateways.
    """

    def __init__(
        self, directory: Path, stack: contextlib.ExitStack, *, seconds: float, released: Path | None = None
    ) -> None:
        self._network = Network([*(f"{_NODE}{node}" for node in _NODE_IDS), *OTHERS])
        places = self._network.places
        hosts = {node: places[f"{_NODE}{node}"] for node in _NODE_IDS}
        size_bytes = round(_DISK_MIB + _DISK_MIB_PER_S * seconds) * MIB
        for node in _NODE_IDS:
            stack.enter_context(small_disk(data_path(directory, node), size_bytes))
        self.cluster = _ChangingCluster(
            directory,
            limits=_LIMITS,
            change=lambda config: listen_at(config, hosts),
            wrap=lambda node: hosts[node].wrap,
            version=1 if released else None,
        )
        current = Path(sys.executable)
        builds = [released or current, current]
        self.cluster.builds = {
            node: itertools.cycle(builds if node % 2 else builds[::-1]) for node in _NODE_IDS
        }
        stack.enter_context(self.cluster)
        self.exchange = Exchange(
            self.cluster,
            stack,
            doors=(places["gateway east"], places["gateway west"]),
            replicas={name: (places[f"{name} 0"], places[f"{name} 1"]) for name in ("risk", "matching")},
            timeout_s=TIMEOUT_S,
        )
        others: list[ReplicaProcess | GatewayProcess] = [*self.exchange.replicas, *self.exchange.gateways]
        self._others = dict(zip(OTHERS, others, strict=True))

    def play(self, faults: Round) -> None:
        """Execute the faults of a round; return when the last one has ended and every process runs again."""
        hosts = self._hosts()
        events: list[tuple[float, int, Callable[[], None]]] = []
        for number, fault in enumerate(faults):
            begin, end = self._acts(fault, hosts)
            events += [(fault.start_s, 2 * number, begin), (fault.end_s, 2 * number + 1, end)]
        heapq.heapify(events)
        began_s = time.monotonic()
        while events:
            at_s, _, act = heapq.heappop(events)
            time.sleep(max(0.0, began_s + at_s - time.monotonic()))
            act()
        # The start of the Python interpreter is not part of the cluster's recovery time.
        for fault in faults:
            if fault.kind is Kind.KILL:
                self._victim(hosts[fault.target]).wait_until_started()

    def check(self) -> None:
        """Check that every process runs.

        Raises:
            AssertionError: A process has exited by itself.
        """
        ended = [f"{_NODE}{node}" for node in _NODE_IDS if node not in self.cluster.running]
        assert not ended, f"{ended} ended by itself"
        for name, one in self._others.items():
            code = one.process.poll()
            assert code is None, f"{name} ended by itself ({code}):\n{one.text()[-_SHOWN_CHARACTERS:]}"

    def _hosts(self) -> dict[str, str]:
        """Return the host of each target, by the current roles of the nodes."""
        leader = self.cluster.leader()
        followers = [node for node in _NODE_IDS if node != leader]
        nodes = dict(zip(NODES, [leader, *followers], strict=True))
        assert next(iter(nodes)) == LEADER
        return {name: f"{_NODE}{node}" for name, node in nodes.items()} | {name: name for name in OTHERS}

    def _acts(self, fault: Fault, hosts: dict[str, str]) -> tuple[Callable[[], None], Callable[[], None]]:
        """Return the functions that start and end a fault."""
        if fault.target == EVERYBODY:
            everybody = tuple(self._network.places)
            return lambda: self._network.cut(*everybody), lambda: self._network.mend(*everybody)
        host = hosts[fault.target]
        victim = self._victim(host)
        match fault.kind:
            case Kind.OUTAGE:
                return lambda: self._network.cut(host), lambda: self._network.mend(host)
            case Kind.PAUSE:
                return victim.pause, victim.resume
            case Kind.KILL:
                return victim.kill, victim.again
            case Kind.FULL_DISK:
                filler = data_path(self.cluster.directory, _node_id(host)) / "filler"
                return lambda: _fill(filler), filler.unlink

    def _victim(self, host: str) -> Victim:
        """Return the process that runs on a host."""
        return _Node(self.cluster, _node_id(host)) if host.startswith(_NODE) else self._others[host]


def _node_id(host: str) -> int:
    return int(host.removeprefix(_NODE))


def _fill(path: Path) -> None:
    """Fill the remaining space of a disk."""
    with path.open("wb") as file:
        while free := os.statvfs(path).f_bavail:
            # The node may have used some of the space meanwhile.
            with contextlib.suppress(OSError):
                os.posix_fallocate(file.fileno(), 0, free * os.statvfs(path).f_frsize)
                return


@contextlib.contextmanager
def world(directory: Path, *, seconds: float, released: Path | None = None) -> Iterator[World]:
    """Run the exchange, and stop all its processes afterwards; only files remain."""
    with contextlib.ExitStack() as stack:
        yield World(directory, stack, seconds=seconds, released=released)
