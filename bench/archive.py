"""Measures how the age of an archive changes its size, the time of a restore, and memory.

The store is an S3 server on this machine, behind a proxy that adds 20 ms to each request. Each measurement prints JSON:

- `ages`: restores archives of a day, a year and ten years until a replica is ready, and starts the archiver on each.
  Their newest log, state and snapshot are real. The older objects are sparse files with real names, sizes and numbers,
  so a program that read one would fail.
- `reading`: reads stored log, and the same objects with eight plain requests at once.
- `objects`: counts the objects after a quiet year with the real upkeep. This store is in memory, its clock jumps, and
  all sizes are a five-hundredth.

Usage: python -m bench archive [ages] [reading] [objects] [--rounds N]
"""

import argparse
import json
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import obstore
import pytest
from obstore.store import S3Store
from sequencer.archiving._upkeep import Upkeep
from sequencer.backup import LogArchive, LogPart, read_origin
from sequencer.backup._log_parts import PART_BYTES_MAX
from sequencer.local.setup import free_ports
from sequencer.object_store import Location, ObjectStore
from sequencer.types import Position, Term, service_id
from support.logs.aged import AgedArchive, shrink
from support.processes.s3_server import KEY, SECRET, S3Server
from support.processes.store_proxy import StoreProxy

from bench.backup import CLUSTER, commit_of, running, server
from bench.cluster import CLI, Dev, Figures, cluster

DELAY_S = 0.02
DAY_BYTES = 40_000_000
"""Log of a cluster with one service and no client."""
AGES = {"day": 1, "year": 365, "ten years": 3650}
WAIT_S = 60.0


def main() -> int:
    """Run the requested measurements; by default all."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("what", nargs="*", default=["ages", "reading", "objects"])
    parser.add_argument("--rounds", type=int, default=3, help="runs of each measurement")
    wishes = parser.parse_args()
    for what in wishes.what:
        for figures in {"ages": ages, "reading": reading, "objects": objects}[what](wishes.rounds):
            print(json.dumps({"what": what, **figures}), flush=True)
    return 0


def ages(rounds: int) -> Iterator[Figures]:
    """Measure a restore, a replica and the archiver for each age; the ages take turns."""
    with (
        server() as s3,
        StoreProxy(s3, delay_s=DELAY_S) as proxy,
        tempfile.TemporaryDirectory(prefix="sequencer-bench-") as home,
        young_archive(Path(home)) as (dev, uuid),
    ):
        urls = {age: proxy.url.replace("?", f"/{days}?") for age, days in AGES.items()}
        counts = {age: make_older(Path(home, "store"), uuid, s3, days) for age, days in AGES.items()}
        found: dict[str, list[Figures]] = {age: [] for age in AGES}
        for number in range(rounds):
            for age, url in urls.items():
                found[age].append(restore(url, uuid, Path(home, f"restored-{AGES[age]}-{number}")))
        for age, url in urls.items():
            figures = {name: [one[name] for one in found[age]] for name in found[age][0]}
            yield {"age": age, "objects": counts[age], **figures, **start_archiver(dev, url)}


@contextmanager
def young_archive(home: Path) -> Iterator[tuple[Dev, str]]:
    """Run a cluster whose log begins at a high position, and store a snapshot and an hour's worth of log."""
    store = str(home / "store")
    with cluster("--nodes", "1", "--idle", "wait") as first, archiver(first, store) as status:
        until(lambda: status()["is_restorable"])
    dev = Dev(home / "cluster")
    command = [*CLI, "backup", "restore", "--into", str(dev.directory), "--nodes", "1", "--store", store]
    subprocess.run(command, check=True, capture_output=True)
    with running(dev.directory):
        with archiver(dev, store, "--delay", "0.1") as status, replica(dev.directory, store):
            dev.run("service", "snapshot", "echo", "--store", store, "--wait", "60")
            # About 60 parts, as a quiet cluster stores in an hour.
            dev.run("bench", "--rate", "250", "--size", "1000", "--seconds", "6", "--warmup", "0.1")
            end = commit_of(dev)
            until(lambda: status()["position"] >= end)
        yield dev, json.loads((dev.directory / "cluster.json").read_text(encoding="utf-8"))["cluster"]


def make_older(young: Path, uuid: str, s3: S3Server, days: int) -> int:
    """Copy an archive into the bucket, with the objects that the upkeep leaves of earlier days; return their number."""
    origin = read_origin(ObjectStore(str(young)), uuid)
    if origin is None:
        raise SystemExit("the cluster was not restored")
    folder = s3.bucket / str(days) / "clusters" / uuid
    shutil.copytree(young / "clusters" / uuid, folder, ignore=shutil.ignore_patterns("origin.json"))

    def create(name: str, size: int) -> None:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        with (folder / name).open("wb") as file:
            file.truncate(size)

    end, hashed = origin.start, "0" * 32
    for at in range(end - PART_BYTES_MAX, end - days * DAY_BYTES - PART_BYTES_MAX, -PART_BYTES_MAX):
        part = LogPart(Position(at), Position(at + PART_BYTES_MAX), Term(1), hashed)
        create(f"log/{part.name}", PART_BYTES_MAX)
    for hour in (one for one in range(1, 24 * days) if one < 8 * 24 or one % 24 == 0):
        at = end - hour * DAY_BYTES // 24
        snapshot = f"services/{service_id('echo')}/snapshots/{at:020d}-v1"
        for name in (f"core/{at:020d}-{hashed}.state", f"{snapshot}.json", f"{snapshot}/{hashed}.data"):
            create(name, 300)
    for work in ("merged", "swept", "thinned"):
        create(f"upkeep/{work}/{end:020d}", 0)
    return sum(len(files) for _, _, files in os.walk(folder))


def restore(url: str, uuid: str, into: Path) -> Figures:
    """Restore a cluster, start it, and wait until a replica without state is ready."""
    command = [*CLI, "backup", "restore", "--into", str(into), "--nodes", "1", "--cluster", uuid]
    # The log names the store of which the archive is a copy.
    command += ["--skip-store", (into.parent / "store").as_uri()]
    began_s, restore_mib = time.perf_counter(), 0
    with subprocess.Popen([*command, "--store", url], stdout=subprocess.DEVNULL) as process:
        while process.poll() is None:
            restore_mib = max(restore_mib, peak_mib(process.pid))
            time.sleep(0.02)
    if process.returncode:
        raise SystemExit("the restore has failed")
    with running(into), replica(into, url) as pid:
        ready_s = round(time.perf_counter() - began_s, 1)
        return {"ready_after_s": ready_s, "restore_mib": restore_mib, "replica_mib": peak_mib(pid)}


def start_archiver(dev: Dev, url: str) -> Figures:
    """Run the archiver until it has found its archive restorable."""
    began_s = time.perf_counter()
    with archiver(dev, url) as status:
        until(lambda: status()["is_restorable"])
        return {
            "archiver_checks_after_s": round(time.perf_counter() - began_s, 1),
            "archiver_mib": status()["mib"],
        }


@contextmanager
def archiver(dev: Dev, url: str, *options: str) -> Iterator[Callable[[], Figures]]:
    """Run the archiver, and yield the function that returns the status of its store and its memory."""
    address = f"127.0.0.1:{free_ports(1)[0]}"

    def status() -> Figures:
        with urllib.request.urlopen(f"http://{address}/v1/backup", timeout=WAIT_S) as answer:
            return {**json.load(answer)["stores"][0], "mib": peak_mib(pid)}

    with program(dev.directory, "archiver", url, "backup", "archiver", "--metrics", address, *options) as pid:
        yield status


@contextmanager
def replica(directory: Path, url: str) -> Iterator[int]:
    """Run a replica of the echo service, and yield its pid once it is ready."""
    words = ("service", "run", "sequencer.service.echo:Echo", "--name", "echo")
    with program(directory, "replica", url, *words) as pid:
        until(lambda: "ready:" in (directory / "replica.log").read_text(encoding="utf-8"))
        yield pid


@contextmanager
def program(directory: Path, name: str, url: str, *words: str) -> Iterator[int]:
    """Run a command beside the cluster in a directory, and yield its pid. If the block fails, show its log."""
    command, path = [*CLI, *words, "--dir", str(directory), "--store", url], directory / f"{name}.log"
    with (
        path.open("wb") as log,
        subprocess.Popen([*command, "--stop-with-stdin"], stdin=subprocess.PIPE, stderr=log) as process,
    ):
        try:
            yield process.pid
        except SystemExit:
            sys.stderr.write(path.read_text(encoding="utf-8"))
            raise


def until(is_done: Callable[[], object]) -> None:
    """Wait for a condition; a program that does not listen yet fails it."""
    deadline_s = time.monotonic() + WAIT_S
    while time.monotonic() < deadline_s:
        with suppress(OSError):
            if is_done():
                return
        time.sleep(0.05)
    raise SystemExit(f"nothing has happened for {WAIT_S:g} s")


def peak_mib(pid: int) -> int:
    """Return the largest resident memory that a process has had; 0 if it has ended."""
    found = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{pid}/status").read_text(encoding="utf-8"))
    return 0 if found is None else round(int(found[1]) / 1024)


def reading(rounds: int) -> Iterator[Figures]:
    """Compare the rate of a reader of the log with that of plain requests, for full parts and for small ones."""
    with server() as s3, StoreProxy(s3, delay_s=DELAY_S) as proxy:
        endpoint = Location.parse(proxy.url).endpoint
        settings = {
            "endpoint": endpoint,
            "region": "us-east-1",
            "access_key_id": KEY,
            "secret_access_key": SECRET,
        }
        plain = S3Store(s3.bucket.name, config=settings, client_options={"allow_http": True})  # type: ignore[arg-type]
        for size, count in ((PART_BYTES_MAX, 48), (1000, 800)):
            data, end = os.urandom(size), Position(size * count)
            # The server keeps its objects as plain files.
            files = LogArchive(ObjectStore(str(s3.bucket / str(size))), cluster=CLUSTER)
            parts = [files.save(data, Position(at), Term(1)) for at in range(0, end, size)]
            names = [f"{size}/clusters/{CLUSTER}/log/{part.name}" for part in parts]
            archive = LogArchive(ObjectStore(proxy.url.replace("?", f"/{size}?")), cluster=CLUSTER)
            ours, theirs = [], []
            for _ in range(rounds):
                began_s = time.perf_counter()
                read = sum(len(piece.frames) for piece in archive.pieces(Position(0), end))
                ours.append(read / 1e6 / (time.perf_counter() - began_s))
                began_s = time.perf_counter()
                with ThreadPoolExecutor(8) as pool:
                    read = sum(pool.map(lambda name: len(obstore.get(plain, name).bytes()), names))
                theirs.append(read / 1e6 / (time.perf_counter() - began_s))
            yield {
                "part_bytes": size,
                "mb_per_s": [round(one, 2) for one in ours],
                "plain_mb_per_s": [round(one, 2) for one in theirs],
                "ratio": round(statistics.median(ours) / statistics.median(theirs), 2),
            }


def objects(_rounds: int) -> Iterator[Figures]:
    """Keep up the archive of a quiet cluster with one service for a year. Only the last day has a part each minute."""
    minute_bytes, header_bytes = 56, 48
    with (
        tempfile.TemporaryDirectory(prefix="sequencer-bench-") as home,
        pytest.MonkeyPatch.context() as patch,
    ):
        aged = AgedArchive(Path(home))
        largest = PART_BYTES_MAX * minute_bytes * 24 * 60 // DAY_BYTES
        shrink(patch, aged.memory, page_names=aged.memory.page_names, part_bytes=largest)
        aged.register("echo")
        upkeep = Upkeep(aged.archive)
        for hour in range(365 * 24):
            minutes = 1 if hour >= 364 * 24 else 60
            for _ in range(60 // minutes):
                aged.store_part(60 * minutes, minute_bytes * minutes - header_bytes)
                upkeep.turn(aged.position)
            aged.store_state()
            aged.store_snapshot("echo")
        counts = {folder: len(aged.names(folder)) for folder in ("log", "core", "services", "upkeep")}
        yield {"objects": len(aged.memory.objects), **counts, "trouble": upkeep.trouble}


if __name__ == "__main__":
    sys.exit(main())
