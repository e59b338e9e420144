"""Measures what a canary costs the leader, and how long clients wait at its promotion and at the way back.

A cluster, two replicas of a service, two of its next version and a client run on this machine. The client sends
requests at a fixed rate. Windows without and with the canaries alternate. A gap is the longest time without an answer;
that of the promotion is compared with windows of the same length. The output is one line of JSON.

Usage: python -m bench canary [--mib N] [--rate N] [--seconds N] [--turns N]
"""

import argparse
import json
import subprocess
import sys
import time
from contextlib import ExitStack

from sequencer.canary.report_file import REPORT, read_report
from sequencer.local import cpu_s

from bench.cluster import CLI, Dev, cluster
from bench.large_state import NAME, Asker, start_replica

CANARIES = (3, 4)


def start_canaries(dev: Dev) -> "list[subprocess.Popen[str]]":
    """Start the replicas of the next version, and wait until they compare."""
    options = ("--version", "2", "--previous", "1=bench.large_state:Large")
    started = [start_replica(dev, number, *options) for number in CANARIES]
    for number in CANARIES:
        path = dev.directory / "services" / f"{NAME}-2-{number}" / REPORT
        while (
            (report := read_report(path)) is None
            or report.state != "comparing"
            or report.lag_bytes
            or report.awaits_digest
        ):
            time.sleep(0.1)
    return started


def switch(dev: Dev, asker: Asker, word: str, rate: int, seconds: float) -> float:
    """Promote or return under load; return the longest gap in ms."""
    command = [*CLI, "service", "canary", word, NAME, "--dir", str(dev.directory), "-o", "json"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as running:
        gap_ms = asker.ask_while([running], rate, seconds)
        said, _ = running.communicate()
    if running.returncode != 0:
        raise SystemExit(said)
    return gap_ms


def main() -> int:
    """Run the measurement."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("--mib", type=int, default=1, help="size of the state")
    parser.add_argument("--rate", type=int, default=1000, help="requests per second")
    parser.add_argument("--seconds", type=float, default=5.0, help="duration of each window")
    parser.add_argument("--turns", type=int, default=3, help="number of windows without and with canaries")
    wishes = parser.parse_args()
    cost_us: dict[bool, list[float]] = {False: [], True: []}
    gaps_ms: dict[bool, list[float]] = {False: [], True: []}
    with cluster("--durability", "memory", "--idle", "wait") as dev, ExitStack() as replicas:
        for number in (1, 2):
            replicas.enter_context(start_replica(dev, number, "--replicas", "2"))
        asker = Asker(dev)
        asker.fill(wishes.mib)
        canaries: list[subprocess.Popen[str]] = []
        for turn in range(2 * wishes.turns):
            has_canaries = turn % 2 == 1
            if has_canaries:
                canaries = start_canaries(dev)
            before_s, sent = cpu_s(dev.pids[dev.leader]), asker.sent
            gaps_ms[has_canaries].append(asker.ask_while([], wishes.rate, wishes.seconds))
            spent_s = cpu_s(dev.pids[dev.leader]) - before_s
            cost_us[has_canaries].append(round(spent_s * 1e6 / (asker.sent - sent), 1))
            if has_canaries and turn < 2 * wishes.turns - 1:
                for process in canaries:
                    process.communicate()
        promotion_ms = switch(dev, asker, "promote", wishes.rate, wishes.seconds)
        return_ms = switch(dev, asker, "rollback", wishes.rate, wishes.seconds)
        for process in canaries:
            process.communicate()
    figures = {
        "mib": wishes.mib,
        "leader_us_per_message": cost_us[False],
        "leader_us_per_message_with_canaries": cost_us[True],
        "gap_ms": gaps_ms[False],
        "gap_ms_with_canaries": gaps_ms[True],
        "promotion_gap_ms": promotion_ms,
        "return_gap_ms": return_ms,
    }
    print(json.dumps(figures))
    return 0


if __name__ == "__main__":
    sys.exit(main())
