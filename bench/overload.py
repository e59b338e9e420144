"""Measures what overload costs, and what changes, pending timers and a full disk cost callers. Prints lines of JSON.

Three nodes and all other processes run on this host. The row `full-leader` mounts small disks, and so needs root.
"""

import argparse
import json
from itertools import chain

from bench.overloads import changes, shedding


def main() -> None:
    """Measure and print."""
    others = {
        "changes": changes.measure_changes,
        "timers": lambda: changes.measure_timers(wishes.timers, wishes.rounds),
        "full-leader": changes.measure_full_leader,
    }
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("rows", nargs="*", choices=[*shedding.ROWS, *others], help="all by default")
    parser.add_argument("--seconds", type=float, default=60, help="duration of each overload")
    parser.add_argument("--timers", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=5, help="pairs of promotions")
    wishes = parser.parse_args()
    rows = wishes.rows or [*shedding.ROWS, *others]
    overloads = [one for one in rows if one not in others]
    shed = shedding.measure(overloads, wishes.seconds) if overloads else ()
    for figures in chain(shed, *(others[one]() for one in rows if one in others)):
        print(json.dumps(figures), flush=True)


if __name__ == "__main__":
    main()
