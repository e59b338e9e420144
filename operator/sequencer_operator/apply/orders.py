"""Sends admin commands to the members of one cluster, under a lease in the log of that cluster.

The operator takes this lease once for each epoch of its own Kubernetes Lease. Taking it raises its epoch in the log,
and nodes reject commands with an older epoch. So the commands of a delayed operator that has been replaced have no
effect, even if they were already in flight.
"""

import logging
from collections.abc import Awaitable, Callable
from dataclasses import replace

from sequencer_operator.node_admin import NodeAdmin, NodeLease, OrderRefusedError
from sequencer_operator.plan.actions import ChangeMember, LogOrder, ReleaseStore, ServiceOrder

logger = logging.getLogger(__name__)

# Another operator has taken the lease, or it has expired. Only the holder of the Kubernetes Lease acquires a new
# admin lease.
_LEASE_IS_GONE = {"stale_epoch", "session_expired", "unknown_session"}


class Leases:
    """Leases that this operator has taken, by cluster. They are dropped when the epoch of its own Lease changes."""

    def __init__(self) -> None:
        self._held: dict[str, NodeLease] = {}
        self._epoch = 0

    def get(self, cluster: str, epoch: int) -> NodeLease | None:
        """Return the lease of a cluster if it was taken in this epoch of the operator's own Lease; otherwise None."""
        if epoch != self._epoch:
            self._held.clear()
            self._epoch = epoch
        return self._held.get(cluster)

    def keep(self, cluster: str, lease: NodeLease) -> None:
        """Store a lease, or the next operation number of a known lease."""
        self._held[cluster] = lease

    def drop(self, cluster: str) -> None:
        """Drop a lease that nodes reject."""
        self._held.pop(cluster, None)


class Orders:
    """Sends admin commands to one cluster.

    Args:
        epoch: Epoch of the operator's own Lease.
        endpoints: Admin endpoint of each member, as host:port.
    """

    def __init__(
        self,
        admin: NodeAdmin,
        leases: Leases,
        *,
        cluster: str,
        epoch: int,
        endpoints: dict[int, str],
        token: str,
    ) -> None:
        self._admin = admin
        self._leases = leases
        self._cluster = cluster
        self._epoch = epoch
        self._endpoints = endpoints
        self._token = token

    async def fence(self, leader: int) -> None:
        """Take the lease unless this operator has it already. Nodes then reject commands of earlier operators.

        Raises:
            OrderRefusedError: The leader refused or did not answer.
        """
        if self._leases.get(self._cluster, self._epoch) is None:
            lease = await self._admin.take_lease(self._endpoints[leader], self._token)
            self._leases.keep(self._cluster, lease)
            logger.info("acquired the admin lease of cluster %s in epoch %d", self._cluster, lease.epoch)

    async def transfer(self, *, leader: int, to: int) -> None:
        """Make the leader transfer its leadership.

        Raises:
            OrderRefusedError: The leader refused or did not answer. If it rejected the lease, the next call takes a new
                one.
        """
        await self._order(
            leader,
            lambda lease: self._admin.transfer(self._endpoints[leader], self._token, to=to, lease=lease),
        )

    async def compare(self, leader: int) -> None:
        """Make all members compute the digest of their ledgers at one position.

        Raises:
            OrderRefusedError: As for `transfer`.
        """
        address = self._endpoints[leader]
        await self._order(
            leader, lambda lease: self._admin.take_checkpoint(address, self._token, lease=lease)
        )

    async def finalize(self, *, leader: int, version: int) -> None:
        """Raise the version of the cluster.

        Raises:
            OrderRefusedError: As for `transfer`.
        """
        address = self._endpoints[leader]
        await self._order(
            leader, lambda lease: self._admin.finalize(address, self._token, version, lease=lease)
        )

    async def release_store(self, action: ReleaseStore) -> None:
        """End the hold of an object store on the log.

        Raises:
            OrderRefusedError: As for `transfer`.
        """
        address = self._endpoints[action.leader]
        await self._order(
            action.leader,
            lambda lease: self._admin.release_store(address, self._token, action.store, lease=lease),
        )

    async def close(self, leader: int) -> None:
        """Have the leader refuse all further messages.

        Raises:
            OrderRefusedError: As for `transfer`.
        """
        address = self._endpoints[leader]
        await self._order(leader, lambda lease: self._admin.close_cluster(address, self._token, lease=lease))

    async def change_member(self, action: ChangeMember) -> None:
        """Add, promote or remove a member.

        Raises:
            OrderRefusedError: As for `transfer`.
        """
        address = self._endpoints[action.leader]
        await self._order(
            action.leader, lambda lease: self._admin.change_member(address, self._token, action, lease=lease)
        )

    async def order_service(self, action: ServiceOrder | LogOrder) -> None:
        """Have the leader append a record about a service or a reader.

        Raises:
            OrderRefusedError: As for `transfer`.
        """
        address = self._endpoints[action.leader]
        await self._order(
            action.leader, lambda lease: self._admin.order_service(address, self._token, action, lease=lease)
        )

    async def _order(self, leader: int, send: Callable[[NodeLease], Awaitable[None]]) -> None:
        try:
            await self._send(leader, send)
        except OrderRefusedError as error:
            if error.kind != "sequence_gap":
                raise
            # Idempotent commands, such as a transfer of the leadership or a checkpoint, use up no number. The
            # refused command has changed nothing, and a new lease tells the next number.
            self._leases.drop(self._cluster)
            await self._send(leader, send)

    async def _send(self, leader: int, send: Callable[[NodeLease], Awaitable[None]]) -> None:
        await self.fence(leader)
        lease = self._leases.get(self._cluster, self._epoch)
        assert lease is not None, "it was just taken"  # noqa: S101  # a bug of ours
        try:
            await send(lease)
        except OrderRefusedError as error:
            if error.kind in _LEASE_IS_GONE:
                self._leases.drop(self._cluster)
            raise
        self._leases.keep(self._cluster, replace(lease, next_operation=lease.next_operation + 1))
