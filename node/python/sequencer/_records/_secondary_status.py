"""What the members and programs of a secondary site report."""

from datetime import datetime

import msgspec


class ActiveService(msgspec.Struct, frozen=True, kw_only=True):
    """The code that answers for one service at the end of the stored log."""

    name: str
    epoch: int
    version: int
    """Version of its replicas."""
    image: str
    """Text by which the operator names its image in the log; empty on own hosts."""


class StoreCheck(msgspec.Struct, frozen=True, kw_only=True):
    """Whether the primary can be restored from one store alone."""

    store: str
    obstacle: str
    """Why it cannot, or why that is unknown, with the next step; empty if it can."""
    checked_at: datetime | None = None
    """End of the last check that has read the store."""
    position: int = 0
    """End of the log that this check has read."""
    stored_until: datetime | None = None
    """Time of the newest frame there. A failover from this store loses the messages behind it."""
    restore_s: float = 0.0
    """Estimated time that a restore needs to read this store."""


class SecondaryStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Status of a member that waits to replace the primary."""

    cluster: str
    """UUID that the cluster gets."""
    primary: str
    member: int
    founders: int
    """Number of initial members."""
    stores: tuple[StoreCheck, ...]
    services: tuple[ActiveService, ...]
    """The services that need a replica here; without those in `ignored`."""
    ignored: tuple[str, ...]
    has_begun: bool
    """Whether a switchover has asked the primary to close, and has not finished."""
    time: datetime
    """Time of this member's clock."""


class ProgramStatus(msgspec.Struct, frozen=True, kw_only=True):
    """Status of a program that waits for the members. Only a replica has a service, and proves its code."""

    primary: str
    obstacle: str = ""
    """Why its code could not continue the primary's work, or why that is unknown; empty if it could."""
    service: str = ""
    version: int = 0
    epoch: int = 0
    """Epoch whose outputs its last drill has reproduced; 0 for none."""
    build: str = ""
    """Its build in hexadecimal, if the stored log names that as the primary's; otherwise empty."""
    drilled_at: datetime | None = None
    start_s: float = 0.0
    """Estimated time that it needs to load the stored state, and to catch up."""
