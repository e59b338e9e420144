"""Isolates what a synced append costs: in the file system, and in pauses of the host.

`writes` times patterns of write and fdatasync without a cluster. `cluster` compares a log that grows with `limit`, and
`pauses` shows when the host stops its cores under such loads. The ways take turns in each round.

Usage: python -m bench disk writes|cluster|pauses [--rounds N] [--dir DIRECTORY]
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from bench.host_profile import host_pauses

PAGE_BYTES = 4096
SYNCS = 200
BATCHES_BYTES = (336, 8_000)
WRITERS = (1, 3)
PAUSE_S_MIN = 0.003
PERIOD_MS = 100
"""Period of a CPU quota in Linux."""

_TIMES = ("--warmup=0.1", "--seconds=1.5")
OURS = (str(Path(sys.executable).with_name("sequencer")), "bench", "--output=json", "--keep-mib=0", *_TIMES)
SYNCED = (*OURS, "--idle=wait", "--durability=fsync")
PEER = (sys.executable, "-m", "bench.peers", "run", *_TIMES)
ANSWER = (*SYNCED, "--window=1", "--echo=python")
COMPARED = {
    "window 1000, synced: sequencer": SYNCED,
    "window 1000, synced: limit": (*PEER, "--sync", "limit"),
    "window 1000, synced: limit-growing": (*PEER, "--sync", "limit-growing"),
    "window 1, synced: sequencer": (*SYNCED, "--window=1"),
    "window 1, synced: limit-growing": (*PEER, "--sync", "--window=1", "limit-growing"),
    "window 1000, memory: sequencer": (*OURS, "--idle=wait", "--durability=memory"),
    "window 1000, memory: limit-growing": (*PEER, "limit-growing"),
}
WATCHED = {
    "window 1000, idle yield": (*OURS, "--idle=yield", "--durability=fsync"),
    "window 1000, idle wait": SYNCED,
    "one answer at a time": ANSWER,
    "one answer at a time, on one core": ("taskset", "-c", str(min(os.sched_getaffinity(0))), *ANSWER),
}


@dataclass(frozen=True)
class Pattern:
    """One way to append to a file."""

    name: str
    is_reserved: bool = True
    is_zeroed: bool = False
    has_slot: bool = False


PATTERNS = (
    Pattern("file grows", is_reserved=False),
    Pattern("reserved"),
    Pattern("reserved, slot", has_slot=True),
    Pattern("zeroed", is_zeroed=True),
    Pattern("zeroed, slot", is_zeroed=True, has_slot=True),
)


def time_syncs(directory: Path, pattern: Pattern, batch_bytes: int) -> list[float]:
    """Append to a new file, and return the time of each append with its sync, in us."""
    size, batch, times_us = PAGE_BYTES + SYNCS * batch_bytes, b"x" * batch_bytes, []
    with tempfile.TemporaryFile(dir=directory) as file:
        descriptor = file.fileno()
        if pattern.is_reserved:
            os.posix_fallocate(descriptor, 0, size)
        if pattern.is_zeroed:
            os.pwrite(descriptor, bytes(size), 0)
        os.fsync(descriptor)
        for offset in range(PAGE_BYTES, size, batch_bytes):
            began_s = time.perf_counter()
            os.pwrite(descriptor, batch, offset)
            if pattern.has_slot:
                os.pwrite(descriptor, b"s" * 1024, 512)
            os.fdatasync(descriptor)
            times_us.append((time.perf_counter() - began_s) * 1e6)
    return times_us


def writes(directory: Path, rounds: int) -> None:
    """Print the times of each pattern, with one writer and with several on one disk."""
    with ProcessPoolExecutor(max(WRITERS)) as pool:
        for writers, batch_bytes in ((one, other) for one in WRITERS for other in BATCHES_BYTES):
            times_us: dict[Pattern, list[float]] = {pattern: [] for pattern in PATTERNS}
            for pattern in rounds * PATTERNS:
                for found in pool.map(partial(time_syncs, directory, pattern), writers * [batch_bytes]):
                    times_us[pattern] += found
            for pattern, found in times_us.items():
                cuts = statistics.quantiles(found, n=100)
                print(
                    f"{writers} x {batch_bytes} bytes, {pattern.name}: p50 {cuts[49]:.0f}, p99 {cuts[98]:.0f} us"
                )


def measure(command: Sequence[str]) -> dict[str, float]:
    """Run one load, and return its figures."""
    # The disk must not be busy with the files of the previous run.
    os.sync()
    output = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True).stdout
    figures: dict[str, Any] = json.loads(output.splitlines()[-1])
    rtt_us = figures["rtt_us"]
    return {"per s": figures["throughput_per_s"], "p50 us": rtt_us["p50"], "p99 us": rtt_us["p99"]}


def watch(command: Sequence[str]) -> dict[str, float]:
    """Run one load, and return its figures with the pauses of all cores; `in step` counts those in one phase."""
    with host_pauses(PAUSE_S_MIN) as pauses:
        figures = measure(command)
    phases = Counter(int(end_s * 1e3) % PERIOD_MS for _, end_s in pauses)
    return figures | {
        "pauses": len(pauses),
        "in step": max(phases[ms] + phases[(ms + 1) % PERIOD_MS] for ms in range(PERIOD_MS)),
        "median pause us": statistics.median([(end_s - start_s) * 1e6 for start_s, end_s in pauses] or [0]),
    }


def main() -> None:
    """Run one experiment, and print its medians with their range."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("experiment", choices=("writes", "cluster", "pauses"))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument(
        "--dir", type=Path, default=Path(tempfile.gettempdir()), help="directory for `writes`"
    )
    arguments = parser.parse_args()
    if arguments.experiment == "writes":
        writes(arguments.dir, arguments.rounds)
        return
    commands, run = (COMPARED, measure) if arguments.experiment == "cluster" else (WATCHED, watch)
    rounds = [{name: run(command) for name, command in commands.items()} for _ in range(arguments.rounds)]
    for name, first in rounds[0].items():
        columns = {key: [one[name][key] for one in rounds] for key in first}
        cells = (
            f"{key} {statistics.median(values):,.0f} ({min(values):,.0f} to {max(values):,.0f})"
            for key, values in columns.items()
        )
        print(f"{name}: {', '.join(cells)}")


if __name__ == "__main__":
    main()
