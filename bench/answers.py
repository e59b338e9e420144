"""Compares the time and the rate of answers with those of Aeron Cluster: the table of the README.

A client sends commands, and an echo service answers them. Both systems take turns, so that they see the host in the
same state. Progress goes to standard error, and the table in Markdown to standard output. Needs JDK 17 and Maven.
"""

import argparse
import json
import sys
from statistics import median

from bench.compare import Load, ours, prepare, run, theirs
from bench.page import RATE, SIZE, Figures, table, values

ROWS = (
    ("one command at a time, p50", 1, "p50", " us"),
    ("the same, p99", 1, "p99", " us"),
    ("1,000 commands in flight", 1000, RATE, "/s"),
)
"""Title, window, figure and unit."""
DURABILITIES = {"synced to disk, our default": True, "in memory": False}


def main() -> int:
    """Measure, print the table, and return 0 if all runs were valid."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=3.0, help="length of each run")
    arguments = parser.parse_args()
    if not prepare("aeron"):
        return 1
    runs: dict[tuple[int, bool, int], list[Figures]] = {}
    for _ in range(arguments.rounds):
        for is_synced in DURABILITIES.values():
            for window in (1, 1000):
                load = Load("", 0, window, is_synced=is_synced)
                # Our processes sleep while they are idle, which is the default. Aeron answers sooner if it yields.
                for side, command in enumerate(
                    [ours("echo-python", load, "wait"), theirs("aeron", load, "yield")]
                ):
                    figures = run([*command, *load.options(SIZE, arguments.seconds)], tcp_only=False)
                    runs.setdefault((window, is_synced, side), []).append(figures)
                    print(json.dumps(figures), file=sys.stderr, flush=True)
    rows = [
        [title, durability, *(_cell(values(runs[window, is_synced, side], key), unit) for side in (0, 1))]
        for title, window, key, unit in ROWS
        for durability, is_synced in DURABILITIES.items()
    ]
    print(
        *table(
            ["load", "durability", "Sequencer, service in Python", "Aeron Cluster, service in Java"], rows
        ),
        sep="\n",
    )
    invalid = sum(not one["ok"] for found in runs.values() for one in found)
    print(f"Medians of {arguments.rounds} runs, with their range; {invalid} runs were invalid.")
    return 1 if invalid else 0


def _cell(found: list[float], unit: str) -> str:
    return f"{median(found):,.0f}{unit} ({min(found):,.0f} to {max(found):,.0f})"


if __name__ == "__main__":
    sys.exit(main())
