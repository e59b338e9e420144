"""Measures the verdicts on performance: false alarms, and how early they name a slowing or stuck service.

Each measurement prints one line of JSON, and fails if it misses its target:

- `healthy`: three services with two replicas each, with bursts, pauses, elections and restarts. Counts the verdicts.
- `slowing`: in each of `--runs` services, a handler of 1 ms slows steadily to half its speed.
- `stuck`: a handler begins an endless loop, `--runs` times.
- `growing`: the state of a service grows by 4 MB per second.
- `cost`: the CPU time that samples and verdicts take in a replica and in the leader, beside all of their time.

Usage: python -m bench verdicts [healthy] [slowing] [stuck] [growing] [cost] [--minutes N] [--runs N] [--seed N]
       [--record FILE]
"""

import argparse
import contextlib
import gzip
import json
import random
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec
from sequencer._native import encode_body
from sequencer.client.blocking import Session
from sequencer.environment import SYSTEM
from sequencer.errors import RetryableError
from sequencer.local import ClusterSettings, Process, RunningCluster, run_cluster
from sequencer.performance import Look, Performance, PerformanceVerdict, VerdictKind
from sequencer.performance.samples import Samples
from sequencer.state_machine import Kernel
from sequencer.types import FrameKind

from bench._verdict_services import Auctions, Audit, Bid, Entry, Tune
from bench.kernel import Log

Figures = dict[str, object]
BID_S = 0.001


class Stage:
    """A cluster with a session, and the looks of its leaders."""

    def __init__(self, cluster: RunningCluster, session: Session, seed: int) -> None:
        self.seed = seed
        self.cluster = cluster
        self.session = session
        self.looks: dict[float, Look] = {}
        self.seen: dict[tuple[str, str, str], PerformanceVerdict] = {}
        self._recorded_s = time.monotonic()

    def start(self, machine: str, service: str, replicas: int, number: int = 0) -> list[Process]:
        """Start the replicas of a service."""
        return [
            self.cluster.start_replica(
                [f"bench._verdict_services:{machine}"],
                service=service,
                replica=replica,
                options=[f"--replicas={replicas}", *(f"--client-schema={one}" for one in _SCHEMAS[machine])],
                variables={"AUCTIONS_NUMBER": str(number)},
            )
            for replica in range(1, replicas + 1)
        ]

    def wait_for(self, count: int) -> None:
        """Wait until this many services are up and judged."""
        while sum(one.state == "ok" for one in self.look().services or ()) < count or any(
            one.state != "up" for one in self.cluster.admin.services()
        ):
            self.cluster.check()
            time.sleep(0.5)

    def look(self) -> Performance:
        """Return what the leader concludes, and note the verdicts of all nodes."""
        status = self.cluster.admin.status()
        for node in status.statuses:
            for one in node.performance.verdicts if node.performance else ():
                if (key := (one.kind, one.service, one.handler)) not in self.seen:
                    print(time.strftime("%T"), one.text, one.advice, file=sys.stderr, flush=True)
                    self.seen[key] = one
        if time.monotonic() - self._recorded_s > 20:
            self.record()
        return (status.leader.performance if status.leader else None) or Performance()

    def record(self) -> None:
        """Keep the leader's newest looks, before it thins them out."""
        self._recorded_s, status = time.monotonic(), self.cluster.admin.status()
        if status.leader is not None:
            body = SYSTEM.transport.request(
                "GET", f"{status.endpoint_of(status.leader.node)}/v1/samples"
            ).body
            self.looks |= {one.at_s: one for one in msgspec.json.decode(body, type=Samples).looks if one.term}

    def send(self, seconds: float, rates: dict[type[Bid | Entry], float]) -> None:
        """Publish messages at these rates per second, in twenty steps per second."""
        began_s, sent = time.monotonic(), dict.fromkeys(rates, 0)
        while (elapsed_s := time.monotonic() - began_s) < seconds:
            time.sleep(0.05 - elapsed_s % 0.05)
            for kind, rate in rates.items():
                due = round(min(seconds, time.monotonic() - began_s) * rate) - sent[kind]
                self.session.publish_many([Bid() if kind is Bid else Entry(1)] * due)
                sent[kind] += due


_SCHEMAS = {"Auctions": (401, 402), "Ledger": (403,), "Audit": (405,)}


@contextlib.contextmanager
def stage_for(record: Path | None, seed: int) -> Iterator[Stage]:
    """Run a cluster of three nodes, and write the looks of its leaders to a file, as lines of JSON."""
    with run_cluster(settings=ClusterSettings()) as cluster:
        cluster.wait_for_leader()
        with cluster.connection.client() as client, client.open_session("load") as session:
            stage = Stage(cluster, session, seed)
            try:
                yield stage
            finally:
                if record is not None:
                    stage.record()
                    lines = msgspec.json.Encoder().encode_lines(
                        stage.looks[one] for one in sorted(stage.looks)
                    )
                    record.write_bytes(gzip.compress(lines, mtime=0))


def steps_for(seconds: float) -> int:
    """Return the steps of a bid that takes this long on this host."""
    auctions, times = Auctions(), []
    auctions.steps = 20_000
    for _ in range(20):
        began_s = time.thread_time()
        auctions.bid(Bid(), None)  # type: ignore[arg-type]
        times.append(time.thread_time() - began_s)
    return round(auctions.steps * seconds / sorted(times)[10])


def healthy(stage: Stage, minutes: float, _: int) -> Figures:
    """Count the verdicts on traffic that the services keep up with."""
    replicas = [*stage.start("Auctions", "auctions", 2), *stage.start("Ledger", "ledger", 2)]
    stage.start("Audit", "audit", 2)
    stage.wait_for(3)
    stage.session.publish(Tune(0, steps_for(BID_S)))
    rng, end_s = random.Random(stage.seed), time.monotonic() + 60 * minutes  # noqa: S311
    events = {"elections": 0, "restarts": 0, "bursts": 0}
    looks = unknown = 0
    while time.monotonic() < end_s:
        rates: dict[type[Bid | Entry], float] = {
            Bid: rng.choice((0, 2, 20, 60)),
            Entry: rng.choice((0, 5, 200, 2000)),
        }
        for _ in range(rng.randrange(5, 60)):
            stage.send(1.0, rates)
            states = [one.state for one in stage.look().services or ()]
            looks, unknown = looks + 1, unknown + (len(states) < 3 or "unknown" in states)
        if (event := rng.random()) < 0.4:
            events["bursts"] += 1
            stage.session.publish_many([Bid()] * 1000 if event < 0.2 else [Entry(1)] * 50_000)
        elif event < 0.47:
            events["elections"] += 1
            stage.record()
            if event < 0.43:
                with contextlib.suppress(RetryableError):
                    stage.cluster.admin.transfer_leadership()
            else:
                leader = stage.cluster.nodes[stage.cluster.wait_for_leader().node]
                leader.kill()
                leader.restart()
        elif event < 0.51:
            events["restarts"] += 1
            replica = rng.choice(replicas)
            replica.kill()
            replica.restart()
    # The log is not trimmed here, so a small disk does fill up. Such a verdict is printed, and is not false.
    texts = [one.text for one in stage.seen.values() if one.kind != VerdictKind.DISK_FILLING]
    return {
        "minutes": minutes,
        **events,
        "looks": looks,
        "unknown": unknown,
        "verdicts": texts,
        "ok": not texts,
    }


def slowing(stage: Stage, minutes: float, runs: int) -> Figures:
    """Slow the handlers down after a minute. All runs together end at four fifths of a core."""
    for number in range(runs):
        stage.start("Auctions", f"auctions-{number}", 1, number)
    stage.wait_for(runs)
    steps, began_s = steps_for(BID_S), time.monotonic() + 60
    named: dict[str, float] = {}
    rate = min(0.4 / BID_S / runs, 0.4 / BID_S if runs == 1 else 10)
    while (elapsed_s := time.monotonic() - began_s) < 60 * minutes:
        factor = 1 + max(0.0, elapsed_s) / (60 * minutes)
        stage.session.publish_many(Tune(number, round(steps * factor)) for number in range(runs))
        stage.send(2.0, {Bid: rate})
        for one in stage.look().verdicts:
            is_early = one.kind == VerdictKind.SLOWING_HANDLER and one.handler == "Auctions.bid"
            named.setdefault(one.service, round(factor, 2) if is_early else 0.0)
    factors = sorted(one for one in named.values() if one > 1)
    return {"runs": runs, "bids_per_s": rate, "named_at_factor": factors, "ok": len(factors) >= 0.9 * runs}


def stuck(stage: Stage, _: float, runs: int) -> Figures:
    """Measure the time from an input whose handler never ends to the verdict."""
    times = []
    for number in range(runs):
        replicas = stage.start("Auctions", name := f"auctions-{number}", 2, number)
        stage.wait_for(1)
        stage.send(2.0 + random.random(), {Bid: 10})  # noqa: S311
        began_s = time.monotonic()
        stage.session.publish_many([Tune(number, 10**15), Bid()])
        while not any((one.kind, one.service) == (VerdictKind.STUCK, name) for one in stage.look().verdicts):
            time.sleep(0.1)
        times.append(round(time.monotonic() - began_s, 1))
        for replica in replicas:
            replica.kill()
        stage.record()
        while stage.cluster.admin.service(name).health().replicas:
            time.sleep(0.1)
        stage.cluster.admin.service(name).delete()
    return {"runs": runs, "named_after_s": sorted(times), "ok": max(times) <= 5}


def growing(stage: Stage, minutes: float, _: int) -> Figures:
    """Measure the time until a growing state is named."""
    stage.start("Auctions", "auctions", 1)
    stage.wait_for(1)
    stage.session.publish(Tune(0, 0, kept_bytes=40_000))
    began_s = time.monotonic()
    while not (verdicts := stage.look().verdicts) and time.monotonic() - began_s < 60 * minutes:
        stage.send(1.0, {Bid: 100})
    after_s = round(time.monotonic() - began_s)
    stage.send(15.0, {Bid: 100})
    kinds = [one.kind for one in (*verdicts, *stage.look().verdicts)]
    return {"named_after_s": after_s, "ok": kinds == [VerdictKind.GROWING_STATE] * 2}


def meter_s() -> float:
    """Return what measuring adds to one input: two kernels apply the same batches in turn, one of them with a meter."""
    kernels, log = [Kernel([Audit], service=1, version=1) for _ in range(2)], Log()
    kernels[1].gauge()
    body = encode_body(
        FrameKind.SERVICE_REGISTRATION, version=1, hold_bytes_max=0, tick_ns=0, agree=1, name="audit"
    )
    batch: list[tuple[FrameKind, bytes, dict[str, int]]] = [
        (FrameKind.SERVICE_REGISTRATION, body, {"source_id": 1})
    ]
    added = []
    for turn in range(400):
        frames, took = log.write(batch), [0.0, 0.0]
        for index in (turn % 2, 1 - turn % 2):
            began_s = time.thread_time()
            kernels[index].apply_frames(*frames)
            took[index] = time.thread_time() - began_s
        added.append((took[1] - took[0]) / len(batch))
        batch = [(FrameKind.MESSAGE, b"\x80", {"source_id": 9, "schema_id": 405, "schema_version": 1})] * 2000
    return statistics.median(added)


def cpu_times(process: Process) -> tuple[float, float, float]:
    """Return the CPU time of all threads, of those in Python, and of the first one."""
    threads = {
        int(task.name): ((task / "comm").read_text(), int((task / "schedstat").read_text().split()[0]) / 1e9)
        for task in Path(f"/proc/{process.pid}/task").iterdir()
    }
    python, first_s = threads[process.pid]
    times = threads.values()
    return sum(cpu_s for _, cpu_s in times), sum(cpu_s for name, cpu_s in times if name == python), first_s


def cost(stage: Stage, minutes: float, _: int) -> Figures:
    """Return the ratios of all CPU time to that without the cost, while the status is requested every 2 s.

    In a replica, the cost is the meter and the thread of the samples. In the leader, it is what the Python threads use
    beyond those of a follower.
    """
    replica, _other = stage.start("Ledger", "ledger", 2)
    stage.start("Auctions", "auctions", 2)
    stage.start("Audit", "audit", 2)
    stage.wait_for(3)
    leading = stage.cluster.wait_for_leader().node
    processes = stage.cluster.nodes[leading], stage.cluster.nodes[leading % 3 + 1], replica
    per_input_s, ratios = meter_s(), {}
    figures: Figures = {"meter_ns": round(per_input_s * 1e9, 1)}
    for rate in (2000, 20_000):
        before = [cpu_times(one) for one in processes]
        sent = run_load(stage, rate, span_s := 30 * minutes)
        leader, follower, own = (
            [b - a for a, b in zip(old, cpu_times(one), strict=True)]
            for old, one in zip(before, processes, strict=True)
        )
        costs = {
            "leader": (leader[0], leader[1] - follower[1]),
            "replica": (own[0], own[0] - own[2] + sent * per_input_s),
        }
        ratios = {name: round(whole_s / (whole_s - cost_s), 3) for name, (whole_s, cost_s) in costs.items()}
        ms_per_s = {name: [round(one / span_s * 1e3, 1) for one in both] for name, both in costs.items()}
        figures[f"at_{rate}"] = {
            "ratios": ratios,
            "whole_and_cost_ms_per_s": ms_per_s,
            "follower_python_ms_per_s": round(follower[1] / span_s * 1e3, 1),
        }
    return figures | {"ok": max(ratios.values()) <= 1.02}


def run_load(stage: Stage, rate: int, seconds: float) -> int:
    """Publish entries in a thousand steps per second, and return their number."""
    began_s, sent, looks = time.monotonic(), 0, 0
    while (elapsed_s := time.monotonic() - began_s) < seconds:
        time.sleep(0.001 - elapsed_s % 0.001)
        due = round((time.monotonic() - began_s) * rate) - sent
        stage.session.publish_many([Entry(1)] * due)
        sent += due
        if elapsed_s > 2 * looks:
            looks += 1
            stage.cluster.admin.status()
    return sent


MEASUREMENTS: dict[str, tuple[Callable[[Stage, float, int], Figures], float]] = {
    "healthy": (healthy, 60.0),
    "slowing": (slowing, 10.0),
    "stuck": (stuck, 0.0),
    "growing": (growing, 5.0),
    "cost": (cost, 1.0),
}


def main() -> int:
    """Run the requested measurements; by default all."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("what", nargs="*", default=list(MEASUREMENTS))
    parser.add_argument("--minutes", type=float, help="length of a run; 60 for healthy, and 10 for slowing")
    parser.add_argument("--runs", type=int, default=10)
    parser.add_argument("--seed", type=int, default=1, help="chooses the traffic and the events of healthy")
    parser.add_argument(
        "--record", type=Path, help="file for the looks of the leaders, such as healthy.jsonl.gz"
    )
    wishes = parser.parse_args()
    is_ok = True
    for what in wishes.what:
        measure, minutes = MEASUREMENTS[what]
        with stage_for(wishes.record, wishes.seed) as stage:
            figures = measure(stage, wishes.minutes or minutes, wishes.runs)
        print(json.dumps({"what": what, **figures}), flush=True)
        is_ok &= bool(figures["ok"])
    return 0 if is_ok else 1


if __name__ == "__main__":
    sys.exit(main())
