"""Metrics in the Prometheus text format: the status of the node, and its counters.

Names begin with `sequencer_`, end with their unit, and use the terms of the status. Values that only increase come from
the counters file, and their names end in `_total`.
"""

from collections.abc import Callable, Iterable, Iterator

from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric
from prometheus_client.exposition import CONTENT_TYPE_PLAIN_0_0_4, generate_latest
from prometheus_client.registry import Collector

from sequencer._records._secondary_status import SecondaryStatus
from sequencer.node.performance_metrics import performance_metrics
from sequencer.node.status import NodeStatus, Role

CONTENT_TYPE = CONTENT_TYPE_PLAIN_0_0_4

COUNTERS = {
    "turns": "Turns of the event loop.",
    "received_bytes": "Bytes received from members and clients.",
    "sent_bytes": "Bytes sent to members and clients.",
    "connections_accepted": "Connections that members and clients have opened to this node.",
    "connections_dialed": "Connections that this node has opened to members.",
    "connections_refused": "Connections that this node has refused, for example because of wrong credentials.",
    "connections_closed": "Connections that have ended, for any reason.",
    "connections_not_accepted": "Connections that could not be accepted, for example for lack of file descriptors.",
    "peer_connections_silent": "Connections to members that were closed because nothing arrived.",
    "peer_messages_dropped": "Raft messages that were not sent, because no connection to the member could take them.",
    "messages_acknowledged": "Messages of clients that this node has acknowledged.",
    "messages_dropped": "Raft messages that were ignored, because they were invalid or came from no member.",
    "answers_waiting": "Replies to clients that wait for the commit of their request.",
    "answers_voided": "Pending replies that became void, for example because this node lost the leadership.",
    "subscribers_local": "Subscribers on this host that read the log from shared memory.",
    "subscribers_sent_bytes": "Bytes of the log that were sent to subscribers over their connections.",
    "query_replicas": "Replicas that offer to answer queries through this node.",
    "queries_waiting": "Queries that wait for a replica's answer.",
    "queries_asked": "Queries that clients have sent to this node.",
    "queries_answered": "Queries that a replica has answered.",
    "queries_refused": "Queries that ended with a refusal.",
    "queries_asked_again": "Number of times that a query was sent to another replica.",
    "replicas_ahead": "Replicas that this leader lets run ahead; at most one of each service.",
    "ahead_waits_answered": "Waits of the leader for a replica that runs ahead, which that replica answered in time.",
    "ahead_waits_expired": "Such waits that reached `timing.run_ahead_us` without an answer.",
    "campaigns": "Elections that this node has started.",
    "elections_won": "Elections that this node has won.",
    "quorums_lost": "Number of times that this node stopped leading because no majority responded.",
    "transfers": "Transfers of the leadership that this node has started.",
    "catch_up_reads": "Reads from the disk for followers that lag behind the log in memory.",
    "appends_damaged": "Appends from the leader with a frame that failed verification.",
    "frames_unsupported": "Frames from the leader whose kind or version this release does not know; upgrade the node.",
    "frames_too_large": "Frames from the leader that exceed the size limit of this node.",
    "snapshots_installed": "Snapshots from the leader that have replaced the log of this node.",
    "clock_jumps": "Jumps of the wall clock against the monotonic clock.",
}
"""Meaning of the values of the counters file that become metrics."""

# Values of the counters file that can decrease, and values that the status already contains.
_GAUGES = {"subscribers_local", "answers_waiting", "queries_waiting", "query_replicas", "replicas_ahead"}
_IN_STATUS = {
    "is_leader",
    "term",
    "leader_id",
    "log_start_position",
    "commit_position",
    "durable_position",
    "end_position",
    "connections",
    "subscribers",
    "sessions",
    "disk_free_bytes",
    "disk_is_low",
}


class NodeCollector(Collector):
    """Collector that reads the status and the counters once for each request.

    Either source may fail, and then its metrics are missing. `sequencer_up` is 1 if the event loop responded.
    """

    def __init__(
        self,
        *,
        status: Callable[[], NodeStatus | None],
        counters: Callable[[], dict[str, int]],
        secondary: Callable[[], SecondaryStatus | None] = lambda: None,
    ) -> None:
        self._secondary = secondary
        self._status = status
        self._counters = counters

    def collect(self) -> Iterable[Metric]:
        """Return all metrics, with current values."""
        status = self._status()
        yield _gauge("up", "Whether the event loop of the node responds.", status is not None)
        if status is not None:
            yield from status_metrics(status)
        if (secondary := self._secondary()) is not None:
            yield from secondary_metrics(secondary)
        yield from counter_metrics(self._counters())


def make_registry(collector: NodeCollector) -> CollectorRegistry:
    """Return a new registry with this collector and the metrics of the process: memory, CPU time and files."""
    registry = CollectorRegistry(auto_describe=False)
    registry.register(collector)
    ProcessCollector(registry=registry)
    return registry


def render(registry: CollectorRegistry) -> bytes:
    """Render all metrics as text."""
    return generate_latest(registry)


def status_metrics(status: NodeStatus) -> Iterator[Metric]:
    """Convert a status to gauges."""
    info = GaugeMetricFamily(
        "sequencer_node_info",
        "Constant 1, with the identity and settings of the node as labels.",
        labels=["cluster", "node", "data", "durability", "idle", "insecure"],
    )
    words = [str(status.cluster), str(status.node), str(status.data), status.durability, status.idle]
    info.add_metric([*words, str(status.insecure).lower()], 1)
    yield info
    role = GaugeMetricFamily(
        "sequencer_role", "1 for the current Raft role of the node, 0 for the others.", labels=["role"]
    )
    for name in Role:
        role.add_metric([name.value], float(status.role is name))
    yield role
    yield _gauge("term", "Current term.", status.term)
    yield _gauge(
        "leader_id", "Id of the current leader, which may be this node; 0 for none.", status.leader or 0
    )
    admits = status.admits and status.retention.fence is None
    yield _gauge("admits", "Whether this node leads and accepts messages.", admits)
    yield _gauge("is_voter", "Whether this node is a voter.", status.is_voter)
    yield _gauge(
        "is_caught_up", "Whether this node leads, or has the whole committed log.", status.is_caught_up
    )
    yield _gauge(
        "has_claim",
        "Whether this node may have lost messages that it acknowledged.",
        status.claim is not None,
    )
    positions = status.positions
    yield _gauge("log_start_position_bytes", "First position of the stored log.", positions.start)
    yield _gauge(
        "snapshot_position_bytes", "Position of the newest saved snapshot of the core.", positions.snapshot
    )
    yield _gauge(
        "commit_position_bytes",
        "Position up to which the log is committed, as far as this node knows.",
        positions.commit,
    )
    yield _gauge(
        "durable_position_bytes", "Position up to which the log is durable on this node.", positions.durable
    )
    yield _gauge("end_position_bytes", "End of the log in memory.", positions.end)
    yield _gauge(
        "clock_held_back_seconds",
        "Time by which the timestamps of the log lag behind the wall clock.",
        status.clock.held_back_ns / 1e9,
    )
    yield _gauge(
        "clock_ahead_seconds",
        "Time by which the timestamps of the log are ahead of the wall clock.",
        status.clock.ahead_ns / 1e9,
    )
    yield _gauge("disk_free_bytes", "Free space on the disk that holds the log.", status.disk.free_bytes)
    yield _gauge(
        "disk_is_low",
        "Whether the disk has reached its reserve, so that a leader refuses messages.",
        status.disk.is_low,
    )
    yield _gauge(
        "disk_is_full", "Whether the disk has no space for the next part of the log.", status.disk.is_full
    )
    unverified = status.unverified
    yield _gauge(
        "log_unverified_bytes",
        "Size of the log that the node has yet to verify in the background after its start.",
        unverified.end - unverified.start if unverified else 0,
    )
    yield _gauge(
        "disk_is_filling",
        "Whether the log uses two thirds of its disk space and will use the rest.",
        status.disk.is_filling,
    )
    yield from _retention_metrics(status)
    yield _gauge("sessions", "Sessions in the log, including idle ones.", status.sessions)
    yield _gauge("connections", "Client connections.", status.connections)
    if status.process is not None:
        yield _gauge("connections_max", "The setting `limits.connections`.", status.process.connections_max)
    yield _gauge("subscribers", "Connections that subscribe to the log.", status.subscribers)
    if (tls := status.tls) is not None:
        yield _gauge("plain_members", "Connections to members without TLS.", tls.plain_members)
        yield _gauge("plain_programs", "Client connections without TLS.", sum(tls.plain_programs.values()))
    yield _gauge("uptime_seconds", "Time since the node started.", status.uptime_s)
    yield from _member_metrics(status)
    yield from _service_metrics(status)
    yield from performance_metrics(status)


def _retention_metrics(status: NodeStatus) -> Iterator[Metric]:
    held = GaugeMetricFamily(
        "sequencer_log_held_bytes",
        "Size of the log that the oldest retention hold protects from trims.",
        labels=["kind", "holder"],
    )
    if (holder := status.retention.holder) is not None:
        held.add_metric([holder.kind, holder.name or str(holder.id)], holder.held_bytes)
    yield held
    stores = GaugeMetricFamily(
        "sequencer_store_held_bytes",
        "Committed log that a store with a hold has not reported yet.",
        labels=["store"],
    )
    for one in status.retention.stores:
        stores.add_metric([one.store], max(0, status.positions.commit - max(one.end, status.retention.floor)))
    yield stores


def _member_metrics(status: NodeStatus) -> Iterator[Metric]:
    connected = GaugeMetricFamily(
        "sequencer_member_is_connected",
        "Whether this node is connected to the member.",
        labels=["member", "role"],
    )
    matched = GaugeMetricFamily(
        "sequencer_member_matched_position_bytes",
        "Position up to which a member has acknowledged the log; only the leader reports it.",
        labels=["member", "role"],
    )
    for member in status.members:
        labels = [str(member.id), member.role.value]
        connected.add_metric(labels, float(member.is_connected))
        if member.matched is not None:
            matched.add_metric(labels, member.matched)
    yield connected
    yield matched


def _service_metrics(status: NodeStatus) -> Iterator[Metric]:
    outputs = CounterMetricFamily(
        "sequencer_service_outputs",
        "Outputs that replicas sent to this node, by result.",
        labels=["service", "replica", "result"],
    )
    for service in status.services:
        for share in service.replicas:
            results = {
                "admitted": share.admitted,
                "repeated": share.repeated,
                "voted": share.voted,
                "refused": share.refused,
            }
            for result, count in results.items():
                outputs.add_metric([service.name, str(share.replica), result], count)
    yield outputs
    yield CounterMetricFamily(
        "sequencer_unattributed_outputs",
        "Outputs of replicas that have no counters of their own, because there are too many.",
        value=status.unattributed_outputs,
    )


def secondary_metrics(status: SecondaryStatus) -> Iterator[Metric]:
    """Convert the status of a member that waits at a secondary site to gauges."""

    def family(name: str, text: str, label: str = "store") -> GaugeMetricFamily:
        return GaugeMetricFamily(f"sequencer_secondary_{name}", text, labels=[label])

    is_ready = family("is_restorable", "Whether the primary can be restored from this store alone.")
    loss = family(
        "loss_seconds", "Age of the newest frame in this store. A failover loses at most that time."
    )
    age = family("check_age_seconds", "Time since this store was last read.")
    restore = family("restore_seconds", "Estimated time that a restore needs to read this store.")
    for one in status.stores:
        is_ready.add_metric([one.store], float(not one.obstacle))
        if one.checked_at is not None and one.stored_until is not None:
            loss.add_metric([one.store], max(0.0, (status.time - one.stored_until).total_seconds()))
            age.add_metric([one.store], (status.time - one.checked_at).total_seconds())
            restore.add_metric([one.store], one.restore_s)
    versions = family("service_version", "Version that the primary runs of this service.", "service")
    for service in status.services:
        versions.add_metric([service.name], service.version)
    yield from (is_ready, loss, age, restore, versions)


def counter_metrics(values: dict[str, int]) -> Iterator[Metric]:
    """Convert the values of the counters file to metrics, without those that the status already contains."""
    for name, value in values.items():
        if name in _IN_STATUS:
            continue
        help_text = COUNTERS.get(name, name)
        if name in _GAUGES:
            yield _gauge(name, help_text, value)
        else:
            yield CounterMetricFamily(f"sequencer_{name}", help_text, value=value)


def _gauge(name: str, text: str, value: float) -> Metric:
    return GaugeMetricFamily(f"sequencer_{name}", text, value=float(value))
