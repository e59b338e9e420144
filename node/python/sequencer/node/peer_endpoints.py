"""Where the admin endpoints of the other members are, so that a tool needs the address of only one node."""

import hashlib
from uuid import UUID

from sequencer._system._addresses import is_loopback
from sequencer.node.config import NodeConfig
from sequencer.node.config_check import split_address


def admin_endpoint_of(config: NodeConfig, member: int, address: str | None) -> str | None:
    """Return the admin endpoint of another member, as host:port; None if this node does not know it.

    It is the one in `peers`. Otherwise, a member with this node's port for the log is expected to have this node's
    admin port too, unless that is closed to other hosts here.
    """
    if member == config.node:
        return None
    if written := next((peer.admin for peer in config.peers if peer.id == member), ""):
        return written
    other, own, admin = (
        split_address(one) for one in (address or "", config.advertise or config.listen, config.admin)
    )
    if other is None or own is None or admin is None or other[1] != own[1] or admin[1] == 0:
        return None
    if is_loopback(admin[0]) and admin[0] != own[0]:
        return None
    return f"[{other[0]}]:{admin[1]}" if ":" in other[0] else f"{other[0]}:{admin[1]}"


def cluster_digest(cluster: UUID) -> str:
    """Return the value by which a caller recognizes a cluster whose UUID it knows, before it sends a token."""
    return hashlib.sha256(cluster.bytes).hexdigest()[:16]
