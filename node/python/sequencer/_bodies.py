"""Bodies of the frames that a host proposes; docs/reference/wire.md describes their layout."""

import struct
from enum import IntEnum

from sequencer._native import decode_body, encode_body
from sequencer.state_machine import Diverged
from sequencer.types import FrameKind

_DELETED = 1 << 63
_AGREE_REFUSED = 2**16 - 1
READS_ARCHIVE = 1 << 63
"""Flag in the hold of a service whose replicas read archived log."""
NOBODY = 2**32 - 1
"""Replica number in a report that abandons its epoch, so that the next version ends it.

The leader interprets this number and the next ones; see `admission/abandonment.rs` of `sequencer-core`.
"""
SUCCESSOR = 1 << 31
"""Flag in the number of a replica that sends outputs of an abandoned epoch."""
ABANDON_IF_REPORTED = 2**64 - 1
"""Sequence of an `output_end` that abandons the epoch if a replica has reported a difference from the log."""
ABANDON = 2**64 - 2
"""Sequence of an `output_end` that abandons the epoch unconditionally."""
CONTINUES = 1
"""Sequence of a `promote` frame whose version continues the state of the one before."""
NO_SKIP = "a skip does not help"
"""First words of a halted replica's reason, if only other code lets it continue. `service status` looks for them."""


class OwnerKind(IntEnum):
    """Kind of a schema's owner; the numbers are those on the wire."""

    SERVICE = 0
    CLASS = 1


def service_body(*, name: str, version: int, hold_bytes: int, tick_ns: int, agree: int) -> bytes:
    """Encode the registration of a service."""
    settings = {"version": version, "hold_bytes_max": hold_bytes, "tick_ns": tick_ns, "agree": agree}
    return encode_body(FrameKind.SERVICE_REGISTRATION, name=name, **settings)


def deletion_body(*, name: str) -> bytes:
    """Encode the registration that releases the service's retention hold on the log.

    The highest bit of the tick marks it; a leader keeps the service's previous tick and agreement. Leaders of the first
    release would overwrite both. The agreement is therefore above the maximum, so that they refuse the registration.
    """
    return service_body(name=name, version=1, hold_bytes=0, tick_ns=_DELETED, agree=_AGREE_REFUSED)


def reader_body(*, name: str) -> bytes:
    """Encode the registration that only declares that the replicas of a service read archived log.

    The agreement is above the maximum, so leaders of the first release refuse it.
    """
    return service_body(name=name, version=1, hold_bytes=READS_ARCHIVE, tick_ns=0, agree=_AGREE_REFUSED)


def progress_body(digest: int) -> bytes:
    """Encode a report of progress."""
    return encode_body(FrameKind.PROGRESS, digest=digest)


def promote_body(*, version: int, at: int) -> bytes:
    """Encode a promotion; `at` 0 stands for the position of its frame."""
    return encode_body(FrameKind.PROMOTE, version=version, at=at)


def read_promotion(body: bytes) -> int:
    """Decode the version of a promotion, as `LogVersion.read` takes it."""
    return int.from_bytes(body[:8], "little")


def continue_body(*, version: int, at: int, seen: int) -> bytes:
    """Encode a promotion with the state of the version before.

    Args:
        seen: Newest epoch that the caller has seen; the leader refuses the request if there is a newer one.
    """
    return promote_body(version=version, at=at) + struct.pack("<II", seen, 0)


def rollback_body(*, at: int) -> bytes:
    """Encode a rollback; `at` 0 stands for the position of its frame."""
    return encode_body(FrameKind.ROLLBACK, at=at)


def wanted_body() -> bytes:
    """Encode a marker at which every replica takes a snapshot."""
    return encode_body(FrameKind.SNAPSHOT_MARKER, what="wanted", position=0)


def registered_body() -> bytes:
    """Encode a marker that changes nothing; the leader's answer contains the position of the service's registration.

    It reports a verified snapshot at position 0. Leaders of every release answer that they know a newer one, because
    the registration counts as the first.
    """
    return encode_body(FrameKind.SNAPSHOT_MARKER, what="verified", position=0)


def is_wanted(body: bytes) -> bool:
    """Return whether a marker requests a snapshot; otherwise it reports one."""
    found = decode_body(FrameKind.SNAPSHOT_MARKER, body)
    return found is not None and found["what"] == "wanted"


def divergence_body(*, replica: int, what: int, expected: int, actual: int) -> bytes:
    """Encode a report of divergence."""
    numbers = {"replica": replica, "expected": expected, "actual": actual}
    return encode_body(FrameKind.DIVERGENCE_REPORT, what=Diverged(what).name.lower(), **numbers)


def read_divergence(body: bytes) -> tuple[int, int, int, int]:
    """Decode a report of divergence: the replica or `NOBODY`, the kind of difference, expected, actual."""
    found = decode_body(FrameKind.DIVERGENCE_REPORT, body)
    assert found is not None, "the leader has checked it"  # noqa: S101  # a bug, not an error of the user
    return found["replica"], Diverged[found["what"].upper()], found["expected"], found["actual"]


def schema_body(*, schema_id: int, version: int, owner_kind: OwnerKind, owner: int) -> bytes:
    """Encode the registration of a schema."""
    numbers = {"id": schema_id, "version": version, "owner": owner}
    return encode_body(FrameKind.SCHEMA_REGISTRATION, owner_kind=owner_kind.name.lower(), **numbers)


class SchemaOwner:
    """Owner of a schema, according to the log.

    Attributes:
        version: Newest registered version.
        kind: Whether `owner` is a service or a class of sessions.
        owner: Id of the service, or number of the class.
    """

    __slots__ = ("kind", "owner", "version")

    def __init__(self, version: int, kind: OwnerKind, owner: int) -> None:
        self.version = version
        self.kind = kind
        self.owner = owner


def read_schema(body: bytes) -> tuple[int, SchemaOwner] | None:
    """Decode the registration of a schema: its id and owner; None if a newer release wrote it."""
    found = decode_body(FrameKind.SCHEMA_REGISTRATION, body)
    if found is None:
        return None
    kind = OwnerKind[found["owner_kind"].upper()]
    return found["id"], SchemaOwner(found["version"], kind, found["owner"])
