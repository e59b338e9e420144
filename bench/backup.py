"""Measures copies to an object store, and what comes back from it.

The store is an S3 server on this machine. Each measurement prints one line of JSON:

- `transfer`: uploads a snapshot of a service, with the check that reads it back, and fetches it.
- `copy`: a client fills a cluster at a fixed rate, with and without `sequencer backup archiver`. Then the
  whole cluster is restored.
- `replica`: a replica without state starts behind a long log, from the newest stored snapshot.

Usage: python -m bench backup [transfer] [copy] [replica] [--mib N] [--rate MB/s]
"""

import argparse
import json
import os
import resource
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from sequencer.admin import Admin, Connection
from sequencer.backup import LogArchive, SnapshotFacts, SnapshotStore
from sequencer.local import cpu_s, rss_kib
from sequencer.object_store import ObjectStore
from sequencer.types import Position
from support.processes.readiness import wait_for_replica
from support.processes.s3_server import KEY, SECRET, S3Server, build

from bench.cluster import CLI, Dev, Figures, cluster

CLUSTER = "5b69402d-9d4e-44c9-ab83-0aa5b559c043"
MESSAGE_BYTES = 1000
FRAME_BYTES = MESSAGE_BYTES + 72


def main() -> int:
    """Run the requested measurements; by default all."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("what", nargs="*", default=["transfer", "copy", "replica"])
    parser.add_argument("--mib", type=int, default=1024, help="size of the snapshot, or of the log")
    parser.add_argument("--rate", type=float, default=100.0, help="MB of log per second")
    wishes = parser.parse_args()
    for what in wishes.what:
        with server() as s3:
            measure = {"transfer": transfer, "copy": copy, "replica": replica}[what]
            figures = measure(s3, wishes.mib, wishes.rate)
            print(json.dumps({"what": what, **figures}), flush=True)
            if not figures.get("ok", True):
                return 1
    return 0


@contextmanager
def server() -> Iterator[S3Server]:
    """Run an S3 server, with its credentials in the environment."""
    os.environ.update(AWS_ACCESS_KEY_ID=KEY, AWS_SECRET_ACCESS_KEY=SECRET, AWS_EC2_METADATA_DISABLED="true")
    with tempfile.TemporaryDirectory(prefix="sequencer-bench-") as home:
        s3 = S3Server(build(), Path(home))
        s3.start()
        try:
            yield s3
        finally:
            s3.stop()


def transfer(s3: S3Server, mib: int, _rate: float) -> Figures:
    """Upload and fetch one snapshot, and return MB/s and the memory of this process."""
    store = SnapshotStore(ObjectStore(s3.url), cluster=CLUSTER, service=7)
    with tempfile.TemporaryDirectory(prefix="sequencer-bench-") as home:
        path, again = Path(home) / "state", Path(home) / "again"
        with path.open("wb") as file:
            for _ in range(mib):
                file.write(os.urandom(1 << 20))
        before_kib = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        began_s = time.perf_counter()
        stored = store.save(path, SnapshotFacts("state", 1, Position(4096), 7, replica=1))
        saved_s = time.perf_counter()
        store.fetch(stored, again)
        fetched_s = time.perf_counter()
        is_same = subprocess.run(["cmp", "--silent", path, again], check=False).returncode == 0
    megabytes = mib * (1 << 20) / 1e6
    return {
        "mib": mib,
        "saved_mb_per_s": round(megabytes / (saved_s - began_s)),
        "fetched_mb_per_s": round(megabytes / (fetched_s - saved_s)),
        "memory_mib": round(resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024),
        "memory_before_mib": round(before_kib / 1024),
        "ok": is_same,
    }


def copy(s3: S3Server, mib: int, rate: float) -> Figures:
    """Fill a cluster without and with a copy, and restore it from the copy."""
    messages_per_s = rate * 1e6 / FRAME_BYTES
    seconds = mib * (1 << 20) / (rate * 1e6)
    spent, end, behind, behind_s, memory_mib, figures = [], 0, 0, 0.0, 0, Figures()
    with tempfile.TemporaryDirectory(prefix="sequencer-bench-") as home:
        for is_copied in (False, True):
            with cluster("--durability", "memory", "--idle", "wait") as dev:
                copying = start_copy(dev, s3) if is_copied else None
                before = cpu_s(dev.pids[dev.leader])
                figures = fill(dev, messages_per_s, seconds)
                spent.append((cpu_s(dev.pids[dev.leader]) - before) * 1e9 / figures["received"])
                if copying is None:
                    continue
                ended_s, end = time.perf_counter(), commit_of(dev)
                behind = end - copied(s3, dev)
                while copied(s3, dev) < end:
                    time.sleep(0.05)
                behind_s = time.perf_counter() - ended_s
                memory_mib = round(rss_kib(copying.pid) / 1024)
                copying.communicate()
        began_s = time.perf_counter()
        restored = Path(home) / "restored"
        command = [*CLI, "backup", "restore", "--into", str(restored), "--store", s3.url]
        subprocess.run(command, check=True, capture_output=True)
        restored_s = time.perf_counter()
        with running(restored):
            serving_s = time.perf_counter()
    return {
        "log_mib": round(end / (1 << 20)),
        "reached_mb_per_s": round(figures["throughput_per_s"] * FRAME_BYTES / 1e6, 1),
        "leader_ns_per_message": [round(one) for one in spent],
        "behind_mib_at_the_end": round(behind / (1 << 20), 1),
        "behind_s_at_the_end": round(behind_s, 1),
        "copy_memory_mib": memory_mib,
        "restore_s": round(restored_s - began_s, 1),
        "restored_cluster_serves_after_s": round(serving_s - began_s, 1),
    }


def replica(s3: S3Server, mib: int, rate: float) -> Figures:
    """Store a snapshot near the end of a long log, and start a replica without state."""
    with cluster("--nodes", "1", "--durability", "memory", "--idle", "wait") as dev:
        copying = start_copy(dev, s3)
        first = start_replica(dev, s3, 1)
        leader = Admin(Connection.from_directory(dev.directory)).leader_endpoint
        wait_for_replica(leader, "echo", 1, first.poll)
        fill(dev, rate * 1e6 / FRAME_BYTES, mib * (1 << 20) / (rate * 1e6))
        dev.run("service", "snapshot", "echo", "--store", s3.url, "--wait", "300")
        end = commit_of(dev)
        began_s = time.perf_counter()
        second = start_replica(dev, s3, 2)
        wait_for_replica(leader, "echo", 2, second.poll)
        ready_s = time.perf_counter() - began_s
        for process in (second, first, copying):
            process.communicate()
    return {"log_mib": round(end / (1 << 20)), "ready_after_s": round(ready_s, 1)}


def fill(dev: Dev, messages_per_s: float, seconds: float) -> Figures:
    """Fill the log at a rate."""
    options = {
        "rate": messages_per_s,
        "size": MESSAGE_BYTES,
        "window": 20_000,
        "seconds": seconds,
        "warmup": 0.1,
    }
    return dev.run("bench", *(text for name, value in options.items() for text in (f"--{name}", str(value))))


def start_copy(dev: Dev, s3: S3Server) -> subprocess.Popen[bytes]:
    """Copy the log of a cluster; `communicate` ends it."""
    command = [
        *CLI,
        "backup",
        "archiver",
        "--dir",
        str(dev.directory),
        "--store",
        s3.url,
        "--stop-with-stdin",
    ]
    with (dev.directory / "copy.log").open("wb") as log:
        return subprocess.Popen(command, stdin=subprocess.PIPE, stderr=log)


def start_replica(dev: Dev, s3: S3Server, number: int) -> subprocess.Popen[bytes]:
    """Run a replica of the echo service; `communicate` ends it."""
    command = [*CLI, "service", "sequencer.service.echo:Echo", "--name", "echo", "--dir", str(dev.directory)]
    command += ["--replica", str(number), "--replicas", "2", "--store", s3.url, "--stop-with-stdin"]
    with (dev.directory / f"replica-{number}.log").open("wb") as log:
        return subprocess.Popen(command, stdin=subprocess.PIPE, stderr=log)


def commit_of(dev: Dev) -> int:
    """Return the commit position of a cluster."""
    nodes = dev.run("status")["nodes"]
    return max(int(node["status"]["positions"]["commit"]) for node in nodes if node["status"] is not None)


def copied(s3: S3Server, dev: Dev) -> int:
    """Return the end of the stored log."""
    known = json.loads((dev.directory / "cluster.json").read_text(encoding="utf-8"))
    return max(
        (part.end for part in LogArchive(ObjectStore(s3.url), cluster=known["cluster"]).parts()), default=0
    )


@contextmanager
def running(directory: Path) -> Iterator[None]:
    """Run the cluster of a directory, once it has a leader."""
    command = [*CLI, "dev", "--dir", str(directory), "-o", "json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        for line in process.stdout or ():
            if json.loads(line)["event"] == "leader":
                break
        reader = threading.Thread(target=lambda: list(process.stdout or ()))
        reader.start()
        yield
        process.terminate()
        reader.join()


if __name__ == "__main__":
    sys.exit(main())
