"""What the measurements have in common: their results, and a venue with many counterparties."""

import contextlib
import statistics
import tempfile
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

import msgspec
from exchange.answers import percentiles_us
from sequencer.local import cpu_s
from sequencer.node import Timing
from support.fix.quickfix import Terms
from support.fix.venue import Venue, cluster_with_lifelines, counterparties
from support.processes.cluster import Cluster


class Figure(NamedTuple):
    """One line of the output."""

    text: str
    target: str = ""
    """Empty if the figure is only stated."""
    is_met: bool = True


def comp_ids(count: int) -> list[str]:
    """Return the CompIDs of the counterparties."""
    return [f"T{number:03}" for number in range(count)]


@contextlib.contextmanager
def venue_for(count: int, *, has_lifeline: bool = True, timing: Timing | None = None) -> Iterator[Venue]:
    """Run three nodes that sync, one replica, and an active and a warm gateway.

    Args:
        timing: Timing of the nodes; by default their own. The takeover timeout is the shortest that it allows.
    """
    timing = timing or Timing()
    options = ("--takeover-after", str(4 * timing.election_timeout_ms / 1000))
    change = partial(msgspec.structs.replace, timing=timing)
    with (
        tempfile.TemporaryDirectory(prefix="bench-fix-") as name,
        (cluster_with_lifelines if has_lifeline else Cluster)(Path(name), change=change) as cluster,
        Venue(cluster, counterparties(*map(Terms, comp_ids(count))), options=options) as venue,
    ):
        yield venue


def used_s(venue: Venue) -> dict[str, float]:
    """Return the CPU time of each part of a venue so far. No gateway may have changed its role."""
    return {
        "active gateway": cpu_s(venue.gateways["a"].process.pid),
        "warm gateway": cpu_s(venue.gateways["b"].process.pid),
        "replica": cpu_s(venue.replica.process.pid),
        "nodes": sum(cpu_s(venue.cluster.pid(node)) for node in venue.cluster.running),
    }


def costs(before_s: dict[str, float], after_s: dict[str, float], orders: int) -> str:
    """Describe the CPU time of an order."""
    parts = (f"{name} {(after_s[name] - was_s) / orders * 1e6:.0f}" for name, was_s in before_s.items())
    return f"CPU time per order in us: {', '.join(parts)}"


def times(trips_s: Sequence[float]) -> str:
    """Describe round trips."""
    found = percentiles_us(trips_s)
    p50, p99, p999 = (found[name] / 1000 for name in ("p50", "p99", "p999"))
    return f"p50 {p50:.2f}, p99 {p99:.1f}, p99.9 {p999:.1f} ms of {len(trips_s):,}"


def spread(values: Sequence[float], unit: str) -> str:
    """Describe the results of several runs by their median and their range."""
    return f"{statistics.median(values):,.0f}{unit} ({min(values):,.0f} to {max(values):,.0f})"
