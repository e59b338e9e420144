"""A month of the scaffold with a backup, in which each day takes a few seconds.

Keys and volumes are scaled alike, so the limits are those that `sequencer manifests` computes for that time.
"""

import asyncio
import contextlib
import importlib
import shutil
import sys
import tempfile
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from sequencer import Request, local
from sequencer.client import Client
from sequencer.local import ClusterSettings, Process, RunningCluster, rss_kib, run_cluster
from sequencer.local._manifest_sizes import _LOG_S, KEY_BYTES, LOG_BYTES
from sequencer.local.cluster import data_path
from sequencer.node.config import MIB, Limits
from support.processes.cluster import small_disk

from bench.cluster import until
from bench.overloads.load import End, count, ending, offer
from bench.versions.deployment import is_replica_ready

_DAY_S: Final = 8
_RATE: Final = 2000
_KEY_DAYS: Final = 7
_LIMITS: Final = Limits(
    segment_bytes=2 * MIB, reserve_bytes=2 * MIB, snapshot_every_bytes=2 * MIB, payload_bytes=MIB // 16
)


def _write_ledger(folder: Path) -> None:
    source = (Path(local.__file__).with_name("template") / "ledger.py").read_text(encoding="utf-8")
    source = source.replace(f"timedelta(days={_KEY_DAYS})", f"timedelta(seconds={_KEY_DAYS * _DAY_S})")
    (folder / "ledger.py").write_text(f"{source}\nCAPITAL = DAILY_LIMIT = 10**9\n", encoding="utf-8")


async def _live(cluster: RunningCluster, replica: Process, state: Path) -> dict[str, object]:
    ledger, days = importlib.import_module("ledger"), list[tuple[int, int, int]]()

    async def watch() -> None:
        for _ in range(30):
            await asyncio.sleep(_DAY_S)
            disk = max(shutil.disk_usage(cluster.data_directory(node)).used for node in cluster.nodes)
            days.append((disk, rss_kib(replica.pid) << 10, shutil.disk_usage(state).used))

    async with Client.from_directory(cluster.directory) as client:
        session = await client.open_session("month")

        async def send() -> End:
            transfer = ledger.Transfer(Request(str(uuid.uuid4()), "partner"), "ann", "bob", 1)
            return await ending(session.call("ledger", transfer, ledger.Booked))

        watching = asyncio.create_task(watch())
        found = await offer(send, _RATE, watching.done)
    figures: dict[str, object] = {"row": "month", "answered": f"{count(found, 'answered')} of {len(found)}"}
    for name, sizes in zip(("disk", "memory", "snapshots"), zip(*days, strict=True), strict=True):
        figures[f"{name}_mib"] = [max(sizes[first : first + 10]) // MIB for first in (0, 10, 20)]
    return figures


def measure_month() -> Iterator[dict[str, object]]:
    """Yield the largest sizes in each ten days, and their limits."""
    volume = _RATE * _LOG_S * _DAY_S // 86_400 * LOG_BYTES
    keys = _RATE * _KEY_DAYS * _DAY_S * KEY_BYTES
    with tempfile.TemporaryDirectory() as name, contextlib.chdir(name), contextlib.ExitStack() as stack:
        _write_ledger(folder := Path(name))
        sys.path.insert(0, name)
        for node in (1, 2, 3):
            stack.enter_context(small_disk(data_path(folder / "cluster", node), volume))
        stack.enter_context(small_disk(state := folder / "state", 6 * keys))
        cluster = stack.enter_context(run_cluster(folder / "cluster", ClusterSettings(limits=_LIMITS)))
        cluster.wait_for_leader()
        (folder / "store").mkdir()
        store = f"--store={(folder / 'store').as_uri()}"
        cluster.start_program(["sequencer", "backup", "archiver", store, "--report-mib=1"], name="archiver")
        options = ["--from-clients", store, f"--state={state}", "--snapshot-mib=4", "--store-mib=4"]
        replica = cluster.start_replica(["ledger:Ledger"], service="ledger", options=options)
        until("the ledger is ready", lambda: is_replica_ready(replica))
        limits = {"volume_mib": volume // MIB, "memory_limit_mib": 256 + keys // MIB}
        yield asyncio.run(_live(cluster, replica, state)) | limits
