"""What a diagnosis has seen, as plain values. The checks judge only these."""

from collections.abc import Iterator
from datetime import datetime
from enum import Enum, auto

from msgspec import Struct

from sequencer import _problems
from sequencer._system._certificate_dates import Validity
from sequencer.admin import ClusterStatus, NodeReport
from sequencer.admin._bases import BaseProbe
from sequencer.monitoring.doctor._findings import Finding, Verdict, nodes_text
from sequencer.node.service_view import ServiceView
from sequencer.node.status import Member, NodeStatus, ProcessStatus


class Thresholds(Struct, frozen=True, kw_only=True):
    """Limits above which a figure becomes a finding of `diagnose`.

    Attributes:
        clock_offset_s: Difference between two wall clocks.
        member_lag_bytes: Committed log that a member lacks.
        sync_mean_s: Mean duration of a node's recent syncs.
        sync_longest_s: Duration of one sync.
        store_lag_s: Age of the oldest committed frame that a store lacks. Idle log may wait for a minute.
        certificate_left: Part of its lifetime that a certificate must have left, unless that is over 30 days.
    """

    clock_offset_s: float = 1.0
    member_lag_bytes: int = 64 << 20
    sync_mean_s: float = 0.1
    sync_longest_s: float = 2.0
    store_lag_s: float = 120.0
    certificate_left: float = 0.2


class Problem(Enum):
    """Reason why a port has not served this program."""

    SILENT = auto()
    """There is no connection, or no answer in time."""
    CREDENTIALS = auto()
    """The node refuses the token, the secret or the identity."""
    CERTIFICATE = auto()
    """TLS has failed."""
    OTHER_CLUSTER = auto()
    """The node belongs to another cluster."""
    UNIDENTIFIED = auto()
    """The node got no token, because it was not listed, and its release cannot name its cluster."""
    INVALID = auto()
    """The address is invalid, or the answer is not that of a node."""


class PortProbe(Struct, frozen=True, kw_only=True):
    """Result of a connection to one port. Without a `problem`, there is no `error`."""

    address: str
    problem: Problem | None = None
    error: str = ""


class AdminProbe(PortProbe, frozen=True, kw_only=True):
    """Answer of one admin endpoint.

    Attributes:
        offset_s: The node's wall clock minus that of this host; None if the node does not report its clock.
        uncertainty_s: Largest error of `offset_s`, which is half of the round trip.
        is_secondary: Whether the member waits at a secondary site, and therefore has no status.
    """

    status: NodeStatus | None = None
    is_secondary: bool = False
    offset_s: float | None = None
    uncertainty_s: float = 0.0


class LogProbe(PortProbe, frozen=True, kw_only=True):
    """Result of a connection to the port at which a member serves the log."""

    node: int | None = None


class OwnCertificate(Struct, frozen=True, kw_only=True):
    """The certificate of this program. `error` says why it cannot work."""

    directory: str
    name: str = ""
    validities: tuple[Validity, ...] = ()
    error: str = ""


class StoreProbe(Struct, frozen=True, kw_only=True):
    """Content of one object store.

    Attributes:
        location: Its URL, without credentials.
        name: Its URL, as the log names it.
        is_default: Whether it is the directory `store` of `sequencer dev`, which nobody has asked for.
        error: Why it cannot be read.
        is_silent: Whether the reason is only that its probe took too long, or has crashed.
        runs: First and end position of each range of this cluster's log without a gap, oldest first.
        other_clusters: Clusters whose log it has, if it has none of this one.
        is_restorable: Whether it lists all that a restore to the end of its log needs.
        lack: What a restore lacks, if that is known; or else what a named reader would lack after it.
        has_check_crashed: Whether the archiver's last check of it has ended with an unexpected error.
        damaged: Objects that were found damaged, and are neither repaired nor accepted.
        replaced_by: Cluster that replaces this one, according to the store.
        waiting_since_s: Log time of the first frame that it lacks, in seconds since 1970; None if that is unknown.
        waiting_error: Why that frame could not be read from the nodes.
    """

    location: str
    name: str = ""
    is_default: bool = False
    error: str = ""
    is_silent: bool = False
    runs: tuple[tuple[int, int], ...] = ()
    other_clusters: tuple[str, ...] = ()
    is_restorable: bool = True
    lack: _problems.Problem | None = None
    has_check_crashed: bool = False
    damaged: tuple[str, ...] = ()
    replaced_by: str | None = None
    waiting_since_s: float | None = None
    waiting_error: str = ""


class Observations(Struct, frozen=True, kw_only=True):
    """Everything that the checks judge.

    Attributes:
        now: Wall clock of this host after the nodes have answered.
        release: Release of this program.
        supported_version: Newest cluster version that this program supports.
        cluster: UUID of the cluster; empty if it is unknown.
        has_log_credentials: Whether this program has a secret or a certificate.
        own: Certificate of this program; None without TLS.
        views: The leader's view of each service by its id, or why it has given none.
        options: Text to append to advised commands.
    """

    now: datetime
    release: str
    supported_version: int
    cluster: str = ""
    has_log_credentials: bool = False
    own: OwnCertificate | None = None
    admins: tuple[AdminProbe, ...] = ()
    logs: tuple[LogProbe, ...] = ()
    stores: tuple[StoreProbe, ...] = ()
    bases: tuple[BaseProbe, ...] = ()
    views: dict[int, ServiceView | str] = {}
    thresholds: Thresholds = Thresholds()
    options: str = ""

    @property
    def nodes(self) -> list[NodeStatus]:
        """Status of each node that has answered, by id. A node that has two addresses counts once."""
        found = {one.status.node: one.status for one in self.admins if one.status is not None}
        return [found[node] for node in sorted(found)]

    @property
    def processes(self) -> dict[int, ProcessStatus]:
        """The part of the status that nodes report from release 0.3.0 on, by id."""
        return {one.node: one.process for one in self.nodes if one.process is not None}

    @property
    def status(self) -> ClusterStatus:
        """The answers of all nodes together."""
        return ClusterStatus(tuple(NodeReport("", one) for one in self.nodes))

    @property
    def leader(self) -> NodeStatus | None:
        """Status of the leader; None if there is none, or if it has not answered."""
        return self.status.leader

    @property
    def newest(self) -> NodeStatus | None:
        """Status of the leader, or else of the node that knows most of the committed log."""
        return self.leader or max(self.nodes, key=lambda one: one.positions.commit, default=None)

    @property
    def members(self) -> tuple[Member, ...]:
        """Members of the cluster, as `newest` knows them."""
        return () if self.newest is None else self.newest.members

    def unchecked(self, *, needs_process: bool = True) -> Iterator[Finding]:
        """Name the members on which a check could not run. All checks use the same words, so they appear once."""
        if not self.nodes:
            yield NO_STATUS
            return
        answered = {one.node for one in self.nodes}
        if silent := [one.id for one in self.members if one.id not in answered]:
            text = f"Not checked on {nodes_text(silent)}, from which there is no status."
            yield Finding(Verdict.UNKNOWN, "no_status", text, _CONNECTION_FIRST)
        if needs_process and (old := answered - self.processes.keys()):
            text = f"Not fully checked on {nodes_text(old)}: releases before 0.3.0 do not report enough."
            yield Finding(Verdict.UNKNOWN, "old_release", text, "Upgrade these nodes, one at a time.")


_CONNECTION_FIRST = "Follow the advice of the check `connection` first."
NO_STATUS = Finding(
    Verdict.UNKNOWN, "no_status", "Not checked: no node has given its status.", _CONNECTION_FIRST
)
NO_LEADER_STATUS = Finding(
    Verdict.UNKNOWN,
    "no_leader_status",
    "Not fully checked: there is no status of a leader.",
    _CONNECTION_FIRST,
)
