"""Takes the ledger through a day in production: load, a snapshot, a restart, a promotion and a rollback."""

import asyncio
import contextlib
import random
import tempfile
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Final

from sequencer.client import Client
from sequencer.local import ClusterSettings, Process, RunningCluster, rss_kib, run_cluster

from bench.ledgers.limits import advised_memory_mib, pod_limits
from bench.ledgers.service import Booked, GetFees, Transfer, name_of
from bench.ledgers.versions import source_of
from bench.versions.client import NAME, open_accounts, sending
from bench.versions.deployment import Deployment, Way

_LIMIT_S: Final = 900.0
_MARGIN_S: Final = 0.25
_Figures = dict[str, float]


class Ledger(Deployment):
    """Versions of the ledger."""

    def __init__(self, cluster: RunningCluster, side: str, store: str) -> None:
        super().__init__(cluster, 2, Way.TRANSFER, is_probed=False)
        self._side, self.store = side, Path(store).as_uri()

    def write(self, version: int) -> Path:
        """See `Deployment.write`."""
        (folder := self.cluster.directory / f"version-{version}").mkdir(exist_ok=True)
        (folder / "bank.py").write_text(source_of(self._side, version), encoding="utf-8")
        return folder


def random_transfer(accounts: int, _number: int = 0) -> Transfer:
    """Return a transfer between any two accounts."""
    source, target = random.randrange(accounts), random.randrange(accounts)  # noqa: S311  # no secret
    return Transfer(str(uuid.uuid4()), name_of(source), name_of(target), 100)


def measure(
    side: str,
    home: Path | None,
    *,
    accounts: int,
    rate: int,
    callers: int,
    seconds: float,
    cpu: float,
    switches: bool,
    own_disk: bool,
) -> _Figures:
    """Run the phases on a new cluster with default settings, and return their figures."""
    # A real store is another host, whose writes do not stall the disk of the log.
    with (
        tempfile.TemporaryDirectory(dir="/dev/shm") as store,
        tempfile.TemporaryDirectory(dir="/dev/shm") as states,
        pod_limits(cpu) as pods,
        run_cluster(home, ClusterSettings()) as cluster,
    ):
        cluster.wait_for_leader()
        ledger = Ledger(cluster, side, store)
        ledger.on_started, ledger.states = pods.add, Path(states) if own_disk else None
        ledger.start(1)
        open_accounts(cluster.description, accounts)
        figures = {"memory_mib": float(rss_kib(ledger.running[1][0].pid) >> 10)}
        snapshot = partial(ledger.service.snapshot, wait_s=_LIMIT_S, stores=[ledger.store])
        with _peak_mib(ledger.running[1][0]) as peak:
            snapshot()
        figures["snapshot_peak_mib"] = peak[0]
        calls, calls_s = asyncio.run(_call(cluster, accounts, callers, seconds))
        figures["calls_per_s"] = round(calls / calls_s)
        with sending(
            cluster.description, accounts=accounts, rate=rate, make=partial(random_transfer, accounts)
        ) as client:

            def during(name: str, work: Callable[[], object]) -> None:
                began_s = time.monotonic()
                work()
                figures[f"{name}_s"] = round((ended_s := time.monotonic()) - began_s, 2)
                waits = client.waits(began_s, ended_s + _MARGIN_S)
                figures.update(
                    {
                        f"{name}_wait_ms": waits.longest,
                        f"{name}_p99_ms": waits.p99,
                        f"{name}_p50_ms": waits.p50,
                    }
                )

            during("calm", partial(time.sleep, seconds))
            during("snapshot", partial(ledger.service.snapshot, wait_s=_LIMIT_S))
            during(
                "restart", partial(ledger.restart, 1, lambda took_s: figures.update(start_s=round(took_s, 2)))
            )
            figures["start_peak_mib"] = _status_kib(ledger.running[1][0].pid, "VmHWM") >> 10
            if switches:
                during("canary", partial(ledger.try_version, 2))
                figures["canary_mib"] = _status_kib(ledger.running[2][0].pid, "VmHWM") >> 10
                during("trial", partial(time.sleep, seconds))
                during("promotion", partial(ledger.promote, 2))
                during("behind", partial(ledger.wait_for_snapshots, 2))
                steps_s: list[float] = []
                roll_back = partial(ledger.service.canary().rollback, wait_s=_LIMIT_S)
                during("rollback", partial(roll_back, on_progress=lambda _: steps_s.append(time.monotonic())))
                switch = client.waits(steps_s[0] - _MARGIN_S, steps_s[-1] + _MARGIN_S)
                figures["rollback_switch_wait_ms"] = switch.longest
                figures["active_peak_mib"] = _status_kib(ledger.running[1][1].pid, "VmHWM") >> 10
        if (fees := asyncio.run(_fees(cluster))) != calls + client.sent:
            raise SystemExit(f"the ledger has booked {fees} of {calls + client.sent} transfers")
        if side != "dicts" and pods.peak_mib > (limit_mib := advised_memory_mib(accounts)):
            raise SystemExit(f"a replica has used {pods.peak_mib} MiB, but its pod would have {limit_mib}")
        if cpu:
            figures["pod_peak_mib"] = pods.peak_mib
        for version in list(ledger.running):
            ledger.kill(version)
        return figures


def _connect(cluster: RunningCluster) -> Client:
    return Client(list(cluster.description.addresses), cluster=cluster.description.cluster)


async def _call(cluster: RunningCluster, accounts: int, callers: int, seconds: float) -> tuple[int, float]:
    """Let callers wait for one transfer each; return the number of transfers, and their time."""
    async with _connect(cluster) as client:
        session, began_s, count = await client.open_session("callers"), time.monotonic(), 0

        async def call() -> None:
            nonlocal count
            while time.monotonic() < began_s + seconds:
                await session.call(NAME, random_transfer(accounts), Booked, timeout_s=_LIMIT_S)
                count += 1

        await asyncio.gather(*(call() for _ in range(callers)))
        return count, time.monotonic() - began_s


async def _fees(cluster: RunningCluster) -> int:
    async with _connect(cluster) as client:
        session = await client.open_session("auditor")
        return (await session.ask(NAME, GetFees(), Booked)).value.balance


def _status_kib(pid: int, field: str, file: str = "status") -> int:
    with contextlib.suppress(OSError):
        for line in Path(f"/proc/{pid}/{file}").read_text(encoding="utf-8").splitlines():
            if line.startswith(f"{field}:"):
                return int(line.split()[1])
    return 0


@contextlib.contextmanager
def _peak_mib(replica: Process) -> Iterator[list[int]]:
    """Sample the memory of a replica with that which only its copies have. This disturbs their times."""
    peak, is_over = [0], threading.Event()

    def sample() -> None:
        while not is_over.wait(0.05):
            copies = (
                Path(f"/proc/{replica.pid}/task/{replica.pid}/children").read_text(encoding="utf-8").split()
            )
            own_kib = sum(_status_kib(int(pid), "Private_Dirty", "smaps_rollup") for pid in copies)
            peak[0] = max(peak[0], (rss_kib(replica.pid) + own_kib) >> 10)

    (sampler := threading.Thread(target=sample)).start()
    try:
        yield peak
    finally:
        is_over.set()
        sampler.join()
