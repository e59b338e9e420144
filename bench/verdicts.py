"""Measures the verdicts on performance: false alarms, and how early they name a slowing or stuck service.

Each measurement prints one line of JSON, and fails if it misses its target:

- `healthy`: three services with two replicas each, with bursts, pauses, elections and restarts. Counts the verdicts.
- `slowing`: in each of `--runs` services, a handler of 1 ms slows steadily to half its speed.
- `stuck`: a handler begins an endless loop, `--runs` times.
- `growing`: the state of a service grows by 4 MB per second.

Usage: python -m bench verdicts [healthy] [slowing] [stuck] [growing] [--minutes N] [--runs N] [--record FILE]
"""

import argparse
import contextlib
import gzip
import json
import random
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec
from sequencer.client.blocking import Session
from sequencer.environment import SYSTEM
from sequencer.errors import RetryableError
from sequencer.local import ClusterSettings, Process, RunningCluster, run_cluster
from sequencer.performance import Look, Performance, PerformanceVerdict, VerdictKind
from sequencer.performance.samples import Samples

from bench._verdict_services import Auctions, Bid, Entry, Tune

Figures = dict[str, object]
BID_S = 0.001


class Stage:
    """A cluster with a session, and the looks of its leaders."""

    def __init__(self, cluster: RunningCluster, session: Session) -> None:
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
def stage_for(record: Path | None) -> Iterator[Stage]:
    """Run a cluster of three nodes, and write the looks of its leaders to a file, as lines of JSON."""
    with run_cluster(settings=ClusterSettings()) as cluster:
        cluster.wait_for_leader()
        with cluster.connection.client() as client, client.open_session("load") as session:
            stage = Stage(cluster, session)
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
    rng, end_s = random.Random(1), time.monotonic() + 60 * minutes  # noqa: S311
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
    texts = [one.text for one in stage.seen.values()]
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
    is_named = [one.kind for one in verdicts] == [VerdictKind.GROWING_STATE]
    return {"named_after_s": round(time.monotonic() - began_s), "ok": is_named}


MEASUREMENTS: dict[str, tuple[Callable[[Stage, float, int], Figures], float]] = {
    "healthy": (healthy, 60.0),
    "slowing": (slowing, 10.0),
    "stuck": (stuck, 0.0),
    "growing": (growing, 5.0),
}


def main() -> int:
    """Run the requested measurements; by default all."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("what", nargs="*", default=list(MEASUREMENTS))
    parser.add_argument("--minutes", type=float, help="length of a run; 60 for healthy, and 10 for slowing")
    parser.add_argument("--runs", type=int, default=10)
    parser.add_argument(
        "--record", type=Path, help="file for the looks of the leaders, such as healthy.jsonl.gz"
    )
    wishes = parser.parse_args()
    is_ok = True
    for what in wishes.what:
        measure, minutes = MEASUREMENTS[what]
        with stage_for(wishes.record) as stage:
            figures = measure(stage, wishes.minutes or minutes, wishes.runs)
        print(json.dumps({"what": what, **figures}), flush=True)
        is_ok &= bool(figures["ok"])
    return 0 if is_ok else 1


if __name__ == "__main__":
    sys.exit(main())
