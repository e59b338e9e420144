"""The operations of an administrator on a whole cluster."""

from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlencode
from uuid import UUID, uuid4

from sequencer import _native
from sequencer.admin._cluster_status import ClusterStatus, NodeReport
from sequencer.admin._connection import Connection
from sequencer.admin._service_health import ServiceHealth, judge_services
from sequencer.admin._waiting import wait_for
from sequencer.admin.endpoint import AdminClient
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import CertificateRefusedError, ConfigError, FailedError, UnavailableError
from sequencer.node.status import NodeStatus

LEADER_WAIT_S = 5.0
STATUS_TIMEOUT_S = 2.0
TRANSFER_WAIT_S = 10.0


@dataclass(frozen=True, kw_only=True)
class Change:
    """A change that the cluster has made.

    Attributes:
        outcome: The cluster's name for the result.
        facts: Details of the result, by name.
    """

    outcome: str
    facts: dict[str, Any] = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True)
class AddedMember(Change):
    """A new learner.

    Attributes:
        id: The value for `node` in its configuration.
        data: The value for `data` in its configuration.
    """

    id: int
    data: UUID


@dataclass(frozen=True, kw_only=True)
class LeadershipTransfer:
    """A finished transfer of the leadership.

    Attributes:
        leader: Id of the new leader.
        term: Its term.
        previous: Id of the leader before.
    """

    leader: int
    term: int
    previous: int


@dataclass(frozen=True, kw_only=True)
class Lease:
    """The `operator` lease, under which an `Admin` makes its changes.

    Attributes:
        session: Id of the lease's session in the log.
        epoch: Raised whenever somebody takes the lease. The cluster refuses changes with an older one.
    """

    session: int
    epoch: int


class Admin:
    """Administers one cluster. It keeps no connection open, and finds the leader for each change.

    Each change raises `RefusedError` if the cluster refuses it; it has then changed nothing. It raises
    `UnavailableError` if there is no leader, or if the leader did not answer in time; in the latter case the change may
    still be made.

    Args:
        connection: How to reach the cluster.
        environment: Clock and transport.
    """

    def __init__(self, connection: Connection, environment: Environment = SYSTEM) -> None:
        self.connection = connection
        self.environment = environment
        self._resolved = connection
        self._lease: dict[str, int] | None = None

    # Status

    def status(self) -> ClusterStatus:
        """Ask all nodes for their status. A node that does not answer is part of the result.

        Raises:
            ConfigError: The connection has no admin endpoint.
            RefusedError: A node refuses the token or the identity.
            FailedError: A node belongs to another cluster.
        """
        if not self.connection.admin_endpoints:
            raise ConfigError(
                "This needs the admin endpoint of a node, but only addresses of the log are known. Add one with "
                "--node.",
                path="admin_endpoints",
            )
        return ClusterStatus(tuple(self._ask(self.endpoint(url)) for url in self.connection.admin_endpoints))

    def leader(self, *, wait_s: float = LEADER_WAIT_S) -> NodeStatus:
        """Return the status of the leader, and wait while an election is in progress.

        Raises:
            UnavailableError: No node became the leader within `wait_s` seconds.
            FailedError: The leader's admin endpoint is unknown, or a certificate is the reason why no node responds.
        """
        return self._find_leader(wait_s)[0]

    def services(self) -> list[ServiceHealth]:
        """Return the health of all services: which are down, since when, why, and the next step."""
        return judge_services(self.leader())

    def resolved(self) -> Connection:
        """Return the connection with `cluster` and `addresses`. If it lacks them, ask a node once.

        Raises:
            UnavailableError: No node responds.
            FailedError: A certificate is the reason, or the node knows no address.
        """
        reports = []
        for url in self.connection.admin_endpoints:
            if self._resolved.cluster and self._resolved.addresses:
                break
            reports.append(self._ask(self.endpoint(url)))
        if self._resolved.cluster and self._resolved.addresses:
            return self._resolved
        if any(one.status for one in reports):
            raise FailedError("The nodes name no address of the log. Add one with --connect.")
        raise ClusterStatus(tuple(reports)).why_no_leader()

    # Changes

    def take_lease(self) -> Lease:
        """Take over the `operator` lease, which stops its previous holder from making changes.

        This object then sends its changes to the admin endpoint under the lease. The cluster refuses them once somebody
        else has taken it, or after a minute without a change.
        """
        taken = self.leader_endpoint().send("POST", "/v1/lease", {})
        self._lease = {
            "session": taken["session"],
            "epoch": taken["epoch"],
            "operation": taken["next_operation"],
        }
        return Lease(session=taken["session"], epoch=taken["epoch"])

    def transfer_leadership(
        self, to: int | None = None, *, wait_s: float = TRANSFER_WAIT_S
    ) -> LeadershipTransfer:
        """Transfer the leadership, and wait until the new leader accepts messages.

        Args:
            to: Id of the new leader; None for the voter with the longest log.
            wait_s: Longest wait for the new leader.

        Raises:
            FailedError: `to` leads already, no new leader was elected in time, or another one than `to`.
        """
        before, endpoint = self._find_leader(LEADER_WAIT_S)
        if to == before.node:
            raise FailedError(f"Node {to} is already the leader.")
        self._send(endpoint, "POST", "/v1/leader/transfer", {"to": to})

        def successor() -> tuple[int, int] | None:
            found = self.status()
            if found.leader is not None and found.leader.term > before.term:
                return found.leader.node, found.leader.term
            # Without the admin endpoint of the new leader, a follower that has caught up with it is the witness.
            witnesses = (one for one in found.statuses if one.term > before.term and one.is_caught_up)
            elsewhere = found.unreached_leader
            return next(
                ((one.leader, one.term) for one in witnesses if one.leader and one.leader == elsewhere), None
            )

        elected = wait_for(successor, clock=self.environment.clock, timeout_s=wait_s, every_s=0.02)
        if elected is None:
            raise FailedError(
                f"No new leader was elected within {wait_s:g} s, so the old one continues. Try again."
            )
        leader, term = elected
        if leader == before.node or to not in (None, leader):
            raise FailedError(
                f"Node {leader} became the leader instead, in term {term}. See the logs of the nodes, and try again."
            )
        return LeadershipTransfer(leader=leader, term=term, previous=before.node)

    def add_member(self, member: int, *, data: UUID | None = None) -> AddedMember:
        """Add a learner with a new id. It receives the log and does not vote.

        Args:
            member: An id that no member has ever had.
            data: UUID of its data, as in its configuration; None for a new one.
        """
        data = data or uuid4()
        done = self.change("POST", "/v1/members", {"id": member, "data": str(data)})
        return AddedMember(outcome=done.outcome, facts=done.facts, id=member, data=data)

    def promote_member(self, member: int) -> Change:
        """Make a learner a voter. Refused until it has caught up."""
        return self.change("POST", f"/v1/members/{member}/promote")

    def remove_member(self, member: int) -> Change:
        """Remove a member. Its id can never be used again. Refused for the leader."""
        return self.change("DELETE", f"/v1/members/{member}")

    def trim(self, floor: int) -> Change:
        """Delete the log before a position, on all nodes. Refused while a service, reader or archive needs it."""
        return self.change("POST", "/v1/trim", {"floor": floor})

    def finalize(self, version: int = _native.CLUSTER_VERSION) -> Change:
        """Finalize an upgrade, once all members run the new release. They cannot be downgraded afterwards.

        Args:
            version: New version of the cluster; by default that of this release.
        """
        return self.change("POST", "/v1/finalize", {"version": version})

    def give_up_claim(self, member: int, *, term: int, position: int) -> Change:
        """Accept that bytes which a member may have acknowledged are lost, so that a leader can be elected.

        Acknowledged messages between the end of the longest remaining log and `position` are lost for good. This needs
        no leader, and uses no lease.

        Args:
            member: Id of the member with the claim.
            term: `claim.term` in its status. The member refuses other numbers than those of its claim.
            position: `claim.position` in its status.

        Raises:
            FailedError: The admin endpoint of the member is unknown, or does not respond.
        """
        found = self.status()
        if (url := found.endpoint_of(member)) is None:
            if not found.statuses:
                raise found.why_no_leader()
            raise FailedError(
                f"Node {member} is not among the nodes that respond. Start it, and add its admin endpoint with --node."
            )
        return _change(
            self.endpoint(url).send("POST", "/v1/claim/give-up", {"term": term, "position": position})
        )

    # Parts for further operations

    def endpoint(self, url: str) -> AdminClient:
        """Return a client for one admin endpoint, with the token and certificates of the connection."""
        given = self.connection
        return AdminClient(url, token=given.token, tls=given.tls, transport=self.environment.transport)

    def leader_endpoint(self, *, wait_s: float = LEADER_WAIT_S) -> AdminClient:
        """Return a client for the admin endpoint of the leader; see `leader`."""
        return self._find_leader(wait_s)[1]

    def change(self, method: str, path: str, body: dict[str, Any] | None = None) -> Change:
        """Send a request of docs/reference/admin-openapi.json to the leader, under the lease if it was taken."""
        return self._send(self.leader_endpoint(), method, path, body or {})

    def log_client(self, *, role: str = "client") -> _native.Client:
        """Return a new native client of the log. With the role `operator`, it may send commands."""
        found = self.resolved()
        return self.environment.transport.connect(
            found.cluster,
            found.addresses,
            identity=found.identity,
            secret=found.secret,
            role=role,
            tls=found.tls,
        )

    def _send(self, leader: AdminClient, method: str, path: str, body: dict[str, Any]) -> Change:
        lease = self._lease
        if method == "DELETE":
            answer = leader.send(method, path + ("" if lease is None else f"?{urlencode(lease)}"), None)
        else:
            answer = leader.send(method, path, {**body, "lease": lease})
        if lease is not None:
            self._lease = lease | {"operation": lease["operation"] + 1}
        return _change(answer)

    def _ask(self, endpoint: AdminClient) -> NodeReport:
        try:
            status = endpoint.status(timeout_s=STATUS_TIMEOUT_S)
        except (UnavailableError, FailedError) as error:
            return NodeReport(endpoint.url, None, str(error), isinstance(error, CertificateRefusedError))
        addresses = [member.address for member in status.members if member.address]
        self._resolved = self._resolved.with_members(str(status.cluster), addresses)
        if self._resolved.cluster.lower().replace("-", "") != status.cluster.hex:
            raise FailedError(
                f"{endpoint.url} is a node of cluster {status.cluster}, not of {self._resolved.cluster}. Check the "
                "addresses."
            )
        return NodeReport(endpoint.url, status)

    def _find_leader(self, wait_s: float) -> tuple[NodeStatus, AdminClient]:
        found = ClusterStatus(())

        def is_decided() -> bool:
            nonlocal found
            found = self.status()
            is_unknown = found.unreached_leader is not None and len(found.statuses) == len(found.nodes)
            return (
                found.leader is not None
                or is_unknown
                or all(one.is_certificate_refused for one in found.nodes)
            )

        wait_for(is_decided, clock=self.environment.clock, timeout_s=wait_s)
        leader = found.leader
        if leader is None:
            raise found.why_no_leader()
        return leader, self.endpoint(next(one.endpoint for one in found.nodes if one.status is leader))


def _change(answer: dict[str, Any]) -> Change:
    return Change(outcome=answer["outcome"], facts=answer.get("facts", {}))
