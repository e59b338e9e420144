"""What the nodes of a cluster have answered to a request for their status."""

from dataclasses import dataclass

from sequencer._problems import Problem, Step
from sequencer.admin._verdicts import node_verdicts, reader_health, service_figures
from sequencer.errors import CertificateRefusedError, FailedError, UnavailableError
from sequencer.node.reader_health import ReaderHealth
from sequencer.node.status import NodeStatus, Role
from sequencer.performance.values import PerformanceVerdict, ServiceFigures, VerdictKind


@dataclass(frozen=True)
class NodeReport:
    """The answer of one admin endpoint.

    Attributes:
        endpoint: URL of the endpoint.
        status: Status of the node; None if it gave none.
        error: Why there is no status.
        is_certificate_refused: Whether the reason is a certificate, so that asking again does not help.
    """

    endpoint: str
    status: NodeStatus | None
    error: str | None = None
    is_certificate_refused: bool = False


@dataclass(frozen=True)
class ClusterStatus:
    """The status of a cluster, as its nodes report it.

    Attributes:
        nodes: One report for each admin endpoint: first those of the connection, then those that nodes have named.
    """

    nodes: tuple[NodeReport, ...]

    @property
    def statuses(self) -> list[NodeStatus]:
        """The status of each node that has answered."""
        return [one.status for one in self.nodes if one.status is not None]

    @property
    def cluster(self) -> str | None:
        """UUID of the cluster; None if no node has answered."""
        return next((str(one.cluster) for one in self.statuses), None)

    @property
    def leader(self) -> NodeStatus | None:
        """Status of the leader that accepts messages, or None. Of two leaders, the one with the newer term counts."""
        leading = [one for one in self.statuses if one.role is Role.LEADER and one.is_caught_up]
        return max(leading, key=lambda one: one.term, default=None)

    @property
    def unreached_leader(self) -> int | None:
        """Id of the leader that the nodes follow, if it has not answered itself; otherwise None."""
        followed = {one.leader for one in self.statuses} - {None}
        elsewhere = followed - {one.node for one in self.statuses}
        return elsewhere.pop() if len(followed) == 1 and elsewhere else None

    @property
    def judge(self) -> NodeStatus | None:
        """Status of the node whose verdicts on services count: the leader, unless a node knows a newer term."""
        leader = self.leader
        return leader if leader and all(one.term <= leader.term for one in self.statuses) else None

    @property
    def figures(self) -> list[ServiceFigures]:
        """State, lag and processing times of each service in use; empty without a `judge`."""
        return [] if (judge := self.judge) is None else service_figures(judge)

    def readers(self, command_options: str = "") -> list[ReaderHealth]:
        """Return whether each reader works; empty without a `judge`. The argument is that of `verdicts`."""
        return [] if (judge := self.judge) is None else reader_health(judge, command_options)

    def verdicts(self, command_options: str = "") -> list[PerformanceVerdict]:
        """Return what is slow: the verdicts of the `judge`, and those of the other nodes on their disks.

        Critical verdicts come first. An empty result does not mean that all is well: see the states in `figures`.

        Args:
            command_options: Text to append to advised commands, such as ` --profile prod`.
        """
        judge = self.judge
        # A node may have answered at two addresses.
        others = {one.node: one for one in self.statuses if judge is None or one.node != judge.node}
        found = [] if judge is None else node_verdicts(judge, command_options)
        found += [one.verdict for one in self.readers(command_options) if one.verdict is not None]
        for other in others.values():
            own = node_verdicts(other, command_options)
            found += [one for one in own if one.kind == VerdictKind.DISK_FILLING]
        return sorted(found, key=lambda one: not one.is_critical)

    def endpoint_of(self, node: int) -> str | None:
        """Return the URL at which a node has answered; None if it has not."""
        return next((one.endpoint for one in self.nodes if one.status and one.status.node == node), None)

    def why_no_leader(self) -> UnavailableError | FailedError:
        """Return the error for a status without a leader, with the reasons why nodes did not respond."""
        errors = [one.error for one in self.nodes if one.error is not None]
        refusals = [one.error for one in self.nodes if one.error is not None and one.is_certificate_refused]
        if not self.statuses:
            if refusals:
                return CertificateRefusedError(refusals[0])
            return UnavailableError(f"No node responds: {' '.join(errors)}", retry_after_s=1.0)
        if self.unreached_leader is not None and not errors:
            text = f"Node {self.unreached_leader} is the leader."
            step = Step(
                "Add its admin endpoint with --node, or to the profile. The other nodes do not name it: that needs "
                "release 0.3.0, and `admin` in their `peers` if the ports differ."
            )
            return Problem("member_unreached", text, {"member": self.unreached_leader}, (step,)).error(
                FailedError
            )
        if self.unreached_leader is not None:
            text = (
                f"The nodes follow node {self.unreached_leader}, which has given no status. {' '.join(errors)} Try "
                "again, or add its admin endpoint with --node, or to the profile."
            )
            return UnavailableError(text, retry_after_s=1.0)
        text = f"{len(self.statuses)} of {len(self.nodes)} nodes respond, but none is the leader. A majority must run."
        return UnavailableError(" ".join([text, *refusals]), retry_after_s=1.0)
