"""Renders the results of `bench.compare` as a page and a plot."""

import json
import subprocess
from collections.abc import Iterable
from datetime import UTC, datetime
from functools import cache
from pathlib import Path
from statistics import median
from typing import Any

from bench.standard import AERON, BROKERS, LOADS, RATE, SECURE, SIZE, TARGETS, TITLES, Target

ROOT = Path(__file__).resolve().parent.parent
Figures = dict[str, Any]

COLUMNS = {RATE: "per second", "p50": "p50 us", "p99": "p99 us", "p999": "p99.9 us"}
INTRODUCTION = """\
# Benchmarks

`make bench` writes this page; do not edit it. A client sends commands of {size} bytes, and an echo service answers
them. Three nodes, the replicas and the client share one host. Figures are medians of {rounds} interleaved runs of
{seconds:g} s, with their range. **Compare only figures of one table**: the speed of the host varies.

- Our service is written in Python, and its answer is a second frame in the log. Aeron Cluster's service is written in
  Java, runs beside each node, and sends its answer without logging it. The open build of Aeron has no encryption.
- A round trip begins when its command is due, and ends when the client has the answer. In the rows without a service,
  the command itself comes back once it is committed.
- `idle` is how the processes wait for work. Our default is `wait`. Aeron answers soonest with `yield`.
- Our members use TCP. Client and replicas use Unix sockets and the files of the log, except with `TCP only`. Aeron
  uses UDP, and shared memory for its service.
- All logs grow, unless a row says that it reuses files. TLS is off, unless a row names it. On Kubernetes, syncs and
  TLS are the default.
- `floor` awaits bare futures over the `native` client. An order passes risk and matching, with two replicas each, and
  comes from `sequencer.client` or through a WebSocket `gateway`.
- `limit` is a pipe without a protocol, which shows the cost of TCP and files alone. Kafka and NATS ran once, after
  the others. [The harness](../../bench/peers/README.md) describes all peers.

{host}.

![Time of an answer, and answers per second](benchmarks.png)

## Targets

Each system counts with its best way to idle. [latency.md](../internals/latency.md) and
[throughput.md](../internals/throughput.md) have the experiments behind the gaps.
"""


def render(runs: list[Figures]) -> str:
    """Render the page."""
    first = select(runs, TITLES[0], SECURE.name)
    hosts = "; ".join(dict.fromkeys(one["host"] for one in runs))
    lines = [INTRODUCTION.format(size=SIZE, rounds=len(first), seconds=first[0]["seconds"], host=hosts)]
    rows = (row for target in TARGETS if (row := _judged(runs, target)))
    lines += table(["load", "figure", "measured", "target", "met"], rows, texts=2)
    for title in TITLES:
        rows = (
            [
                system + ("" if all(one["ok"] for one in found) else " (invalid)"),
                idle,
                *(_range(found, key) for key in COLUMNS),
            ]
            for (system, idle), found in rows_of(runs, title).items()
        )
        lines += [f"## {title}", "", *table(["", "idle", *COLUMNS.values()], rows, texts=2)]
    events = ([one["what"], _said(one)] for one in runs if "load" not in one)
    return "\n".join(
        [*lines, "## Failures, readers and recovery", "", *table(["measurement", "result"], events)]
    )


def plot(runs: list[Figures], path: Path) -> None:
    """Plot the time of one answer and the answers per second, synced and in memory."""
    import matplotlib

    matplotlib.use("Agg")
    from matplotlib import pyplot

    colors = {AERON.name: "#bc4c00"} | {one.name: "#8c959f" for one in BROKERS}
    loads = [load for load in LOADS.values() if AERON in load.systems and not load.rate]
    figure, panels = pyplot.subplots(2, 2, figsize=(12, 6.5), constrained_layout=True)
    for load, panel in zip(loads, panels.flat, strict=True):
        key, scale, label = (
            ("p50", 1, "p50, microseconds") if load.window == 1 else (RATE, 1e3, "thousands per second")
        )
        for (system, idle), found in reversed(rows_of(runs, load.title).items()):
            name, seen = (
                f"{system} ({idle})".removesuffix(" (default)"),
                [one / scale for one in values(found, key)],
            )
            panel.barh(name, median(seen), color=colors.get(system, "#6aa5f7"))
            panel.plot(seen, [name] * len(seen), "k.", markersize=4)
        panel.set(title=load.title, xlabel=f"{label}: median and single runs")
    figure.savefig(path, dpi=90)


def select(runs: list[Figures], title: str, system: str) -> list[Figures]:
    """Return the runs of a system under a load."""
    return [one for one in runs if (one.get("load"), one.get("system")) == (title, system)]


def rows_of(runs: list[Figures], title: str) -> dict[tuple[str, str], list[Figures]]:
    """Return the runs of a load, by system and way to idle."""
    rows: dict[tuple[str, str], list[Figures]] = {}
    for one in runs:
        if one.get("load") == title:
            rows.setdefault((one["system"], one["idle"]), []).append(one)
    return rows


def values(found: list[Figures], key: str) -> list[float]:
    """Return one figure of all runs that have it."""
    return [value for one in found if (value := (one | one["rtt_us"]).get(key)) is not None]


def _judged(runs: list[Figures], target: Target) -> list[str] | None:
    """Return the row of a target; None if a peer did not run."""
    is_rate = target.figure == RATE
    best = []
    for system in (target.system, target.reference):
        rows = rows_of(select(runs, target.load, system), target.load).values()
        if not rows:
            return None
        best.append((max if is_rate else min)(median(values(found, target.figure)) for found in rows))
    if target.is_difference:
        found, sign, form = best[0] - best[1], "minus", "{:.0f} us"
    else:
        found, sign, form = best[0] / best[1], "/", "{:#.3g}"
    is_met = found >= target.bound if is_rate else found <= target.bound
    return [
        target.load,
        f"{COLUMNS[target.figure].removesuffix(' us')}: {target.system} {sign} {target.reference}",
        form.format(found),
        f"{'at least' if is_rate else 'at most'} {target.bound:g}",
        "yes" if is_met else "**no**",
    ]


def _range(found: list[Figures], key: str) -> str:
    seen = values(found, key)
    spread = f" ({min(seen):,.0f} to {max(seen):,.0f})" if len(seen) > 1 else ""
    return f"{median(seen):,.0f}{spread}" if seen else ""


def table(head: list[str], rows: Iterable[list[str]], texts: int = 1) -> list[str]:
    """Return the lines of a table in Markdown, whose first columns contain text, and the others figures."""
    rule = [*["---"] * texts, *["---:"] * (len(head) - texts)]
    return [*(f"| {' | '.join(row)} |" for row in (head, rule, *rows)), ""]


@cache
def host() -> str:
    """Describe the date, the commit and the processor."""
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
        case {"callers": callers, "least": least, "most": most}:
            return f"{least:.2f} to {most:.2f} times its own answers, for each of {callers} callers; target: at most 2"
        case {"values": values, "unit": unit}:
            return f"{median(values):.2f} {unit} ({min(values):.2f} to {max(values):.2f}; {len(values)} runs)"
        case {"throughput_per_s": per_s, "messages": messages}:
            return f"{per_s:,}/s over {messages:,} messages"
        case _:
            return json.dumps(event)
