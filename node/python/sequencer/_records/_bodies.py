"""Encodes and decodes the bodies of frames, and names the records in them.

The layouts and all reserved values are defined in the crate `sequencer-wire`; docs/reference/wire.md describes them.
No other module takes a body apart.
"""

from collections.abc import Iterable
from enum import IntEnum
from typing import Any, Literal, NamedTuple

from sequencer._native import (
    Frame,
    decode_body,
    decode_record,
    decode_version,
    encode_body,
    encode_record,
    encode_request,
)
from sequencer.errors import FailedError
from sequencer.types import FrameKind, Position

_DIFFERENCES = ("output", "digest")
_SHOWN_BYTES_MAX = 48
_RECOMPUTED_SEQUENCE = 2
_NO_CLASS = 2**16 - 1
STANDBYS_CHECKED = 1
"""Epoch in a command for a `promote` or `rollback` frame: no standby loses the state, or the user accepts that."""
UNANSWERED = 2
"""The same, but the leader refuses a return to a lower version once a continued state has answered."""
RECOMPUTED = 4
"""Bit beside these marks: the `promote` frame shall say that the version has a state of its own."""
NO_SERVICE = 2**32 - 1
"""Argument `service` of `decode_inputs`, for a reader that is no replica. It filters all outputs by their schema."""


class OwnerKind(IntEnum):
    """Kind of a schema's owner; the numbers are those on the wire."""

    SERVICE = 0
    CLASS = 1


class Record(NamedTuple):
    """Fact that a frame states beyond its kind, such as `take_over` or `service_deleted`."""

    name: str
    fields: dict[str, Any]

    def __str__(self) -> str:
        shown = (
            f"{name}={_field_text(value)}" for name, value in self.fields.items() if value not in ("", b"")
        )
        return " ".join((self.name, *shown))


def _field_text(value: object) -> str:
    if isinstance(value, bytes):
        return f"0x{value.hex()}" if len(value) <= _SHOWN_BYTES_MAX else f"({len(value)} bytes)"
    return repr(value) if isinstance(value, str) and value.split() != [value] else str(value)


def read_record(frame: Frame) -> Record | None:
    """Decode the record in a frame; None for an ordinary frame of its kind."""
    found = decode_record(frame.kind, frame.payload, epoch=frame.epoch, sequence=frame.source_sequence)
    if found is None:
        return None
    name, fields = found
    if frame.kind == FrameKind.SERVICE_REGISTRATION or name in ("switch", "converted"):
        # The version may be a return.
        version, runner = decode_version(fields["version"])
        if version != runner:
            del fields["version"]
            fields = {"version": version, "runner": runner, **fields}
    return Record(name, fields)


def _fields(kind: FrameKind, body: bytes) -> dict[str, Any]:
    """Decode a body that the caller cannot do without."""
    found = decode_body(kind, body)
    if found is None:
        raise FailedError(
            f"This release cannot read the body 0x{body.hex()} of a {kind.name.lower()} frame. Upgrade it."
        )
    return found


def service_body(
    *, name: str, version: int, hold_bytes: int, tick_ns: int, agree: int, reads_archive: bool = False
) -> bytes:
    """Encode the registration of a service; `reads_archive` declares that its replicas read archived log."""
    settings = {"version": version, "hold_bytes_max": hold_bytes, "tick_ns": tick_ns, "agree": agree}
    if reads_archive:
        return encode_record("archive_reader", name=name, **settings)[2]
    return encode_body(FrameKind.SERVICE_REGISTRATION, name=name, **settings)


def registered_names(frames: Iterable[Frame]) -> dict[int, str]:
    """Return the names of the services that these frames register, by id."""
    kind = FrameKind.SERVICE_REGISTRATION
    bodies = ((frame.source_id, decode_body(kind, frame.payload)) for frame in frames if frame.kind == kind)
    return {service: body["name"] for service, body in bodies if body is not None}


def deletion_body(*, name: str) -> bytes:
    """Encode the registration that releases the service's retention hold on the log."""
    return encode_request("delete_service", name=name)[2]


def reader_body(*, name: str) -> bytes:
    """Encode the registration that only declares that the replicas of a service read archived log."""
    return encode_request("declare_archive_reader", name=name)[2]


def read_query(body: bytes) -> bytes:
    """Decode a sequenced query: the request, without the id of its service."""
    request: bytes = _fields(FrameKind.SEQUENCED_QUERY, body)["request"]
    return request


def read_session_name(body: bytes) -> str | None:
    """Decode the name of an opened session; None if a newer release wrote the body."""
    found = decode_body(FrameKind.SESSION_OPEN, body)
    return None if found is None else found["name"]


def read_role_grant(body: bytes) -> tuple[int, int] | None:
    """Decode the grant of a role: the group, and the epoch of the session; None if a newer release wrote it."""
    found = decode_body(FrameKind.ROLE_GRANTED, body)
    return None if found is None else (found["group"], found["session_epoch"])


def progress_body(digest: int) -> bytes:
    """Encode a report of progress."""
    return encode_body(FrameKind.PROGRESS, digest=digest)


def read_digest(body: bytes) -> int:
    """Decode the digest in a report of progress."""
    digest: int = _fields(FrameKind.PROGRESS, body)["digest"]
    return digest


def promote_body(*, version: int, at: int) -> bytes:
    """Encode a promotion; `at` 0 stands for the position of its frame."""
    return encode_body(FrameKind.PROMOTE, version=version, at=at)


def read_promotion(body: bytes) -> int:
    """Decode the version of a promotion, as `LogVersion.read` takes it."""
    version: int = _fields(FrameKind.PROMOTE, body)["version"]
    return version


def continues_state(body: bytes, *, sequence: int) -> bool:
    """Return whether a promotion with this source sequence continues the state of the version before."""
    found = decode_record(FrameKind.PROMOTE, body, epoch=0, sequence=sequence)
    return found is not None and (found[0] == "continuation" or found[1]["state"] == "continued")


def recomputes_state(*, sequence: int) -> bool:
    """Return whether a promotion with this source sequence says that its version has a state of its own."""
    return sequence == _RECOMPUTED_SEQUENCE


def read_epoch_start(frame: Frame) -> Position:
    """Return the position at which the epoch of a promotion or a rollback begins."""
    return Position(max(frame.at, _fields(FrameKind(frame.kind), frame.payload)["at"]))


def continue_body(*, version: int, at: int, seen: int) -> bytes:
    """Encode a promotion with the state of the version before.

    Args:
        seen: Newest epoch that the caller has seen; the leader refuses the request if there is a newer one.
    """
    return encode_request("continue", version=version, at=at, seen=seen)[2]


def rollback_body(*, at: int) -> bytes:
    """Encode a rollback; `at` 0 stands for the position of its frame."""
    return encode_body(FrameKind.ROLLBACK, at=at)


def wanted_body() -> bytes:
    """Encode a marker at which every replica takes a snapshot."""
    return encode_body(FrameKind.SNAPSHOT_MARKER, what="wanted", position=0)


def registered_body() -> bytes:
    """Encode a marker that changes nothing; the leader's answer contains the position of the service's registration."""
    return encode_request("find_registration")[2]


def is_wanted(body: bytes) -> bool:
    """Return whether a marker requests a snapshot; otherwise it reports one."""
    found = decode_body(FrameKind.SNAPSHOT_MARKER, body)
    return found is not None and found["what"] == "wanted"


def divergence_body(*, replica: int, what: int, expected: int, actual: int) -> bytes:
    """Encode a report of divergence; `what` is a number of `Diverged`."""
    numbers = {"replica": replica, "expected": expected, "actual": actual}
    return encode_body(FrameKind.DIVERGENCE_REPORT, what=_DIFFERENCES[what], **numbers)


def read_divergence(body: bytes) -> tuple[int, int, int, int]:
    """Decode a report of divergence: the replica, the number of `Diverged`, expected, actual.

    The values of a take-over have no meaning; see `is_take_over`.
    """
    found = _fields(FrameKind.DIVERGENCE_REPORT, body)
    return found["replica"], _DIFFERENCES.index(found["what"]), found["expected"], found["actual"]


def is_take_over(body: bytes) -> bool:
    """Return whether this divergence report abandons an epoch, so that the next version ends it."""
    return decode_record(FrameKind.DIVERGENCE_REPORT, body, epoch=0, sequence=0) == ("take_over", {})


def take_over_sequence(*, if_reported: bool = False) -> int:
    """Return the output sequence of an `output_end` that asks the leader to abandon the epoch.

    Args:
        if_reported: The leader refuses unless a replica has reported a difference from the log.
    """
    return encode_request("take_over_if_reported" if if_reported else "take_over_now")[1]


def archived_body(position: Position | None) -> bytes:
    """Encode the report that the log up to a position is archived; None reports that it is no longer copied."""
    if position is None:
        return encode_record("archive_ended")[2]
    return encode_body(FrameKind.RETENTION, what="archived", position=position, bytes_max=0, id=0)


def store_body(record: Literal["store_added", "store_released"], store: str) -> bytes:
    """Encode the record that begins or ends the hold of a store, as the body of a `cluster_version` command."""
    # fault: release-frees-nothing
    return encode_record(record, store=store)[2]


def stored_body(store: str, first: Position, end: Position) -> bytes:
    """Encode the report that a store has the log between two positions, as the body of a `cluster_version` command."""
    return encode_record("stored", store=store, first=first, end=end)[2]


def replaced_body() -> bytes:
    """Encode the change after which a cluster refuses all messages, because a restored one replaces it."""
    return encode_record("cluster_replaced")[2]


def activating_bodies() -> tuple[bytes, ...]:
    """Encode the change that opens a replaced cluster again, and the one that turns on the gateways of a copy."""
    return encode_record("cluster_reopened")[2], encode_record("gateways_on")[2]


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

    @property
    def is_released(self) -> bool:
        """Whether `sequencer schema release` has taken the schema from its owner, so that it has none."""
        return self.kind is OwnerKind.CLASS and self.owner == _NO_CLASS


def read_schema(body: bytes) -> tuple[int, SchemaOwner] | None:
    """Decode the registration of a schema: its id and owner; None if a newer release wrote it."""
    found = decode_body(FrameKind.SCHEMA_REGISTRATION, body)
    if found is None:
        return None
    kind = OwnerKind[found["owner_kind"].upper()]
    return found["id"], SchemaOwner(found["version"], kind, found["owner"])
