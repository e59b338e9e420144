"""Measures how fast a cluster elects a leader after a network outage.

Usage: python -m bench outages [--seconds 10 30 60] [--times 20] [--clusters 4]

All members are disconnected, without any notification, and reconnected after some seconds. The measured time ends when
a member leads and has committed a new frame. It is read from the members' counter files, which costs them no CPU time.
"""

import argparse
import contextlib
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

from chaos.apart import apart, environment, missing
from chaos.network import Network, listen_at
from support.processes.cluster import Cluster

_INSIDE: Final = "--inside"
_LOOK_S: Final = 0.005
_LIMIT_S: Final = 120.0


def main() -> int:
    """Run the measurement in new namespaces, and return the exit status."""
    parser = argparse.ArgumentParser(prog="bench.outages")
    parser.add_argument(
        "--seconds", type=float, nargs="+", default=[10.0, 30.0, 60.0], help="lengths of outages"
    )
    parser.add_argument("--times", type=int, default=20, help="outages of each length")
    parser.add_argument("--clusters", type=int, default=4, help="clusters that are measured side by side")
    parser.add_argument(_INSIDE, action="store_true", help=argparse.SUPPRESS)
    wishes = parser.parse_args()
    if not wishes.inside:
        if (reason := missing()) is not None:
            sys.exit(f"Outages cannot be made here. {reason}")
        command = [*apart(), sys.executable, "-m", "bench.outages", _INSIDE, *sys.argv[1:]]
        return subprocess.run(command, env=environment(), check=False).returncode
    with tempfile.TemporaryDirectory(prefix="outages-") as directory, contextlib.ExitStack() as stack:
        measure(Path(directory), stack, wishes.seconds, wishes.times, wishes.clusters)
    return 0


def measure(
    directory: Path, stack: contextlib.ExitStack, lengths_s: list[float], times: int, clusters: int
) -> None:
    """Print one line per outage length."""
    network = Network([f"{number}.{node}" for number in range(clusters) for node in (1, 2, 3)])
    running = [start(directory / str(number), stack, network, number) for number in range(clusters)]
    for length_s in lengths_s:
        took_s: list[float] = []
        while len(took_s) < times:
            for cluster in running:
                cluster.wait_until_all_agree()
            network.cut(*network.places)
            time.sleep(length_s)
            before = [committed(cluster) for cluster in running]
            network.mend(*network.places)
            took_s += times_to_lead(running, before)
        took_s = sorted(took_s[:times])
        within = sum(one <= 2 for one in took_s)
        sys.stdout.write(
            f"outage of {length_s:g} s: a leader after {statistics.median(took_s):.2f} s (median), "
            f"{took_s[-1]:.2f} s (longest); {within} of {times} within 2 s\n"
        )
        sys.stdout.flush()


def start(directory: Path, stack: contextlib.ExitStack, network: Network, number: int) -> Cluster:
    """Start a cluster whose members each have their own host."""
    hosts = {node: network.places[f"{number}.{node}"] for node in (1, 2, 3)}
    directory.mkdir()
    return stack.enter_context(
        Cluster(directory, change=lambda config: listen_at(config, hosts), wrap=lambda node: hosts[node].wrap)
    )


def committed(cluster: Cluster) -> int:
    """Return the highest commit position of all members."""
    return max(cluster.counters(node).values["commit_position"] for node in cluster.configs)


def leads(cluster: Cluster, behind: int) -> bool:
    """Return whether a member leads and has committed beyond a position."""
    found = [cluster.counters(node).values for node in cluster.configs]
    return any(one["is_leader"] and one["commit_position"] > behind for one in found)


def times_to_lead(clusters: list[Cluster], before: list[int]) -> list[float]:
    """Return the seconds from now until each cluster has a leader."""
    began_s = time.monotonic()
    took_s: dict[int, float] = {}
    while len(took_s) < len(clusters):
        now_s = time.monotonic() - began_s
        assert now_s < _LIMIT_S, f"{len(clusters) - len(took_s)} clusters have no leader after {_LIMIT_S:g} s"
        for number, cluster in enumerate(clusters):
            if number not in took_s and leads(cluster, before[number]):
                took_s[number] = now_s
        time.sleep(_LOOK_S)
    return list(took_s.values())


if __name__ == "__main__":
    sys.exit(main())
