"""Sequencer nodes that run as pods: their state, and the interface for load generators and audits."""

from collections.abc import Mapping

from sequencer.admin.endpoint import AdminClient
from sequencer.errors import UnavailableError
from sequencer.node.status import NodeStatus

from e2e.cluster import until
from e2e.namespaces import POD_WAIT_S, Namespace


class Members:
    """The members of one cluster.

    Args:
        pods: Name of each member's pod, by the member's id.
        admin: Admin endpoint of each member.
        selector: Labels of the pods.

    Attributes:
        name: The cluster's id.
        addresses: Addresses for clients, by the member's id.
    """

    def __init__(
        self,
        namespace: Namespace,
        name: str,
        addresses: Mapping[int, str],
        *,
        pods: Mapping[int, str],
        admin: Mapping[int, AdminClient],
        selector: str,
    ) -> None:
        self.namespace = namespace
        self.name = name
        self.addresses = dict(addresses)
        self._pods = dict(pods)
        self._admin = dict(admin)
        self._selector = selector

    def admin(self, member: int) -> AdminClient:
        """Return a client for the admin endpoint of a member."""
        return self._admin[member]

    def status(self, member: int) -> NodeStatus | None:
        """Return the status of a member; None if it does not answer."""
        try:
            return self._admin[member].status()
        except UnavailableError:
            return None

    def leader(self) -> int:
        """Wait until a leader accepts messages, and return its id."""
        found: list[int] = []

        def look() -> bool:
            found[:] = [one for one in self.addresses if (s := self.status(one)) is not None and s.admits]
            return len(found) == 1

        until("one node is the leader", look, limit_s=POD_WAIT_S, look=self._look())
        return found[0]

    def wait_until_all_agree(self) -> int:
        """Wait until all members have committed what any of them had, and return that position.

        Ticks keep the log growing, so a slow host may never see equal commit positions.
        """
        rounds: list[list[int]] = []

        def look() -> bool:
            told = [self.status(member) for member in self.addresses]
            ends = [status.positions.commit for status in told if status is not None and status.is_caught_up]
            if len(ends) < len(told):
                return False
            rounds.append(ends)
            return min(ends) >= max(rounds[0])

        until("all nodes have the same log", look, limit_s=POD_WAIT_S, look=self._look())
        return min(rounds[-1])

    def pod(self, member: int) -> str:
        """Return the name of a member's pod."""
        return self._pods[member]

    def delete_pod(self, member: int) -> None:
        """Delete a member's pod by Kubernetes, and wait until its replacement is ready."""
        before = self.namespace.pod_uid(self.pod(member))
        self.namespace.run("delete", "pod", self.pod(member), "--wait=false")
        until(
            f"pod {self.pod(member)} is replaced",
            lambda: self.namespace.pod_uid(self.pod(member)) not in ("", before),
            limit_s=POD_WAIT_S,
            look=self._look(),
        )
        self.wait_for_pods()

    def wait_for_pods(self) -> None:
        """Wait until the pods of all members are ready."""
        self.namespace.wait_for_pods(self._selector, len(self.addresses))

    def explain(self, error: BaseException) -> None:
        """Add the status of each member to an error."""
        for member in self.addresses:
            error.add_note(f"node {member}: {self.status(member)}")

    def _look(self) -> str:
        return f"See `kubectl --namespace {self.namespace.name} describe pods` and the logs of the pods."
