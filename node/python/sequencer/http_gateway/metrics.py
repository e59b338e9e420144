"""Metrics of one process for Prometheus, and its health probes. They name no caller, so they need no certificate.

| path | answers 200 |
| --- | --- |
| `/healthz` | while the event loop runs |
| `/readyz` | once the gateway serves, and until it drains; otherwise the text says why not |
| `/role` | always, with that text and its kind, for the operator |
"""

import asyncio
import time
from collections.abc import Callable, Iterable
from itertools import accumulate
from typing import Final

import msgspec
from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric
from prometheus_client.registry import Collector

from sequencer.hosting._probes import ProbeAnswer, serve_probes
from sequencer.http_gateway.figures import BUCKETS_S, Figures
from sequencer.http_gateway.tokens import Tokens

_STILL_S_MAX: Final = 30.0


class HttpCollector(Collector):
    """Collects the metrics of one process."""

    def __init__(self, name: str, figures: Figures, tokens: Tokens) -> None:
        self._name, self._figures, self._tokens = name, figures, tokens

    def collect(self) -> Iterable[Metric]:
        """Return all metrics, with current values."""
        name, figures = self._name, self._figures
        ended = CounterMetricFamily(
            "sequencer_http_requests",
            "Requests that have ended. `code` is `answered`, or that of the gateway's problem.",
            labels=["gateway", "route", "status", "code"],
        )
        for (route, status, code), count in dict(figures.ended).items():
            ended.add_metric([name, route, str(status), code], count)
        yield ended
        times = HistogramMetricFamily(
            "sequencer_http_request_seconds",
            "Time to answer a command or query.",
            labels=["gateway", "route"],
        )
        for route, counts in dict(figures.buckets).items():
            buckets = zip([*map(str, BUCKETS_S), "+Inf"], map(float, accumulate(counts)), strict=True)
            times.add_metric([name, route], list(buckets), figures.seconds.get(route, 0.0))
        yield times
        for word, text, value in (
            ("open_requests", "Commands and queries that wait for their answers.", figures.requests),
            ("open_streams", "Open event streams.", figures.streams),
            (
                "keys_are_stale",
                "1 if the last fetch of the keys for tokens has failed.",
                bool(self._tokens.failures),
            ),
        ):
            family = GaugeMetricFamily(f"sequencer_http_{word}", text, labels=["gateway"])
            family.add_metric([name], float(value))
            yield family


def serve_metrics(collector: HttpCollector, wait: Callable[[], tuple[str, str]], address: str) -> None:
    """Serve metrics and probes at host:port, in a separate thread. Call it in the event loop of the gateway.

    Args:
        wait: Returns the kind of the reason why the gateway is not ready, and its text, which is empty if it is ready.

    Raises:
        StartError: The port is in use, or the address is invalid.
    """
    registry = CollectorRegistry(auto_describe=False)
    registry.register(collector)
    ProcessCollector(registry=registry)
    loop, turned_s = asyncio.get_running_loop(), 0.0

    def beat() -> None:
        nonlocal turned_s
        turned_s = time.monotonic()
        loop.call_later(1.0, beat)

    def is_ready() -> ProbeAnswer:
        _, why = wait()
        return ProbeAnswer(not why, why or "ready")

    def role(_: str) -> bytes:
        reason, why = wait()
        return msgspec.json.encode({"wait_reason": reason, "waits_for": why})

    beat()
    probes = {
        "/healthz": lambda: ProbeAnswer(time.monotonic() - turned_s < _STILL_S_MAX, "running"),
        "/readyz": is_ready,
    }
    serve_probes(registry, probes, address, {"/role": role}, tls="")
