"""Renders the results of `bench.compare` as a page and a plot."""

import json
import subprocess
from collections.abc import Iterable, Iterator
from datetime import UTC, datetime
from pathlib import Path
from statistics import median
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
SIZE = 288
Figures = dict[str, Any]
Runs = dict[str, dict[str, list[Figures]]]
"""Results of all rounds, by load and system."""

RATE, CPU = "throughput_per_s", "leader_cpu_ns_per_message"
COLUMNS = {
    RATE: "messages/s",
    "p50": "p50 us",
    "p99": "p99 us",
    "p999": "p99.9 us",
    CPU: "leader's CPU ns/message",
}
HEADLINES = (
    ("window 1000", RATE),
    ("window 1000, synced", RATE),
    ("window 1000", CPU),
    ("window 1000", "p99"),
    *((load, mark) for load in ("20,000/s", "window 1") for mark in ("p50", "p99")),
)
"""Loads and figures for which the page compares the log alone with `limit`."""
COLORS = {"sequencer": "#1f6feb", "limit": "#57606a", "limit, whole frames": "#afb8c1", "aeron": "#bc4c00"}
INTRODUCTION = """\
# Benchmarks

`make bench` writes this page; do not edit it. Three nodes and a client run on one host, with messages of {size} bytes
and `--idle {idle}`. Figures are medians of {rounds} interleaved runs of {seconds:g} s, with their range.
**Compare only results of the same run**: the host is shared, so absolute figures vary.

- A message counts when it has returned to the client, and its round trip begins when it is due.
- `limit` is a pipe without a protocol: it shows the cost of TCP and files alone. It writes only the payload, without
  the 48 bytes of a frame's header, and rewrites one file of 256 MiB. With `whole frames`, it sends, writes and syncs
  as many bytes as this project. `aeron` is Aeron Cluster with an echo in Java.
- This project keeps 256 MiB of log, and fills its segments before a run at full speed; the peers start with new files.
  A longer log must reach the disk, which then limits the throughput.
- Loads without "synced" use `memory` durability, and no syncs in the peers. A cluster's default is `fsync`. TLS is off.
- Members use TCP, and local clients Unix sockets and the files of the log, except in the rows `TCP only`.
- `sequencer` is the log alone, without a service, so it compares with `limit`. `echo-python` and `echo-native` answer
  each message with a second frame in the log, so they compare with `aeron`, whose figures include its service.

{host}. [performance.md](../internals/performance.md) explains the gaps.
Its comparison with Aeron, which the README repeats, uses our default `--idle wait`, and so has other figures.
"""


def render(runs: Runs, events: list[Figures]) -> str:
    """Render the page."""
    first = runs["window 1000"]["sequencer"]
    lines = [INTRODUCTION.format_map(first[0] | {"rounds": len(first), "host": _host()})]
    lines += table(["measure", "`sequencer` relative to `limit`"], _headlines(runs))
    lines += ["![Throughput and round trips](benchmarks.png)", ""]
    for load, systems in runs.items():
        rows = [
            [
                system + ("" if all(one["ok"] for one in found) else " (invalid)"),
                *(_range(found, key) for key in COLUMNS),
            ]
            for system, found in systems.items()
        ]
        lines += [f"## {load}", "", *table(["", *COLUMNS.values()], rows)]
    lines += ["## This project only", ""]
    return "\n".join(lines + table(["measurement", "result"], ([one["what"], _said(one)] for one in events)))


def plot(runs: Runs, path: Path) -> None:
    """Plot the throughput at full load, and the round trips at a fixed rate."""
    import matplotlib

    matplotlib.use("Agg")
    from matplotlib import pyplot

    figure, (rates, trips) = pyplot.subplots(1, 2, figsize=(11, 3.8), constrained_layout=True)
    for system, found in reversed(runs["window 1000"].items()):
        millions = [value / 1e6 for value in values(found, RATE)]
        rates.barh(system, median(millions), color=COLORS.get(system, "#8cb4f5"))
        rates.plot(millions, [system] * len(millions), "k.")
    rates.set(title="window 1000: median and single runs", xlabel="million messages per second")
    marks = {"p50": "p50", "p90": "p90", "p99": "p99", "p99.9": "p999"}
    for system, found in runs["20,000/s"].items():
        times = [median(values(found, key)) for key in marks.values()]
        trips.plot(list(marks), times, marker="o", label=system, color=COLORS.get(system, "#8cb4f5"))
    trips.set(title="20,000/s", ylabel="round trip, microseconds", yscale="log")
    trips.legend()
    trips.grid(alpha=0.3)
    figure.savefig(path, dpi=110)


def _headlines(runs: Runs) -> Iterator[list[str]]:
    for load, key in HEADLINES:
        if limit := values(runs[load].get("limit", []), key):
            yield [
                f"{load}: {COLUMNS[key]}",
                f"{median(values(runs[load]['sequencer'], key)) / median(limit):.2f}",
            ]


def values(found: list[Figures], key: str) -> list[float]:
    """Return one figure of all runs that have it."""
    return [value for one in found if (value := (one | one["rtt_us"]).get(key)) is not None]


def _range(found: list[Figures], key: str) -> str:
    seen = values(found, key)
    return f"{median(seen):,.0f} ({min(seen):,.0f} to {max(seen):,.0f})" if seen else ""


def table(head: list[str], rows: Iterable[list[str]]) -> list[str]:
    """Return the lines of a table in Markdown."""
    rule = ["---", *["---:"] * (len(head) - 1)]
    return [*(f"| {' | '.join(row)} |" for row in (head, rule, *rows)), ""]


def _host() -> str:
    lines = Path("/proc/cpuinfo").read_text(encoding="utf-8").splitlines()
    cpu = next((line.split(":", 1)[1].strip() for line in lines if "model name" in line), "unknown processor")
    cores = sum(line.startswith("processor") for line in lines)
    git = ["git", "rev-parse", "--short", "HEAD"]
    commit = subprocess.run(git, cwd=ROOT, capture_output=True, text=True, check=False).stdout.strip()
    return f"{datetime.now(UTC):%Y-%m-%d}, commit {commit}, {cores} cores ({cpu})"


def _said(event: Figures) -> str:
    """Describe one measurement in words."""
    match event:
        case {"longest_gap_ms": gaps, "rate": rate, "median_ms": middle}:
            return f"longest gap at {rate:,}/s: {', '.join(f'{gap:,.0f}' for gap in gaps)} ms; median {middle:,.0f} ms"
        case {"values": values, "unit": unit}:
            return f"{median(values):.2f} {unit} ({min(values):.2f} to {max(values):.2f})"
        case {"throughput_per_s": per_s, "messages": messages}:
            return f"{per_s:,}/s over {messages:,} messages"
        case _:
            return json.dumps(event)
