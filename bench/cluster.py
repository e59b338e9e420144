"""Measures a cluster when it loses or transfers its leader, serves many readers, or runs for a long time.

Each measurement runs `sequencer dev`, with `sequencer bench` as its load. A gap is the longest time without a returned
message. The output is one line of JSON per measurement.

Usage: python -m bench cluster [gaps] [readers] [memory] [--seconds N] [--rounds N]
"""

import argparse
import json
import os
import signal
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from sequencer import _native
from sequencer.local import ClusterSettings, cpu_s, rss_kib, run_cluster
from sequencer.node.config import MIB, Durability, Idle, Limits, Timing

RATE = 1_000
READERS = (
    ("10 local readers of the leader's files", 10, "leader", False, 0),
    ("10 TCP subscribers at the leader", 10, "leader", True, 0),
    ("100 TCP subscribers at any node", 100, "any", True, 20_000),
    ("100 TCP subscribers at the leader", 100, "leader", True, 20_000),
)
"""Name, number and node of the readers, whether they use only TCP, and the rate of the load; 0 for window 1000."""
WARMUP_S = 2.0
STOP_WAIT_S = 20.0
WAIT_S_MAX = 900.0
LOOK_EVERY_S = 0.05
SAMPLE_EVERY_S = 1.0
CLI = (sys.executable, "-m", "sequencer.cli")

Figures = dict[str, Any]


@dataclass
class Dev:
    """A cluster that `sequencer dev` runs.

    Attributes:
        leader: Id of the last reported leader.
        pids: Processes of the nodes, by id.
    """

    directory: Path
    leader: int = 0
    pids: dict[int, int] = field(default_factory=dict)

    def take(self, event: Figures) -> None:
        """Process an event of `sequencer dev`."""
        match event["event"]:
            case "started":
                self.pids = {node["id"]: node["pid"] for node in event["nodes"]}
            case "restarted":
                self.pids[event["node"]] = event["pid"]
            case "leader":
                self.leader = event["node"]

    def run(self, *arguments: str) -> Figures:
        """Run a command on this cluster, and return its decoded output."""
        command = [*CLI, *arguments, "--dir", str(self.directory), "-o", "json"]
        outcome = subprocess.run(command, capture_output=True, text=True, check=False)
        if not outcome.stdout.strip():
            raise SystemExit(f"{' '.join(command)}:\n{outcome.stderr}")
        figures: Figures = json.loads(outcome.stdout.splitlines()[-1])
        return figures


def main() -> int:
    """Run the requested measurements; by default gaps and readers."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument(
        "what", nargs="*", default=["gaps", "readers"], help="measurements: gaps, readers, memory"
    )
    parser.add_argument(
        "--seconds", type=float, default=600.0, help="duration of the measurement `memory`, in seconds"
    )
    parser.add_argument("--rounds", type=int, default=5, help="number of measurements of each gap")
    wishes = parser.parse_args()
    if "gaps" in wishes.what:
        print(json.dumps(gaps("kill -9 of the leader", kill_leader, wishes.rounds)), flush=True)
        print(json.dumps(gaps("transfer of the leader", transfer, wishes.rounds)), flush=True)
    if "readers" in wishes.what:
        for figures in readers(wishes.rounds):
            print(json.dumps(figures), flush=True)
    if "memory" in wishes.what:
        print(json.dumps(memory(wishes.seconds)), flush=True)
    return 0


def gaps(what: str, event: Callable[[Dev], None], rounds: int) -> Figures:
    """Measure the longest gap when `event` happens under load. Each round uses a new cluster."""
    found, is_sound = [], True
    for _ in range(rounds):
        with cluster("--durability", "fsync", "--idle", "wait") as dev:
            timer = threading.Timer(WARMUP_S + 2.0, event, (dev,))
            timer.start()
            figures = load(dev, rate=RATE, seconds=5.0)
            timer.join()
        found.append(figures["longest_gap_ms"])
        is_sound &= figures["ok"]
    return {
        "what": what,
        "rate": RATE,
        "longest_gap_ms": [round(gap, 1) for gap in found],
        "median_ms": round(statistics.median(found), 1),
        "ok": is_sound,
    }


def kill_leader(dev: Dev) -> None:
    """Kill the leader, like a crash."""
    os.kill(dev.pids[dev.leader], signal.SIGKILL)


def transfer(dev: Dev) -> None:
    """Transfer the leadership."""
    dev.run("leader", "transfer")


def readers(rounds: int) -> Iterator[Figures]:
    """Measure the leader's CPU time and the round trip with readers, relative to a run without them just before.

    The CPU time alone would mislead: readers take cores from the client, whose larger batches are cheaper.
    """
    limits = Limits(reserve_bytes=MIB, retain_bytes=512 * MIB, snapshot_every_bytes=64 * MIB)
    # The overload must cause no election: a follower's CPU time would hide the readers' cost.
    timing = Timing(election_timeout_ms=2000)
    with run_cluster(
        None, ClusterSettings(durability=Durability.MEMORY, idle=Idle.WAIT, limits=limits, timing=timing)
    ) as local:
        name, addresses = local.description.cluster, local.description.addresses

        def measure(rate: int, seconds: float = 1.5) -> dict[str, float]:
            wishes = {
                "size": 288,
                "rate": rate,
                "window": 1000,
                "seconds": seconds,
                "warmup_seconds": 0,
                "idle": "wait",
            }
            leader = local.wait_for_leader()
            pid = local.nodes[leader.node].pid
            before_s = cpu_s(pid)
            report = json.loads(_native.run_load(name, addresses, json.dumps(wishes).encode()))
            used_s = cpu_s(pid) - before_s
            if local.wait_for_leader().term != leader.term:
                raise SystemExit("the leader has changed during a run; use a quieter host")
            return {
                "leader's CPU per message": used_s / report["received"],
                "round trip (p50)": report["rtt_us"]["p50"],
            }

        measure(0, seconds=8.0)
        for what, count, at, tcp_only, rate in READERS:
            ratios: dict[str, list[float]] = {}
            for _ in range(rounds):
                alone = measure(rate)
                with reading(name, addresses, count, at, tcp_only=tcp_only):
                    for figure, value in measure(rate).items():
                        ratios.setdefault(figure, []).append(value / alone[figure])
            load = f"{rate:,}/s" if rate else "window 1000"
            for figure, values in ratios.items():
                yield {"what": f"{figure} with {what}, {load}", "values": values, "unit": "times"}


@contextmanager
def reading(cluster: str, addresses: list[str], count: int, at: str, *, tcp_only: bool) -> Iterator[None]:
    """Follow the log during the block, with one thread for each reader."""
    os.environ["SEQUENCER_TCP_ONLY"] = str(int(tcp_only))
    clients = [_native.Client(cluster, addresses) for _ in range(count)]
    del os.environ["SEQUENCER_TCP_ONLY"]
    has_begun, is_over = threading.Barrier(count + 1, timeout=STOP_WAIT_S), threading.Event()

    def follow(client: _native.Client) -> None:
        client.subscribe(None, at=at)
        while all(event[0] != "frames" for event in client.poll(LOOK_EVERY_S)):
            pass
        has_begun.wait()
        while not is_over.is_set():
            if any(event[0] == "subscription_ended" for event in client.poll(LOOK_EVERY_S)):
                raise SystemExit("a reader has fallen behind the start of the log")

    with ThreadPoolExecutor(count) as pool:
        results = pool.map(follow, clients)
        try:
            has_begun.wait()
            yield
        finally:
            is_over.set()
        list(results)


def memory(seconds: float) -> Figures:
    """Measure the memory of each node, without the page cache, while a cluster runs at full load."""
    with tempfile.TemporaryDirectory(prefix="sequencer-bench-") as home:
        command = [*CLI, "bench", "--seconds", str(seconds), "--parent", home, "-o", "json"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            samples: dict[int, list[int]] = {}
            while process.poll() is None:
                for pid in children(process.pid):
                    samples.setdefault(pid, []).append(rss_kib(pid))
                time.sleep(SAMPLE_EVERY_S)
            text = process.stdout.read() if process.stdout else ""
    figures = json.loads(text.splitlines()[-1])
    quarters = [
        [round(max(part) / 1024, 1) for part in split(values, 4)]
        for values in samples.values()
        if len(values) > 8
    ]
    return {
        "what": "memory of each node without the page cache, in MiB, maximum in each quarter of the run",
        "seconds": seconds,
        "throughput_per_s": figures["throughput_per_s"],
        "mib": quarters,
        "ok": figures["ok"],
    }


def split(values: list[int], parts: int) -> list[list[int]]:
    """Split a list into parts of equal length, without the start and the end of the run."""
    inner = values[2:-2]
    size = max(1, len(inner) // parts)
    return [inner[start : start + size] for start in range(0, size * parts, size)]


def load(dev: Dev, *, rate: int, seconds: float) -> Figures:
    """Put the cluster under load."""
    options = {"rate": rate, "window": 8_000, "seconds": seconds, "warmup": WARMUP_S}
    return dev.run("bench", *(text for name, value in options.items() for text in (f"--{name}", str(value))))


def until(what: str, is_done: Callable[[], object], every_s: float = 0.1) -> None:
    """Wait for a condition."""
    deadline_s = time.monotonic() + WAIT_S_MAX
    while not is_done():
        if time.monotonic() > deadline_s:
            raise SystemExit(f"waited {WAIT_S_MAX:.0f} s in vain until {what}")
        time.sleep(every_s)


def children(pid: int) -> list[int]:
    """Return the child processes of a process."""
    try:
        text = Path(f"/proc/{pid}/task/{pid}/children").read_text(encoding="utf-8")
    except FileNotFoundError, ProcessLookupError:
        return []
    return [int(child) for child in text.split()]


@contextmanager
def cluster(*options: str) -> Iterator[Dev]:
    """Run a cluster during the block."""
    with tempfile.TemporaryDirectory(prefix="sequencer-bench-") as home:
        dev = Dev(Path(home))
        command = [*CLI, "dev", "--dir", home, "-o", "json", *options]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            lines = process.stdout
            listener = None
            try:
                while dev.leader == 0:
                    line = lines.readline() if lines else ""
                    if not line:
                        raise SystemExit("the cluster did not start")
                    dev.take(json.loads(line))
                listener = threading.Thread(target=listen, args=(dev, lines))
                listener.start()
                yield dev
            finally:
                process.terminate()
                process.wait(STOP_WAIT_S)
                if listener is not None:
                    listener.join()


def listen(dev: Dev, lines: Any) -> None:  # noqa: ANN401  # a stream of text
    """Process all events until the end of the stream."""
    for line in lines:
        dev.take(json.loads(line))


if __name__ == "__main__":
    sys.exit(main())
