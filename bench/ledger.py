"""Runs a ledger with a million accounts and a million keys: with tables, with dicts, and in PostgreSQL.

Three synced nodes, two replicas and a client run on this host, with a directory in memory as the object store. The
ledger is filled, and takes as many calls as it can. Then, at a fixed rate, it goes through a calm window, a snapshot,
the restart of a replica, a canary that changes a rule and adds a field to each account, its promotion, and a rollback.
The side `functions` is that with tables, but converts the accounts with `@migrates(table=...)`.
At the end, its books must have each transfer once, and a replica with tables must have stayed within the memory that
the guide advises for its pod.

The output is one line of JSON for each side and round; a wait lasts from the time at which a transfer is due.

Usage: python -m bench ledger [SIDE...] [--accounts N] [--rounds N]
"""

import argparse
import json
import time
from pathlib import Path
from typing import Final

from bench.ledgers import phases, postgres

SIDES: Final = ("tables", "functions", "dicts", "postgres")


def main() -> None:
    """Run the sides that the command line names, in turn."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    add = parser.add_argument
    add("side", nargs="*", choices=[[], *SIDES], help="default: all")
    add("--accounts", type=int, default=1_000_000, help="accounts, and as many keys")
    add("--rate", type=int, default=1000, help="transfers per second")
    add("--callers", type=int, default=500, help="calls in flight, for the highest rate")
    add("--cpu", type=float, default=1.0, help="CPU limit of each replica, in cores; 0 for none")
    add("--seconds", type=float, default=10.0, help="duration of each steady window")
    add("--rounds", type=int, default=1, help="number of times that all sides run")
    add("--no-switches", dest="switches", action="store_false", help="end before the canary")
    add(
        "--own-disk",
        action="store_true",
        help="keep the replicas' snapshots in memory, off the disk of the log",
    )
    add("--keep", type=Path, help="directory in which clusters and logs stay")
    wishes = parser.parse_args()
    load = {"accounts": wishes.accounts, "rate": wishes.rate, "seconds": wishes.seconds}
    for side in (wishes.side or SIDES) * wishes.rounds:
        if side == "postgres":
            figures = postgres.measure(**load)
        else:
            home = wishes.keep and wishes.keep / f"{side}-{time.time_ns()}"
            figures = phases.measure(
                side,
                home,
                callers=wishes.callers,
                cpu=wishes.cpu,
                switches=wishes.switches,
                own_disk=wishes.own_disk,
                **load,
            )
        print(json.dumps({"side": side, "accounts": wishes.accounts} | figures), flush=True)


if __name__ == "__main__":
    main()
