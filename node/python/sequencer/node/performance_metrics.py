"""The verdicts of a node and the figures behind them, as metrics. Only the leader has those of services and readers."""

from collections.abc import Iterable, Iterator, Sequence

from prometheus_client.core import GaugeMetricFamily, Metric

from sequencer.node.reader_health import judge_readers
from sequencer.node.status import NodeStatus, Role
from sequencer.performance.values import UNKNOWN, Performance

_OF_REPLICA = ("service", "replica")
_OF_HANDLER = (*_OF_REPLICA, "handler")


def performance_metrics(status: NodeStatus) -> Iterator[Metric]:
    """Convert the verdicts and figures in a status to gauges. An unknown figure has no series."""
    performance = status.performance or Performance()
    yield _gauges(
        "verdict",
        "One series for each verdict that holds: 2 if clients suffer already, otherwise 1.",
        ("kind", *_OF_HANDLER),
        (
            ((one.kind, one.service, one.replica, one.handler), 1 + one.is_critical)
            for one in performance.verdicts
        ),
    )
    services = performance.services or ()
    unknown = {one.name: True for one in status.services if status.role is Role.LEADER and not one.is_deleted}
    unknown |= {one.name: one.state == UNKNOWN for one in services}
    yield _gauges(
        "verdict_is_unknown",
        "Whether the leader lacks the samples to judge the service.",
        ("service",),
        (((name,), value) for name, value in unknown.items()),
    )
    yield _gauges(
        "service_behind_seconds",
        "Age of the oldest input that the service handles and has not processed.",
        ("service",),
        (((one.name,), one.behind_s) for one in services),
    )
    yield _gauges(
        "service_backlog_inputs",
        "Inputs that the service handles and has not processed.",
        ("service",),
        (((one.name,), one.backlog) for one in services),
    )
    replicas = [((service.name, one.replica), one) for service in services for one in service.replicas]
    yield _gauges(
        "replica_behind_seconds",
        "Age of the oldest input that the replica has not processed.",
        _OF_REPLICA,
        ((labels, one.behind_s) for labels, one in replicas),
    )
    handlers = [((*labels, one.name), one) for labels, replica in replicas for one in replica.handlers]
    yield _gauges(
        "handler_busy_ratio",
        "Part of the last ten seconds that the replica has spent in the handler, from 0 to 1.",
        _OF_HANDLER,
        ((labels, one.share) for labels, one in handlers),
    )
    yield _gauges(
        "handler_inputs_per_second",
        "Inputs of the handler in the last ten seconds.",
        _OF_HANDLER,
        ((labels, one.per_s) for labels, one in handlers),
    )
    yield from _reader_metrics(status)


def _reader_metrics(status: NodeStatus) -> Iterator[Metric]:
    readers = judge_readers(status)
    yield _gauges(
        "reader_verdict",
        "One series for each reader with a verdict: 2 if it is critical, otherwise 1.",
        ("reader", "kind"),
        (((one.name, one.state), 1 + one.verdict.is_critical) for one in readers if one.verdict),
    )
    yield _gauges(
        "reader_verdict_is_unknown",
        "Whether the leader lacks a recent report to judge the reader.",
        ("reader",),
        (((one.name,), one.state == UNKNOWN) for one in readers),
    )
    yield _gauges(
        "reader_reported_behind_seconds",
        "Age of the oldest message that the reader had not finished at its newest report.",
        ("reader",),
        (((one.name,), one.behind_s) for one in readers),
    )
    yield _gauges(
        "reader_held_bytes",
        "Size of the log that the reader protects from trims.",
        ("reader",),
        (((one.name,), one.status.held_bytes) for one in readers),
    )


def _gauges(
    name: str, text: str, labels: Sequence[str], rows: Iterable[tuple[Sequence[object], float | None]]
) -> Metric:
    family = GaugeMetricFamily(f"sequencer_{name}", text, labels=labels)
    # Prometheus takes only one of several series with equal labels, so this is the highest.
    known = sorted(((values, value) for values, value in rows if value is not None), key=lambda row: row[1])
    series = {tuple("" if one is None else str(one) for one in values): value for values, value in known}
    for values, value in series.items():
        family.add_metric(values, float(value))
    return family
