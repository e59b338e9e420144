"""States of a gateway, with the names that metrics and logs use."""

from enum import StrEnum


class GatewayState(StrEnum):
    """See the module's description."""

    STARTING = "starting"
    """The gateway reads the existing log, and has no session yet."""
    CANARY = "canary"
    """The gateway runs a new version, and follows the log. It cannot get the role until its version is proved."""
    WARM = "warm"
    """The gateway follows the log and sends nothing."""
    GRANTED = "granted"
    """The gateway has read its own grant, and waits until it reads its first heartbeat under this grant."""
    ACTIVE = "active"
    """The gateway is active: no other one of the group sends data to clients or publishes."""
    SILENT = "silent"
    """The gateway still holds the role according to the log, but its lease has expired, so it sends nothing."""
    LEAVING = "leaving"
    """The gateway hands over its role, or stops."""
    HALTED = "halted"
    """The gateway has left its group, and waits in front of an output that its code cannot decode."""


class DemoteReason(StrEnum):
    """Reason why a gateway is no longer active."""

    TAKEN = "taken"
    """A frame in the log has ended the role."""
    SILENT = "silent"
    """The lease has expired: the gateway has read none of its heartbeats of the last half timeout."""
    HANDED_OVER = "handed_over"
    """The gateway received a request to hand over its role or to stop."""
