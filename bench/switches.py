"""Measures what clients notice of rehearsals and switches of versions, and what a hundred versions cost.

Three nodes, the replicas of a bank and a client run on this host, with a directory as the object store.

  pause     promotes versions under load. It prints the client's waits and the replicas' own stalls, in milliseconds:
            during a snapshot, in a calm window, during two controls (the replicas only fork; other processes use memory
            and disk), during the rehearsals, at the switch (`switch_old` has the stalls of the old version),
            and behind it until the snapshots are written. After each transfer, it times the steps by themselves
  build     replaces the replicas by new builds of one version. It prints the longest wait in a calm window, while the
            new replicas start and make their check, and while the old ones stop
  age       compares CPU time, memory and start of a replica after many versions with those after one
  pods      does the same for the operator's pod template
  canaries  compares the leader's CPU time with and without canaries

The output is one line of JSON per measurement. Without arguments, all of them run, which takes about half an hour.

Usage: python -m bench switches [WHAT...] [--way WAY]... [--accounts N]...
"""

import argparse
import json
import tempfile
import time
from pathlib import Path
from typing import Any, Final

from bench.versions.costs import measure_age, measure_canaries, measure_pods
from bench.versions.deployment import Way
from bench.versions.pauses import measure_builds, measure_switches

MEASUREMENTS: Final = ("pause", "build", "age", "pods", "canaries")
ACCOUNTS: Final = (5_000, 1_000_000)
"""Their exports have 1 MiB and 200 MiB."""


def say(what: str, figures: dict[str, Any]) -> None:
    """Print one measurement."""
    print(json.dumps({"what": what} | figures), flush=True)


def main() -> None:
    """Run the measurements that the command line names."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    add = parser.add_argument
    add("what", nargs="*", choices=[[], *MEASUREMENTS], help="measurements; default: all")
    add("--way", type=Way, choices=list(Way), action="append", help="kind of new version; default: all")
    add(
        "--accounts",
        type=int,
        action="append",
        help="size of the state; only `pause` and `build` use more than the first",
    )
    add("--rate", type=int, default=1000, help="requests per second")
    add("--replicas", type=int, default=2, help="replicas of each version, for `pause` and `build`")
    add("--turns", type=int, default=5, help="switches, or pairs of windows")
    add("--seconds", type=float, default=3.0, help="duration of each window")
    add("--versions", type=int, default=100, help="versions of the old service")
    add(
        "--keep",
        type=Path,
        help="directory in which clusters and logs stay; `age` continues with its service there",
    )
    wishes = parser.parse_args()
    wanted, sizes = wishes.what or MEASUREMENTS, wishes.accounts or ACCOUNTS
    load = {"rate": wishes.rate, "turns": wishes.turns, "seconds": wishes.seconds}
    for accounts in sizes if "pause" in wanted else ():
        for way in wishes.way or Way:
            home = wishes.keep and wishes.keep / f"{way}-{accounts}-{time.time_ns()}"
            for figures in measure_switches(way, home, accounts=accounts, replicas=wishes.replicas, **load):
                say("pause", {"way": way, "accounts": accounts} | figures)
    for accounts in sizes if "build" in wanted else ():
        for figures in measure_builds(accounts=accounts, replicas=wishes.replicas, **load):
            say("build", {"accounts": accounts} | figures)
    if "age" in wanted:
        with tempfile.TemporaryDirectory(prefix="sequencer-bench-") as home:
            kept = wishes.keep or Path(home)
            for figures in measure_age(kept, versions=wishes.versions, accounts=sizes[0], **load):
                say("age", figures)
    for in_process in (False, True) if "pods" in wanted else ():
        say("pods", measure_pods(wishes.versions, in_process=in_process))
    if "canaries" in wanted:
        say("canaries", measure_canaries(accounts=sizes[0], **load))


if __name__ == "__main__":
    main()
