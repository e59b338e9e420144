"""Waits of a client during rehearsals and switches, and the durations of the steps that they consist of."""

import json
import multiprocessing
import os
import signal
import statistics
import tempfile
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Any, Final

from sequencer._records._switch_records import Exported
from sequencer.backup import hash_of
from sequencer.hosting.exports import ExportStores
from sequencer.hosting.garbage_collection import collect_rarely
from sequencer.local import Process, rss_kib
from sequencer.object_store import ObjectStore
from sequencer.state_machine import Kernel

from bench.versions.bank import Bank
from bench.versions.client import Client, open_accounts, sending
from bench.versions.deployment import Way, deployment
from bench.versions.stall_probe import BURN_S, PREFIX, Turn

_LIMIT_S: Final = 300.0
_STEP_RUNS: Final = 3
_MARGIN_S: Final = 0.25
"""The window of a switch begins this long before the leader's reply, and ends this long after the first answer."""


def measure_switches(
    way: Way, home: Path | None, *, accounts: int, replicas: int, rate: int, turns: int, seconds: float
) -> Iterator[dict[str, Any]]:
    """Promote one version after another under load, and yield the figures of the windows around each switch."""
    with deployment(home, replicas=replicas, way=way, is_probed=True) as bank:
        bank.start(1)
        open_accounts(bank.cluster.description, accounts)
        for version in range(2, 2 + turns):
            with sending(bank.cluster.description, accounts=accounts, rate=rate) as client:
                old = bank.running[version - 1]
                windows = {
                    "snapshot": _during(lambda: bank.service.snapshot(wait_s=_LIMIT_S, stores=[bank.store])),
                    "calm": _during(partial(time.sleep, seconds)),
                    "fork": _during(partial(_fork_control, old)),
                    "neighbour": _during(partial(_neighbour_control, old, bank.cluster.directory)),
                }
                bank.start(version)
                new, ready_s = bank.running[version], time.monotonic()
                promotion = bank.promote(version)
                bank.wait_for_snapshots(version)
                first_s, last_s = promotion.began_s - _MARGIN_S, promotion.answered_s + _MARGIN_S
                windows["rehearsals"] = min(ready_s, first_s - _MARGIN_S), first_s
                windows["switch_old"] = windows["switch"] = first_s, last_s
                windows["behind"] = last_s, max(time.monotonic(), last_s + _MARGIN_S)
                active = dict.fromkeys(windows, old) | {"switch": new, "behind": new}
                figures: dict[str, Any] = {
                    name: _describe(client, active[name], *window) for name, window in windows.items()
                }
            figures["announced_ms"] = round(promotion.announced_s * 1000, 1)
            figures["replica_mib"] = rss_kib(new[0].pid) >> 10
            bank.kill(version - 1)
            if way.method == "transfer":
                # The speed of a shared host drifts, so each switch is compared with steps from the same seconds.
                figures["steps"] = steps = measure_steps(accounts, _STEP_RUNS)
                above_ms = figures["switch"]["wait_longest"] - figures["calm"]["wait_longest"]
                figures["above_calm_by_sum"] = round(above_ms / steps["sum_ms"], 2)
            yield figures


def measure_builds(
    *, accounts: int, replicas: int, rate: int, turns: int, seconds: float
) -> Iterator[dict[str, Any]]:
    """Replace the replicas by new builds of the same version under load, and yield the client's longest waits."""
    with deployment(replicas=replicas, way=Way.TRANSFER) as bank:
        bank.start(1)
        open_accounts(bank.cluster.description, accounts)
        bank.service.snapshot(wait_s=_LIMIT_S, stores=[bank.store])
        for build in range(2, 2 + turns):
            with sending(bank.cluster.description, accounts=accounts, rate=rate) as client:
                windows = {
                    "calm": _during(partial(time.sleep, seconds)),
                    "check": _during(partial(bank.start, build, is_raised=False)),
                    "stop": _during(partial(bank.stop, build - 1)),
                }
                figures = {
                    f"{name}_wait_ms": client.waits(*window).longest for name, window in windows.items()
                }
            began_s, ended_s = windows["check"]
            yield figures | {
                "check_s": round(ended_s - began_s, 1),
                "compared": bank.service.builds()[-1].compared,
            }


def _during(work: Callable[[], object]) -> tuple[float, float]:
    began_s = time.monotonic()
    work()
    ended_s = time.monotonic()
    # The next work must not delay the last requests of this window.
    time.sleep(_MARGIN_S)
    return began_s, ended_s


def _fork_control(replicas: Sequence[Process]) -> None:
    """Let each replica fork once, and wait while the copies burn CPU."""
    for one in replicas:
        os.kill(one.pid, signal.SIGUSR1)
    time.sleep(BURN_S)


def _neighbour_control(replicas: Sequence[Process], directory: Path) -> None:
    """Use memory and disk as the copies of a rehearsal do, in processes that have nothing to do with the replicas."""
    size, paths = rss_kib(replicas[0].pid) << 10, [directory / f"neighbour-{one}" for one in range(2)]
    with ProcessPoolExecutor(len(paths), multiprocessing.get_context("spawn")) as pool:
        list(pool.map(partial(_use_memory_and_disk, size), paths))


def _use_memory_and_disk(size: int, path: Path) -> None:
    os.nice(10)
    data = memoryview(b"x" * 2 * size)
    with path.open("wb") as file:
        file.write(data[: size // 2])
        file.flush()
        os.fsync(file.fileno())
    path.unlink()


def _describe(client: Client, replicas: Sequence[Process], first_s: float, last_s: float) -> dict[str, float]:
    """Return the client's waits in a window, and the longest stall of these replicas, in milliseconds.

    The longest wait has its time of `time.monotonic`, for a search in `perf record -k CLOCK_MONOTONIC`.
    """
    waits = client.waits(first_s, last_s)
    logs = (one.log.read_text(encoding="utf-8").splitlines() for one in replicas)
    turns = [Turn(*json.loads(line.removeprefix(PREFIX))) for line in chain(*logs) if line.startswith(PREFIX)]

    def longest_within(from_s: float, to_s: float) -> Turn:
        within = (one for one in turns if from_s - one.own_ms / 1000 <= one.began_s < to_s)
        return max(within, key=lambda one: one.own_ms, default=Turn(0, 0, 0, 0, 0))

    stall = longest_within(first_s, last_s)
    meanwhile = longest_within(waits.longest_due_s, waits.longest_due_s + waits.longest / 1000)
    return {
        "seconds": round(last_s - first_s, 1),
        "wait_p50": waits.p50,
        "wait_p99": waits.p99,
        "wait_longest": waits.longest,
        "that_wait_began_s": round(waits.longest_due_s, 3),
        "stall_in_that_wait": meanwhile.own_ms,
        "stall_longest": stall.own_ms,
        "of_it_fork": stall.fork_ms,
        "of_it_asleep": stall.asleep_ms,
    }


def measure_steps(accounts: int, turns: int) -> dict[str, float]:
    """Time an export, a transfer through a store and a conversion without a cluster; medians of new processes."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("spawn"), max_tasks_per_child=1) as pool:
        found = [pool.submit(_steps, accounts).result() for _ in range(turns)]
    return {name: statistics.median_low(one[name] for one in found) for name in found[0]}


def _steps(accounts: int) -> dict[str, float]:
    collect_rarely()
    with tempfile.TemporaryDirectory(prefix="sequencer-bench-") as home:
        stores = ExportStores(
            [ObjectStore(Path(home, "store").as_uri())], cluster=str(uuid.uuid4()), service=1
        )
        # At a switch, the replicas have used their code and their store before.
        _transfer(1, stores, Path(home, "first"))
        return _transfer(accounts, stores, Path(home, "export"))


def _transfer(accounts: int, stores: ExportStores, path: Path) -> dict[str, float]:
    kernel = Kernel([Bank], service=1, version=1)
    kernel.machine(Bank).add(0, accounts)
    began_s = time.monotonic()
    data = kernel.export(2)
    exported_s = time.monotonic()
    path.write_bytes(data)
    record = Exported(request=1, replica=0, epoch=1, position=1, k=0, size=len(data), hash=hash_of([data]))
    stores.save(path, record, is_lasting=True).wait(600)
    loaded = stores.load(record)
    loaded_s = time.monotonic()
    continued = Kernel.continue_from(loaded, [Bank], epoch=2, service=1, version=2)
    converted_s = time.monotonic()
    if len(continued.kernel.machine(Bank).accounts) != accounts:
        raise SystemExit("the conversion has lost accounts")
    seconds = {
        "export": exported_s - began_s,
        "transfer": loaded_s - exported_s,
        "conversion": converted_s - loaded_s,
        "sum": converted_s - began_s,
    }
    return {"export_mib": round(len(data) / (1 << 20), 1)} | {
        f"{name}_ms": round(one * 1000, 1) for name, one in seconds.items()
    }
