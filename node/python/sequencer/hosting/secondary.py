"""Keeps a program at a secondary site from starting until the members of its cluster run.

Meanwhile it answers its probes, and reports whether its code could continue the primary's work. The wait needs no
store, so a program that keeps its option after a switchover starts like any other.
"""

import logging
from collections.abc import Callable, Iterable
from typing import Final

import msgspec
from prometheus_client import CollectorRegistry
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from sequencer._records._secondary_status import ProgramStatus
from sequencer.hosting._probes import ProbeAnswer, serve_probes

_LOG = logging.getLogger(__name__)
LOOK_S: Final = 0.5


def wait_for_members(
    has_members: Callable[[float], bool],
    report: Callable[[], ProgramStatus],
    *,
    is_stopping: Callable[[], bool],
    metrics: str | None,
    tls: str,
    has_secret: bool = False,
) -> bool:
    """Return True once the members run, and False after a request to stop.

    Args:
        has_members: Waits for at most this many seconds.
        report: Returns the present status; only this thread calls it.
        metrics: Address for metrics and probes. They are served until the program listens there itself, because it may
            first load its state for minutes.

    Raises:
        StartError: The port is in use.
    """
    collector = _StatusCollector(report())
    if metrics is not None:
        registry = CollectorRegistry(auto_describe=False)
        registry.register(collector)
        probes = {
            "/healthz": lambda: ProbeAnswer(is_good=True, text="running"),
            "/startedz": lambda: ProbeAnswer(is_good=True, text="waiting at a secondary site"),
            "/readyz": lambda: ProbeAnswer(is_good=False, text="waiting at a secondary site"),
        }
        pages = {"/secondary": lambda _query: msgspec.json.encode(collector.status)}
        serve_probes(registry, probes, metrics, pages, tls=tls, has_secret=has_secret, is_placeholder=True)
    _LOG.info("waiting at a secondary site", extra={"facts": {"primary": collector.status.primary}})
    while not has_members(LOOK_S):
        if is_stopping():
            return False
        before, collector.status = collector.status, report()
        if (why := collector.status.obstacle) and why != before.obstacle:
            _LOG.warning("this program could not take over", extra={"facts": {"why": why}})
        elif before.obstacle and not why:
            _LOG.info("this program could take over")
    _LOG.info("the members run")
    if why := collector.status.obstacle:
        _LOG.warning("this program starts without a proof of its code", extra={"facts": {"why": why}})
    return True


class _StatusCollector(Collector):
    def __init__(self, status: ProgramStatus) -> None:
        self.status = status

    def collect(self) -> Iterable[Metric]:
        return replica_metrics(self.status) if self.status.service else ()


def replica_metrics(status: ProgramStatus) -> Iterable[Metric]:
    """Convert the status of a waiting replica to gauges."""
    gauges = (
        (
            "is_proved",
            "Whether the code of this replica reproduces the outputs of the primary's active version.",
            not status.obstacle,
        ),
        ("start_seconds", "Estimated time that this replica needs for its start.", status.start_s),
    )
    for name, text, value in gauges:
        family = GaugeMetricFamily(f"sequencer_secondary_replica_{name}", text, labels=["service", "version"])
        family.add_metric([status.service, str(status.version)], float(value))
        yield family
