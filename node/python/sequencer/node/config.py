"""Configuration of a node: frozen structs, with the meaning, unit, default and bounds of each field.

Users write it as TOML, and the native node receives it as JSON. `docs/reference/node-config.md` is generated from this
module. `config_check` contains the rules that concern several fields.
"""

from enum import StrEnum
from typing import Annotated
from uuid import UUID

from msgspec import Meta, Struct

NODE_ID_MAX = 2**32 - 2
"""The ids 0 and 2**32 - 1 are reserved for "no member" and "all members"."""

ADDRESS_BYTES_MAX = 255
IDENTITY_BYTES_MAX = 64
VOTERS_MAX = 9
PAYLOAD_BYTES_MAX = 2**20 - 48
"""A frame has at most 1 MiB, including its header of 48 bytes."""

BLOCK_BYTES_MIN = 64 * 1024
"""Size of the blocks in which memory holds the end of the log, unless the largest frame is larger."""

GIB = 2**30
MIB = 2**20
ELECTION_TIMEOUT_MS_MAX = 3_600_000

NodeNumber = Annotated[int, Meta(ge=1, le=NODE_ID_MAX)]
Bytes = Annotated[int, Meta(extra={"unit": "bytes"})]
Milliseconds = Annotated[int, Meta(extra={"unit": "ms"})]


class Durability(StrEnum):
    """When the leader acknowledges a message."""

    FSYNC = "fsync"
    """After a majority has synced it to disk."""
    MEMORY = "memory"
    """After a majority has it in the memory of the host. It survives a crash of the process, but not of the host."""


class Idle(StrEnum):
    """How the event loop of the node waits for work."""

    WAIT = "wait"
    """Sleeps until there is work. An idle node needs no CPU time, but waking up takes some microseconds."""
    YIELD = "yield"
    """Polls continuously, and yields the CPU to other threads in between."""
    SPIN = "spin"
    """Polls continuously. The node needs a CPU core of its own."""


class CredentialRole(StrEnum):
    """Role of a connection, which determines the permitted requests."""

    PEER = "peer"
    """Another member of the cluster."""
    CLIENT = "client"
    """A client that publishes, reads the log or sends queries."""
    OPERATOR = "operator"
    """A client that may also send commands, for example to change services."""


class Founder(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """An initial voter of the cluster."""

    id: Annotated[NodeNumber, Meta(description="Member id.")]
    data: Annotated[UUID, Meta(description="UUID of its data.")]


class PeerAddress(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, omit_defaults=True):
    """Address of another member."""

    id: Annotated[NodeNumber, Meta(description="Member id.")]
    address: Annotated[
        str, Meta(description="Address of the member, as host:port.", extra={"bytes_max": ADDRESS_BYTES_MAX})
    ]
    admin: Annotated[
        str,
        Meta(
            description="Its admin endpoint, as host:port, which this node names to tools. Needed only if the ports "
            "of the member differ from those of this node. Releases before 0.3.0 refuse this field."
        ),
    ] = ""


# In the file the field is called `class`, which is a keyword in Python.
class Credential(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True, rename={"class_": "class"}):
    """Credentials that members or clients connect with: a name, a secret and a role."""

    name: Annotated[
        str,
        Meta(
            min_length=1,
            description="Unique name of the credentials.",
            extra={"bytes_max": IDENTITY_BYTES_MAX},
        ),
    ]
    secret_file: Annotated[
        str,
        Meta(
            min_length=1,
            description="File with the secret, at least 32 random bytes. Surrounding white space is ignored. The "
            "secret itself is never sent.",
        ),
    ]
    role: Annotated[CredentialRole, Meta(description="Role of connections with these credentials.")]
    class_: Annotated[
        int,
        Meta(
            ge=0,
            le=65534,
            description="Class of the sessions that are opened with these credentials. A session may only use schemas "
            "that belong to its class.",
        ),
    ] = 0


class Limits(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Limits of the node. Requests that exceed one are refused with a typed error."""

    sessions: Annotated[
        int, Meta(ge=1, le=16_000_000, description="Maximum number of sessions, including idle ones.")
    ] = 100_000
    connections: Annotated[
        int,
        Meta(
            ge=1,
            le=1_000_000,
            description="Maximum number of concurrent connections of clients and operators. Members do not count.",
        ),
    ] = 10_000
    segment_bytes: Annotated[
        Bytes,
        Meta(
            ge=128 * 1024,
            le=16 * GIB,
            multiple_of=512,
            description="Size of each log segment file. It cannot be changed after `--init`.",
        ),
    ] = 64 * MIB
    reserve_bytes: Annotated[
        Bytes,
        Meta(
            ge=0,
            le=2**62,
            description="Disk space that is reserved for consensus and trims. The cluster refuses new messages while "
            "the leader has less free space, or while fewer than a majority of the voters have more. Voters that do "
            "not respond count as full.",
        ),
    ] = GIB
    snapshot_every_bytes: Annotated[
        Bytes,
        Meta(
            ge=1,
            le=2**62,
            description="Size of the log between two snapshots of the core. A restarted node replays about that much.",
        ),
    ] = 256 * MIB
    retain_bytes: Annotated[
        Bytes,
        Meta(
            ge=0,
            le=2**62,
            description="Committed log to keep. The leader trims older parts that no retention hold covers. With "
            "0, it trims only what a backup has, and keeps a third of the room on its disk. "
            "With a backup, each trim waits until the archiver has verified the stored copy. "
            "A registered service holds the log from its base or registration on, as far as "
            "no object store has it. `sequencer status` names the oldest hold, and `sequencer service delete` releases "
            "that of a service.",
        ),
    ] = 0
    buffer_bytes: Annotated[
        Bytes,
        Meta(
            ge=MIB,
            le=16 * GIB,
            description="Memory for the end of the log, allocated at the start. Followers and subscribers that lag "
            "further behind are served from disk.",
        ),
    ] = 32 * MIB
    uncommitted_bytes: Annotated[
        Bytes,
        Meta(
            ge=BLOCK_BYTES_MIN,
            le=8 * GIB,
            description="Maximum size of the uncommitted log. Above it, the leader refuses new messages.",
        ),
    ] = 8 * MIB
    inflight_bytes: Annotated[
        Bytes,
        Meta(
            ge=BLOCK_BYTES_MIN,
            le=8 * GIB,
            description="Maximum size of the unacknowledged log in flight to one follower.",
        ),
    ] = 8 * MIB
    payload_bytes: Annotated[
        Bytes,
        Meta(ge=1, le=PAYLOAD_BYTES_MAX, description="Maximum size of a message; the same on all members."),
    ] = 1_048_000


class Timing(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """Timeouts; the same on all members."""

    election_timeout_ms: Annotated[
        Milliseconds,
        Meta(
            ge=3,
            le=ELECTION_TIMEOUT_MS_MAX,
            description="A follower without a leader starts an election after one to two times this.",
        ),
    ] = 300
    heartbeat_ms: Annotated[
        Milliseconds,
        Meta(
            ge=1,
            le=ELECTION_TIMEOUT_MS_MAX // 3,
            description="Heartbeat interval of the leader; at most a third of `election_timeout_ms`.",
        ),
    ] = 50
    run_ahead_us: Annotated[
        int,
        Meta(
            ge=0,
            le=10_000,
            description="Longest wait of the leader for the answer of a replica that runs ahead, so that a message and "
            "its answer share one sync. With 0, no replica runs ahead.",
        ),
    ] = 100


class NodeConfig(Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """One member of a cluster."""

    cluster: Annotated[UUID, Meta(description="UUID of the cluster; the same on all members.")]
    node: Annotated[
        NodeNumber,
        Meta(description="Member id. Never reuse an id, not even for the same host after its data is lost."),
    ]
    data: Annotated[
        UUID,
        Meta(
            description="UUID of the data in `directory`. `sequencer node --init` writes it to the log, and each "
            "start checks it."
        ),
    ]
    directory: Annotated[
        str,
        Meta(
            min_length=1,
            description="Directory for the log and the counters. A relative path is relative to the configuration "
            "file.",
        ),
    ]
    listen: Annotated[
        str,
        Meta(
            description="Address on which the node accepts members and clients, as host:port. Port 0 selects a free "
            "one.",
            extra={"bytes_max": ADDRESS_BYTES_MAX},
        ),
    ]
    advertise: Annotated[
        str,
        Meta(
            description="Address under which members and clients reach the node, as host:port; empty for that of "
            "`listen`. Required if `listen` stands for all interfaces, such as 0.0.0.0.",
            extra={"bytes_max": ADDRESS_BYTES_MAX},
        ),
    ] = ""
    admin: Annotated[
        str, Meta(description="Address of the admin endpoint (HTTP), as host:port; empty for none.")
    ] = "127.0.0.1:7401"
    admin_token_file: Annotated[
        str,
        Meta(
            description="File with the bearer token for admin requests, at least 32 bytes. Required without TLS, "
            "unless `insecure` is true. `/healthz` and `/readyz` need no token."
        ),
    ] = ""
    tls_directory: Annotated[
        str,
        Meta(
            description="Directory with ca.crt, tls.crt, tls.key and access.toml, which the node reads again when they "
            "change; see security.md. With it, both ports require TLS, and neither credentials nor a token. Default: "
            "the variable SEQUENCER_NODE_TLS_DIR."
        ),
    ] = ""
    durability: Annotated[
        Durability, Meta(description="When the leader acknowledges a message; the same on all members.")
    ] = Durability.FSYNC
    idle: Annotated[Idle, Meta(description="How the event loop of the node waits for work.")] = Idle.WAIT
    insecure: Annotated[
        bool,
        Meta(
            description="Accept connections without credentials; the status shows this. Use it only where nobody else "
            "can connect."
        ),
    ] = False
    founders: Annotated[
        tuple[Founder, ...],
        Meta(
            max_length=VOTERS_MAX,
            description="Initial voters of the cluster; the same on each of them. Nodes that join later may leave it "
            "empty.",
        ),
    ] = ()
    peers: Annotated[
        tuple[PeerAddress, ...],
        Meta(description="Addresses of other members. The node ignores its own entry."),
    ] = ()
    credentials: Annotated[
        tuple[Credential, ...],
        Meta(
            description="Accepted credentials. At least one with the role `peer` is required unless `insecure` is true."
        ),
    ] = ()
    limits: Annotated[Limits, Meta(description="Limits of the node.")] = Limits()
    timing: Annotated[Timing, Meta(description="Raft timeouts.")] = Timing()
