"""The metrics of all processes, as their collectors describe them."""

from collections.abc import Iterable, Iterator
from typing import Any, NamedTuple, Self

from prometheus_client.core import Metric
from sequencer._records._secondary_status import ProgramStatus
from sequencer.archiving.monitoring import BackupMonitor
from sequencer.fix._metrics import metrics_of
from sequencer.gateway.metrics import GatewayCollector
from sequencer.hosting.secondary import replica_metrics
from sequencer.http_gateway.figures import Figures
from sequencer.http_gateway.metrics import HttpCollector
from sequencer.monitoring.exporter import ReportCollector
from sequencer.node.metrics import COUNTERS, NodeCollector, secondary_metrics
from sequencer.reading._metrics import ReaderCollector
from sequencer.service.metrics import ServiceCollector
from sequencer_operator.metrics import Watching

from reference.markdown import anchor, code, page, table

_INTRODUCTION = """\
All processes serve their metrics at `/metrics`, in the text format of Prometheus. Nodes, replicas, gateways and the
operator add the usual `process_*` metrics for memory, CPU time and files. A metric whose meaning begins with
"Whether" is 1 or 0. Counters begin at 0 with each process. [Alerts and dashboards](../guides/alerts.md) builds on
these metrics, and the [security model](security.md) says who may read them."""


class _Anything(int):
    """Stands in for a running process. It is the number 1, has every attribute, and contains nothing.

    So a collector takes each branch for an optional metric, and returns its metrics without depending on any values.
    """

    def __getattr__(self, name: str) -> Self:
        return self

    def __call__(self) -> Self:
        return self

    def __iter__(self) -> Iterator[Any]:
        return iter(())

    def __len__(self) -> int:
        return 0


class Row(NamedTuple):
    """One metric, with the name by which a query selects it."""

    name: str
    type: str
    labels: tuple[str, ...]
    meaning: str


def exporters() -> dict[str, tuple[str, list[Row]]]:
    """Return for each kind of process where it serves its metrics, and the metrics."""
    anything: Any = _Anything(1)
    anything.admitted = (0, 0)  # the only value that a collector unpacks
    figures = Figures()
    figures.note("", 200, "", 0.0)
    top = ReportCollector()
    top.report = anything
    operator = Watching(is_holding=anything, lease_age_s=anything)
    for labelled in (operator.reconciles, operator.seconds, operator.actions):
        labelled.labels(*labelled._labelnames)  # without a series, it exports no labels
    node = NodeCollector(status=anything, counters=lambda: dict.fromkeys(COUNTERS, 0))
    found = {
        "Node": ("A node serves them at its admin endpoint.", node.collect()),
        "Replica": (
            "`sequencer service run` serves them at the address in `--metrics`.",
            ServiceCollector(anything).collect(),
        ),
        "Reader": (
            "`sequencer reader run` serves them at the address in `--metrics`. The nodes serve lag and state.",
            ReaderCollector(anything).collect(),
        ),
        "Gateway": (
            "`sequencer gateway` serves them at the address in `--metrics`. The gateway's class may add its own.",
            GatewayCollector(anything).collect(),
        ),
        "HTTP gateway": (
            "`sequencer http` serves them at the address in `--metrics`, without TLS.",
            HttpCollector("", figures, anything).collect(),
        ),
        "FIX gateway": (
            "It adds these to the metrics of a gateway. `session` is the name of the counterparty.",
            metrics_of((), {"group": "", "name": ""}),
        ),
        "Archiver": (
            "`sequencer backup archiver` serves them at the address in `--metrics`.",
            BackupMonitor.collect(anything),
        ),
        "Secondary site": (
            "Members and replicas serve them while they wait at a secondary site.",
            (*secondary_metrics(anything), *replica_metrics(ProgramStatus(primary=""))),
        ),
        "`sequencer top`": (
            "The command computes them from the log, and serves them at the address in `--metrics`. The window is "
            "the time in `--over`.",
            top.collect(),
        ),
        "Operator": ("The operator serves them at the port of its probes.", operator.registry.collect()),
    }
    return {title: (where, sorted(_rows(metrics))) for title, (where, metrics) in found.items()}


def pages() -> dict[str, str]:
    """Render the page about metrics."""
    found = exporters()
    parts = [_INTRODUCTION, "\n".join(f"- [{title}]({anchor(title)})" for title in found)]
    for title, (where, rows) in found.items():
        cells = [(code(row.name), row.type, code(*row.labels), row.meaning) for row in rows]
        parts += [f"## {title}", where, table(("metric", "type", "labels", "meaning"), cells)]
    return {"metrics.md": page("Metrics", "the collectors", *parts)}


def _rows(metrics: Iterable[Metric]) -> Iterator[Row]:
    for metric in metrics:
        if metric.name.startswith("sequencer_"):
            labels = metric.samples[0].labels if metric.samples else getattr(metric, "_labelnames", ())
            name = metric.name + "_total" * (metric.type == "counter")
            yield Row(name, metric.type, tuple(one for one in labels if one != "le"), metric.documentation)
