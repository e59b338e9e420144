"""Actions of a plan. Each action is one API call and idempotent."""

from dataclasses import dataclass
from enum import StrEnum
from typing import Literal

from sequencer_operator.api.common import JsonObject
from sequencer_operator.plan.names import FINALIZER


class Reason(StrEnum):
    """Reason of an action, as it appears in logs and metrics."""

    MISSING = "Missing"
    """A desired object does not exist."""
    CHANGED = "Changed"
    """An object differs from the desired state."""
    RECORDED = "Recorded"
    """New information about the cluster must be recorded."""
    OUTDATED = "Outdated"
    """A pod has an outdated template."""
    REFUSED = "Refused"
    """Kubernetes could not create pods, and the cause may be gone by now."""
    BROKEN = "Broken"
    """A pod cannot recover by itself."""
    NO_ROOM = "NoRoom"
    """An active replica needs the room of a pod on trial."""
    UNUSED = "Unused"
    """No other object refers to the object any more."""
    DELETED = "Deleted"
    """The resource is being deleted."""
    PROMOTED = "Promoted"
    """A new version meets all conditions."""
    RETURNED = "Returned"
    """The user has requested a return to the previous version."""
    WITHDRAWN = "Withdrawn"
    """The user has aborted a new version."""
    ABANDONED = "Abandoned"
    """The deletion has reached its time limit and must finish."""


@dataclass(frozen=True, kw_only=True)
class CreateCredentials:
    """Create a Secret with random values; an existing Secret stays unchanged."""

    manifest: JsonObject
    """The Secret without values."""
    keys: tuple[str, ...]
    reason: Reason


@dataclass(frozen=True, kw_only=True)
class CreateObject:
    """Create an object; an existing object stays unchanged."""

    manifest: JsonObject
    reason: Reason


@dataclass(frozen=True, kw_only=True)
class ApplyObject:
    """Create or update an object by server-side apply."""

    manifest: JsonObject
    reason: Reason


@dataclass(frozen=True, kw_only=True)
class DeleteObject:
    """Delete an object. A new object of the same name, with another uid, stays."""

    kind: str
    name: str
    uid: str
    """Uid of the object; empty for any object with this name."""
    reason: Reason
    namespace: str = ""
    """Namespace of the object; empty for that of the resource."""


@dataclass(frozen=True, kw_only=True)
class DeletePod:
    """Delete the pod of one member or replica, so that its StatefulSet creates a new one."""

    name: str
    uid: str
    member: int | None
    reason: Reason


@dataclass(frozen=True, kw_only=True)
class PatchObject:
    """Change fields of an object by a merge patch, where server-side apply cannot; null removes a field."""

    kind: str
    name: str
    body: JsonObject
    reason: Reason


@dataclass(frozen=True, kw_only=True)
class TransferLeadership:
    """Make a leader transfer its leadership before it is restarted."""

    leader: int
    to: int
    reason: Reason


class MemberChange(StrEnum):
    """Change of the membership."""

    ADD = "Add"
    """Add a learner, which copies the log and does not vote."""
    PROMOTE = "Promote"
    """Make it a voter."""
    REMOVE = "Remove"
    """Remove a member for ever."""


@dataclass(frozen=True, kw_only=True)
class ChangeMember:
    """Change the membership of the cluster."""

    change: MemberChange
    leader: int
    member: int
    data: str
    """Identity of the member's data."""
    reason: Reason


@dataclass(frozen=True, kw_only=True)
class CompareMembers:
    """Make all members compute the digest of their ledgers at one position."""

    leader: int
    reason: Reason


@dataclass(frozen=True, kw_only=True)
class FinalizeVersion:
    """Raise the version of the cluster for good."""

    leader: int
    version: int
    reason: Reason


@dataclass(frozen=True, kw_only=True)
class ReleaseStore:
    """End the hold of an object store on the log."""

    leader: int
    store: str | None
    """Name of the store; None for the hold that names none."""
    reason: Reason


@dataclass(frozen=True, kw_only=True)
class CloseCluster:
    """Have the leader refuse all further messages."""

    leader: int
    reason: Reason


@dataclass(frozen=True, kw_only=True)
class ServiceOrder:
    """Have the leader append a record about the versions of a service. It checks the request again."""

    leader: int
    service: int
    """Id of the service in the log."""
    route: Literal["rehearse", "switch", "withdraw", "image"]
    body: JsonObject
    reason: Reason

    @property
    def path(self) -> str:
        """Path of the request on the admin endpoint."""
        return f"/v1/services/{self.service}/{self.route}"


@dataclass(frozen=True, kw_only=True)
class LogOrder:
    """Have the leader announce services and readers, or delete a reader. It answers after the commit."""

    leader: int
    path: str
    """Path of the request on the admin endpoint."""
    body: JsonObject
    reason: Reason


@dataclass(frozen=True, kw_only=True)
class SetFinalizer:
    """Add or remove a finalizer, which keeps a cluster until its data is deleted, or a reader until its hold is."""

    name: str = FINALIZER
    is_present: bool
    reason: Reason


Action = (
    CreateCredentials
    | CreateObject
    | ApplyObject
    | DeleteObject
    | DeletePod
    | PatchObject
    | TransferLeadership
    | ChangeMember
    | CompareMembers
    | FinalizeVersion
    | ReleaseStore
    | CloseCluster
    | ServiceOrder
    | LogOrder
    | SetFinalizer
)
