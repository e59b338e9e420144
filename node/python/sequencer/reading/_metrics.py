"""Metrics of one instance of a reader for Prometheus, and its health probes.

| path | answers 200 |
| --- | --- |
| `/healthz` | while the event loop runs and no method hangs; restart an instance that fails this probe |
| `/startedz`, `/readyz` | once it has the role, or has proved its login; also at a stop, for the next rollout |
| `/role` | always: whether this instance is the active one, and why it has not started, as JSON |
"""

import asyncio
import time
from collections.abc import Iterable
from typing import Final

import msgspec
from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from sequencer.hosting._probes import ProbeAnswer, serve_probes
from sequencer.reading._host import ReaderHost

_STILL_S_MAX: Final = 30.0
_LABELS: Final = ["reader", "name"]
_COUNTERS: Final = {
    "messages": "Messages that this instance has finished.",
    "failures": "Failures after which this instance has tried again.",
    "unknown_results": "Calls that had no result at their deadline.",
    "promotions": "Number of times that this instance became active.",
}


class ReaderCollector(Collector):
    """Collector that reads the metrics of a reader's host."""

    def __init__(self, host: ReaderHost) -> None:
        self._host = host

    def collect(self) -> Iterable[Metric]:
        """Return all metrics, with current values."""
        host = self._host
        labels = [host.settings.name, host.settings.instance]
        active = GaugeMetricFamily(
            "sequencer_reader_instance_active", "1 while this instance has the role.", labels=_LABELS
        )
        active.add_metric(labels, float(host.turn is not None))
        yield active
        counts = dict(host.counts)
        for word, text in _COUNTERS.items():
            family = CounterMetricFamily(f"sequencer_reader_instance_{word}", text, labels=_LABELS)
            family.add_metric(labels, counts.get(word, 0))
            yield family


def serve_metrics(host: ReaderHost, address: str) -> None:
    """Serve metrics and probes at host:port, in a separate thread. Call it in the event loop of the host.

    Raises:
        StartError: The port is in use, or the address is invalid.
    """
    registry = CollectorRegistry(auto_describe=False)
    registry.register(ReaderCollector(host))
    ProcessCollector(registry=registry)
    loop, turned_s = asyncio.get_running_loop(), 0.0

    def beat() -> None:
        nonlocal turned_s
        turned_s = time.monotonic()
        loop.call_later(1.0, beat)

    def started() -> ProbeAnswer:
        return ProbeAnswer(host.state not in ("starting", "unfinalized", "hung"), host.state)

    def role(_: str) -> bytes:
        reason, text = host._wait
        return msgspec.json.encode(
            {
                "is_active": host.turn is not None,
                "state": host.state,
                "wait_reason": reason,
                "waits_for": text,
            }
        )

    beat()
    probes = {
        "/healthz": lambda: ProbeAnswer(
            time.monotonic() - turned_s < _STILL_S_MAX and host.state != "hung", host.state
        ),
        "/startedz": started,
        "/readyz": started,
    }
    serve_probes(
        registry,
        probes,
        address,
        {"/role": role},
        tls=host.settings.tls,
        has_secret=bool(host.settings.secret),
    )
