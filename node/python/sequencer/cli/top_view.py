"""Formats a report as text: a line about the log, and tables of services, replicas, handlers, readers and nodes."""

from collections.abc import Iterator

from rich.console import Group, RenderableType
from rich.table import Table

from sequencer._text._units import size_text
from sequencer.cli.output import make_line, make_table
from sequencer.cli.reader.status import reader_table, unknown_reader_lines
from sequencer.cli.verdict_text import gateway_lines, health_lines, unknown_lines, verdict_lines
from sequencer.monitoring.replica_metrics import HostLook
from sequencer.monitoring.report import ReplicaPart, Report, ServicePart

_SERVICES = (
    *("service", "version", "epoch", "k", "outputs/s", "p50", "p99", "p99.9", "max", "timed"),
    *("behind", "backlog", "verdict"),
)
_REPLICAS = (
    *("service", "replica", "wins", "first", "repeated", "refused", "last k"),
    *("behind", "backlog", "busy", "memory", "state"),
)
_HANDLERS = ("service", "replica", "handler", "inputs/s", "mean", "share")
_STAGES = ("admission", "replication", "disk", "notification", "scheduler")
_NODES = ("node", "role", "term", "commit", "durable", "lag", "disk free", "admin")


def to_view(report: Report) -> Group:
    """Return the view of a report. Sentences come first, because they contain the most important facts."""
    return Group(*parts(report))


def parts(report: Report) -> Iterator[RenderableType]:
    """Return the parts of the view, from top to bottom."""
    for line, style in headlines(report):
        yield make_line(line, style)
    if report.services:
        yield make_line("")
        yield _services(report)
    if any(service.replicas for service in report.services):
        yield make_line("")
        yield _replicas(report)
    if handlers := _handler_rows(report):
        yield make_line("")
        yield make_table(_HANDLERS, handlers, right=("replica", *_HANDLERS[3:]))
    if report.readers:
        yield make_line("")
        yield reader_table(report.readers)
    if report.waits:
        yield make_line("")
        yield _waits(report)
    if report.nodes:
        yield make_line("")
        yield _nodes(report)


def headlines(report: Report) -> Iterator[tuple[str, str]]:
    """Return the most important facts as sentences, each with a style."""
    log = report.log
    leader = "leader unknown" if report.leader is None else f"node {report.leader} leads"
    yield (
        f"{count(log.messages_per_s)} messages/s, {count(log.outputs_per_s)} outputs/s, "
        f"{size_text(log.bytes_per_s)}/s; position {log.position}; {leader}",
        "bold",
    )
    if log.behind_bytes > 0:
        yield f"This command lags {size_text(log.behind_bytes)} behind the committed log.", ""
    if log.looked_at_one_batch_of > 1:
        yield f"Latencies are sampled from one of {log.looked_at_one_batch_of} batches. Counts are exact.", ""
    yield from gateway_lines(report.troubled_gateways)
    yield from verdict_lines(report.verdicts)
    yield from unknown_lines((one.name, one.why_unknown) for one in report.services if one.why_unknown)
    yield from unknown_reader_lines(report.readers)
    for health in report.health:
        yield from ((line, "red") for line in health_lines(health))
    for service in report.services:
        for seen in service.divergences[-1:]:
            yield (
                f"DIVERGENCE in {service.name}: replica {seen.replica} reported at {seen.position} that its "
                f"{seen.what} for the input at {seen.cause} differs from the log.",
                "bold red",
            )
        bad_inputs = max((one.host.bad_inputs for one in service.replicas if one.host), default=0)
        if bad_inputs:
            yield (
                f"{service.name} skipped {bad_inputs} messages that it could not decode. See the logs of its replicas.",
                "red",
            )
        if service.unmatched:
            yield (
                f"{service.unmatched} outputs of {service.name} have no latency, because their cause is too old.",
                "",
            )
    for node in report.nodes:
        if node.error is not None:
            yield node.error, "red"
    for error in report.errors:
        yield error, "red"


def _waits(report: Report) -> Table:
    rows = [
        (
            one.messages,
            *(f"{us:,.0f} us" for us in (sum(one.stages_us.values()), *map(one.stages_us.get, _STAGES))),
        )
        for one in report.waits
    ]
    return make_table(("messages", "on the leader", *_STAGES), rows, right=("on the leader", *_STAGES))


def _services(report: Report) -> Table:
    return make_table(_SERVICES, [_service_row(one) for one in report.services], right=_SERVICES[1:-1])


def _service_row(service: ServicePart) -> tuple[object, ...]:
    trip = service.round_trip
    times = (trip.p50_us, trip.p99_us, trip.p999_us, trip.max_us)
    return (
        service.name,
        "?" if service.version is None else service.version,
        service.epoch,
        service.k,
        count(service.outputs_per_s),
        *(duration(time) if trip.count else "" for time in times),
        count(trip.count),
        "" if service.lag_s is None else f"{service.lag_s:.1f} s",
        "" if service.backlog is None else count(service.backlog),
        service.state,
    )


def _replicas(report: Report) -> Table:
    rows = [
        (
            service.name,
            one.replica,
            "" if one.share is None else f"{one.share:.1%}",
            count(one.admitted),
            count(one.repeated),
            count(one.refused),
            f"{one.last_epoch}:{one.last_k}" if one.last_k else "",
            *_load(one),
            _state(one.host) if one.host else "",
        )
        for service in report.services
        for one in service.replicas
    ]
    shown = len(_REPLICAS) if any(row[-1] for row in rows) else -1
    return make_table(_REPLICAS[:shown], [row[:shown] for row in rows], right=_REPLICAS[1:-1])


def _load(replica: ReplicaPart) -> tuple[str, str, str, str]:
    if (figures := replica.figures) is None:
        return "", "" if replica.host is None else size_text(replica.host.lag_bytes), "", ""
    memory = size_text(figures.memory_bytes) if figures.memory_bytes else ""
    return f"{figures.behind_s:.1f} s", count(figures.backlog), f"{figures.busy:.0%}", memory


def _state(host: HostLook) -> str:
    if host.has_diverged:
        return "diverged"
    if host.is_stopped:
        return "stopped"
    return "active" if host.is_in_charge else "waiting"


def _handler_rows(report: Report) -> list[tuple[object, ...]]:
    return [
        (service.name, one.replica, *row)
        for service in report.services
        for one in service.replicas
        for row in _handlers(one, report.names)
    ]


def _handlers(replica: ReplicaPart, names: dict[int, str]) -> Iterator[tuple[str, str, str, str]]:
    if replica.figures is not None:
        for one in replica.figures.handlers:
            mean = "" if one.mean_s is None else duration(one.mean_s * 1e6)
            yield one.name, count(one.per_s), mean, f"{one.share:.1%}"
    elif replica.host is not None:
        # A canary, or a replica of an earlier release: only its metrics have its times, and they name no handler.
        for found in replica.host.processing:
            yield names.get(found.schema_id, f"schema {found.schema_id}"), "", duration(found.mean_us), ""


def _nodes(report: Report) -> Table:
    rows = [
        (
            "?" if node.node is None else node.node,
            node.role or "no response",
            "" if node.term is None else node.term,
            "" if node.commit is None else node.commit,
            "" if node.durable is None else node.durable,
            "" if node.lag_bytes is None else size_text(node.lag_bytes),
            "" if node.disk_free_bytes is None else size_text(node.disk_free_bytes),
            node.admin,
        )
        for node in report.nodes
    ]
    return make_table(_NODES, rows, right=("term", "commit", "durable", "lag", "disk free"))


def count(number: float) -> str:
    """Format a count."""
    return f"{number:,.0f}"


def duration(us: float) -> str:
    """Format a duration in microseconds, milliseconds or seconds."""
    if us < 1000:
        return f"{us:.0f} us"
    return f"{us / 1e3:.2f} ms" if us < 1e6 else f"{us / 1e6:.2f} s"
