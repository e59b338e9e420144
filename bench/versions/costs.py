"""What a replica costs after many versions, and what canaries cost the leader."""

import contextlib
import json
import shutil
import statistics
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Final

from sequencer.local import Process, rss_kib

from bench.versions.client import NAME, open_accounts, sending
from bench.versions.deployment import Deployment, Way, deployment, exact_cpu_s

_AGEING_RATE: Final = 100
"""Requests per second while versions are deployed; canaries need some."""
_SETTLED_S: Final = 5.0
"""Simulated time in which the operator follows a change."""


def measure_age(
    home: Path, *, versions: int, accounts: int, rate: int, turns: int, seconds: float
) -> Iterator[dict[str, Any]]:
    """Compare a service that has had many versions with one that has had one: first under load, then at starts."""
    samples: dict[str, dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    with contextlib.ExitStack() as stack:
        old = stack.enter_context(deployment(home / "cluster", replicas=1, way=Way.TRANSFER))
        _age(old, versions, accounts)
        young = stack.enter_context(deployment(replicas=1, way=Way.TRANSFER))
        young.start(1)
        open_accounts(young.cluster.description, accounts)
        banks = {"one": young, "many": old}
        replicas = {name: next(iter(bank.running.values()))[0] for name, bank in banks.items()}
        processes = {("replica", name): one for name, one in replicas.items()}
        processes |= {("leader", name): _leader(bank) for name, bank in banks.items()}
        # Both get their load at the same time, because the speed of the host changes within seconds.
        with (
            sending(young.cluster.description, accounts=accounts, rate=rate),
            sending(old.cluster.description, accounts=accounts, rate=rate),
        ):
            for _ in range(turns):
                found = _cpu_us(list(processes.values()), rate, seconds)
                for (role, name), cpu_us in zip(processes, found, strict=True):
                    samples[f"{role}_us_per_message"][name].append(cpu_us)
                for name, one in replicas.items():
                    samples["replica_mib"][name].append(rss_kib(one.pid) / 1024)
        (version,) = old.running
        yield {"versions": version} | {figure: _compare(found) for figure, found in samples.items()}
        samples.clear()
        for bank in banks.values():
            # A service that has never switched has no base, so its replicas would read the whole log.
            bank.service.snapshot(stores=[bank.store])
        for _ in range(turns):
            for name, bank in banks.items():
                samples["start_s"][name].append(_start_s(bank, keeps_directory=True))
                samples["start_without_directory_s"][name].append(_start_s(bank, keeps_directory=False))
        yield {"versions": version} | {figure: _compare(found) for figure, found in samples.items()}


def _age(bank: Deployment, versions: int, accounts: int) -> None:
    """Promote versions until the service has had that many; at least one, so that its replica has been a canary."""
    is_new = not bank.cluster.admin.services()
    active = 1 if is_new else max([1, *(one.version for one in bank.service.history() if one.start)])
    bank.start(active)
    if is_new:
        open_accounts(bank.cluster.description, accounts)
    with sending(bank.cluster.description, accounts=accounts, rate=_AGEING_RATE):
        for version in range(active + 1, max(versions, active + 1) + 1):
            bank.start(version)
            bank.promote(version)
            bank.kill(version - 1)
        bank.wait_for_snapshots(max(bank.running))


def _leader(bank: Deployment) -> Process:
    return bank.cluster.nodes[bank.cluster.wait_for_leader().node]


def _cpu_us(processes: Sequence[Process], rate: int, seconds: float) -> list[float]:
    """Return the CPU time of each process per message, during a window in which a client sends at this rate."""
    before_s, began_s = list(map(exact_cpu_s, processes)), time.monotonic()
    time.sleep(seconds)
    messages = rate * (time.monotonic() - began_s)
    return [(exact_cpu_s(one) - s) * 1e6 / messages for one, s in zip(processes, before_s, strict=True)]


def _start_s(bank: Deployment, *, keeps_directory: bool) -> float:
    (version,) = bank.running
    bank.stop(version)
    if not keeps_directory:
        shutil.rmtree(bank.cluster.directory / "services" / f"{NAME}-{version}-{version}")
    began_s = time.monotonic()
    bank.start(version)
    return time.monotonic() - began_s


def _compare(samples: Mapping[str, Sequence[float]]) -> dict[str, Any]:
    """Return the medians of two series of samples, and the median and the range of their ratios."""
    ratios = [second / first for first, second in zip(*samples.values(), strict=True)]
    medians = {name: round(statistics.median(found), 2) for name, found in samples.items()}
    return medians | {
        "ratio": round(statistics.median(ratios), 2),
        "range": [round(min(ratios), 2), round(max(ratios), 2)],
    }


def measure_pods(versions: int, *, in_process: bool) -> dict[str, Any]:
    """Let the operator promote versions on a simulated Kubernetes, and return the size of their pod templates."""
    from life.history import History
    from life.on_kubernetes import OnKubernetes
    from life.stepped_ground import SteppedGround
    from life.steps import Setting, parse
    from life.story import Story

    setting = Setting(seed=1, is_kubernetes=True, replicas=1, previous=float(in_process))
    canary: dict[int, int] = {}
    active: dict[int, int] = {}
    with (
        tempfile.TemporaryDirectory(prefix="sequencer-bench-") as home,
        SteppedGround(setting, Path(home), Story()) as ground,
    ):
        history = History(ground, OnKubernetes)

        def size(version: int) -> int:
            name = NAME if version == 1 else f"{NAME}-v{version}"
            return len(json.dumps(history.site._objects.stored["StatefulSet", name]["spec"]["template"]))

        def steps() -> Iterator[object]:
            active[1] = size(1)
            for version in range(2, versions + 1):
                yield parse("deploy:equal", version)
                ground.run(_SETTLED_S)
                canary[version] = size(version)
                yield from (parse(word, version) for word in ("traffic", "promote:insist", "traffic"))
                ground.run(_SETTLED_S)
                active[history.active.version] = size(version)

        history.play(steps())
    return {
        "in_process": in_process,
        "active_bytes": {one: active[one] for one in (1, 2, versions)},
        "canary_bytes": {one: canary[one] for one in (2, versions)},
    }


def measure_canaries(*, accounts: int, rate: int, turns: int, seconds: float) -> dict[str, Any]:
    """Compare the leader's CPU time per message without and with two canaries."""
    samples: dict[str, list[float]] = {"without": [], "with": []}
    with deployment(replicas=2, way=Way.TRANSFER) as bank:
        bank.start(1)
        open_accounts(bank.cluster.description, accounts)
        leader = _leader(bank)
        with sending(bank.cluster.description, accounts=accounts, rate=rate):
            for _ in range(turns):
                samples["without"] += _cpu_us([leader], rate, seconds)
                bank.start(2)
                samples["with"] += _cpu_us([leader], rate, seconds)
                bank.kill(2)
    return {"leader_us_per_message": _compare(samples)}
