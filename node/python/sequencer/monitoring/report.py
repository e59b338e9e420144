"""Report on a cluster, combined from the log, the status of nodes and the metrics of service processes."""

from collections import deque

import msgspec

from sequencer.admin import ClusterStatus, NodeReport, ServiceHealth, judge_services
from sequencer.monitoring.durations import Percentiles
from sequencer.monitoring.log_metrics import LogLook
from sequencer.monitoring.replica_metrics import HostLook
from sequencer.monitoring.service_metrics import DivergenceSeen, ServiceLook
from sequencer.monitoring.waits import Waited, WaitWindow
from sequencer.node.gateway_status import GatewayTrouble
from sequencer.node.reader_health import ReaderHealth
from sequencer.node.status import ServiceStatus
from sequencer.performance.values import UNKNOWN, PerformanceVerdict, ReplicaFigures, ServiceFigures


class LogPart(msgspec.Struct, frozen=True, kw_only=True):
    """Throughput of the log; the fields of `LogLook` without the services."""

    position: int
    commit: int
    behind_bytes: int
    time_ns: int
    interval_s: float
    frames_per_s: float
    messages_per_s: float
    outputs_per_s: float
    bytes_per_s: float
    frames: int
    messages: int
    outputs: int
    bytes: int
    looked_at_one_batch_of: int


class ReplicaPart(msgspec.Struct, frozen=True, kw_only=True):
    """One replica of a service.

    Attributes:
        admitted: Number of outputs that this replica was the first to send, since the start of the responding nodes.
        share: Fraction of the service's admitted outputs that came from this replica, 0 to 1: in the window, or since
            the start if there were none in the window. None without outputs.
        last_k: Output sequence of the last output that the replica sent to a leader.
        host: Metrics of the replica's process; None if its metrics address was not given.
        figures: Its lag and its handlers, according to the leader; None if the leader has no samples of it.
    """

    replica: int
    admitted: int = 0
    repeated: int = 0
    voted: int = 0
    refused: int = 0
    share: float | None = None
    last_epoch: int = 0
    last_k: int = 0
    host: HostLook | None = None
    figures: ReplicaFigures | None = None


class ServicePart(msgspec.Struct, frozen=True, kw_only=True):
    """One service.

    Attributes:
        version: Active version.
        state: `ok`, `unknown`, `deleted`, or the kind of its most serious verdict.
        why_unknown: Which evidence is missing, as a sentence; empty also for a deleted service.
        lag_s: Age of the oldest input that it handles and has not processed; None if that is unknown.
        backlog: Number of such inputs; None if it is unknown.
        lag_bytes, lag_bytes_per_s: As in `ServiceLook`, so an upper bound; but 0 without a backlog.
        unmatched: As in `ServiceLook`.
    """

    id: int
    name: str
    version: int | None
    epoch: int
    k: int
    applied: int
    outputs_per_s: float
    outputs: int
    state: str
    why_unknown: str
    backlog: int | None
    lag_bytes: int | None
    lag_s: float | None
    lag_bytes_per_s: float | None
    round_trip: Percentiles
    unmatched: int
    replicas: tuple[ReplicaPart, ...]
    divergences: tuple[DivergenceSeen, ...]


class NodePart(msgspec.Struct, frozen=True, kw_only=True):
    """One node, according to its admin endpoint. `error` is set if the node did not answer."""

    admin: str
    node: int | None = None
    role: str | None = None
    term: int | None = None
    commit: int | None = None
    durable: int | None = None
    end: int | None = None
    lag_bytes: int | None = None
    disk_free_bytes: int | None = None
    disk_is_low: bool | None = None
    error: str | None = None


class Report(msgspec.Struct, frozen=True, kw_only=True):
    """One update of `sequencer top`, as `-o json` prints it.

    Attributes:
        window_s: Length of the window for latencies, shares and trends.
        leader: Id of the leader; None if it is unknown.
        log: Positions and throughput of the log.
        services: Throughput, latency, lag and replicas of each service.
        nodes: Role, positions and disk of each node.
        errors: Reasons why the metrics of replicas are missing.
        waits: Where messages have waited on the leader.
        health: Whether each service answers.
        verdicts: What is slow, and what to do next.
        readers: Whether each reader works.
        names: Names of messages by schema id, if some replica reports its times by schema only.
        troubled_gateways: Gateways that have halted, or cannot save their state.
    """

    window_s: float
    leader: int | None
    log: LogPart
    services: tuple[ServicePart, ...]
    nodes: tuple[NodePart, ...]
    errors: tuple[str, ...]
    waits: tuple[Waited, ...] = ()
    health: tuple[ServiceHealth, ...] = ()
    verdicts: tuple[PerformanceVerdict, ...] = ()
    readers: tuple[ReaderHealth, ...] = ()
    names: dict[int, str] = {}
    troubled_gateways: tuple[GatewayTrouble, ...] = ()


_Totals = dict[tuple[int, int], int]


class Reporter:
    """Creates reports, and keeps the counts of earlier ones to compute shares.

    Args:
        window_s: Length of the window for shares, in seconds.
        command_options: Text to append to advised commands.
    """

    def __init__(self, *, window_s: float, command_options: str = "") -> None:
        self._command_options = command_options
        self._window_s = window_s
        self._totals: deque[tuple[float, _Totals]] = deque()
        self._waits = WaitWindow(window_s)

    def report(
        self, log: LogLook, cluster: ClusterStatus, hosts: list[HostLook], errors: list[str], now_s: float
    ) -> Report:
        """Create a report from data of the same time."""
        status = cluster.leader
        known = {} if status is None else {service.id: service for service in status.services}
        replicas = _replicas(cluster)
        shares = self._shares(
            {(service, one.replica): one.admitted for service, found in replicas.items() for one in found},
            now_s,
        )
        looks = {look.id: look for look in log.services}
        judged = {one.id: one for one in cluster.figures}
        # Before the first frame arrives, only the nodes know the end of the log.
        commit = max([log.commit, *(one.positions.commit for one in cluster.statuses)])
        services = []
        for number in sorted(known.keys() | looks.keys()):
            at_node, look = known.get(number), looks.get(number)
            name = _name(number, at_node, look.name if look else None)
            figures = judged.get(number) or _unjudged(number, name, at_node)
            lag_bytes, lag_s, lag_bytes_per_s = _lag(figures, look)
            services.append(
                ServicePart(
                    id=number,
                    name=name,
                    version=at_node.version if at_node else look.version if look else None,
                    epoch=at_node.epoch if at_node else look.epoch if look else 0,
                    k=at_node.k if at_node else look.k if look else 0,
                    applied=max(at_node.applied if at_node else 0, look.applied if look else 0),
                    outputs_per_s=log.outputs_per_s_by_service.get(number, 0.0),
                    outputs=look.outputs if look else 0,
                    state=figures.state,
                    why_unknown=figures.why_unknown,
                    backlog=figures.backlog,
                    lag_bytes=lag_bytes,
                    lag_s=lag_s,
                    lag_bytes_per_s=lag_bytes_per_s,
                    round_trip=look.round_trip if look else _NONE,
                    unmatched=look.unmatched if look else 0,
                    replicas=_with_details(figures, replicas.get(number, []), shares, hosts),
                    divergences=look.divergences if look else (),
                )
            )
        return Report(
            window_s=self._window_s,
            leader=status.node if status is not None else None,
            log=_log_part(log, commit),
            services=tuple(services),
            nodes=tuple(_node(one, commit) for one in cluster.nodes),
            errors=tuple(errors),
            waits=self._waits.look(status),
            health=tuple(judge_services(status, self._command_options)),
            verdicts=tuple(cluster.verdicts(self._command_options)),
            readers=tuple(cluster.readers(self._command_options)),
            troubled_gateways=() if status is None else status.troubled_gateways,
        )

    def _shares(self, totals: _Totals, now_s: float) -> dict[tuple[int, int], float]:
        """Return each replica's fraction of its service's outputs that were admitted in the window."""
        window = self._totals
        window.append((now_s, totals))
        while len(window) > 2 and window[1][0] <= now_s - self._window_s:
            window.popleft()
        before = window[0][1] if len(window) > 1 else {}
        # The counts of a restarted node begin at 0 again.
        grown = {key: max(0, count - before.get(key, 0)) for key, count in totals.items()}
        shares = {}
        for key in totals:
            counts = grown
            of_all = sum(count for (service, _), count in counts.items() if service == key[0])
            if of_all == 0:
                counts = totals
                of_all = sum(count for (service, _), count in counts.items() if service == key[0])
            if of_all > 0:
                shares[key] = counts[key] / of_all
        return shares


_NONE = Percentiles(count=0, p50_us=0.0, p99_us=0.0, p999_us=0.0, max_us=0.0)


def _replicas(cluster: ClusterStatus) -> dict[int, list[ReplicaPart]]:
    """Return the replicas of each service, with the summed counts of all nodes, which may each have led for a time."""
    found: dict[int, dict[int, ReplicaPart]] = {}
    for one in cluster.statuses:
        for service in one.services:
            of_service = found.setdefault(service.id, {})
            for share in service.replicas:
                before = of_service.get(share.replica, ReplicaPart(replica=share.replica))
                last = max((before.last_epoch, before.last_k), (share.last_epoch, share.last_k))
                of_service[share.replica] = ReplicaPart(
                    replica=share.replica,
                    admitted=before.admitted + share.admitted,
                    repeated=before.repeated + share.repeated,
                    voted=before.voted + share.voted,
                    refused=before.refused + share.refused,
                    last_epoch=last[0],
                    last_k=last[1],
                )
    return {service: [found[service][number] for number in sorted(found[service])] for service in found}


def _unjudged(number: int, name: str, at_node: ServiceStatus | None) -> ServiceFigures:
    why = "" if at_node and at_node.is_deleted else "No leader has given its verdicts."
    is_gone = at_node is not None and at_node.is_deleted
    return ServiceFigures(id=number, name=name, state="deleted" if is_gone else UNKNOWN, why_unknown=why)


def _lag(figures: ServiceFigures, look: ServiceLook | None) -> tuple[int | None, float | None, float | None]:
    """Return the lag in bytes and in seconds, and the growth of the bytes.

    The log can prove that a service has caught up, but not that it is behind: it may not handle the newer frames.
    """
    if figures.backlog == 0:
        return 0, figures.behind_s, 0.0
    if look is None:
        return None, figures.behind_s, None
    is_proved = figures.behind_s is None and look.lag_bytes == 0
    return look.lag_bytes, 0.0 if is_proved else figures.behind_s, look.lag_bytes_per_s


def _with_details(
    service: ServiceFigures,
    replicas: list[ReplicaPart],
    shares: dict[tuple[int, int], float],
    hosts: list[HostLook],
) -> tuple[ReplicaPart, ...]:
    by_number = {one.replica: one for one in replicas}
    own = {host.replica: host for host in hosts if host.service == service.name}
    sampled = {one.replica: one for one in service.replicas}
    return tuple(
        msgspec.structs.replace(
            by_number.get(number, ReplicaPart(replica=number)),
            share=shares.get((service.id, number)),
            host=own.get(number),
            figures=sampled.get(number),
        )
        for number in sorted(by_number.keys() | own.keys() | sampled.keys())
    )


def _name(number: int, at_node: ServiceStatus | None, read: str | None) -> str:
    return at_node.name if at_node is not None else read or f"service {number}"


def _log_part(log: LogLook, commit: int) -> LogPart:
    return LogPart(
        position=log.position or commit,
        commit=commit,
        behind_bytes=log.behind_bytes,
        time_ns=log.time_ns,
        interval_s=log.interval_s,
        frames_per_s=log.frames_per_s,
        messages_per_s=log.messages_per_s,
        outputs_per_s=log.outputs_per_s,
        bytes_per_s=log.bytes_per_s,
        frames=log.frames,
        messages=log.messages,
        outputs=log.outputs,
        bytes=log.bytes,
        looked_at_one_batch_of=log.every,
    )


def _node(one: NodeReport, commit: int) -> NodePart:
    found = one.status
    if found is None:
        return NodePart(admin=one.endpoint, error=one.error)
    positions = found.positions
    return NodePart(
        admin=one.endpoint,
        node=found.node,
        role=found.role.value,
        term=found.term,
        commit=positions.commit,
        durable=positions.durable,
        end=positions.end,
        lag_bytes=max(0, commit - positions.durable),
        disk_free_bytes=found.disk.free_bytes,
        disk_is_low=found.disk.is_low,
    )
