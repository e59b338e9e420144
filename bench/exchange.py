"""Measures the example exchange: three nodes, two replicas of each service, clients in processes of their own.

`throughput` keeps a window of orders in flight, and reports the number of answers per second. `steady` sends at a fixed
rate. `gap` does the same, kills a replica of matching, and reports the longest time without an answer while orders were
pending. Everything runs on this host, where nodes, replicas and clients share the cores. `--cpu` adds the CPU time of
each process, without that of its start.
"""

import argparse
import os
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, Final

import msgspec
from sequencer.local import Process, RunningCluster

ROOT: Final = Path(__file__).parents[1]
sys.path.insert(0, str(ROOT / "examples/exchange"))

from exchange.fault_driver import CLIENTS  # noqa: E402
from exchange.processes import running, start, wait_for  # noqa: E402
from exchange.wire import MATCHING  # noqa: E402

NODES: Final = 3


def measure(wishes: argparse.Namespace) -> dict[str, Any]:
    """Run one exchange, and return the results."""
    with (
        tempfile.TemporaryDirectory(prefix="bench-exchange-") as name,
        running(Path(name), NODES) as (cluster, replicas),
    ):
        ends: dict[str, dict[str, Any]] = {}
        wait_for(lambda: connected(cluster) == 2 * len(replicas) or None, "all replicas")
        processes = [*cluster.nodes.values(), *(one for two in replicas.values() for one in two)]
        began_s = {one.name: cpu_s(one.pid) for one in processes}
        clients = [client(Path(name), session, wishes, ends) for session in list(CLIENTS)[: wishes.clients]]
        try:
            killed_s = 0.0
            if wishes.what == "gap":
                wait_for(
                    lambda: (
                        all(ends.get(one.name, {}).get("answered", 0) > wishes.rate for one in clients)
                        or None
                    ),
                    "answers",
                )
                killed_s = time.time()
                replicas[MATCHING][wishes.replica].kill()
            wait_for(
                lambda: all(one.poll() is not None for one in clients) or None,
                "the end of the clients",
            )
            alive = [one for one in processes if one.poll() is None]
            used_s = {one.name: round(cpu_s(one.pid) - began_s[one.name], 2) for one in alive}
        finally:
            for one in clients:
                one.stop()
        found = list(ends.values())
        gaps = [
            length
            for end in found
            for end_s, length in end["gaps"]
            if killed_s and end_s >= killed_s and end_s - length / 1000 <= killed_s + 1
        ]
        return {
            "what": wishes.what,
            "orders_per_s": sum(end["per_second"] for end in found),
            "rtt_us": [end["rtt_us"] for end in found],
            "gap_ms": max(gaps, default=0.0) if killed_s else None,
            "cpu_s": used_s if wishes.cpu else None,
            "ok": all(end["ok"] for end in found),
        }


def connected(cluster: RunningCluster) -> int:
    """Return the number of replicas that answer."""
    leader = cluster.leader()
    return 0 if leader is None else sum(len(one.connected or ()) for one in leader.services)


def client(
    directory: Path, session: str, wishes: argparse.Namespace, ends: dict[str, dict[str, Any]]
) -> Process:
    """Start a client."""
    number = list(CLIENTS).index(session)
    options = {
        "--dir": directory,
        "--session": session,
        "--accounts": CLIENTS[session],
        "--seed": 1 + number,
        "--seconds": wishes.seconds,
        "--rate": wishes.rate / wishes.clients if wishes.what != "throughput" else 0,
        "--window": wishes.window,
        "--output": "json",
    }
    words = [str(word) for pair in options.items() for word in pair]
    log = directory / f"{session}.log"
    name = f"client {session}"

    def take(event: dict[str, Any]) -> None:
        if event.get("event") != "begun":
            ends[name] = event

    return start(name, ["exchange.load", *words, "--progress", "--stop-with-stdin"], log, take)


def cpu_s(pid: int) -> float:
    """Return the CPU time that a process has used, in seconds."""
    fields = Path(f"/proc/{pid}/stat").read_text(encoding="utf-8").rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("what", choices=("throughput", "steady", "gap"))
    parser.add_argument("--seconds", type=float, default=8.0)
    parser.add_argument(
        "--rate", type=float, default=5000.0, help="orders per second, for `steady` and `gap`"
    )
    parser.add_argument(
        "--window", type=int, default=1024, help="maximum number of orders in flight, for each client"
    )
    parser.add_argument("--clients", type=int, default=2)
    parser.add_argument(
        "--replica", type=int, default=0, help="number of the matching replica to kill, for `gap`"
    )
    parser.add_argument("--cpu", action="store_true")
    print(msgspec.json.format(msgspec.json.encode(measure(parser.parse_args()))).decode())
