"""The status of a `SequencerCluster`, which the operator writes."""

from typing import Annotated, Literal

from pydantic import Field

from sequencer_operator.api.common import Condition, Model, PerformanceStatus
from sequencer_operator.api.pods import ReferenceState
from sequencer_operator.api.security import TlsStatus


class MemberStatus(Model):
    """Status of one member."""

    id: int
    """Member id."""
    data: str
    """UUID of the member's data."""
    kube_node: str = ""
    """Kubernetes node to which the operator has pinned the member; empty without pinning."""
    zone_label: str | None = None
    """Node label, as `key=value`, of the zone in which a member without pinning must stay."""
    address: str = ""
    """Address for members and clients."""
    role: Literal["Leader", "Follower", "Candidate", "Learner", "Unknown"] = "Unknown"
    """Raft role."""
    initialised: bool = False
    """The member has created its data. The operator never creates it again, even after a disk loss."""
    healthy: bool = False
    """The member runs, answers and has caught up with the log."""
    reason: str = ""
    """Why the member is unhealthy."""
    cause: str = ""
    """The reason as one word for programs, such as `NoPod`, `DataLost` or `KubeNodeNotReady`."""
    initial: bool = True
    """The cluster began with this member."""
    leaving: bool = False
    """The operator is removing this member."""


class FormerMember(Model):
    """Member that has left the cluster."""

    id: int
    """Member id, which is never used again."""
    data: str
    """UUID of the member's data."""
    host: str
    """Its last IP address or DNS name."""
    initial: bool
    """The cluster began with this member."""


class OperationStatus(Model):
    """Operation in progress."""

    type: Literal["Restart", "Upgrade", "Return", "Replace", "Scale", "Delete"]
    """`Upgrade` to another image, `Return` from a rejected one, `Restart` for another change of the resource, `Replace`
    for a lost member, or `Scale` for another number of members."""
    member: int
    """Member that the operator is changing."""
    started_at: Annotated[str, Field(json_schema_extra={"format": "date-time"})]
    """Start time of the change to this member."""
    began_at: Annotated[str, Field(json_schema_extra={"format": "date-time"})] | None = None
    """Start time of the operation."""
    state: Literal[
        "Checking",
        "Backup",
        "Pulling",
        "Restarting",
        "CatchingUp",
        "Comparing",
        "Transferring",
        "Joining",
        "Leaving",
        "Waiting",
    ] = "Restarting"
    """Current step. No member has been stopped while it is `Checking`, `Backup` or `Pulling`."""
    message: str = ""
    """What happens now."""
    image: str = ""
    """Image that all members get."""
    previous_image: str = ""
    """Image that they had before."""
    updated: int = 0
    """Number of members that are up to date and healthy."""
    log_position: int | None = None
    """Commit position when the operation began. The object stores must have the log up to here."""
    term: int = 0
    """Raft term when the operation began."""
    longest_gap_ms: int | None = None
    """Longest time so far from the last message of one leader until the next one accepted messages, in milliseconds."""


class PastOperation(Model):
    """Operation that has ended."""

    type: Literal["Restart", "Upgrade", "Return", "Replace", "Scale", "Delete"]
    """Operation type."""
    image: str = ""
    """Image that all members were to get."""
    previous_image: str = ""
    """Image that they had before."""
    result: Literal["Succeeded", "Returned", "Stopped"]
    """`Returned`: a member has failed, so all members return to the previous image. `Stopped`: the resource has
    changed."""
    message: str = ""
    """Reason of the result."""
    began_at: Annotated[str, Field(json_schema_extra={"format": "date-time"})]
    """Start time."""
    ended_at: Annotated[str, Field(json_schema_extra={"format": "date-time"})]
    """End time."""
    longest_gap_ms: int | None = None
    """Longest time from the last message of one leader until the next one accepted messages, in milliseconds."""


class Versions(Model):
    """Versions of the formats and rules that the members share."""

    finalized: int = 1
    """Version in use. The operator refuses images that do not support it."""
    supported: int = 1
    """Newest version that all members support. A downgrade is possible until this version is finalized."""
    finalize_at: Annotated[str, Field(json_schema_extra={"format": "date-time"})] | None = None
    """Time at which the operator finalizes that version, if all members stay ready."""


class RejectedImage(Model):
    """Image with which a member has failed. A change of `spec.image` or `spec.restart` ends the rejection."""

    image: str
    """The rejected image."""
    restart: str = ""
    """Value of `spec.restart` at that time."""
    running: str
    """Image that the members have instead."""
    reason: str = ""
    """Why it was rejected."""


class RestoreState(Model):
    """Restore with which the cluster has begun."""

    cluster: str
    """UUID of the cluster whose log this one continues."""
    options: str
    """Hash of the options with which the initial members restore."""
    is_waiting: bool | None = None
    """Whether the initial members wait as a secondary site; absent if they never have."""


class SecondaryState(Model):
    """Cost of a failover to this secondary site."""

    stored_until: Annotated[str, Field(json_schema_extra={"format": "date-time"})]
    """Time of the newest frame in the store that is furthest behind. A failover loses at most the messages since."""
    checked_at: Annotated[str, Field(json_schema_extra={"format": "date-time"})]
    """Time at which the members have last read all stores."""
    takeover_seconds: int
    """Estimated time for the restore and the start of the services, without the start of pods."""


class TimeRange(Model):
    """Moments to which a restore is possible; both ends are included."""

    first: Annotated[str, Field(json_schema_extra={"format": "date-time"})]
    """Oldest moment."""
    last: Annotated[str, Field(json_schema_extra={"format": "date-time"})] | None = None
    """Newest moment; absent if the range reaches the end of the stored log."""


class ServiceWindow(Model):
    """Moments to which the state of one service or gateway group can be restored."""

    name: str
    """Name in the log."""
    window: Annotated[list[TimeRange], Field(max_length=16)] = []
    """Its newest ranges, oldest first."""


class BackupState(Model):
    """Observed state of the copies in object storage."""

    snapshot_at: Annotated[str, Field(json_schema_extra={"format": "date-time"})] | None = None
    """Time of the newest snapshot in all stores. With several services, that of the service with the oldest one."""
    window: Annotated[list[TimeRange], Field(max_length=16)] | None = None
    """Newest ranges to which the whole cluster can be restored, oldest first, with gaps between them; absent while the
    archiver has not checked the stores, or does not answer."""
    services: Annotated[list[ServiceWindow], Field(max_length=64)] = []
    """Services and gateway groups whose own window differs from that."""
    final_position: int | None = None
    """Commit position of the leader when the deletion began. The data is deleted once the log up to here is stored."""
    stores: Annotated[list[str], Field(max_length=64)] = []
    """Names of the stores of the archiver, and of former ones whose hold on the log is not released yet."""


class OrphanedService(Model):
    """Service for which the cluster keeps the log, although it has neither a resource nor a replica."""

    name: str
    """Name in the log."""
    id: int
    """Id in the log."""


class SequencerClusterStatus(Model):
    """Observed state of a cluster."""

    observed_generation: int = 0
    """Spec generation that this status describes; -1 before the operator has seen the resource."""
    cluster_id: str = ""
    """UUID of the cluster."""
    image: str = ""
    """Image of the members. During an upgrade it is the previous one, until all members have the new one."""
    storage: Literal["Host", "Claim"] | None = None
    """Type of the members' storage."""
    phase: Literal[
        "Pending",
        "Forming",
        "Ready",
        "Degraded",
        "Restarting",
        "QuorumLost",
        "Paused",
        "Deleting",
        "Secondary",
    ] = "Pending"
    """State of the members in one word. The condition `Ready` also says whether they match the resource."""
    ready: str = ""
    """Healthy members, such as 3/3."""
    replicas: int = 0
    """Number of members."""
    selector: str = ""
    """Label selector of their pods."""
    leader: int | None = None
    """Member id of the leader."""
    leader_moved_at: Annotated[str, Field(json_schema_extra={"format": "date-time"})] | None = None
    """Time of the last attempt to move the leadership to `spec.placement.leaderZone`."""
    term: int = 0
    """Raft term of the leader."""
    addresses: str = ""
    """Addresses for clients, separated by commas."""
    members: Annotated[list[MemberStatus], Field(max_length=9)] = []
    """Members, sorted by id."""
    learners: Annotated[list[MemberStatus], Field(max_length=7)] | None = None
    """Learners of `spec.learners`, sorted by id; see the condition `LearnersReady`."""
    former_members: Annotated[list[FormerMember], Field(max_length=8)] = []
    """Initial members that have left, and the highest id that has left."""
    replace_lost_by_default: bool = False
    """Value of `spec.placement.replaceLost` while that field is absent; fixed when the cluster is created."""
    operation: OperationStatus | None = None
    """Operation in progress, if any."""
    history: Annotated[list[PastOperation], Field(max_length=10)] = []
    """Past operations, the newest first."""
    rejected: RejectedImage | None = None
    """Image with which a member has failed, if `spec.image` still names it."""
    diverged: RejectedImage | None = None
    """Image with which the state of a member has differed, while `spec.image` names it or a member has it."""
    versions: Versions | None = None
    """Versions of the formats and rules that the members share."""
    backup: BackupState | None = None
    """State of the copies in object storage; absent without `spec.backup`, once no store holds the log."""
    restore: RestoreState | None = None
    """Restore with which the cluster has begun."""
    secondary: SecondaryState | None = None
    """Cost of a failover, while this cluster waits as a secondary site."""
    orphaned_services: Annotated[list[OrphanedService], Field(max_length=64)] | None = None
    """Services in the log without a resource or a replica. Apply their manifests again, or release the log with
    `kubectl sequencer service delete`."""
    tls: TlsStatus | None = None
    """State of encryption; absent if it is disabled."""
    references: list[ReferenceState] | None = None
    """Secret that the pod of the backup reads."""
    performance: PerformanceStatus | None = None
    """Verdicts on the disks and on the log's clock; see the condition `DisksAndClockOk`."""
    conditions: Annotated[
        list[Condition],
        Field(
            max_length=24,
            json_schema_extra={"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["type"]},
        ),
    ] = []
    """Conditions of the cluster."""
