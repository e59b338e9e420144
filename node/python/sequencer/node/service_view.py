"""Everything that a node knows about the versions of one service. It is too large for the status of the node."""

from enum import StrEnum
from typing import Annotated

import msgspec
from msgspec import Meta, Struct

from sequencer._records._switch_records import Record, SwitchKind, SwitchMethod, VoidReason, encode
from sequencer.node.status import ServiceStatus


class SwitchOutcome(StrEnum):
    """State of a switch."""

    PENDING = "pending"
    """The log has not decided it yet."""
    CONVERTED = "converted"
    """Its epoch has begun."""
    VOID = "void"
    """It did not happen."""


class SwitchEntry(Struct, frozen=True, kw_only=True):
    """One switch in the history of a service."""

    at: Annotated[int, Meta(description="Position of the record or frame that requested it.")]
    time_ns: Annotated[int, Meta(description="Log time of the request, in ns since 1970.")]
    epoch: Annotated[int, Meta(description="Epoch of the new version.")]
    version: Annotated[int, Meta(description="Version of the code that becomes active.")]
    run_by: Annotated[
        int | None, Meta(description="Version whose replicas run that code; null if it has its own.")
    ] = None
    continues: Annotated[int, Meta(description="Version of the code that was active before.")]
    kind: SwitchKind
    method: SwitchMethod
    outcome: SwitchOutcome
    start: Annotated[
        int | None, Meta(description="First position of the new epoch; null unless it has begun.")
    ] = None
    decided_ns: Annotated[int | None, Meta(description="Log time of the outcome; null while pending.")] = None
    digest: Annotated[
        str, Meta(description="Digest of the converted state, in hexadecimal; empty if there is none.")
    ] = ""
    reason: Annotated[VoidReason | None, Meta(description="Why it is void; null otherwise.")] = None
    text: Annotated[str, Meta(description="Explanation of the reason.")] = ""
    code: Annotated[str, Meta(description="Digest of the code that was approved.")] = ""
    image: Annotated[str, Meta(description="Image of the new version, as the caller described it.")] = ""
    previous_image: Annotated[str, Meta(description="Image of the version before.")] = ""


class BuildEntry(Struct, frozen=True, kw_only=True):
    """A build that has begun to answer."""

    build: Annotated[str, Meta(description="Digest of its code and packages, in hexadecimal.")]
    epoch: int
    at: Annotated[int, Meta(description="Position of its record.")]
    time_ns: Annotated[int, Meta(description="Log time of its record, in ns since 1970.")]
    checked_from: Annotated[int, Meta(description="Position from which it has computed the log itself.")]
    compared: Annotated[
        int, Meta(description="Outputs in the log that it has reproduced before it sent any.")
    ]


class ObjectionEntry(Struct, frozen=True, kw_only=True):
    """Findings of the canaries with one code, in one epoch."""

    version: int
    epoch: Annotated[int, Meta(description="Active epoch, with which the canary was compared.")]
    code: Annotated[str, Meta(description="Digest of the canary's code, environment and expectations.")]
    count: Annotated[int, Meta(description="Highest number of findings that a replica has reported.")]
    cause: Annotated[int, Meta(description="Position of the first input with a finding.")] = 0
    text: str = ""


class WithdrawnVersion(Struct, frozen=True, kw_only=True):
    """A version that was aborted, or that a rollback has left."""

    version: int
    image: str = ""


class RegisteredSchema(Struct, frozen=True, kw_only=True):
    """A schema of the cluster."""

    id: int
    version: Annotated[int, Meta(description="Highest version that the leader admits.")]
    emitter: Annotated[int | None, Meta(description="Service that owns it; null if clients do.")] = None


class OfferReport(Struct, frozen=True, kw_only=True):
    """A replica that is connected to the leader, with its newest report."""

    replica: int
    version: Annotated[int, Meta(description="Version that it runs, as the log encodes it.")]
    data: Annotated[
        bytes | None, Meta(description="The report; null if it has sent none, like replicas before 0.3.0.")
    ] = None
    age_s: Annotated[float | None, Meta(description="Time since the report arrived.")] = None


class HaltingViolation(Struct, frozen=True, kw_only=True):
    """The report of violated invariants at which the replicas halt."""

    at: Annotated[int, Meta(description="Position of the report.")]
    position: Annotated[int, Meta(description="Position of the checked state.")]
    held_at: Annotated[int, Meta(description="Newest position at which they were seen to hold; 0 for none.")]
    invariants: Annotated[
        tuple[str, ...], Meta(description="Those that are not accepted, as `Machine.method`.")
    ]


class ServiceView(ServiceStatus, frozen=True, kw_only=True):
    """A service with its past. A leader returns it only when all of it is committed."""

    cluster_version: Annotated[int, Meta(description="Finalized version of the cluster.")] = 1
    time_ns: Annotated[int, Meta(description="Present log time, in ns since 1970.")] = 0
    commit: Annotated[int, Meta(description="End of the log that the view describes.")] = 0
    registered_at: Annotated[int, Meta(description="First position that its state depends on.")] = 0
    log_start: Annotated[int, Meta(description="First position of the log that the node has.")] = 0
    kept_from: Annotated[int, Meta(description="The same, or an earlier one that a store has reported.")] = 0
    restored_at: Annotated[
        int | None,
        Meta(description="Start of this cluster's log, if it was restored with this service; else null."),
    ] = None
    last_skipped: Annotated[
        int | None, Meta(description="Highest position of an input that a strict epoch skips; null for none.")
    ] = None
    catalogue_at: Annotated[
        int, Meta(description="Position of the newest declaration or switch of any program.")
    ] = 0
    history: Annotated[
        tuple[SwitchEntry, ...],
        Meta(description="The last 128 switches since cluster version 3, oldest first, with a pending one."),
    ] = ()
    builds: Annotated[
        tuple[BuildEntry, ...], Meta(description="The last 16 builds since cluster version 5, oldest first.")
    ] = ()
    objections: Annotated[
        tuple[ObjectionEntry, ...], Meta(description="The last 16 objections, oldest first.")
    ] = ()
    withdrawn: Annotated[
        tuple[WithdrawnVersion, ...], Meta(description="The last 32 withdrawn versions, oldest first.")
    ] = ()
    violation: Annotated[
        HaltingViolation | None,
        Meta(description="Null unless the log halts the service at a violated invariant."),
    ] = None
    schemas: Annotated[tuple[RegisteredSchema, ...], Meta(description="All schemas of the cluster.")] = ()
    reports: Annotated[
        tuple[OfferReport, ...] | None, Meta(description="Replicas of all versions; null except on a leader.")
    ] = None


def view_command(service: int) -> dict[str, object]:
    """Return the argument of `Node.command` whose result is a `ServiceView`, or else has the key `refusal`."""
    return {"do": "service_view", "id": service}


def record_command(service: int, record: Record) -> dict[str, object]:
    """Return the argument of `Node.command` that appends a record. It may be given a `lease` like other commands."""
    return {"do": "service_record", "id": service, "body": encode(record).hex()}


def skip_command(service: int, position: int, timer: int = 0) -> dict[str, object]:
    """Return the argument of `Node.command` that makes a service skip a frame, or the firing of a timer there."""
    return {"do": "service_skip", "id": service, "position": position, "timer": timer}


def decode_view(data: bytes) -> ServiceView:
    """Decode a result of `view_command` that is no refusal."""
    return msgspec.json.decode(data, type=ServiceView)
