"""Measures the start time of a node with a short and with a long log.

Usage: python -m bench start_times [--segments 20 2000] [--rounds 4]

A node of a running cluster is stopped, or killed in every other round, and its files are removed from the page cache.
The measured time ends when `/readyz` reports that the node has caught up; most of it is the start of the Python
interpreter.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path
from typing import Final

from sequencer.client.blocking import Client
from sequencer.node.config import MIB, Durability, Limits
from support.processes.cluster import Cluster

_LIMITS: Final = Limits(reserve_bytes=0, segment_bytes=2 * MIB)
_PAYLOAD: Final = bytes(65_000)
_BATCH: Final = 300
_LOOK_S: Final = 0.01


def main() -> None:
    """Print one line per length of the log."""
    parser = argparse.ArgumentParser(prog="bench.start_times")
    parser.add_argument("--segments", type=int, nargs="+", default=[20, 2000], help="files of each log")
    parser.add_argument("--rounds", type=int, default=4, help="starts with each log")
    wishes = parser.parse_args()
    for segments in wishes.segments:
        with tempfile.TemporaryDirectory(dir=Path.cwd(), prefix="start-times-") as directory:
            cluster = Cluster(Path(directory), limits=_LIMITS, durability=Durability.MEMORY)
            with cluster:
                fill(cluster, segments)
                took_s = [start_again(cluster, is_killed=turn % 2 == 1) for turn in range(wishes.rounds)]
        sys.stdout.write(f"{segments} segments: ready after {', '.join(f'{one:.2f}' for one in took_s)} s\n")
        sys.stdout.flush()


def fill(cluster: Cluster, segments: int) -> None:
    """Publish until the log has at least this many complete segments."""
    addresses = list(cluster.addresses.values())
    with Client(addresses, cluster=cluster.name) as client, client.open_session("filler") as session:
        while len(cluster.closed_segments(1)) < segments:
            session.publish_many([_PAYLOAD] * _BATCH)
    cluster.wait_until_all_agree()


def start_again(cluster: Cluster, *, is_killed: bool) -> float:
    """Stop and restart a follower, and return the seconds until it is ready."""
    leader = cluster.leader()
    node = min(node for node in cluster.configs if node != leader)
    if is_killed:
        cluster.kill(node)
    else:
        cluster.terminate(node)
    subprocess.run(["sync"], check=True)
    for path in cluster.log_directory(node).iterdir():
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    began_s = time.monotonic()
    cluster.start(node)
    while not is_ready(cluster.configs[node].admin):
        time.sleep(_LOOK_S)
    return time.monotonic() - began_s


def is_ready(admin: str) -> bool:
    """Return whether a node reports that it has caught up."""
    try:
        with urllib.request.urlopen(f"http://{admin}/readyz", timeout=1):
            return True
    except OSError:
        return False


if __name__ == "__main__":
    main()
