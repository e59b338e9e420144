"""Waits of a client during rehearsals and switches, and the durations of the steps that they consist of."""

import multiprocessing
import os
import statistics
import tempfile
import time
import uuid
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any, Final

from sequencer._switch_records import Exported
from sequencer.backup import hash_of
from sequencer.hosting.exports import ExportStores
from sequencer.hosting.garbage_collection import collect_rarely
from sequencer.local import rss_kib
from sequencer.object_store import ObjectStore
from sequencer.state_machine import Kernel

from bench.versions.bank import Bank
from bench.versions.client import open_accounts, sending
from bench.versions.deployment import Way, deployment

_LIMIT_S: Final = 300.0
_MARGIN_S: Final = 0.25
"""The window of a switch begins this long before the leader's reply, and ends this long after the first answer."""


def measure_switches(
    way: Way, home: Path | None, *, accounts: int, replicas: int, rate: int, turns: int, seconds: float
) -> Iterator[dict[str, Any]]:
    """Promote one version after another under load, and yield the waits around each switch."""
    with deployment(home, replicas=replicas, way=way) as bank:
        bank.start(1)
        open_accounts(bank.cluster.description, accounts)
        # A replica forks only once it has found that its state is large, and this one has grown within seconds.
        bank.service.snapshot(wait_s=_LIMIT_S, stores=[bank.store])
        with sending(bank.cluster.description, accounts=accounts, rate=rate) as client:
            for version in range(2, 2 + turns):
                calm = client.next_waits(seconds)
                marked_s = time.monotonic()
                bank.service.snapshot(wait_s=_LIMIT_S, stores=[bank.store])
                snapshot = client.waits(marked_s, time.monotonic())
                bank.start(version)
                ready_s = time.monotonic()
                promotion = bank.promote(version)
                bank.wait_for_snapshots(version)
                first_s, last_s = promotion.began_s - _MARGIN_S, promotion.answered_s + _MARGIN_S
                saved_s = max(time.monotonic(), last_s + _MARGIN_S)
                windows = {
                    "calm": calm,
                    "snapshot": snapshot,
                    "rehearsals": client.waits(min(ready_s, first_s - _MARGIN_S), first_s),
                    "switch": client.waits(first_s, last_s),
                    "behind": client.waits(last_s, saved_s),
                }
                yield (
                    {f"{name}_ms": waits._asdict() for name, waits in windows.items()}
                    | {
                        "announced_ms": round(promotion.announced_s * 1000, 1),
                        "replica_mib": rss_kib(bank.running[version][0].pid) >> 10,
                    }
                )
                bank.kill(version - 1)


def measure_steps(accounts: int) -> dict[str, float]:
    """Time a fork, an export, a transfer through a store and a conversion, in a new process and without a cluster."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
        return pool.submit(_steps, accounts).result()


def _steps(accounts: int) -> dict[str, float]:
    collect_rarely()
    kernel = Kernel([Bank], service=1, version=1)
    kernel.machine(Bank).add(0, accounts)
    fork_s = statistics.median(_fork_s() for _ in range(5))
    with tempfile.TemporaryDirectory(prefix="sequencer-bench-") as home:
        stores = ExportStores(
            [ObjectStore(Path(home, "store").as_uri())], cluster=str(uuid.uuid4()), service=1
        )
        began_s = time.monotonic()
        data = kernel.export(2)
        exported_s = time.monotonic()
        (path := Path(home, "export")).write_bytes(data)
        record = Exported(
            request=1, replica=0, epoch=1, position=1, k=0, size=len(data), hash=hash_of([data])
        )
        stores.save(path, record, is_lasting=True)
        loaded = stores.load(record)
        loaded_s = time.monotonic()
        continued = Kernel.continue_from(loaded, [Bank], epoch=2, service=1, version=2)
        converted_s = time.monotonic()
    if len(continued.kernel.machine(Bank).accounts) != accounts:
        raise SystemExit("the conversion has lost accounts")
    seconds = {
        "fork": fork_s,
        "export": exported_s - began_s,
        "transfer": loaded_s - exported_s,
        "conversion": converted_s - loaded_s,
        "sum": converted_s - began_s,
    }
    return {"export_mib": round(len(data) / (1 << 20), 1)} | {
        f"{name}_ms": round(one * 1000, 1) for name, one in seconds.items()
    }


def _fork_s() -> float:
    began_s = time.monotonic()
    if (process := os.fork()) == 0:
        os._exit(0)
    forked_s = time.monotonic()
    os.waitpid(process, 0)
    return forked_s - began_s
