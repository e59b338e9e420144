"""Measures what overload costs, and what changes, timers, a full disk and a month cost. Prints lines of JSON.

Three nodes and all other processes run on this host. The rows `full-leader` and `month` mount small disks, and so
need root.
"""

import argparse
import json
from collections.abc import Iterable
from typing import Final

from bench.overloads import changes, month, shedding

_OTHER_ROWS: Final = ("changes", "timers", "full-leader", "month")


def main() -> None:
    """Measure and print."""
    parser, known = argparse.ArgumentParser(description=__doc__), [*shedding.ROWS, *_OTHER_ROWS]
    parser.add_argument("rows", nargs="*", choices=known, help="all by default")
    parser.add_argument("--seconds", type=float, default=60, help="duration of each overload")
    parser.add_argument("--timers", type=int, default=1_000_000)
    parser.add_argument("--rounds", type=int, default=5, help="pairs of promotions")
    wishes = parser.parse_args()
    rows = wishes.rows or known
    if overloads := [one for one in rows if one in shedding.ROWS]:
        _print(shedding.measure(overloads, wishes.seconds))
    if "changes" in rows:
        _print(changes.measure_changes())
    if "timers" in rows:
        _print(changes.measure_timers(wishes.timers, wishes.rounds))
    if "full-leader" in rows:
        _print(changes.measure_full_leader())
    if "month" in rows:
        _print(month.measure_month())


def _print(found: Iterable[dict[str, object]]) -> None:
    for figures in found:
        print(json.dumps(figures), flush=True)


if __name__ == "__main__":
    main()
