"""Exports the newest report of `sequencer top` as Prometheus metrics.

Names begin with `sequencer_log_`, end with their unit, and use the terms of the report.
"""

from collections.abc import Iterable, Iterator
from math import inf
from wsgiref.simple_server import WSGIServer

from prometheus_client import CollectorRegistry
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.registry import Collector

from sequencer.hosting._probes import serve_probes
from sequencer.monitoring.report import Report, ServicePart

_PREFIX = "sequencer_log_"


class ReportCollector(Collector):
    """Collector that exports the newest report.

    Attributes:
        report: Newest report; None before the first one.
    """

    def __init__(self) -> None:
        self.report: Report | None = None

    def collect(self) -> Iterable[Metric]:
        """Return all metrics, with current values."""
        report = self.report
        if report is None:
            return
        log = report.log
        yield _gauge("read_position_bytes", "Position up to which the log was read.", log.position)
        yield _gauge("commit_position_bytes", "Commit position of the log.", log.commit)
        yield _gauge(
            "read_behind_bytes", "Size of the committed log that was not read yet.", log.behind_bytes
        )
        yield _gauge(
            "sampled_batches_one_of",
            "Sampling interval of the latencies, in batches.",
            log.looked_at_one_batch_of,
        )
        yield _counter("frames", "Frames read.", log.frames)
        yield _counter("messages", "Client messages read.", log.messages)
        yield _counter("bytes", "Bytes of the log read.", log.bytes)
        yield from _services(report.services)
        yield from _replicas(report.services)


def serve_reports(collector: ReportCollector, address: str) -> WSGIServer:
    """Serve reports at host:port, in a separate thread.

    Raises:
        StartError: The port is in use, or the address is invalid.
    """
    registry = CollectorRegistry(auto_describe=False)
    registry.register(collector)
    return serve_probes(registry, {}, address)


def _services(services: tuple[ServicePart, ...]) -> Iterator[Metric]:
    outputs = CounterMetricFamily(f"{_PREFIX}outputs", "Outputs read.", labels=["service"])
    unmatched = GaugeMetricFamily(
        f"{_PREFIX}outputs_not_timed",
        "Outputs in the window without a latency, because their cause is too old.",
        labels=["service"],
    )
    trips = GaugeMetricFamily(
        f"{_PREFIX}round_trip_seconds",
        "Latency from the timestamp of the cause to that of the output, over the window.",
        labels=["service", "quantile"],
    )
    words = ["service"]
    lag = GaugeMetricFamily(
        f"{_PREFIX}service_lag_bytes",
        "Upper bound of the log that the service has not applied yet.",
        labels=words,
    )
    lag_s = GaugeMetricFamily(
        f"{_PREFIX}service_lag_seconds",
        "Age of the oldest input that the service has not processed.",
        labels=words,
    )
    growth = GaugeMetricFamily(
        f"{_PREFIX}service_lag_bytes_per_second", "Growth of the lag; negative if it shrinks.", labels=words
    )
    epoch = GaugeMetricFamily(
        f"{_PREFIX}service_epoch", "Current epoch, whose outputs are admitted.", labels=words
    )
    version = GaugeMetricFamily(f"{_PREFIX}service_version", "Active version.", labels=words)
    reports = GaugeMetricFamily(f"{_PREFIX}divergence_reports", "Divergence reports read.", labels=words)
    for one in services:
        name = [one.name]
        outputs.add_metric(name, one.outputs)
        unmatched.add_metric(name, one.unmatched)
        trip = one.round_trip
        if trip.count:
            for quantile, us in (
                ("0.5", trip.p50_us),
                ("0.99", trip.p99_us),
                ("0.999", trip.p999_us),
                ("1", trip.max_us),
            ):
                trips.add_metric([one.name, quantile], us / 1e6)
        for family, value in ((lag, one.lag_bytes), (lag_s, one.lag_s), (growth, one.lag_bytes_per_s)):
            if value is not None:
                family.add_metric(name, float(value))
        epoch.add_metric(name, one.epoch)
        if one.version is not None:
            version.add_metric(name, one.version)
        reports.add_metric(name, len(one.divergences))
    yield from (outputs, unmatched, trips, lag, lag_s, growth, epoch, version, reports)


def _replicas(services: tuple[ServicePart, ...]) -> Iterator[Metric]:
    shares = GaugeMetricFamily(
        f"{_PREFIX}win_share",
        "Share of a service's outputs that the replica was the first to send, over the window, from 0 to 1.",
        labels=["service", "replica"],
    )
    bad_inputs = GaugeMetricFamily(
        f"{_PREFIX}bad_inputs",
        "Messages that the replica could not decode and skipped since its start.",
        labels=["service", "replica"],
    )
    mean = GaugeMetricFamily(
        f"{_PREFIX}processing_mean_seconds",
        "Mean processing time of a message, from samples since the start of the replica.",
        labels=["service", "replica", "schema"],
    )
    bounds = GaugeMetricFamily(
        f"{_PREFIX}processing_seconds",
        "Upper bound of the quantile of these processing times; Inf above the last histogram bucket.",
        labels=["service", "replica", "schema", "quantile"],
    )
    for service in services:
        for one in service.replicas:
            words = [service.name, str(one.replica)]
            if one.share is not None:
                shares.add_metric(words, one.share)
            if one.host is None:
                continue
            bad_inputs.add_metric(words, one.host.bad_inputs)
            for found in one.host.processing:
                schema = [*words, str(found.schema_id)]
                mean.add_metric(schema, found.mean_us / 1e6)
                for quantile, bound_us in (("0.5", found.p50_us_max), ("0.99", found.p99_us_max)):
                    bounds.add_metric([*schema, quantile], inf if bound_us is None else bound_us / 1e6)
    yield from (shares, bad_inputs, mean, bounds)


def _gauge(name: str, text: str, value: float) -> Metric:
    return GaugeMetricFamily(f"{_PREFIX}{name}", text, value=float(value))


def _counter(name: str, text: str, value: float) -> Metric:
    return CounterMetricFamily(f"{_PREFIX}{name}", text, value=float(value))
