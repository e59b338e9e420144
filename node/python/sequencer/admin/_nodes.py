"""Reaches the nodes of a cluster: asks for their status, follows them to unlisted members, and finds the leader.

Invariants:
- All answers come from one cluster: that of the connection, or else that of the first node that answers.
- Once the cluster is known, an endpoint gets the token only after it has said that it belongs to this cluster. Nodes of
  releases before 0.3.0 cannot say so, and get the token only if the connection lists them.
"""

from collections.abc import Callable, Sequence
from uuid import UUID

from sequencer._problems import Problem, Step
from sequencer.admin._cluster_status import ClusterStatus, NodeReport
from sequencer.admin._connection import Connection
from sequencer.admin._waiting import wait_for
from sequencer.admin.endpoint import AdminClient
from sequencer.environment import Environment
from sequencer.errors import CertificateRefusedError, ConfigError, FailedError, RefusedError, UnavailableError
from sequencer.node.peer_endpoints import cluster_digest
from sequencer.node.status import NodeStatus

STATUS_TIMEOUT_S = 2.0


class OtherClusterError(FailedError):
    """An admin endpoint belongs to another cluster than the one that was selected."""


class UnidentifiedNodeError(FailedError):
    """An admin endpoint that the user has not listed got no token, because it does not name its cluster."""


class Nodes:
    """The admin endpoints of one cluster; `Admin` documents the methods."""

    def __init__(self, connection: Connection, environment: Environment) -> None:
        self._connection, self._environment = connection, environment

    def endpoint(self, url: str) -> AdminClient:
        """Return a client for one admin endpoint."""
        given = self._connection
        return AdminClient(url, token=given.token, tls=given.tls, transport=self._environment.transport)

    def resolved(self) -> Connection:
        """Return the connection with `cluster` and `addresses`."""
        # Without a given UUID, the order of the endpoints must not decide between two clusters.
        urls = self._connection.admin_endpoints
        is_given = bool(self._connection.cluster)
        reports = [] if is_given else self._ask_all(self._ask_listed, urls)
        for url in urls if is_given else ():
            if not self._is_resolved():
                reports.append(self._ask_listed(url))
        if self._is_resolved():
            return self._connection
        if any(one.status for one in reports):
            text = "The nodes name no address of the log."
            step = Step("Add one with --connect.")
            raise Problem("address_needed", text, steps=(step,)).error(FailedError)
        raise ClusterStatus(tuple(reports)).why_no_leader()

    def status(self, *, only_leader: bool = False) -> ClusterStatus:
        """Ask the listed nodes, and then the other members that they name; with `only_leader`, just the leader."""
        if not self._connection.admin_endpoints:
            raise ConfigError(
                "This needs the admin endpoint of a node, but only addresses of the log are known. Add one with "
                "--node, or to the profile.",
                path="admin_endpoints",
            )
        listed = ClusterStatus(tuple(self._ask_all(self._ask_listed, self._connection.admin_endpoints)))
        named = {
            member.id: f"{one.endpoint.partition('://')[0]}://{member.admin}"
            for one in listed.nodes
            if one.status is not None
            for member in one.status.members
            if member.admin and listed.endpoint_of(member.id) is None
        }
        wanted = {one.leader for one in listed.statuses} if only_leader else named.keys()
        asked = {one.endpoint for one in listed.nodes}
        others = self._ask_all(
            self._ask_named, [url for member, url in named.items() if member in wanted and url not in asked]
        )
        if len(listed.statuses) < len(listed.nodes):
            # A silent member may be among the listed endpoints under another name, and must not count twice.
            others = [one for one in others if one.status is not None]
        return ClusterStatus((*listed.nodes, *others))

    def leader(self, wait_s: float) -> tuple[NodeStatus, AdminClient]:
        """Return the leader's status and a client for its endpoint."""
        found = ClusterStatus(())

        def is_decided() -> bool:
            nonlocal found
            found = self.status(only_leader=True)
            if found.leader is None and found.unreached_leader is None:
                # The listed nodes may be cut off from a leader that the other members have.
                found = self.status() if len(found.nodes) < _member_count(found) else found
            is_unnamed = found.unreached_leader is not None and len(found.statuses) == len(found.nodes)
            return (
                found.leader is not None
                or is_unnamed
                or all(one.is_certificate_refused for one in found.nodes)
            )

        wait_for(is_decided, clock=self._environment.clock, timeout_s=wait_s)
        if (leader := found.leader) is None:
            raise found.why_no_leader()
        return leader, self.endpoint(next(one.endpoint for one in found.nodes if one.status is leader))

    def _is_resolved(self) -> bool:
        return bool(self._connection.cluster and self._connection.addresses)

    def _ask_all(self, ask: Callable[[str], NodeReport], urls: Sequence[str]) -> list[NodeReport]:
        """Ask one endpoint after the other until the cluster is known, and the rest at once: each may time out."""
        reports, rest = list[NodeReport](), list(urls)
        while rest and (len(rest) == 1 or not self._connection.cluster):
            reports.append(ask(rest.pop(0)))
        if rest:
            with self._environment.executor("status", len(rest)) as executor:
                reports += executor.map(ask, rest)
        return reports

    def _ask_listed(self, url: str) -> NodeReport:
        endpoint = self.endpoint(url)
        try:
            return NodeReport(endpoint.url, self.ask(endpoint, is_listed=True))
        except OtherClusterError:
            raise
        except (UnavailableError, FailedError) as error:
            return _failure(endpoint.url, error)

    def _ask_named(self, url: str) -> NodeReport:
        """Ask an endpoint that the user has not chosen, so that none of its errors ends the command."""
        try:
            return NodeReport(url, self.ask(self.endpoint(url), is_listed=False))
        except (UnavailableError, FailedError, RefusedError) as error:
            return _failure(url, error)

    def ask(
        self, endpoint: AdminClient, *, is_listed: bool, timeout_s: float = STATUS_TIMEOUT_S
    ) -> NodeStatus:
        """Return the status of one node."""
        known = UUID(self._connection.cluster) if self._connection.cluster else None
        if known is not None and self._connection.token is not None:
            digest = endpoint.cluster_digest(timeout_s=timeout_s)
            if digest is None and not is_listed:
                raise UnidentifiedNodeError(
                    f"{endpoint.url} got no token, because it does not say which cluster it belongs to; releases "
                    "before 0.3.0 do not."
                )
            if digest not in (None, cluster_digest(known)):
                raise OtherClusterError(
                    f"{endpoint.url} is not a node of cluster {known}, so it got no token. Check the address."
                )
        status = endpoint.status(timeout_s=timeout_s)
        if known not in (None, status.cluster):
            raise OtherClusterError(
                f"{endpoint.url} is a node of cluster {status.cluster}, not of {known}. Check the address."
            )
        addresses = [member.address for member in status.members if member.address]
        self._connection = self._connection.with_members(str(status.cluster), addresses)
        return status


def _failure(url: str, error: Exception) -> NodeReport:
    return NodeReport(url, None, str(error), isinstance(error, CertificateRefusedError))


def _member_count(found: ClusterStatus) -> int:
    return max((len(one.members) for one in found.statuses), default=0)
