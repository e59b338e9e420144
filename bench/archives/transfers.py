"""Rates of this project's transfers, beside plain requests by the same library. The two take turns."""

import hashlib
import math
import os
import shutil
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import obstore
from obstore.store import S3Store
from sequencer._system._store_provider import READS_AT_ONCE
from sequencer.backup import LogArchive, SnapshotFacts, SnapshotStore
from sequencer.backup._log_parts import PART_BYTES_MAX
from sequencer.object_store import Location, ObjectStore
from sequencer.types import Position, Term
from support.processes.s3_server import BUCKET, KEY, SECRET, S3Server

from bench.archives.programs import folder_of, slow_store
from bench.backup import CLUSTER
from bench.cluster import Figures

CONNECTION_BYTES_PER_S = 50_000_000
SNAPSHOT_BYTES = 1 << 30
FILES_BYTES = 96 * PART_BYTES_MAX
"""Further parts are links to these files, so that the page cache has them all."""
PLAIN = "plain requests"


def reading(rounds: int) -> Iterator[Figures]:
    """Read stored log, in small parts and in full ones. Without a limit per connection, the cores set the rate."""
    for size, count, limit in (
        (1000, 800, None),
        (PART_BYTES_MAX, 96, CONNECTION_BYTES_PER_S),
        (PART_BYTES_MAX, 96, None),
        (PART_BYTES_MAX, 4 * 96, None),
    ):
        with slow_store(limit or math.inf) as (s3, url):
            for figures in _compare(_readers(s3, url, size, count), size * count, rounds):
                yield {"parts": count, "part_bytes": size, "connection_bytes_per_s": limit, **figures}


def _readers(s3: S3Server, url: str, size: int, count: int) -> dict[str, Callable[[], object]]:
    data, end = os.urandom(size), Position(size * count)
    # The server keeps its objects as plain files.
    files = LogArchive(ObjectStore(str(s3.bucket / str(size))), cluster=CLUSTER)
    parts = [files.save(data, Position(at), Term(1)) for at in range(0, min(end, FILES_BYTES), size)]
    parts += [
        parts[0]._replace(first=Position(at), end=Position(at + size)) for at in range(FILES_BYTES, end, size)
    ]
    names = [f"{size}/clusters/{CLUSTER}/log/{part.name}" for part in parts]
    for earlier, name in zip(names, names[FILES_BYTES // size :], strict=False):
        (s3.bucket / name).hardlink_to(s3.bucket / earlier)
    archive, plain = LogArchive(ObjectStore(folder_of(url, size)), cluster=CLUSTER), _plain(url)

    def request(use: Callable[[memoryview], object]) -> int:
        with ThreadPoolExecutor(READS_AT_ONCE) as pool:
            return sum(
                1 for _ in pool.map(lambda name: use(memoryview(obstore.get(plain, name).bytes())), names)
            )

    return {
        PLAIN: lambda: request(len),
        "plain requests, and the hash": lambda: request(hashlib.blake2b),
        "the reader of the log": lambda: sum(1 for _ in archive.pieces(Position(0), end)),
    }


def upload(rounds: int) -> Iterator[Figures]:
    """Store a snapshot, which includes reading it back."""
    with slow_store() as (s3, url), tempfile.TemporaryDirectory(prefix="sequencer-bench-") as home:
        path, plain = Path(home, "state"), _plain(url)
        with path.open("wb") as file:
            file.writelines(os.urandom(1 << 20) for _ in range(SNAPSHOT_BYTES >> 20))
        snapshots = SnapshotStore(ObjectStore(url), cluster=CLUSTER, service=7)
        facts = SnapshotFacts("state", 1, Position(4096), 7, replica=1)
        ways = {
            PLAIN: lambda: obstore.put(plain, "clusters/plain", path),
            "the snapshot with its check": lambda: snapshots.save(path, facts),
        }
        yield from _compare(ways, SNAPSHOT_BYTES, rounds, lambda: shutil.rmtree(s3.bucket / "clusters"))


def _plain(url: str) -> S3Store:
    return S3Store(
        BUCKET,
        endpoint=Location.parse(url).endpoint,
        region="us-east-1",
        access_key_id=KEY,
        secret_access_key=SECRET,
        unsigned_payload=True,
        client_options={"allow_http": True},
    )


def _compare(
    ways: Mapping[str, Callable[[], object]], size: int, rounds: int, tidy: Callable[[], None] = lambda: None
) -> Iterator[Figures]:
    """Yield rate and cost of each way. Its ratio is the median of those to the plain requests of the same round."""
    rates: dict[str, list[float]] = {name: [] for name in ways}
    cpu_s = dict.fromkeys(ways, 0.0)
    busy_s = dict.fromkeys(ways, 0.0)
    for _ in range(rounds):
        for name, run in ways.items():
            began_s, own_s, host_s = time.perf_counter(), time.process_time(), _host_cpu_s()
            run()
            rates[name].append(size / 1e6 / (time.perf_counter() - began_s))
            cpu_s[name] += time.process_time() - own_s
            busy_s[name] += _host_cpu_s() - host_s
            tidy()
    for name, found in rates.items():
        yield {
            "way": name,
            "mb_per_s": [float(f"{one:.3g}") for one in found],
            "ratio": round(statistics.median(a / b for a, b in zip(found, rates[PLAIN], strict=True)), 2),
            "client_cpu_s_per_gb": round(cpu_s[name] / rounds / size * 1e9, 2),
            "busy_cores": round(busy_s[name] / sum(size / 1e6 / one for one in found), 2),
        }


def _host_cpu_s() -> float:
    """Return the CPU time of all programs of this host."""
    user, nice, system, _, _, irq, softirq = map(
        int, Path("/proc/stat").read_text(encoding="utf-8").split()[1:8]
    )
    return (user + nice + system + irq + softirq) / os.sysconf("SC_CLK_TCK")
