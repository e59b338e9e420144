"""Status of a node, as its native part reports it and `GET /v1/status` returns it.

Unknown fields are ignored, so that the tools of one release can read the status of nodes of the next.
"""

from enum import StrEnum
from typing import Annotated, Final
from uuid import UUID

import msgspec
from msgspec import Meta, Struct

from sequencer._problems import Problem, Step
from sequencer._system._certificate_dates import Validity
from sequencer.node.config import Durability, Idle
from sequencer.node.gateway_status import GatewayGroup, GatewayTrouble
from sequencer.node.reader_status import ReaderStatus
from sequencer.node.service_status import ConnectedReplica as ConnectedReplica
from sequencer.node.service_status import EarlyStart as EarlyStart
from sequencer.node.service_status import ExpectedService as ExpectedService
from sequencer.node.service_status import PendingSwitch as PendingSwitch
from sequencer.node.service_status import ReplicaShare as ReplicaShare
from sequencer.node.service_status import ServiceBase as ServiceBase
from sequencer.node.service_status import ServiceStatus as ServiceStatus
from sequencer.performance.values import Performance

NEAR_LIMIT: Final = 0.8
"""Part of a limit from which `doctor` warns. The alerts have the same number."""


class Role(StrEnum):
    """A node's part in the current term."""

    LEADER = "leader"
    """Admits messages and replicates them."""
    FOLLOWER = "follower"
    """Follows a leader, or waits for one."""
    PRE_CANDIDATE = "pre_candidate"
    """Asks the voters whether an election could succeed."""
    CANDIDATE = "candidate"
    """Requests votes."""
    HALTED = "halted"
    """Has stopped all activity after a failure of its storage."""


class MemberRole(StrEnum):
    """A member's part in the cluster."""

    VOTER = "voter"
    """Counts for majorities."""
    LEARNER = "learner"
    """Receives the log, but counts for no majority yet."""


class Positions(Struct, frozen=True, kw_only=True):
    """Positions of the node's log, in bytes from the start of the log."""

    start: Annotated[int, Meta(description="First position of the stored log.")]
    snapshot: Annotated[
        int, Meta(description="Position of the newest saved snapshot of the core; 0 for none.")
    ]
    commit: Annotated[int, Meta(description="Commit position, as far as this node knows.")]
    durable: Annotated[int, Meta(description="Position up to which the log is durable on this node.")]
    end: Annotated[int, Meta(description="End of the log in memory.")]


class Member(Struct, frozen=True, kw_only=True):
    """One member, according to the newest membership that the node knows."""

    id: int
    role: MemberRole
    data: Annotated[UUID, Meta(description="UUID of its data.")]
    address: Annotated[str | None, Meta(description="Address of the member, if this node knows it.")] = None
    admin: Annotated[
        str | None,
        Meta(
            description="Its admin endpoint, as host:port; null for this node, and if this node does not know it."
        ),
    ] = None
    matched: Annotated[
        int | None,
        Meta(description="Position up to which it has acknowledged the log; only the leader knows it."),
    ] = None
    is_connected: Annotated[bool, Meta(description="Whether this node is connected to it.")] = False
    is_alive: Annotated[
        bool | None,
        Meta(description="Whether it has responded within the election timeout; only the leader knows it."),
    ] = None
    is_disk_low: Annotated[
        bool,
        Meta(description="Whether its disk has reached its reserve; only the leader knows it of others."),
    ] = False
    supported_version: Annotated[
        int | None,
        Meta(description="Newest cluster version that it supports; null if it has not connected yet."),
    ] = None


class Checkpoint(Struct, frozen=True, kw_only=True):
    """Digest of the node's ledger. Members with the same term and position must have the same digest."""

    term: int
    position: int
    digest: str


class Claim(Struct, frozen=True, kw_only=True):
    """Part of the log that the node may have acknowledged and lost. It votes only for members that have this part."""

    term: int
    position: int
    damaged: bool = False


class Clock(Struct, frozen=True, kw_only=True):
    """Difference between the timestamps of the log and the wall clock."""

    held_back_ns: Annotated[
        int, Meta(description="Time by which the timestamps lag behind the wall clock.")
    ] = 0
    ahead_ns: Annotated[
        int, Meta(description="Time by which the timestamps are ahead of the wall clock.")
    ] = 0


class SyncTimes(Struct, frozen=True, kw_only=True):
    """Durations of the syncs of the log that finished in the last 30 to 60 seconds."""

    count: int
    total_s: Annotated[float, Meta(description="Sum of their durations.")]
    longest_s: Annotated[
        float, Meta(description="Longest duration, including that of a sync that has not finished yet.")
    ]


class DiskRoom(Struct, frozen=True, kw_only=True):
    """Free space on the disk with the log."""

    free_bytes: int = 0
    is_low: Annotated[
        bool, Meta(description="The disk has reached its reserve, so a leader refuses messages.")
    ] = False
    is_full: Annotated[
        bool,
        Meta(
            description="The disk has no space for the next part of the log. The node stores no data until there is "
            "space."
        ),
    ] = False
    is_filling: Annotated[
        bool,
        Meta(
            description="The log uses two thirds of its disk space, and will use the rest. Trim it, release the "
            "oldest hold, or enlarge the disk."
        ),
    ] = False
    syncs: Annotated[SyncTimes | None, Meta(description="Null before release 0.3.0.")] = None


class Unverified(Struct, frozen=True, kw_only=True):
    """Part of the log that was intact when it was written, and that the node has not verified since its start."""

    start: Annotated[
        int, Meta(description="First position; rises while the node verifies the log in the background.")
    ]
    end: Annotated[int, Meta(description="End of the part. The log behind it is verified.")]


class Holder(Struct, frozen=True, kw_only=True):
    """Oldest retention hold: the service, reader, pin or archive that needs the oldest part of the log."""

    kind: Annotated[
        str,
        Meta(
            description="`service`: only the log can restore its state; `reader`: its cursor is there; "
            "`gateway`: a gateway of that group with an empty disk would start there; "
            "`pin`: a program has requested the log; `archive`: the archive does not have this part yet."
        ),
    ]
    id: Annotated[int, Meta(description="Id of the service, role group or pin; 0 for the archive.")] = 0
    name: Annotated[str | None, Meta(description="Name of the service or reader, or URL of the store.")] = (
        None
    )
    position: Annotated[int, Meta(description="First position that it needs.")]
    held_bytes: Annotated[int, Meta(description="Size of the stored log from there to the commit position.")]

    @property
    def title(self) -> str:
        """The holder as the subject of a sentence."""
        if self.kind == "gateway":
            return f"Gateway group {self.name}"
        if self.kind != "archive":
            return f"{self.kind.capitalize()} {self.name or self.id}"
        return "The archive" if self.name is None else f"The store {self.name}"


class StoreHold(Struct, frozen=True, kw_only=True):
    """An object store that holds the part of the log that it lacks."""

    store: Annotated[str, Meta(description="Its URL, as `sequencer backup release-hold` takes it.")]
    first: Annotated[int, Meta(description="The store has reported the log from here to `end`.")]
    end: Annotated[int, Meta(description="The store holds the log from here on.")]


class Restore(Struct, frozen=True, kw_only=True):
    """A restore from which the log descends."""

    ancestor: Annotated[str, Meta(description="UUID of the cluster that was restored.")]
    position: Annotated[int, Meta(description="End of the log that was restored.")]
    start: Annotated[int, Meta(description="First position of the new log.")]
    mode: Annotated[str, Meta(description="`copy`, `replacement`, or `drill`.")]


class Fence(Struct, frozen=True, kw_only=True):
    """The record with which a cluster has stopped acting, after it has stood still."""

    position: int
    time_ns: int


class Retention(Struct, frozen=True, kw_only=True):
    """Retention of the log."""

    floor: Annotated[int, Meta(description="Trim floor: the log before this position may be deleted.")] = 0
    keep_bytes: Annotated[
        int, Meta(description="Log that this node keeps when it leads, unless a hold needs more; 0 for all.")
    ] = 0
    archived: Annotated[
        int | None,
        Meta(description="End of the part that all object stores contain; null if the log is not copied."),
    ] = None
    stores: Annotated[
        tuple[StoreHold, ...], Meta(description="Stores with a hold of their own, since cluster version 4.")
    ] = ()
    restores: Annotated[
        tuple[Restore, ...], Meta(description="The last 64 restores since cluster version 4, oldest first.")
    ] = ()
    is_replaced: Annotated[
        bool,
        Meta(
            description="Whether the cluster refuses all messages, because it is replaced or being deleted."
        ),
    ] = False
    closed_at: Annotated[
        int | None, Meta(description="Position of the frame that has closed it; null while it is open.")
    ] = None
    fence: Annotated[
        Fence | None,
        Meta(description="Set until the stores confirm that no other cluster has replaced this one."),
    ] = None
    are_gateways_off: Annotated[
        bool,
        Meta(description="Whether no gateway becomes active, because the cluster is a copy or replaced."),
    ] = False
    holder: Annotated[
        Holder | None, Meta(description="Oldest hold, which limits further trims; null for none.")
    ] = None

    def fenced(self) -> Problem:
        """Describe the fence, with the steps that end it."""
        names = [one.store for one in self.stores]
        text = (
            "This cluster has stood still, or was replaced. It takes no messages and answers no queries until its "
            f"stores confirm that no other site has taken over: {', '.join(names) or 'those of its restore'}."
        )
        steps = (
            Step("Make sure that its archiver runs, and can read these stores."),
            Step(
                "If a store is lost, and no other site has taken over, run {command} with the other stores.",
                "backup activate",
                ("--skip-store", names[0] if len(names) == 1 else "URL"),
            ),
        )
        return Problem("site_fenced", text, {"stores": names}, steps)


class TlsStatus(Struct, frozen=True, kw_only=True):
    """Certificates and rules in use, and who still connects without TLS."""

    digest: Annotated[str, Meta(description="Start of the SHA-256 of ca.crt, tls.crt and access.toml.")]
    plain_members: Annotated[int, Meta(description="Connections to members without TLS.")]
    plain_programs: Annotated[
        dict[str, int], Meta(description="Other connections without TLS, by credentials.")
    ]
    refusals: Annotated[
        dict[str, str],
        Meta(description="Reason why TLS fails, by the id of a member that this node connects to."),
    ] = {}


class WaitBucket(Struct, frozen=True, kw_only=True):
    """Messages that this node acknowledged after a similar time, estimated from samples."""

    below_us: Annotated[int, Meta(description="They took less than this, and at least half of it.")]
    messages: int
    stages_us: Annotated[
        dict[str, int],
        Meta(
            description="Sum of their times in `admission`, `replication`, `disk`, `notification` and `scheduler`."
        ),
    ]


class ProcessStatus(Struct, frozen=True, kw_only=True):
    """Release, wall clock, limits and certificates of the node's process."""

    release: Annotated[str, Meta(description="Version of the package, such as 0.3.0.")]
    time_s: Annotated[float, Meta(description="Wall clock of the host, in seconds since 1970.")]
    reserve_bytes: Annotated[int, Meta(description="The setting `limits.reserve_bytes`.")]
    retain_bytes: Annotated[int, Meta(description="The setting `limits.retain_bytes`.")]
    connections_max: Annotated[
        int, Meta(description="The setting `limits.connections`; 0 up to release 0.4.0.")
    ] = 0
    certificates: Annotated[
        tuple[Validity, ...], Meta(description="The certificate in use, and its CAs; empty without TLS.")
    ] = ()
    reload_error: Annotated[
        str, Meta(description="Reason why the node does not use the present files of `tls_directory`.")
    ] = ""


class NodeStatus(Struct, frozen=True, kw_only=True):
    """Status of one node."""

    cluster: UUID
    node: int
    data: Annotated[UUID, Meta(description="UUID of its data.")]
    role: Role
    term: int
    leader: Annotated[
        int | None, Meta(description="Id of the current leader, which may be this node; null for none.")
    ] = None
    leader_address: str | None = None
    admits: Annotated[bool, Meta(description="Whether this node leads and accepts messages.")] = False
    positions: Positions
    durability: Durability
    idle: Idle
    insecure: Annotated[bool, Meta(description="Whether connections need no credentials.")] = False
    is_voter: bool
    is_caught_up: Annotated[
        bool,
        Meta(
            description="Whether this node leads and accepts messages, or follows a leader and has the whole "
            "committed log."
        ),
    ]
    claim: Claim | None = None
    members: tuple[Member, ...] = ()
    handing_over_to: Annotated[
        int | None, Meta(description="Member to which the leadership is being transferred; null for none.")
    ] = None
    takeover_ns: Annotated[
        int | None,
        Meta(description="Time from the previous leader's last message until this leader accepted messages."),
    ] = None
    cluster_version: Annotated[
        int, Meta(description="Finalized version of the cluster's formats and rules.")
    ] = 1
    supported_version: Annotated[int, Meta(description="Newest cluster version that this node supports.")] = 1
    checkpoint: Annotated[
        Checkpoint | None,
        Meta(description="Newest checkpoint since the start of the process; null for none."),
    ] = None
    clock: Clock = Clock()
    disk: DiskRoom = DiskRoom()
    unverified: Annotated[
        Unverified | None,
        Meta(description="Part of the log that the node has yet to verify in the background; null for none."),
    ] = None
    retention: Retention = Retention()
    sessions: Annotated[int, Meta(description="Sessions in the log, including idle ones.")] = 0
    connections: Annotated[int, Meta(description="Client connections.")] = 0
    subscribers: Annotated[int, Meta(description="Connections that subscribe to the log.")] = 0
    services: Annotated[tuple[ServiceStatus, ...], Meta(description="All services, by id.")] = ()
    readers: Annotated[tuple[ReaderStatus, ...], Meta(description="All readers, by role group.")] = ()
    gateways: Annotated[
        tuple[GatewayGroup, ...] | None,
        Meta(
            description="Gateways of the catalogue, which report only to the leader; null up to release 0.4.0."
        ),
    ] = None
    troubled_gateways: Annotated[
        tuple[GatewayTrouble, ...],
        Meta(description="Gateways that have halted or cannot save; only the leader has all."),
    ] = ()
    expected: Annotated[
        tuple[ExpectedService, ...], Meta(description="Services that are announced and have not registered.")
    ] = ()
    unattributed_outputs: Annotated[
        int,
        Meta(
            description="Outputs of replicas beyond the 256 that are counted separately, without refused outputs."
        ),
    ] = 0
    waits: Annotated[
        tuple[WaitBucket, ...], Meta(description="Where messages have waited since the start.")
    ] = ()
    tls: Annotated[TlsStatus | None, Meta(description="Null if the node has no certificates.")] = None
    uptime_s: float = 0.0
    process: Annotated[ProcessStatus | None, Meta(description="Null before release 0.3.0.")] = None
    performance: Annotated[
        Performance | None, Meta(description="Verdicts on what is slow; null before release 0.3.0.")
    ] = None
    is_behind: Annotated[
        bool, Meta(description="Whether this node stays more than a second behind the leader.")
    ] = False


_DECODER = msgspec.json.Decoder(NodeStatus)


def decode_status(data: bytes) -> NodeStatus:
    """Decode the result of `Node.status`.

    Raises:
        msgspec.ValidationError: The data is not a status, because the native and the Python part are of different
            releases.
    """
    return _DECODER.decode(data)


def is_ready(status: NodeStatus) -> bool:
    """Return whether the node is ready: it leads and admits, or follows a leader and holds all committed frames."""
    match status.role:
        case Role.LEADER:
            return status.is_caught_up and status.handing_over_to is None
        case Role.FOLLOWER:
            # A new member that waits for the leader's snapshot knows of no commit yet.
            return status.leader is not None and status.is_caught_up and status.positions.commit > 0
        case _:
            return False
