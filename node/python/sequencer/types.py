"""Types of the log's numbers: plain integers at run time, distinct for the type checker."""

import zlib
from dataclasses import dataclass
from enum import IntEnum
from typing import NewType

from sequencer._wordings import Wording

Position = NewType("Position", int)
"""Byte offset in the log, 0 to 2**64 - 1; every frame starts at a multiple of 8."""

Term = NewType("Term", int)
"""Raft term, rising from 1; 0 stands for "before the first term"."""

NodeId = NewType("NodeId", int)
"""Id of a cluster member, 0 to 2**32 - 1; not reused after the member is removed."""


class FrameKind(IntEnum):
    """Kind of a frame in the log. The numbers are those of docs/reference/wire.md and never change."""

    NEW_TERM = 1
    """First frame of a term. Names the term, the previous term and the leader."""
    MESSAGE = 2
    """Message that a client published."""
    OUTPUT = 3
    """Output of a service, caused by an earlier frame."""
    OUTPUT_END = 4
    """End of a service's epoch: the version that emitted it sends no more outputs in this epoch."""
    PROGRESS = 5
    """Position up to which a service has applied the log, with the digest of its state there."""
    DIVERGENCE_REPORT = 6
    """Report of a replica whose output or digest differs from the log, or the decision to abandon an epoch."""
    SKIP = 7
    """Order of an operator to the services to skip one frame."""
    SEQUENCED_QUERY = 8
    """Query that a service answers from its state at exactly this position."""
    SESSION_OPEN = 9
    """Opening of a client's session, for the first time or again with a higher epoch."""
    SESSION_CLOSE = 10
    """End of a client's session."""
    TICK = 11
    """Time passed without other frames; limits the delay of timers."""
    ROLE_GRANTED = 12
    """A gateway became active or warm, in a new epoch."""
    SNAPSHOT_MARKER = 13
    """Every replica of a service takes a snapshot of the position behind this frame; or a snapshot was verified."""
    MEMBERSHIP = 14
    """Voters and learners from this position on."""
    TRIM_FLOOR = 15
    """The log below the named position is no longer needed."""
    SCHEMA_REGISTRATION = 16
    """Registration of a schema id and version, with their owner."""
    SERVICE_REGISTRATION = 17
    """Registration of a service, or a change of its settings."""
    PROMOTE = 18
    """The new version answers every cause from here on. With sequence 1, it continues the state of the one before."""
    CANCEL = 19
    """Cancellation of a prepared promotion."""
    ROLLBACK = 20
    """The previous version answers every cause again, from this position on."""
    CLUSTER_VERSION = 21
    """Cluster version from this position on, where members compare their ledgers; with version 0, a typed record."""
    RETENTION = 22
    """Change of a hold on the trim floor: the position of an archive, a pin, or the removal of a hold."""


@dataclass(frozen=True, slots=True)
class QueryAnswer[T]:
    """Answer of a service to a query outside of the log, with the position of the state it describes."""

    value: T
    """The answer."""
    position: Position
    """Position of the newest frame in that state.

    As `at_least` of the next query, it excludes answers from an older state.
    """
    version: int
    """Version of the service that answered."""
    replica: int
    """Number of the replica that answered."""


def service_id(name: str) -> int:
    """Return the id of a service, derived from its name alone, so that replicas and clients compute the same id.

    If two names have the same id, the cluster refuses the registration of the second one.
    """
    return zlib.crc32(name.encode()) or 1


def parse_service(text: str) -> int:
    """Return the id of a service that a person has selected by its name or by its id."""
    is_id = text.isascii() and text.isdigit() and len(text) <= 10 and int(text) < 2**32
    return int(text) if is_id else service_id(text)


def with_service_name(text: str, service: int, name: object) -> str:
    """Replace the id of a service by its name, in a message of a node or an engine. Both know only ids."""
    return Wording.SERVICE_ID.pattern.sub(
        lambda found: str(name) if found[0] == str(service) else found[0], text
    )
