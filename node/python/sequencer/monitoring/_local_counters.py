"""Reads the counters of nodes from their data directories on this host."""

import time
from dataclasses import dataclass
from pathlib import Path

from sequencer._cluster_file import CLUSTER_FILE
from sequencer._problems import Problem, Step
from sequencer._system import _paths
from sequencer.counters import COUNTERS_FILE, Counters, read_counters
from sequencer.errors import FailedError


@dataclass(frozen=True)
class CounterReading:
    """Counters of one node at one time.

    Attributes:
        name: Last part of the path of its data directory.
        at_s: Time of the reading, by the monotonic clock.
    """

    name: str
    directory: Path
    at_s: float
    counters: Counters

    def rate_since(self, before: CounterReading, counter: str) -> float | None:
        """Return the change of a counter per second; None if a reading lacks it, or the node has restarted."""
        old, new = before.counters.values.get(counter), self.counters.values.get(counter)
        if old is None or new is None or before.counters.start_ns != self.counters.start_ns:
            return None
        return (new - old) / (self.at_s - before.at_s)


def read_local_counters(directory: Path) -> list[CounterReading]:
    """Read the counters in the data directory of a node, or those of all nodes in a directory of `sequencer dev`.

    The nodes need not run any more.

    Raises:
        FailedError: The directory contains neither counters nor a cluster.
        CountersError: The counters cannot be read.
    """
    return [
        CounterReading(place.absolute().name, place, time.monotonic(), read_counters(place))
        for place in _data_directories(directory)
    ]


def _data_directories(directory: Path) -> list[Path]:
    if _paths.exists(directory / COUNTERS_FILE):
        return [directory]
    if not _paths.exists(directory / CLUSTER_FILE):
        text = f"{directory} contains neither counters nor a cluster."
        steps = (
            Step("Pass the data directory of a node that has run, or a directory of {command}.", "dev"),
            Step("For nodes on other hosts, use {command}, or their /metrics.", "top"),
        )
        raise Problem("no_local_cluster", text, {"path": str(directory)}, steps).error(FailedError)
    places = sorted(directory.glob(f"node-*/{COUNTERS_FILE}"), key=lambda one: (len(str(one)), one))
    if not places:
        text = f"No node in {directory} has run yet."
        raise Problem("no_local_cluster", text, {"path": str(directory)}).error(FailedError)
    return [one.parent for one in places]
