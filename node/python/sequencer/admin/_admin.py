"""Administers a cluster: its status, leadership, members, trims and upgrades."""

from collections.abc import Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlencode
from uuid import UUID, uuid4

from sequencer import _native
from sequencer._problems import Problem, Step
from sequencer._records._starts import announcements
from sequencer.admin._cluster_status import ClusterStatus
from sequencer.admin._connection import Connection
from sequencer.admin._gateway_holds import gateway_hold_steps
from sequencer.admin._leadership import LeadershipTransfer, choose_successor, follow_transfer
from sequencer.admin._nodes import STATUS_TIMEOUT_S, Nodes
from sequencer.admin._reader import ReaderAdmin
from sequencer.admin._service_health import ServiceHealth
from sequencer.admin._trim import check_trim
from sequencer.admin._verdicts import reader_health
from sequencer.admin.endpoint import AdminClient
from sequencer.environment import SYSTEM, Environment
from sequencer.errors import FailedError, RefusedError, UnavailableError
from sequencer.node.reader_health import ReaderHealth
from sequencer.node.status import MemberRole, NodeStatus
from sequencer.types import FrameKind
from sequencer.types import service_id as derived_id

if TYPE_CHECKING:
    from sequencer.admin._backup import BackupAdmin
    from sequencer.admin._log import LogAccess
    from sequencer.admin._schemas import SchemaAdmin
    from sequencer.admin._service import Service

LEADER_WAIT_S = 5.0
TRANSFER_WAIT_S = 10.0


@dataclass(frozen=True, kw_only=True)
class Change:
    """Result of a change that the cluster has committed.

    Attributes:
        outcome: `admitted`, or `already_admitted` if the log had the change before. Some changes have other values.
        facts: Details of the result, by name.
    """

    outcome: str
    facts: dict[str, Any] = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True)
class AddedMember(Change):
    """Result of `Admin.add_member`, with the two values that the new learner's configuration needs.

    Attributes:
        id: The value for `node` in its configuration.
        data: The value for `data` in its configuration.
    """

    id: int
    data: UUID


@dataclass(frozen=True, kw_only=True)
class Finalization(Change):
    """A finalized upgrade.

    Attributes:
        version: Version of the cluster.
    """

    version: int


@dataclass(frozen=True, kw_only=True)
class Lease:
    """The `operator` lease, as `Admin.take_lease` returns it.

    Attributes:
        session: Id of the lease's session in the log.
        epoch: Rises each time that the lease is taken. The cluster refuses changes with an older epoch.
        operation: Number for the first change under the lease.
    """

    session: int
    epoch: int
    operation: int


class Admin:
    """Administers one cluster. It keeps no connection open, and finds the leader for each change.

    A method that changes the cluster raises `RefusedError` if the cluster refuses; nothing has changed then. It raises
    `UnavailableError` if there is no leader, if the leader does not answer in time, or if it loses the leadership
    during the request. In the last two cases, the change may still take effect.

    With `take_lease=True`, a method first takes the `operator` lease, and makes its change under it; see `take_lease`.

    Args:
        connection: How to reach the cluster.
        environment: Clock and transport.
    """

    def __init__(self, connection: Connection, environment: Environment = SYSTEM) -> None:
        self.connection = connection
        self.environment = environment
        self._nodes = Nodes(connection, environment)

    # Status

    def status(self) -> ClusterStatus:
        """Return the status of all nodes: those that the connection lists, and the other members of their cluster.

        For a node that does not answer, the result contains the reason.

        Raises:
            ConfigError: The connection has no admin endpoint.
            RefusedError: A node refuses the token or the identity.
            FailedError: A node belongs to another cluster.
        """
        return self._nodes.status()

    def node_status(
        self, url: str, *, is_listed: bool = True, timeout_s: float = STATUS_TIMEOUT_S
    ) -> NodeStatus:
        """Return the status of the node at one admin endpoint.

        Args:
            is_listed: Whether the user has configured this endpoint. Any other endpoint gets the token only after it
                has said that it belongs to this cluster.

        Raises:
            UnavailableError: The node does not answer.
            RefusedError: It refuses the token or the identity.
            FailedError: A certificate is refused, or the endpoint is no node of this cluster.
        """
        return self._nodes.ask(self.endpoint(url), is_listed=is_listed, timeout_s=timeout_s)

    def leader(self, *, wait_s: float = LEADER_WAIT_S) -> NodeStatus:
        """Return the status of the leader, and wait while an election is in progress.

        Raises:
            UnavailableError: No node became the leader within `wait_s` seconds.
            FailedError: The leader's admin endpoint is unknown, or a certificate is the reason why no node responds.
        """
        return self._nodes.leader(wait_s)[0]

    def services(self) -> list[ServiceHealth]:
        """Return whether each service answers. For one that does not, the result says why, and how to repair it."""
        # That module imports this one.
        from sequencer.admin._service_views import read_health_at

        leader, endpoint = self._nodes.leader(LEADER_WAIT_S)
        return read_health_at(self, leader, endpoint.url)

    def service(self, service: str | int, *, service_id: int | None = None) -> Service:
        """Return an object that administers one service.

        Args:
            service: Name or id of the service. For an id, this call asks the leader for the name.
            service_id: Id of a service that is selected by name; needed only if the id is not derived from the name.

        Raises:
            FailedError: The leader knows `service_id` and the name as two different services.
        """
        if isinstance(service, str) and service_id not in (None, derived_id(service)):
            self._check_same_service(service, service_id)
        # This loads the SDK, which is slow; most commands do not need it.
        from sequencer.admin._service import Service

        return Service(self, service, service_id)

    def readers(self, *, command_options: str = "") -> list[ReaderHealth]:
        """Return whether each reader works. A failing reader gets a reason and the next steps.

        Args:
            command_options: Text to append to advised commands, such as ` --profile prod`.
        """
        return reader_health(self.leader(), command_options)

    def reader(self, name: str, *, command_options: str = "") -> ReaderAdmin:
        """Return an object that administers one reader; see `readers` for the options."""
        return ReaderAdmin(self, name, command_options)

    def _check_same_service(self, name: str, service_id: int | None) -> None:
        """Refuse the id of another service: a change would reach that one, and print this name."""
        names: dict[int, str] = {}
        # Changes of services need only the log, so they must also work without an admin endpoint or its token.
        if self.connection.admin_endpoints:
            with suppress(RefusedError, UnavailableError):
                names = {one.id: one.name for one in self.leader().services}
        if name in names.values() and (other := names.get(service_id or 0, name)) != name:
            text = f"Id {service_id} belongs to service {other}, not to {name}."
            step = Step("Correct the name, or leave out the id.")
            raise Problem("wrong_service_id", text, {"service": name, "id": service_id}, (step,)).error(
                FailedError
            )

    @property
    def backup(self) -> BackupAdmin:
        """An object that administers the cluster's backup."""
        from sequencer.admin._backup import BackupAdmin

        return BackupAdmin(self)

    @property
    def schemas(self) -> SchemaAdmin:
        """An object that reads the catalogue of messages, and frees schemas."""
        from sequencer.admin._schemas import SchemaAdmin

        return SchemaAdmin(self)

    def resolved(self) -> Connection:
        """Return the connection with its fields `cluster` and `addresses` set. If they are empty, ask a node once.

        Raises:
            UnavailableError: No node responds.
            FailedError: A certificate is refused, or the node knows no address of the log.
        """
        return self._nodes.resolved()

    def check(self) -> str:
        """Check that a node answers and accepts the token or certificate; return the cluster's UUID.

        If the connection has credentials for the log, or has no admin endpoint, this also connects to the log.

        Raises:
            UnavailableError: No node responds.
            RejectedError: A node refuses the credentials.
            FailedError: A certificate is refused, or a node belongs to another cluster.
        """
        if self.connection.admin_endpoints and not (found := self._nodes.status(only_leader=True)).statuses:
            raise found.why_no_leader()
        if self.connection.identity or not self.connection.admin_endpoints:
            with self.resolved().client():
                pass
        return self.resolved().cluster

    # Changes

    def take_lease(self) -> Lease:
        """Take over the `operator` lease, which stops its previous holder from making changes.

        On Kubernetes, the operator holds the lease. It takes the lease back before its next change.
        """
        return _take_lease(self.leader_endpoint())

    def transfer_leadership(
        self, to: int | None = None, *, wait_s: float = TRANSFER_WAIT_S, take_lease: bool = False
    ) -> LeadershipTransfer:
        """Transfer the leadership, and wait until the new leader accepts messages. If `to` leads, do nothing.

        If the leader gives the transfer up although the successor runs, it is asked again, after pauses that double.

        Args:
            to: Id of the new leader; None for the voter with the longest log among those with disk space.
            wait_s: Longest wait for the new leader.

        Raises:
            FailedError: `to` lacks disk space, there is no other voter, the old leader continues,
                or another node than `to` was elected.
        """
        before, endpoint = self._nodes.leader(LEADER_WAIT_S)

        def ask(leader: AdminClient, successor: int | None) -> None:
            _send(leader, "POST", "/v1/leader/transfer", {"to": successor}, take_lease=take_lease)

        if to == before.node:
            return LeadershipTransfer(leader=before.node, term=before.term, previous=before.node)
        ask(endpoint, to := choose_successor(self._nodes, before, to))
        return follow_transfer(self._nodes, before, to, ask, clock=self.environment.clock, wait_s=wait_s)

    def add_member(self, member: int, *, data: UUID | None = None, take_lease: bool = False) -> AddedMember:
        """Add a learner with a new id. It receives the log and does not vote.

        Args:
            member: An id that no member has ever had.
            data: UUID of its data, as in its configuration; None for a new one.
        """
        data = data or uuid4()
        before, endpoint = self._nodes.leader(LEADER_WAIT_S)
        try:
            done = _send(
                endpoint, "POST", "/v1/members", {"id": member, "data": str(data)}, take_lease=take_lease
            )
        except RefusedError as error:
            known = next((one for one in before.members if one.id == member), None)
            if error.kind != "id_used" or known is None or known.role is not MemberRole.LEARNER:
                raise
            # An earlier call may have added it without getting a reply, and so without returning the UUID.
            raise RefusedError(
                f'Node {member} is a learner already, with `data = "{known.data}"`. For another member: {error}',
                body=error.body,
            ) from error
        return AddedMember(outcome=done.outcome, facts=done.facts, id=member, data=data)

    def promote_member(self, member: int, *, take_lease: bool = False) -> Change:
        """Make a learner a voter. Refused until it has caught up."""
        before, endpoint = self._nodes.leader(LEADER_WAIT_S)
        try:
            return _send(endpoint, "POST", f"/v1/members/{member}/promote", {}, take_lease=take_lease)
        except RefusedError as error:
            if error.kind != "not_caught_up" or any(it.id == member and it.is_alive for it in before.members):
                raise
            raise RefusedError(
                f"Node {member} does not answer the leader, so it cannot catch up. Start it, and check that `peers` "
                f"in the configurations of the nodes has its address. ({error.kind})",
                body=error.body,
            ) from error

    def remove_member(self, member: int, *, take_lease: bool = False) -> Change:
        """Remove a member. Its id can never be used again. Refused for the leader."""
        return self.change("DELETE", f"/v1/members/{member}", take_lease=take_lease)

    def expect(self, services: Sequence[str] = (), readers: Sequence[str] = ()) -> Change:
        """Announce services and readers before they are deployed, so that none of them misses a message of another.

        A name that the log does not know starts here, and holds the log until it runs or is deleted. Other names stay
        as they are, so the call may be repeated. It needs credentials with the role `operator`.

        Raises:
            ConfigError: A name is invalid, or there is none.
            RejectedError: The cluster refuses; `kind` is `not_finalized` below cluster version 4.
        """
        sent = [
            self.log.send(FrameKind.CLUSTER_VERSION, body, source_id=source).outcome
            for source, body in announcements(services, readers)
        ]
        return Change(outcome="admitted" if "admitted" in sent else "already_admitted")

    def trim(self, floor: int, *, unchecked: bool = False, take_lease: bool = False) -> Change:
        """Delete the log before a position, on all nodes. Refused while a program or a store needs it.

        Args:
            unchecked: Do not verify the stored log, and go on if the stored state of a service cannot be checked.

        Raises:
            FailedError: The connection's stores lack that log, or the state with which a version of a service began.
        """
        check_trim(self, self.leader(), floor, unchecked=unchecked)
        leader, endpoint = self._nodes.leader(LEADER_WAIT_S)
        try:
            return _send(endpoint, "POST", "/v1/trim", {"floor": floor}, take_lease=take_lease)
        except RefusedError as error:
            if (group := error.body.get("facts", {}).get("gateway_group")) and floor <= leader.positions.end:
                text, facts = f"The log is not trimmed: {error}.", error.body["facts"]
                problem = Problem("trim_held", text, facts, gateway_hold_steps(group))
                raise problem.error(RefusedError, body=error.body) from error
            if error.kind != "trim_held" or floor <= (end := leader.positions.end):
                raise
            text = f"The log ends at position {end}, before {floor}. Besides, {error}."
            step = Step("Name the first position to keep; {command} prints the newest ones.", "log tail")
            problem = Problem("beyond_log", text, {"position": floor, "end": end}, (step,))
            raise problem.error(RefusedError, body=error.body) from error

    def delete_gateway_group(self, group: str) -> Change:
        """Free the log that a gateway group holds. A gateway of the group that becomes active holds it again.

        Raises:
            FailedError: That is the name of a reader, or a gateway of the group is active.
        """
        if any(one.name == group for one in self.leader().readers):
            step = Step("To forget its cursor, run {command}.", "reader delete", (group,))
            problem = Problem("not_a_gateway_group", f"{group} is a reader.", {"reader": group}, (step,))
            raise problem.error(FailedError)
        path = f"/v1/readers/{quote(group, safe='')}/orders"
        try:
            return self.change("POST", path, {"kind": "delete", "position": 0})
        except RefusedError as error:
            if error.kind != "reader_active":
                raise
            text, step = f"A gateway of the group {group} is active.", Step("Stop all its gateways first.")
            raise Problem("gateway_active", text, {"group": group}, (step,)).error(FailedError) from error

    def finalize(self, version: int | None = None, *, take_lease: bool = False) -> Finalization:
        """Finalize an upgrade, once all members run the new release. They cannot be downgraded afterwards.

        Args:
            version: New version of the cluster; by default the newest one that all members support.

        Raises:
            FailedError: The cluster has a higher version already.
        """
        leader, endpoint = self._nodes.leader(LEADER_WAIT_S)
        current, newest = leader.cluster_version, _native.CLUSTER_VERSION
        if version is None:
            supported = min(member.supported_version or newest for member in leader.members)
            # If the members support no higher version, the leader's refusal names the obstacle.
            version = min(max(supported, current + 1), newest)
        elif version < current:
            text = (
                f"Cluster version {current} is finalized already, and a cluster cannot return to version {version}. "
                "Nothing was changed."
            )
            raise Problem("already_finalized", text, {"version": current}).error(FailedError)
        done = _send(endpoint, "POST", "/v1/finalize", {"version": version}, take_lease=take_lease)
        return Finalization(outcome=done.outcome, facts=done.facts, version=version)

    def give_up_claim(self, member: int, *, term: int, position: int) -> Change:
        """Give up a member's claim to a part of the log that it has lost, so that the cluster can elect a leader.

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
            text = f"Node {member} is not among the nodes that respond."
            step = Step("Start it, and add its admin endpoint with --node.")
            raise Problem("member_unreached", text, {"member": member}, (step,)).error(FailedError)
        return _change(
            self.endpoint(url).send("POST", "/v1/claim/give-up", {"term": term, "position": position})
        )

    # Parts for further operations

    @property
    def log(self) -> LogAccess:
        """Access to the log with the role `operator`, for changes that no other method makes."""
        from sequencer.admin._log import LogAccess

        return LogAccess(self)

    def endpoint(self, url: str) -> AdminClient:
        """Return a client for one admin endpoint, with the token and certificates of the connection."""
        return self._nodes.endpoint(url)

    def leader_endpoint(self, *, wait_s: float = LEADER_WAIT_S) -> AdminClient:
        """Return a client for the admin endpoint of the leader; see `leader`."""
        return self._nodes.leader(wait_s)[1]

    def change(
        self, method: str, path: str, body: dict[str, Any] | None = None, *, take_lease: bool = False
    ) -> Change:
        """Send any change to the leader's admin endpoint. docs/reference/admin-openapi.json lists the routes."""
        return _send(self.leader_endpoint(), method, path, body or {}, take_lease=take_lease)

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


def _send(leader: AdminClient, method: str, path: str, body: dict[str, Any], *, take_lease: bool) -> Change:
    lease = asdict(_take_lease(leader)) if take_lease else None
    if method == "DELETE":
        return _change(_ask(leader, method, path + ("" if lease is None else f"?{urlencode(lease)}"), None))
    return _change(_ask(leader, method, path, {**body, "lease": lease}))


def _take_lease(leader: AdminClient) -> Lease:
    taken = _ask(leader, "POST", "/v1/lease", {})
    return Lease(session=taken["session"], epoch=taken["epoch"], operation=taken["next_operation"])


def _ask(leader: AdminClient, method: str, path: str, body: dict[str, Any] | None) -> dict[str, Any]:
    try:
        return leader.send(method, path, body)
    except RefusedError as error:
        # A node also gives this answer if it has appended the change, and lost the leadership before the commit.
        if error.kind == "not_leader" and error.facts.get("leader") is None:
            raise UnavailableError(
                f"{leader.url} has lost the leadership during the request, so the change may or may not be made. "
                "Repeat the request once the cluster has a leader.",
                retry_after_s=1.0,
            ) from error
        if error.kind == "not_a_member":
            step = Step("{command} lists the members and their roles.", "status")
            problem = Problem("no_such_member", f"{error}.", error.facts, (step,))
            raise problem.error(RefusedError, body=error.body) from error
        raise


def _change(answer: dict[str, Any]) -> Change:
    return Change(outcome=answer["outcome"], facts=answer.get("facts", {}))
