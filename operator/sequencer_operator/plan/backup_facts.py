"""What the object stores of a cluster contain, as frozen values. Times are in UTC."""

from dataclasses import dataclass
from datetime import datetime


@dataclass(frozen=True, kw_only=True)
class StoredSnapshot:
    """Newest snapshot of a service that all stores have."""

    service: str
    version: int | None = None
    """Version of its state; None if the pod that copies the log is of a release before 0.3.0."""
    lag_bytes: int
    """Committed log behind it."""
    stored_at: datetime


Window = tuple[tuple[datetime, datetime | None], ...]
"""First and last moment of each range that some store can restore; the last is None at the end of the stored log."""


@dataclass(frozen=True, kw_only=True)
class StoredService:
    """What one store has of a service or gateway group, also of one without a snapshot."""

    name: str
    window: Window
    replay_bytes: int = 0
    """Log that a restore has to replay for it."""
    replay_since: datetime | None = None
    """Time of the oldest part of that log, if the service has no snapshot."""


@dataclass(frozen=True, kw_only=True)
class BackupFacts:
    """State of the copies in object stores, as reported by the pod that copies the log."""

    commit: int = 0
    """Commit position as far as that pod knows. It may be old, and is 0 if the pod has reached no member."""
    position: int = 0
    """All stores have the log up to here."""
    waiting_s: float
    """Time for which the oldest missing log has been waiting for a store."""
    is_restorable: bool
    """A cluster can be restored from the end of the copy in some store."""
    trouble: str
    """Why the log is not copied to a store; otherwise empty."""
    obstacle: str = ""
    """A store from which none can, with the reason and the next step."""
    snapshots: tuple[StoredSnapshot, ...]
    stores: tuple[str, ...] = ()
    """Names of its stores."""
    window: Window | None = None
    """None before the first check."""
    services: tuple[StoredService, ...] = ()


@dataclass(frozen=True)
class RestoreStep:
    """Progress of a member that restores a backup."""

    text: str
    """The current step, as a clause."""
    is_waiting: bool
    """Whether the member waits for the replaced cluster to close."""
