"""Measures this project and, if they are available, its peers; writes docs/reference/benchmarks.md and a plot.

The systems take turns in each round of a load, so that all see the host in the same state. Only ratios within one run
are meaningful.

Usage: python -m bench compare [--quick] [--idle yield|wait] [--also PEER]... [--out DIRECTORY]
"""

import argparse
import contextlib
import json
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from sequencer.local import cpu_s

from bench.cluster import children
from bench.page import ROOT, SIZE, Figures, Runs, plot, render

PEERS = [sys.executable, "-m", "bench.peers"]
SEQUENCER = ROOT / ".venv" / "bin" / "sequencer"
RUN_TIMEOUT_S = 180
SAMPLE_EVERY_S = 0.1
SERVICES = ("echo-python", "echo-native")
TCP = "sequencer, TCP only"
FRAMED = "limit, whole frames"
FRAME_HEADER_BYTES = 48
IDLES = {"yield": {"limit": "yield", "aeron": "yield"}, "wait": {"limit": "block", "aeron": "backoff"}}
"""Names of the idle strategies in the peers that have a choice."""


@dataclass(frozen=True)
class Load:
    """One load of the standard set, with the systems that run it beside `sequencer` and `limit`."""

    name: str
    rate: int
    window: int
    others: tuple[str, ...] = ()
    is_synced: bool = False

    def options(self, size: int, seconds: float) -> list[str]:
        """Return the options for this load, which all systems share."""
        return [f"--size={size}", f"--rate={self.rate}", f"--window={self.window}", f"--seconds={seconds}"]


LOADS = (
    Load("window 1000", 0, 1000, (FRAMED, "aeron", TCP, *SERVICES)),
    Load("window 1000, synced", 0, 1000, (FRAMED, "aeron"), is_synced=True),
    Load("20,000/s", 20_000, 8_000, ("aeron", TCP)),
    Load("window 1", 0, 1),
)


def main() -> int:
    """Run all loads, write the page, and print its path."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else None)
    parser.add_argument("--quick", action="store_true", help="one short round, only to test the script")
    parser.add_argument("--idle", choices=IDLES, default="yield", help="how all processes wait for work")
    parser.add_argument(
        "--also", action="append", default=[], metavar="PEER", help="another peer, such as nats"
    )
    parser.add_argument(
        "--out", type=Path, default=ROOT / "docs" / "reference", help="directory for page and plot"
    )
    arguments = parser.parse_args()
    seconds, rounds = (1.0, 1) if arguments.quick else (3.0, 5)
    peers = [peer for peer in ("limit", "aeron", *arguments.also) if prepare(peer)]
    runs: Runs = {}
    for load in LOADS:
        for system in rounds * list(dict.fromkeys(["sequencer", "limit", *load.others, *arguments.also])):
            if (peer := system.partition(",")[0]) in peers:
                command = theirs(peer, load, arguments.idle)
            elif system in ("sequencer", TCP, *SERVICES):
                command = ours(system, load, arguments.idle)
            else:
                continue
            command += load.options(SIZE + FRAME_HEADER_BYTES * (system == FRAMED), seconds)
            figures = run(command, tcp_only=system == TCP)
            runs.setdefault(load.name, {}).setdefault(system, []).append(figures)
            print(json.dumps(figures | {"peer": system, "load": load.name}), flush=True)
    events = list(others(quick=arguments.quick))
    page = arguments.out / "benchmarks.md"
    page.write_text(render(runs, events), encoding="utf-8")
    plot(runs, arguments.out / "benchmarks.png")
    rows = [one for systems in runs.values() for found in systems.values() for one in found] + events
    failed = [row for row in rows if not row.get("ok", True)]
    print(f"{len(rows)} runs, {len(failed)} invalid; see {page}")
    return 1 if failed else 0


def prepare(peer: str) -> bool:
    """Build a peer, and return whether that has worked; if not, print the reason."""
    outcome = subprocess.run([*PEERS, "prepare", peer], capture_output=True, text=True, check=False)
    if outcome.returncode:
        reason = outcome.stderr.strip()[-300:]
        print(
            f"{peer} cannot be built here (see bench/peers/README.md): {reason}", file=sys.stderr, flush=True
        )
    return outcome.returncode == 0


def others(*, quick: bool) -> Iterator[Figures]:
    """Yield measurements of this project alone: gaps, readers, recovery, and the Python client."""
    rounds, messages = ("1", "200000") if quick else ("5", "2000000")
    for name, *options in (
        ("cluster", "gaps", "--rounds", rounds),
        ("cluster", "readers", "--rounds", rounds),
        ("recovery", "--rounds", rounds),
        ("python_client", "--messages", messages),
        ("python_client", "--messages", messages, "--blocking"),
    ):
        command = [sys.executable, "-m", f"bench.{name}", *options]
        outcome = subprocess.run(command, capture_output=True, text=True, timeout=RUN_TIMEOUT_S, check=False)
        if outcome.returncode:
            raise SystemExit(f"{name} failed:\n{outcome.stderr[-2000:]}")
        for line in outcome.stdout.splitlines():
            figures: Figures = json.loads(line)
            if "what" not in figures:
                api = "blocking" if "--blocking" in options else "asyncio"
                figures["what"] = f"Python client ({api}), publish_many, window 8192, acknowledged messages"
            print(line, flush=True)
            yield figures


def ours(system: str, load: Load, idle: str) -> list[str]:
    """Return the command that measures this project."""
    durability, service = "fsync" if load.is_synced else "memory", system if system in SERVICES else "none"
    flags = [f"--durability={durability}", f"--idle={idle}", f"--service={service}"]
    return [str(SEQUENCER), "bench", *flags, "--warmup=0.5", "--output=json"]


def theirs(peer: str, load: Load, idle: str) -> list[str]:
    """Return the command that measures a peer."""
    flags = [f"--idle={IDLES[idle][peer]}"] if peer in IDLES[idle] else []
    return [*PEERS, "run", peer, *flags, *(["--sync"] if load.is_synced else [])]


def run(command: list[str], *, tcp_only: bool) -> Figures:
    """Run one measurement, and return the results from its last line."""
    # The disk must not be busy with the files of the previous run.
    os.sync()
    environment = os.environ | {"SEQUENCER_TCP_ONLY": str(int(tcp_only))}
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, env=environment) as process:
        samples, deadline_s = [], time.monotonic() + RUN_TIMEOUT_S
        while process.poll() is None:
            samples += cpu_of_limit(process.pid)
            time.sleep(SAMPLE_EVERY_S)
            if time.monotonic() > deadline_s:
                process.terminate()
        lines = [line for line in process.communicate()[0].splitlines() if line.startswith("{")]
    if not lines:
        raise SystemExit(f"{' '.join(command)} printed no results")
    figures: Figures = json.loads(lines[-1])
    if samples:
        # The leader ends with the measurement, so its last samples lie within that.
        end_s, after_s = samples[-1]
        start_s, before_s = next(
            one for one in samples if one[0] > end_s - figures["seconds"] + SAMPLE_EVERY_S
        )
        cores = (after_s - before_s) / (end_s - start_s)
        figures["leader_cpu_ns_per_message"] = round(cores * 1e9 / figures["throughput_per_s"])
    return figures


def cpu_of_limit(harness: int) -> list[tuple[float, float]]:
    """Return the time and the CPU time of the leader of `limit`, if this process runs one."""
    with contextlib.suppress(OSError):
        for pid in children(harness):
            if b"/limit\0leader\0" in Path(f"/proc/{pid}/cmdline").read_bytes():
                return [(time.monotonic(), cpu_s(pid))]
    return []


if __name__ == "__main__":
    sys.exit(main())
