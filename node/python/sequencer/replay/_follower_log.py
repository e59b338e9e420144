"""Reads the committed log from a follower, so that long searches cost the leader nothing."""

from sequencer.admin import ClusterStatus, Connection
from sequencer.node.status import Role
from sequencer.replay._cluster_log import ClusterLog
from sequencer.types import Position


class FollowerLog(ClusterLog):
    """The log of a cluster, up to the commit position that a follower has reported.

    If no follower has caught up, or the connection does not list its address, the leader sends the log.

    Args:
        status: A recent status of the cluster.

    Attributes:
        follower: Id of the node that sends the log; None for the leader.
    """

    def __init__(self, connection: Connection, status: ClusterStatus) -> None:
        self._status = status
        self.follower: int | None = None
        super().__init__(connection)

    def _find_ends(self) -> tuple[Position, Position]:
        listed = self._admin.resolved().addresses
        addresses = {member.id: member.address for one in self._status.statuses for member in one.members}
        choices = [
            (one.status, one.endpoint, address)
            for one in self._status.nodes
            if one.status and one.status.role is Role.FOLLOWER and not one.status.is_behind
            # Without a leader, the log of any follower is better than none.
            if one.status.is_caught_up or self._status.leader is None
            if (address := addresses.get(one.status.node)) and address in listed
        ]
        if not choices:
            return super()._find_ends()
        found, endpoint, self._at = min(choices, key=lambda it: (it[0].positions.start, it[0].node))
        self.follower, self._asked = found.node, (endpoint, *self._asked)
        return Position(found.positions.start), Position(found.positions.commit)
