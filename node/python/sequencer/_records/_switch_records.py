"""The typed records with which a service changes its version, as values.

The layouts are defined in the crate `sequencer-wire`, and docs/internals/exactly-once.md has the leader's rules. All
records need cluster version 3. Send one with

    client.command(FrameKind.CLUSTER_VERSION, encode(record), source_id=service, replica=replica)

A field `request` is the position of the `switch` or `export_wanted` record that a record answers.
"""

import struct
from collections.abc import Iterable, Mapping
from enum import StrEnum
from typing import Any, Final, NamedTuple

import msgspec
from msgspec import Struct

from sequencer import _native
from sequencer._records._rules import Rules
from sequencer._records._starts import ServiceStart
from sequencer.types import FrameKind, Position

SWITCH_CLUSTER_VERSION: Final = 3
"""Cluster version that all these records need."""
REPAIR_CLUSTER_VERSION: Final = 6
"""Cluster version that a repair needs, and any other switch to the version that is active."""
TEXT_BYTES_MAX: Final = 1024
"""Largest size of a text field. `encode` shortens the explanations `text` and `problem`, and refuses other texts."""
PART_BYTES_MAX: Final = 60 << 10
"""Size of `ExportPart.data` that fits into a frame with any settings of the cluster."""
LOG_EXPORT_BYTES_MAX: Final = 64 << 20
"""Largest export that the leader admits in parts."""
REPORT_BYTES_MAX: Final = 256 << 10
"""Largest argument of `Client.report`."""

# Id of a schema, the highest version that the target reads, and the registered version, which the leader fills in.
_SCHEMA_LIMIT = struct.Struct("<HHH")


class SwitchKind(StrEnum):
    """Direction of a switch."""

    PROMOTION = "promotion"
    """Newer code continues."""
    ROLLBACK = "rollback"
    """Older code continues."""
    REWIND = "rewind"
    """The version before returns with its own state. Only the history has this kind, for a `rollback` frame."""
    REPAIR = "repair"
    """The next version, which may be the active one, has computed the state again, and exports it itself."""


class SwitchMethod(StrEnum):
    """How the next version gets its state."""

    TRANSFER = "transfer"
    """The old replicas export their state, and the new ones convert it."""
    IN_PROCESS = "in_process"
    """The new replicas have computed the old state with the old code, and convert it in place."""
    FRAME_CONTINUED = "frame_continued"
    """A `promote` frame that continues the state; the record only describes it."""
    FRAME_RECOMPUTED = "frame_recomputed"
    """A `promote` frame whose version computes its own state; the record only describes it."""


class ExportPurpose(StrEnum):
    """Reason for an export outside of a switch."""

    REHEARSAL = "rehearsal"
    """A standby wants to try the conversion."""
    BASE = "base"
    """Replicas without state will start from this export, so older log is no longer needed."""
    SAMPLES = "samples"
    """A standby wants the answers to sampled queries."""


class ExportPlace(StrEnum):
    """Place of an export's bytes."""

    LOG = "log"
    """In `export_part` records before the `exported` record."""
    STORE = "store"
    """In the object stores."""
    NONE = "none"
    """Nowhere: the state stays in the process, or the export failed."""


class VoidReason(StrEnum):
    """Reason why a switch did not happen."""

    FAILED = "failed"
    """The export or the conversion failed."""
    DEADLINE = "deadline"
    """The switch was not decided within its timeout, or the cluster was restored meanwhile."""
    CANCELLED = "cancelled"
    """An administrator cancelled it."""
    DIFFERS = "differs"
    """Replicas of the new version computed different states."""


class SwitchRecord(Struct, frozen=True, kw_only=True):
    """Start of a switch. It uses up the epoch `seen + 1`, whether it ends with `Converted` or with `Void`.

    Attributes:
        seen: Newest epoch that the caller has seen.
        version: Version that becomes active, as `encode_version` numbers it.
        continues: Version of the code that is active now.
        votes: Number of different replicas that must send an equal `Converted`; 1 to 64.
        timeout_ns: Log time after which the leader makes the switch void; 1 ms to one day.
        code: Digest of the code that was approved.
        image: Image of the new version; opaque to the cluster, as is `previous_image`.
        may_lose: Attributes that the conversion may drop; `("*",)` for all.
        schemas: Id of each schema that the new version handles, with the highest version that it reads. For a
            rollback, the leader lowers the schemas of clients to these versions, and restores them after `Void`.
    """

    seen: int
    version: int
    continues: int
    kind: SwitchKind
    method: SwitchMethod
    votes: int = 1
    timeout_ns: int = 60_000_000_000
    code: str = ""
    image: str = ""
    previous_image: str = ""
    may_lose: tuple[str, ...] = ()
    schemas: tuple[tuple[int, int], ...] = ()

    @property
    def epoch(self) -> int:
        """Epoch that the new version gets."""
        return self.seen + 1

    @property
    def is_frame_switch(self) -> bool:
        """Whether the record only describes the `promote` frame behind it, so that nothing waits for a decision."""
        return self.method in (SwitchMethod.FRAME_CONTINUED, SwitchMethod.FRAME_RECOMPUTED)


BEFORE_SWITCH: Final = 0
"""Version in a request for a rehearsal that announces a switch. The active version exports in its own shape."""
PREPARATION_S_MAX: Final = 4.0
"""Time behind that request for which the leader waits until the standbys with tables have prepared."""


class ExportWanted(Struct, frozen=True, kw_only=True):
    """Request to the active replicas to export their state.

    While an equal request is unanswered and younger than 10 s, the leader answers with the position of that one.

    Attributes:
        version: Version of the code whose shape of the state is wanted, or `BEFORE_SWITCH`.
    """

    purpose: ExportPurpose
    version: int


class RepairWanted(Struct, frozen=True, kw_only=True):
    """Request to the replicas of a version to compute the state again. It replaces the request before it.

    Attributes:
        version: Version of the code; 0 only ends the request before.
        position: Position of the base of `epoch`, which is the wrong one.
        compares: 1 if an active replica can export the present state, for a comparison.
    """

    version: int
    position: int = 0
    epoch: int = 0
    compares: int = 0


def epoch_consent(epoch: int) -> str:
    """Return the name by which a repair may replace what an epoch has computed; it stands in `may_lose`."""
    return f"epoch-{epoch}"


def repaired_epoch(may_lose: Iterable[str]) -> int:
    """Return the epoch at whose base a repair begins, given the consents in its `switch` record."""
    numbers = (one.removeprefix("epoch-") for one in may_lose if one.startswith("epoch-"))
    return min((int(one) for one in numbers if one.isdecimal()), default=0)


class ExportPart(Struct, frozen=True, kw_only=True):
    """Part of an export in the log. A part with offset 0 replaces all earlier parts for its request.

    The leader refuses the parts of a second sender with `export_taken`, until the first has been silent for 2 s. A new
    leader knows no sender, and refuses with `export_gap`: begin again at offset 0.

    Attributes:
        hash: Hash of the whole export, as in `Exported`. With `replica`, it identifies the sender.
    """

    request: int
    replica: int
    hash: int
    offset: int
    data: bytes


class Exported(Struct, frozen=True, kw_only=True):
    """An export is complete, or has failed. The leader admits one for each request.

    For a switch, send it once the log contains output `k`. If it has a `problem`, the leader appends `Void` instead.
    For a switch or a base, `agree` replicas must send records that differ only in `replica` and `seconds_ns`; until
    then the answer is `voted`. With the place `log`, the parts of any replica with that hash must be complete.

    Attributes:
        position: The state includes all frames before this position.
        k: Last output sequence of `epoch` at that position.
        digest: Digest of the state; 0 if it was not computed.
        hash: Hash of the export's bytes, of 64 bits.
        seconds_ns: Time that the export took.
        problem: Reason why the export failed; empty if it did not.
    """

    request: int
    replica: int
    epoch: int
    position: int
    k: int
    digest: int = 0
    size: int = 0
    hash: int = 0
    place: ExportPlace = ExportPlace.NONE
    seconds_ns: int = 0
    problem: str = ""


class Converted(Struct, frozen=True, kw_only=True):
    """The new version has the state, and its epoch begins.

    Each request is the vote of the `replica` of its command. The answer `voted` means that more are needed. A new
    leader knows no votes, so repeat the request until the log has a decision.

    Attributes:
        version: As in the `SwitchRecord`.
        start: First position of the new epoch: the position in `Exported`.
        digest: Digest of the converted state.
        rules: Rules of the new epoch. The leader decides them, and names them in the header of the frame.
    """

    request: int
    epoch: int
    version: int
    start: int
    digest: int
    rules: Rules = Rules.LENIENT


class Void(Struct, frozen=True, kw_only=True):
    """The switch does not happen, and the old version goes on."""

    request: int
    reason: VoidReason
    text: str = ""


class Objection(Struct, frozen=True, kw_only=True):
    """Finding of a canary. For the same version, epoch and code, the leader admits only a higher count.

    Attributes:
        epoch: Active epoch, with which the canary was compared.
        code: Digest of the canary's code, environment and expectations.
        cause: Position of the first input with a finding.
        text: Description without user data.
    """

    version: int
    epoch: int
    code: str
    count: int
    cause: int = 0
    text: str = ""


class Withdrawal(Struct, frozen=True, kw_only=True):
    """A version is aborted, or is allowed again. Allowing it without an image concerns all of its images."""

    version: int
    image: str = ""
    is_withdrawn: bool = True


class ActiveImage(Struct, frozen=True, kw_only=True):
    """Image in which the version of the current epoch runs. A switch replaces it with its own `image`."""

    epoch: int
    image: str


class InvariantsChecked(Struct, frozen=True, kw_only=True):
    """Result of a replica's check. The log gets only a result that differs from the one before.

    Attributes:
        position: Position of the checked state.
        held_at: Newest position at which the replica has seen the violated invariants hold; 0 for none.
        halts: 1 if the replicas halt at this frame, because a violation is not accepted. The leader sets it.
        violated: Names of the violated invariants, separated by commas.
    """

    position: int
    held_at: int
    epoch: int
    halts: int = 0
    violated: str

    @property
    def names(self) -> tuple[str, ...]:
        """The violated invariants, each as `Machine.method`."""
        return tuple(filter(None, self.violated.split(",")))


class ViolationAccepted(Struct, frozen=True, kw_only=True):
    """An administrator lets the replicas go on behind the `InvariantsChecked` at this position."""

    report: int


type Record = (
    SwitchRecord
    | ExportWanted
    | ExportPart
    | Exported
    | Converted
    | Void
    | Objection
    | Withdrawal
    | ActiveImage
    | InvariantsChecked
    | ViolationAccepted
    | RepairWanted
)

_TYPES: Final[dict[str, type[Record]]] = {
    "switch": SwitchRecord,
    "export_wanted": ExportWanted,
    "export_part": ExportPart,
    "exported": Exported,
    "converted": Converted,
    "void": Void,
    "objection": Objection,
    "withdrawal": Withdrawal,
    "image": ActiveImage,
    "invariants_checked": InvariantsChecked,
    "violation_accepted": ViolationAccepted,
    "repair_wanted": RepairWanted,
}
RECORD_NAMES: Final = tuple(_TYPES)
_NAMES: Final = {type_: name for name, type_ in _TYPES.items()}


def encode(record: Record) -> bytes:
    """Encode a record as the body of a `cluster_version` command.

    Raises:
        ValueError: A value does not fit into its field.
    """
    values = msgspec.structs.asdict(record)
    values.pop("rules", None)
    for name in values.keys() & {"text", "problem"}:
        values[name] = fitting_text(values[name])
    if isinstance(record, SwitchRecord):
        values["may_lose"] = ",".join(record.may_lose)
        values["schemas"] = b"".join(_SCHEMA_LIMIT.pack(*limit, 0) for limit in record.schemas)
    return _native.encode_record(_NAMES[type(record)], **values)[2]


def _decode(name: str, values: dict[str, Any]) -> Record:
    if name == "switch":
        values["may_lose"] = values["may_lose"].split(",") if values["may_lose"] else ()
        values["schemas"] = [limit[:2] for limit in _SCHEMA_LIMIT.iter_unpack(values["schemas"])]
    elif name == "withdrawal":
        values["is_withdrawn"] = bool(values["is_withdrawn"])
    return msgspec.convert(values, _TYPES[name])


def fitting_text(text: str) -> str:
    """Cut a text to the size that a field of a record holds."""
    return text.encode(errors="replace")[:TEXT_BYTES_MAX].decode(errors="ignore")


def read_records(frames: bytes, at: int, *, service: int) -> list[tuple[Position, Position, Record]]:
    """Return position, end and value of each record of a service, in order. This is cheap if there are none.

    Args:
        frames: Whole frames that a subscription has verified.
        at: Position of their first byte.
    """
    found = _native.find_records(frames, at=at, service=service)
    return [(start, end, _decode(name, values)) for start, end, name, values in found if name in _TYPES]


def read_frame(frame: _native.Frame) -> Record | None:
    """Return the record in a frame, whose source id is the service; None for any other frame."""
    if frame.kind != FrameKind.CLUSTER_VERSION:
        return None
    found = _native.decode_record(frame.kind, frame.payload, epoch=frame.epoch, sequence=0)
    if found is None or found[0] not in _TYPES:
        return None
    return _decode(found[0], found[1] | {"rules": Rules.read(frame.schema_version)})


class Base(NamedTuple):
    """Position from which a replica without state reads the log, and the epoch and version of the state there.

    Attributes:
        request: Position of the `switch` or `export_wanted` record that the export answers.
    """

    position: Position
    epoch: int
    version: int
    request: Position = Position(0)


class OpenEpoch(NamedTuple):
    """An epoch that has not ended.

    Attributes:
        is_continued: Whether it continues the state of the one before; None if it was announced before the cluster had
            version 3.
    """

    number: int
    version: int
    start: Position
    is_continued: bool | None


class SchemaRow(NamedTuple):
    """A registered schema; `owner_kind` is a number of `OwnerKind`."""

    id: int
    version: int
    owner_kind: int
    owner: int


class NamedBuild(NamedTuple):
    """A build that the log names, and the position from which it has computed the log itself."""

    build: int
    checked_from: Position


class Whereabouts(Struct, frozen=True, kw_only=True):
    """What a replica must know to start without reading the whole log. All of it is committed.

    Attributes:
        end: End of the log that the other fields describe; a frame begins there.
        registered_at: First position that the state depends on: the registration, unless `start` says otherwise.
        start: None if the service begins at its registration.
        epochs: The epoch whose outputs are admitted, and those that `promote` and `rollback` frames have announced.
        pending: Position of the `switch` record that waits for its decision; 0 for none.
        schemas: All schemas of the cluster.
        rules: Number and rules of the first epoch and of `epochs`, except for lenient ones.
        strict: The same from a leader of release 0.4.0: numbers of the strict epochs.
        skips: Position and timer of the newest skips in strict epochs.
        builds: The last builds that have begun in the first of `epochs`, oldest first.
        code: Digest of the code that was approved for that epoch; empty for none.
        last_cause: Cause of the newest output.
    """

    end: Position
    registered_at: Position
    cluster_version: int
    base: Base | None
    epochs: tuple[OpenEpoch, ...]
    pending: Position
    schemas: tuple[SchemaRow, ...]
    start: ServiceStart | None = None
    rules: tuple[tuple[int, Rules], ...] = ()
    strict: tuple[int, ...] = ()
    skips: tuple[tuple[Position, int], ...] = ()
    builds: tuple[NamedBuild, ...] = ()
    code: str = ""
    last_cause: Position = Position(0)

    @property
    def rules_by_epoch(self) -> dict[int, Rules]:
        """Rules of the first epoch and of `epochs`; lenient ones are missing."""
        return dict.fromkeys(self.strict, Rules.STRICT) | dict(self.rules)


def find_base_request() -> bytes:
    """Encode the `cluster_version` command that asks for the base of a service; see `read_whereabouts`."""
    return _native.encode_request("find_base")[2]


def read_whereabouts(answer: Mapping[str, Any]) -> Whereabouts | None:
    """Decode the answer to `find_base_request`. Repeat the request instead if the refusal `is_retryable`.

    Returns:
        None if the service is not registered, or if the leader is of an earlier release and refuses.
    """
    return msgspec.convert(answer, Whereabouts) if answer.get("outcome") == "whereabouts" else None
