"""Bodies of admin requests and their responses."""

from typing import Annotated
from uuid import UUID

from msgspec import Meta, Struct

from sequencer._records._reader_records import OrderKind
from sequencer._records._switch_records import TEXT_BYTES_MAX
from sequencer.canary._report import Gates
from sequencer.node.config import NODE_ID_MAX
from sequencer.node.logs import LogLevel
from sequencer.verdict import Terms

EXACT_MAX = 2**53 - 1
"""Largest integer that every JSON parser represents exactly. No log becomes that long."""

U32_MAX = 2**32 - 1
VERSION_MAX = 2**31 - 1
"""Largest version that can continue the state of another one."""
LEASE_TIMEOUT_MS_MAX = 3_600_000


class Lease(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Lease under which a change is made, with the number of the change.

    A lease is a session in the log. Taking the lease raises its epoch, and the cluster refuses changes with an older
    epoch (`stale_epoch`). Operations are numbered from `next_operation` in the response to that request. A repeated
    operation has no further effect.
    """

    session: Annotated[int, Meta(ge=1, le=U32_MAX)]
    epoch: Annotated[int, Meta(ge=1, le=U32_MAX)]
    operation: Annotated[int, Meta(ge=1, le=EXACT_MAX, description="Number of this operation.")]


class LeaseTake(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Take a lease. Its previous holder can make no more changes."""

    name: Annotated[str, Meta(min_length=1, max_length=64, description="Name of the lease.")] = "operator"
    timeout_ms: Annotated[
        int,
        Meta(
            ge=100,
            le=LEASE_TIMEOUT_MS_MAX,
            description="Time without use after which the lease must be taken again, in milliseconds.",
        ),
    ] = 60_000


class SavedState(Struct, frozen=True, kw_only=True):
    """Newest snapshot of the core that a node has saved: sessions, services, schemas and members."""

    position: Annotated[int, Meta(description="End of the log that the snapshot covers.")]
    snapshot: Annotated[bytes, Meta(description="The snapshot, in base64.")]


class LogTime(Struct, frozen=True, kw_only=True):
    """A time of the log.

    Attributes:
        time_ns: Nanoseconds since 1970, in UTC.
    """

    time_ns: int


class LogPosition(Struct, frozen=True, kw_only=True):
    """Where to begin reading, to get all frames from a time on."""

    position: Annotated[
        int | None,
        Meta(
            description="Position of an older committed frame close to that time; null if this node has none."
        ),
    ]


class LeaseTaken(Struct, frozen=True, kw_only=True):
    """Result of taking a lease."""

    session: int
    epoch: int
    next_operation: Annotated[int, Meta(description="Number for the first operation.")]
    ok: bool = True


class Transfer(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Transfer leadership."""

    to: Annotated[
        Annotated[int, Meta(ge=1, le=NODE_ID_MAX)] | None,
        Meta(description="Id of the new leader; null for the voter with the longest log."),
    ] = None
    lease: Lease | None = None


class MemberAdd(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Add a learner."""

    id: Annotated[int, Meta(ge=1, le=NODE_ID_MAX, description="New member id. Ids cannot be reused.")]
    data: Annotated[UUID, Meta(description="UUID of its data, as in its configuration.")]
    lease: Lease | None = None


class MemberPromote(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Make a learner a voter, once it has caught up."""

    lease: Lease | None = None


class Trim(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Trim the log before a position. Refused while a service, reader or archive needs that part."""

    floor: Annotated[int, Meta(ge=0, le=EXACT_MAX, description="First position to keep.")]
    lease: Lease | None = None


class Expect(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Announce services and readers before they are deployed. Names that the log knows stay as they are."""

    services: Annotated[tuple[str, ...], Meta(description="Names of the services.")] = ()
    readers: Annotated[tuple[str, ...], Meta(description="Names of the readers.")] = ()
    lease: Lease | None = None


class StoreRelease(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """End the hold of a store. The nodes may then trim log that the store lacks."""

    store: Annotated[
        str | None,
        Meta(description="Its name in `retention.stores` of the status; null ends the holds of all stores."),
    ]
    lease: Lease | None = None


class Close(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Close the cluster. It refuses all messages and outputs, until `sequencer backup activate` opens it again."""

    lease: Lease | None = None


class Finalize(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Finalize an upgrade. Afterwards, releases that do not support the version cannot run as members."""

    version: Annotated[
        Annotated[int, Meta(ge=1, le=255)] | None,
        Meta(description="New version of the cluster; null for the newest one that the leader supports."),
    ] = None
    lease: Lease | None = None


class CheckpointTake(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Make all members compute the digest of their ledgers at one position."""

    lease: Lease | None = None


class StrictGates(Gates, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Conditions for the promotion of a canary; the parameters of the verdict describe them."""


Version = Annotated[int, Meta(ge=1, le=VERSION_MAX, description="Version of the code.")]
Image = Annotated[
    str,
    Meta(max_length=TEXT_BYTES_MAX, description="Any description of an image. The history only records it."),
]


class ServiceSwitch(Terms, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Switch to a version if the verdict allows it. Fields without a description are parameters of the verdict."""

    version: Version
    epoch: Annotated[
        int,
        Meta(ge=1, le=U32_MAX, description="`epoch` of the verdict. Refused if there is a newer one now."),
    ]
    code: Annotated[
        str, Meta(description="`code` of the verdict. Refused if the replicas have another; empty for any.")
    ] = ""
    gates: StrictGates = StrictGates()
    image: Image = ""
    previous_image: Image = ""
    timeout_s: Annotated[
        float,
        Meta(
            ge=0, le=86_400, description="Time until the switch is void; 0 to derive it from the rehearsal."
        ),
    ] = 0.0
    lease: Lease | None = None


class ServiceRehearse(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Have the replicas of a version rehearse their switch on the current state."""

    version: Version
    is_planned: Annotated[bool, Meta(description="As for the verdict.")] = False
    repair: Annotated[int, Meta(ge=0, le=U32_MAX, description="As for the verdict.")] = 0
    lease: Lease | None = None


class ServiceVoid(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Cancel the pending switch. The old version goes on."""

    epoch: Annotated[int, Meta(ge=1, le=U32_MAX, description="Epoch that the switch would begin.")]
    text: Annotated[str, Meta(description="Reason, for the history.")] = ""
    lease: Lease | None = None


class ServiceWithdraw(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Abort a version, so that it is not promoted; or allow it again."""

    version: Version
    image: Image = ""
    is_withdrawn: bool = True
    lease: Lease | None = None


class ServiceImage(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Record the image in which the active version runs."""

    epoch: Annotated[int, Meta(ge=1, le=U32_MAX, description="Current epoch. Refused if it is over.")]
    image: Image
    lease: Lease | None = None


class ServiceSkip(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Skip the message at which the service has halted."""

    position: Annotated[int, Meta(ge=0, le=EXACT_MAX, description="`halted_at` of a replica.")]
    timer: Annotated[
        int, Meta(ge=0, le=EXACT_MAX, description="Id of the timer that has failed there; 0 for the message.")
    ] = 0
    lease: Lease | None = None


class ClaimGiveUp(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Accept that bytes which this node may have acknowledged are lost. Use it only if the cluster cannot recover."""

    term: Annotated[int, Meta(ge=0, le=EXACT_MAX, description="Term of the claim, from the status.")]
    position: Annotated[int, Meta(ge=0, le=EXACT_MAX, description="Position of the claim, from the status.")]
    lease: Lease | None = None


class LogLevelSet(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Log level of the process."""

    level: LogLevel


class RestoreStep(Struct, frozen=True, kw_only=True):
    """Progress of a node that restores a backup."""

    step: Annotated[str, Meta(description="The current step, as a clause.")]
    is_waiting: Annotated[bool, Meta(description="Whether the node waits for the replaced cluster to close.")]


class Readiness(Struct, frozen=True, kw_only=True):
    """Whether the node is ready."""

    is_ready: bool
    reason: Annotated[str, Meta(description="Explanation in one sentence.")]
    cluster_digest: Annotated[
        str | None,
        Meta(
            description="First 16 hex digits of the SHA-256 of the 16 bytes of the cluster's UUID, so that a caller "
            "can recognize the cluster before it sends a token; null while the node has no status."
        ),
    ] = None
    restore: Annotated[RestoreStep | None, Meta(description="Null unless the node restores a backup.")] = None
    known_members: Annotated[
        tuple[str, ...],
        Meta(
            description="A digest of the data UUID of each other member that has ever connected to this node. Such a "
            "member refuses to create a new log."
        ),
    ] = ()


class ReaderOrder(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Give a reader an order."""

    kind: OrderKind
    position: Annotated[int, Meta(ge=0, le=EXACT_MAX, description="Position for `skip` and `rewind`.")] = 0
    lease: Lease | None = None
