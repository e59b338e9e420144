"""Prometheus metrics and health probes of a service's replica.

The names begin with `sequencer_service_` and end with their unit; the labels identify the replica. Each request reads
the values from the host in a thread of its own, so they may be a few messages apart.

| path | answers 200 |
| --- | --- |
| `/healthz` | while the process runs |
| `/readyz` | while the replica has caught up with the log and could answer; see `_readiness` |
| `/schemas` | always, with the newest schema version that the replica can read, by schema id, as JSON |
| `/role` | always, with what changed code waits for, as JSON |
| any other | always, with the metrics |
"""

from collections.abc import Iterable, Iterator
from wsgiref.simple_server import WSGIServer

import msgspec
from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, HistogramMetricFamily, Metric
from prometheus_client.registry import Collector

from sequencer.hosting._probes import ProbeAnswer, serve_probes
from sequencer.hosting.uploads import uploads_page
from sequencer.service._host import Host
from sequencer.service._processing_times import BUCKETS_S
from sequencer.service._readiness import ReadyState
from sequencer.state_machine.onlooker import failed_messages, oldest_request_ns

_LABELS = ["service", "version", "replica"]


class ServiceCollector(Collector):
    """Collects the metrics of a host."""

    def __init__(self, host: Host) -> None:
        self._host = host
        settings = host.settings
        self._labels = [settings.name, str(settings.version), str(settings.replica)]

    def collect(self) -> Iterable[Metric]:
        """Return the current values of all metrics."""
        host, kernel = self._host, self._host.kernel
        epoch, k = kernel.admitted
        yield self._gauge(
            "position_bytes", "Position up to which the replica has applied the log.", host.position
        )
        yield self._gauge(
            "lag_bytes",
            "Committed log that the replica has not applied yet.",
            max(0, host.commit - host.position),
        )
        yield self._gauge("time_seconds", "Timestamp of the newest applied frame.", kernel.time_ns / 1e9)
        yield self._gauge("epoch", "Epoch of the service at the applied position.", host.epoch)
        yield self._gauge("is_in_charge", "Whether this version is active.", kernel.is_in_charge)
        yield self._gauge("is_stopped", "Whether the replica has stopped at an input.", host.halt is not None)
        yield self._gauge(
            "is_standby",
            "Whether the replica has no state, and waits for a switch to its version.",
            host.is_standby,
        )
        yield self._gauge(
            "is_switching",
            "Whether the replica waits for the decision on a switch.",
            host.switches.is_pending,
        )
        yield self._gauge(
            "is_ready",
            "Whether the replica has caught up and can send outputs.",
            host.ready_state is ReadyState.READY,
        )
        yield self._gauge(
            "has_diverged",
            "Whether the replica differs from the log.",
            kernel.divergence is not None or host.is_disputed,
        )
        yield self._gauge(
            "admitted_epoch", "Epoch of the newest output that the replica has read in the log.", epoch
        )
        yield self._gauge(
            "admitted_k", "Output sequence of the newest output that the replica has read in the log.", k
        )
        yield self._gauge(
            "outbox_outputs", "Outputs that the replica has not read in the log yet.", kernel.outbox_len
        )
        yield self._gauge(
            "unsent_outputs", "Outputs that the replica has not sent to the leader yet.", kernel.unsent_len
        )
        yield self._gauge(
            "leader_term", "Term of the leader that accepts outputs; 0 while there is none.", host.term
        )
        yield self._gauge(
            "snapshot_position_bytes", "Position of the newest local snapshot.", host.snapshots.position
        )
        yield self._gauge("snapshot_bytes", "Size of the newest local snapshot.", host.snapshots.size_bytes)
        yield self._gauge(
            "save_is_failing",
            "Whether the last attempt to save a snapshot, or another file of the state directory, has failed.",
            bool(host.snapshots.failures.why),
        )
        yield self._gauge(
            "violated_invariants",
            "Number of invariants that the state of an active replica violates, accepted or not.",
            len(host.invariants.violated),
        )
        yield self._gauge("queries_waiting", "Pending unsequenced queries.", len(host.queries))
        since_ns = oldest_request_ns(kernel)
        yield self._gauge(
            "unanswered_request_seconds",
            "Age of the oldest request with a key that has no answer; 0 without one.",
            0 if since_ns is None else max(0, kernel.time_ns - since_ns) / 1e9,
        )
        use = host.key_watch.fullest
        yield self._gauge(
            "keys_used_ratio",
            "Largest part of `keys_max` that one caller has used; 0 without a limit.",
            0 if use is None else use.keys / use.keys_max,
        )
        yield self._counter("inputs", "Applied inputs.", host.inputs)
        yield self._counter("outputs_sent", "Sent outputs, including repeated ones.", host.outputs)
        yield self._counter(
            "resends", "Number of times that pending outputs were sent again.", host.sending.resends
        )
        yield self._counter(
            "ahead_parts",
            "Parts of the log that the replica has applied before their commit.",
            host.runs.parts_ahead,
        )
        yield self._counter(
            "ahead_restarts",
            "Restarts from a snapshot because such parts were not committed.",
            host.runs.restarts,
        )
        yield self._counter("snapshots", "Saved snapshots.", host.snapshots.taken)
        yield self._counter("apply_seconds", "Time spent applying the log.", host.timing.apply_s)
        yield from self._stores()
        yield from self._by_word()
        yield self._processing()

    def _stores(self) -> Iterator[Metric]:
        positions = self._host.snapshots.stored
        if not positions:
            return
        stored = GaugeMetricFamily(
            "sequencer_service_stored_position_bytes",
            "Position of the newest snapshot that this replica has found or written in an object store.",
            labels=[*_LABELS, "store"],
        )
        for store, position in positions.items():
            stored.add_metric([*self._labels, store], position)
        yield stored

    def _by_word(self) -> Iterator[Metric]:
        refusals = CounterMetricFamily(
            "sequencer_service_refusals", "Refusals of outputs, by kind.", labels=[*_LABELS, "kind"]
        )
        for kind, count in dict(self._host.sending.refusals).items():
            refusals.add_metric([*self._labels, kind], count)
        yield refusals
        bad = CounterMetricFamily(
            "sequencer_service_bad_inputs",
            "Inputs that reached no handler, by reason: undecodable messages, unsupported queries, and skips.",
            labels=[*_LABELS, "reason"],
        )
        for reason, count in dict(self._host.kernel.bad_input_counts).items():
            bad.add_metric([*self._labels, reason.value], count)
        yield bad
        failed = CounterMetricFamily(
            "sequencer_service_failed_messages",
            "Messages that an atomic service has undone because of an exception, by method.",
            labels=[*_LABELS, "method"],
        )
        for method, count in failed_messages(self._host.kernel).items():
            failed.add_metric([*self._labels, method], count)
        yield failed
        queries = CounterMetricFamily(
            "sequencer_service_queries",
            "Finished unsequenced queries, by outcome.",
            labels=[*_LABELS, "outcome"],
        )
        for outcome, count in dict(self._host.queries.outcomes).items():
            queries.add_metric([*self._labels, outcome], count)
        yield queries

    def _processing(self) -> Metric:
        family = HistogramMetricFamily(
            "sequencer_service_processing_seconds",
            "Time to decode and handle one message, from samples.",
            labels=[*_LABELS, "schema"],
        )
        for schema_id, histogram in dict(self._host.timing.by_schema).items():
            total = 0
            buckets = []
            for bound, count in zip([*map(str, BUCKETS_S), "+Inf"], histogram.counts, strict=True):
                total += count
                buckets.append((bound, float(total)))
            family.add_metric([*self._labels, str(schema_id)], buckets, histogram.sum_s)
        return family

    def _gauge(self, name: str, text: str, value: float) -> Metric:
        family = GaugeMetricFamily(f"sequencer_service_{name}", text, labels=_LABELS)
        family.add_metric(self._labels, float(value))
        return family

    def _counter(self, name: str, text: str, value: float) -> Metric:
        family = CounterMetricFamily(f"sequencer_service_{name}", text, labels=_LABELS)
        family.add_metric(self._labels, float(value))
        return family


def serve_metrics(host: Host, address: str) -> WSGIServer:
    """Serve metrics and probes of a host at host:port, in a separate thread, until the process ends.

    Raises:
        StartError: The port is in use, or the address is invalid.
    """
    registry = CollectorRegistry(auto_describe=False)
    registry.register(ServiceCollector(host))
    ProcessCollector(registry=registry)

    def is_ready() -> ProbeAnswer:
        state = host.ready_state
        return ProbeAnswer(state is ReadyState.READY, state.value)

    probes = {"/healthz": lambda: ProbeAnswer(is_good=True, text="running"), "/readyz": is_ready}

    def schemas(_: str) -> bytes:
        return msgspec.json.encode({"reads": host.reads})

    def role(_: str) -> bytes:
        reason, text = host._wait
        return msgspec.json.encode({"wait_reason": reason, "waits_for": text})

    pages = {
        "/role": role,
        "/schemas": schemas,
        "/uploads": lambda _: uploads_page(host.snapshots.uploads, host.snapshots.failures.why),
    }
    server = serve_probes(
        registry, probes, address, pages, tls=host.settings.tls, has_secret=bool(host.settings.secret)
    )
    host.metrics_port = server.server_port
    return server
