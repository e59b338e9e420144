"""Native functions and classes of the Rust crates, exported by the crate `sequencer-python`."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import Any, Final, Literal, Self, TypedDict, final, type_check_only

import msgspec
from typing_extensions import disjoint_base

from sequencer.types import NodeId, Position, Term

__all__ = [
    "ALIGNMENT",
    "CLUSTER_VERSION",
    "DECIMAL_DIGITS_MAX",
    "DECIMAL_PRECISION",
    "FRAME_BYTES_MAX",
    "HEADER_BYTES",
    "PAYLOAD_BYTES_MAX",
    "SERVICE_KINDS",
    "Client",
    "CoreState",
    "Engine",
    "FixDictionary",
    "FixSession",
    "FlatCodec",
    "Frame",
    "GatewayReader",
    "GatewayShortcut",
    "LogScan",
    "LogWriter",
    "MachineContext",
    "NativeEcho",
    "Node",
    "Rows",
    "Run",
    "ServiceClock",
    "SteppedNode",
    "StoppedNode",
    "TableCore",
    "TableMapping",
    "TypeWalk",
    "certified_name",
    "choose_survivor",
    "decode_body",
    "decode_frames",
    "decode_inputs",
    "decode_record",
    "decode_version",
    "encode_body",
    "encode_frame",
    "encode_new_term",
    "encode_record",
    "encode_request",
    "encode_version",
    "find_records",
    "forbid_writes",
    "has_frame",
    "may_be_too_long",
    "msgpack_end",
    "read_log",
    "run_load",
    "scan_log",
    "seal",
    "seal_fix",
    "set_exact",
    "short_hashes",
    "successor_number",
    "survey_frames",
    "unseal",
]

# frame.rs

HEADER_BYTES: Final[int]
FRAME_BYTES_MAX: Final[int]
DECIMAL_DIGITS_MAX: Final[int]
DECIMAL_PRECISION: Final[int]
PAYLOAD_BYTES_MAX: Final[int]
CLUSTER_VERSION: Final[int]
ALIGNMENT: Final[int]
SERVICE_KINDS: Final[int]

@final
class Frame:
    """One verified frame of the log; immutable, compared by value."""

    @property
    def at(self) -> Position:
        """Position of the first byte."""
    @property
    def end(self) -> Position:
        """Position of the next frame."""
    @property
    def term(self) -> Term:
        """Term in which the frame was written."""
    @property
    def kind(self) -> int:
        """Kind as a number; `FrameKind(frame.kind)` names it."""
    @property
    def flags(self) -> int:
        """Always 0, because no flag is defined yet."""
    @property
    def source_id(self) -> int:
        """Id of the source: a session, a service, or the leader of a new term."""
    @property
    def source_sequence(self) -> int:
        """Sequence number that the source assigned."""
    @property
    def timestamp_ns(self) -> int:
        """Time at which the leader admitted the frame, in nanoseconds since the Unix epoch."""
    @property
    def cause(self) -> Position:
        """Position of the frame that this one answers; 0 without one."""
    @property
    def schema_id(self) -> int:
        """Schema of the payload."""
    @property
    def schema_version(self) -> int:
        """Version of that schema."""
    @property
    def epoch(self) -> int:
        """Epoch of the source: of a session, a service, or the role of a gateway; 0 for other frames."""
    @property
    def payload(self) -> bytes:
        """The payload, without padding."""
    def __eq__(self, other: object, /) -> bool: ...
    def __ne__(self, other: object, /) -> bool: ...

def encode_frame(
    kind: int,
    payload: bytes,
    *,
    at: Position,
    term: Term,
    source_id: int = 0,
    source_sequence: int = 0,
    timestamp_ns: int = 0,
    cause: Position | None = None,
    schema_id: int = 0,
    schema_version: int = 0,
    epoch: int = 0,
) -> bytes:
    """Encode one frame, padded to a multiple of 8 bytes.

    Args:
        kind: A number of `FrameKind`, except that of a new term; see `encode_new_term`.
        payload: At most `PAYLOAD_BYTES_MAX` bytes.
        at: Position of the first byte. The checksum is valid only at this position.
        term: Term of the frame. The checksum is valid only in this term.
        cause: Position of the frame that this one answers; None is written as 0.

    Raises:
        TooLargeError: The payload does not fit into one frame.
        RejectedError: The kind is unknown or a new term, the term is 0, or the frame would end past the last position.
        OverflowError: A number does not fit into its field.
    """

def encode_new_term(
    *, at: Position, term: Term, previous_term: Term, leader: NodeId, timestamp_ns: int
) -> bytes:
    """Encode the frame that opens `term`.

    Args:
        at: Position of the first byte.
        term: The new term.
        previous_term: Term of the frame before it, below `term`; 0 at the start of the log.

    Raises:
        RejectedError: `term` is not above `previous_term`, or the frame would end past the last position.
        OverflowError: A number does not fit into its field.
    """

def decode_frames(data: bytes, *, at: Position, previous_term: Term) -> list[Frame]:
    """Decode and verify all frames of `data`, which must end at a frame boundary.

    Args:
        data: Complete frames without gaps.
        at: Position of the first byte of `data` in the log.
        previous_term: Term of the frame before it; 0 at the start of the log.

    Returns:
        The frames in position order.

    Raises:
        RejectedError: A frame would end past the last position, so `at` is wrong.
        CorruptionError: Bytes are damaged or missing, or belong to another position or term. No frame is returned.
        UnsupportedError: A frame is intact, but this release does not know its version, kind or flags.
    """

# inputs.rs

def survey_frames(frames: bytes) -> tuple[int, int]:
    """Return the kinds among verified frames, as a mask over `FrameKind`, and the offset of the last frame.

    Raises:
        CorruptionError: A frame has an invalid length.
    """

type _Input = tuple[int, int, int, int, int, int, int, int, int, int, bytes]

def decode_inputs(
    frames: bytes,
    *,
    at: int,
    previous_term: int,
    kinds: int,
    schemas: frozenset[int] | None,
    service: int = 0,
) -> tuple[list[_Input], bytes]:
    """Convert complete frames into inputs of a kernel. The subscription has verified them; they are not verified again.

    Args:
        frames: Complete frames without gaps.
        at: Position of the first byte in the log.
        previous_term: Term of the frame before it.
        kinds: Frame kinds to keep, as a mask over `FrameKind`. Frames about services are always kept: outputs and their
            ends, promotions, cancellations and rollbacks, skips, progress, divergence reports, queries, registrations
            and snapshot markers.
        schemas: Schemas of the messages to keep; None keeps all messages.
        service: If above 0, outputs of other services are filtered like messages: only those with a schema in `schemas`
            are kept.

    Returns:
        For each kept frame: position, end, timestamp in ns, kind, source id, source epoch, source sequence, schema id,
        schema version, cause, payload. For every frame, kept or not, 16 bytes: position and timestamp, 8 bytes each,
        little-endian.

    Raises:
        CorruptionError: The bytes do not end at a frame boundary.
        UnsupportedError: This release does not know a frame kind.
        OverflowError: A number does not fit into its field.
    """

# fix.rs

type _Clocks = tuple[int, int]
type _FixEvent = (
    tuple[Literal["message"], int, bytes, Any]
    | tuple[
        Literal["step"],
        Literal["plain", "logon", "reset", "refusal"],
        int,
        int,
        bytes,
        tuple[tuple[bytes, bytes], ...],
    ]
    | tuple[Literal["garbled"], str]
)

@final
class FixDictionary:
    """Decodes and encodes the messages of a counterparty. All methods raise `ValueError` for invalid input.

    Args:
        files: Name and text of files in QuickFIX's format. Later ones are laid over earlier ones.
        make: Makes an empty dict for a message or an entry of a group, from its name.
    """

    def __new__(
        cls,
        files: Sequence[tuple[str, str]],
        make: Callable[[str], object],
        *,
        is_utf8: bool = False,
        has_microseconds: bool = False,
    ) -> Self: ...
    def find_message(self, name: str) -> tuple[str, str] | None:
        """Return MsgType and name of a message, given either."""
    def find_tag(self, name: str) -> int | None:
        """Return the tag of a field."""
    def decode(self, text: bytes, *, ignores_unknown: bool = False) -> Any:  # noqa: ANN401
        """Check a whole message, and return its fields in what `make` has returned."""
    def encode(self, name: str, fields: dict[Any, Any]) -> tuple[bytes, bytes]:
        """Return MsgType and the fields outside the envelope. Required fields and allowed values are not checked."""
    def refusal(self, received: bytes, reason: int, text: str) -> tuple[bytes, bytes]:
        """Return MsgType and body of the BusinessMessageReject for a message that was received earlier."""
    def read_logon(self, text: bytes) -> tuple[list[str], bytes] | None:
        """Read the first bytes of a connection; None if more are needed.

        Returns:
            BeginString, SenderCompID, TargetCompID, SenderSubID, TargetSubID and Username, and the password.
        """

def seal_fix(
    ids: tuple[str, str, str],
    code: bytes,
    body: bytes,
    *,
    number: int,
    sending_ns: int,
    original_ns: int | None = None,
) -> bytes:
    """Return a whole message. `ids` are BeginString, SenderCompID and TargetCompID."""

@final
class FixSession:
    """The session layer of an acceptor for one connection; `Session` in the crate `sequencer-fix` explains it.

    `clocks` are the wall clock and a steady clock, in nanoseconds.
    """

    def __new__(
        cls, settings: object, dictionary: FixDictionary, next_in: int, next_out: int, clocks: _Clocks
    ) -> Self: ...
    def feed(self, data: bytes) -> None: ...
    def poll(self, clocks: _Clocks) -> _FixEvent | None:
        """Return the next event.

        A message has its number, its text without secrets, and its fields. A step has its kind, the number of the
        Logon, the next incoming number, the received text, and MsgType and body of each reply.
        """
    def refusal(self, reason: int, text: str) -> tuple[bytes, bytes]:
        """Return a BusinessMessageReject for the last message that `poll` has returned."""
    @property
    def is_opening(self) -> bool: ...
    def open(self, number: int, unproven: int | None) -> None: ...
    def tick(self, next_out: int, clocks: _Clocks) -> bool:
        """Check the timeouts, and return whether anything is left to poll or to send."""

    def excuse(self, paused_ns: int, clocks: _Clocks) -> None: ...
    def log_out(self, text: str, clocks: _Clocks) -> None: ...
    @property
    def is_parting(self) -> bool: ...
    @property
    def delivered_below(self) -> int: ...
    def give_up(self, text: str, clocks: _Clocks) -> None: ...
    def rewind(self, next_in: int) -> None: ...
    @property
    def ending(self) -> str | None: ...
    @property
    def logout_text(self) -> str: ...
    def wanted(self, next_out: int) -> int:
        """Return the number of the stored message that must be written next; 0 for none."""
    @property
    def is_resending(self) -> bool: ...
    def write(self, entry: tuple[int, int, int, bytes, bytes], clocks: _Clocks) -> bool: ...
    def take_output(self) -> bytes: ...

# gateway_reader.rs

@final
class GatewayReader:
    """Reads batches of the log for one gateway, and calls its `on_log_message` and `on_batch_end`.

    Args:
        gateway: A `sequencer.gateway.Gateway`.
        decoder: A `sequencer.gateway._decoding.Decoder` for its classes.
        on_frame: Called with each frame about sessions and roles, each record, and each message of a gateway's host.
        on_hour: Called with the timestamp of the first frame of an hour, in front of that frame. Of several hours that
            begin in one batch, only the newest counts.
    """

    position: Position
    """Position up to which the log was read; in a handler, that of its frame."""
    def __new__(
        cls,
        gateway: object,
        decoder: object,
        *,
        on_frame: Callable[[_Input], None],
        on_hour: Callable[[int], None],
        hour_ns: int,
    ) -> Self: ...
    def read(self, frames: bytes, *, at: int, commit: int, end: int | None = None) -> None:
        """Process the verified frames from `position` on; with `end`, only those in front of it.

        Raises:
            BaseException: The error of a handler, now or in an earlier call.
        """
    def shortcut(self, subscription: object, look: Callable[[], None]) -> GatewayShortcut:
        """Return a replacement for the `check` of a `ContinuousSubscription`, which reads new batches at once.

        Args:
            look: Called after such a batch, if it had a frame for `on_frame`.
        """
    @property
    def last(self) -> tuple[Position, Position, int] | None:
        """Position, end and timestamp of the last frame that was processed."""
    @property
    def commit(self) -> Position:
        """Highest commit position that a batch has named."""
    @property
    def messages(self) -> int:
        """Number of messages that the gateway has received."""
    @property
    def has_failed(self) -> bool:
        """Whether a handler has raised an error. The reader then processes no further frame."""

@final
class GatewayShortcut:
    """Reads the batches that continue at its reader's position, and passes all other events to the subscription."""

    def __call__(self, events: list[_Event]) -> Iterable[_Event]:
        """Return the events for the queue. Their first batch may repeat frames, which `GatewayReader.read` skips."""

# bodies.rs

def encode_body(kind: int, **values: int | str | bytes) -> bytes:
    """Encode the body of a frame from the values of its fields; docs/reference/wire.md names them.

    Raises:
        RejectedError: No kind has that number.
        ValueError: A field is missing, or has a value of another type.
    """

def decode_body(kind: int, body: bytes) -> dict[str, Any] | None:
    """Decode the body of a frame into the values of its fields; None for a layout that this release does not know.

    Bytes behind the known fields are ignored, as a newer release may have appended fields.

    Raises:
        RejectedError: No kind has that number.
    """

def encode_record(record: str, /, **values: int | str | bytes) -> tuple[int, int, bytes]:
    """Encode a record from its name and the values of its fields; docs/reference/wire.md lists the records.

    Returns:
        Kind, source sequence and body of its frame.

    Raises:
        ValueError: No record has that name, or a field is missing or invalid.
    """

def decode_record(kind: int, body: bytes, *, epoch: int, sequence: int) -> tuple[str, dict[str, Any]] | None:
    """Return the name and the fields of the record in a frame; None for an ordinary frame of its kind.

    Raises:
        RejectedError: No kind has that number.
    """

def has_frame(frames: bytes, kind: int, source: int) -> bool:
    """Return whether verified frames have one of this kind and source."""

def find_records(
    frames: bytes, *, at: int, service: int
) -> list[tuple[Position, Position, str, dict[str, Any]]]:
    """Return position, end, name and fields of each typed record of a service in frames that are already verified.

    Raises:
        CorruptionError: The bytes do not end at a frame boundary.
    """

def encode_request(request: str, /, **values: int | str | bytes) -> tuple[int, int, bytes]:
    """Encode a named request from its name and the values of its fields; docs/reference/wire.md lists the requests.

    Returns:
        Kind, sequence and body of its command.

    Raises:
        ValueError: No request has that name, or a field is missing or has a value of another type.
    """

def encode_version(code: int, runner: int) -> int:
    """Return the number in the log of a version whose code the replicas of version `runner` run.

    Raises:
        ValueError: The versions differ, and one of them is too large for a return.
    """

def decode_version(number: int) -> tuple[int, int]:
    """Decode the number of a version in the log: the version of the code, and the version whose replicas run it."""

def successor_number(replica: int) -> int:
    """Return the number with which a replica sends the outputs of an epoch that its version has taken over."""

# kernel.rs

type _Progress = tuple[int, int, int, int]
type _Difference = tuple[int, int, int, int, int, int, int]
type _Stop = tuple[int, int, int, bool, str, object]

@final
class ServiceClock:
    """Timers and ids of the state machines of a service."""

    def __new__(cls) -> Self: ...
    def timers(self) -> tuple[list[tuple[int, int, int, bytes]], int]:
        """Return number, due time, kind and payload of each timer, by number; and the number that the next one gets."""
    def forget_request(self) -> None: ...
    def count_timers(self) -> int: ...
    def first_due_ns(self, at_least_ns: int) -> int | None:
        """Return the earliest due time from this time on; None without such a timer."""
    def load(self, timers: list[tuple[int, int, int, bytes]], next_number: int) -> None:
        """Replace all timers."""
    def limit_outputs(self, bytes_max: int, foreign: frozenset[int]) -> None:
        """Let a strict epoch stop at an output with a larger payload, or of one of these schemas."""

@final
class FlatCodec:
    """Codec of a struct whose fields are single values, or of one such value; see `sequencer.state_machine._flat`."""

    def __new__(cls, kind: type | None, fields: Sequence[object], is_positional: bool) -> Self: ...
    def encode_or(self, otherwise: Callable[[Any], bytes], value: object) -> bytes:
        """Encode a value, or call `otherwise` with an unusual one."""

@disjoint_base
class MachineContext:
    """The parts of `sequencer.state_machine.Context` that handlers use for every message."""

    def __new__(cls, clock: ServiceClock, index: int) -> Self: ...
    @property
    def position(self) -> Position:
        """Position of the input."""
    @property
    def time_ns(self) -> int:
        """Time of the input."""
    def emit(self, message: msgspec.Struct) -> None:
        """Emit an output."""
    def cancel(self, timer: int) -> bool:
        """Cancel a timer of this state machine."""
    @property
    def _is_strict(self) -> bool: ...
    @property
    def _rules(self) -> int: ...
    def _source(self) -> tuple[int, int, int, int, int]: ...
    def _append(self, schema_id: int, version: int, payload: bytes) -> None: ...
    def _count(self) -> int: ...
    def _truncate(self, count: int) -> None: ...
    def _answer(self, table: TableCore, caller: str, key: str) -> bool: ...
    def _first_cause(self) -> int | None: ...
    def _new_id(self) -> int | None: ...
    def _schedule(self, name: int, at_ns: int, payload: bytes) -> int: ...

@type_check_only
class _Gauge:
    """Figures of an engine's handlers, for any thread. A key is (False, schema) or (True, kind of a timer)."""

    def read(
        self,
    ) -> tuple[int, tuple[tuple[bool, int], int] | None, list[tuple[tuple[bool, int], int, int]]]:
        """Return the position, the running handler with the time of its input, and each handler's count and ns."""

@final
class Engine:
    """The engine of services, for state machines in Python; `sequencer-service` describes its methods.

    A call fails with a `RuntimeError` while another one applies the log.
    """

    def __new__(
        cls,
        runner: object,
        clock: ServiceClock,
        errors: tuple[type[BaseException], type[BaseException], type[BaseException]],
        *,
        service: int,
        version: int,
        replica: int,
        bad_input: str,
        progress_bytes: int,
        skips: set[int],
    ) -> Self: ...
    def apply(self, frames: bytes, at: int) -> _Stop | None: ...
    def apply_inputs(self, inputs: Sequence[_Input], upto: int, times: bytes) -> _Stop | None: ...
    def gauge(self) -> _Gauge: ...
    def sample_at(self, position: int) -> None: ...
    def take_sample(self) -> tuple[int, int] | None: ...
    def look_ahead(self, frames: bytes, at: int) -> bool: ...
    def look_ahead_inputs(self, inputs: Sequence[_Input]) -> bool: ...
    def expect_skip(self, at: int, timer: int) -> None: ...
    def begin_at(self, start: tuple[int, int, int]) -> bool: ...
    def skips(self) -> set[int]: ...
    def expect_rules(self, epoch: int, rules: int) -> bool: ...
    def skipping(self) -> tuple[int, int, int | None, int]: ...
    def first_timer_ns(self) -> int: ...
    def figures(self) -> tuple[Any, ...]: ...
    def newest(self) -> int: ...
    def messages(self) -> int: ...
    def troubles(self) -> tuple[int, int, int, bool]: ...
    def outputs(self, limit_bytes: int) -> tuple[int, int, int, int | None, bytes] | None: ...
    def rewind(self) -> None: ...
    def rewind_to(self, epoch: int, k: int) -> None: ...
    def awaited(self) -> tuple[int, int, int] | None: ...
    def keep_outputs_of(self, epoch: int | None) -> None: ...
    def take_kept(self) -> bytes: ...
    def progress(self, now: bool) -> _Progress | None: ...
    def measure(self) -> _Progress | None: ...
    def mark(self) -> _Progress | None: ...
    def copy_with(self, copies: object) -> None: ...
    def expect_mark(self) -> _Progress | None: ...
    def arrived(self, applied: int, digest: int | None) -> _Progress | None: ...
    def divergence(self) -> _Difference | None: ...
    def forget_differences(self) -> None: ...
    def reported(self) -> list[_Difference]: ...
    def bad_inputs(self) -> tuple[list[tuple[int, int, int, str, str]], list[tuple[str, int]]]: ...
    def take_registrations(self) -> list[bytes]: ...
    def place(self) -> tuple[int, int, int, int, list[tuple[Any, ...]], list[_Difference]]: ...
    def start_at(
        self,
        version: int,
        position: int,
        time_ns: int,
        mark: int,
        index: int,
        epochs: Sequence[tuple[Any, ...]],
        reported: Sequence[tuple[Any, ...]],
        ids: tuple[int, bool],
    ) -> int | None: ...
    def ids(self) -> tuple[int, bool]: ...
    def follow_versions(self, known: set[int], is_observer: bool) -> None: ...
    def change_early(self, position: int, version: int) -> None: ...
    def wanted_version(self) -> tuple[int, int | None] | None: ...
    def change_program(
        self, runner: object, clock: ServiceClock, version: int, is_observer: bool
    ) -> None: ...
    def differing_outputs(self) -> tuple[tuple[int, int, bytes] | None, tuple[int, int, bytes]] | None: ...
    def observed_difference(self) -> _Difference | None: ...
    def reload(self) -> None: ...

# archived_state.rs

@type_check_only
class _RestoreFields(TypedDict):
    ancestor: str
    position: Position
    """End of the restored log."""
    start: Position
    """Start of the new log."""
    mode: Literal["copy", "replacement", "drill"]

@final
class CoreState:
    """State of the core at a position of an archived log: sessions, services, schemas, members and terms.

    Args:
        snapshot: Earlier result of `encode`; None for the start of the log.

    Raises:
        CorruptionError, UnsupportedError: The snapshot cannot be used.
    """

    def __new__(cls, snapshot: bytes | None = None) -> CoreState: ...
    @property
    def position(self) -> Position:
        """End of the applied log."""
    @property
    def term(self) -> Term:
        """Term of the last frame."""
    @property
    def time_ns(self) -> int:
        """Time of the newest frame, in ns since the Unix epoch."""
    @property
    def version(self) -> int:
        """Cluster version."""
    @property
    def floor(self) -> Position:
        """Trim floor: the nodes have the log from here on."""
    @property
    def closed_at(self) -> Position | None:
        """Position of the frame that has closed the cluster; 0 if 0.2.0 wrote it, and None if it is open."""
    @property
    def are_gateways_off(self) -> bool:
        """Whether the cluster is a copy that was not activated, be it closed or not."""
    @property
    def has_shared_hold(self) -> bool:
        """Whether the log is held for stores that it does not name."""
    @property
    def releases(self) -> int:
        """Number of times that stores have lost their own hold in this cluster."""
    def stores(self) -> dict[str, tuple[Position, Position]]:
        """Return the range of the log that each store with a hold has reported, by name; none below version 4."""
    def pins(self) -> dict[int, Position]:
        """Return the first position that each reader with a pin needs, by the id of the pin."""
    def restores(self) -> list[_RestoreFields]:
        """Return the restores that the ledger keeps, oldest first."""
    def groups(self) -> dict[int, list[str]]:
        """Return the names of the live sessions of each role group, by the id of the group."""
    def cursors(self) -> dict[int, Position]:
        """Return the cursor of each named reader, by the id of its role group."""
    def services(self) -> list[tuple[int, str, Position]]:
        """Return id, name and position of the registration of each service that is not deleted."""
    def active_build(self, service: int) -> int | None:
        """Return the build that has begun last in the current epoch of a service; None if the log names none."""
    def active_versions(self) -> list[tuple[str, int, int, str, int]]:
        """Return name, epoch, version, image and tick interval in ns of each service that is registered."""
    def bases(self) -> dict[int, tuple[Position, int, int]]:
        """Return position, epoch and version of the base of each service that has one, by the id of the service."""
    def catalogue(self, begin: int) -> str:
        """Return a page of the catalogue in JSON, as a leader answers the lookup."""
    def follow(self, frames: bytes, until_ns: int | None = None) -> bool:
        """Apply whole frames that begin at `position`. Return False if a frame newer than `until_ns` ended this.

        Raises:
            CorruptionError: The frames do not continue the log.
            UnsupportedError: A newer release wrote them.
        """

    def encode(self) -> bytes:
        """Return the state as a snapshot."""
    def restored_at(
        self, start: Position, is_copy: bool, *, ancestor: str | None = None, is_drill: bool = False
    ) -> bytes:
        """Return the snapshot with which another cluster begins, whose log starts at `start`.

        The gateways of a copy stay inactive until somebody turns them on.

        Args:
            ancestor: UUID of the cluster that is restored. From cluster version 4 on, the first leader then appends the
                record `restored`. A state that only follows the new log needs none.
            is_drill: The copy can never be activated. This needs version 4 and `ancestor`.
        """
    @staticmethod
    def restored_start(newest: Position) -> Position:
        """Return the start of a restored log, above all positions that the old cluster may have used.

        Args:
            newest: Newest position of the old log that is known.
        """

# node.rs

@final
class Node:
    """One member of a cluster: its log, and the threads that serve it. None of these threads holds the GIL.

    The constructor takes the JSON of a `sequencer.node.NodeConfig`, opens the log, binds the port and starts the
    threads.

    Raises:
        ConfigError: A setting is invalid.
        NotFormattedError: The directory contains no log; see `init`.
        StorageError: The log cannot be used.
        StartError: The port is in use, or the host lacks a resource.
    """

    def __new__(cls, config: bytes) -> Node: ...
    def secure(self, rules: bytes) -> None:
        """Replace the rules of access, and read the certificates again. After a `ConfigError`, the old ones stay."""

    def take_audit(self) -> bytes:
        """Return the administrative commands of clients since the last call, as a JSON array."""

    @staticmethod
    def init(config: bytes) -> None:
        """Initialise the configured directory for a new member. Idempotent for the same member.

        Raises:
            ConfigError: A setting is invalid, or the directory contains the data of another member.
            StorageError: The directory cannot be used.
        """

    @staticmethod
    def init_restored(config: bytes, snapshot: bytes) -> None:
        """Initialise the directory for a founder of a cluster that begins with a snapshot of the core; as `init`.

        Args:
            snapshot: Result of `CoreState.restored_at`; the same for all founders.

        Raises:
            CorruptionError, UnsupportedError: The snapshot cannot be used.
            ConfigError, StorageError: As for `init`.
        """

    @property
    def address(self) -> str:
        """Address on which the node listens, as host:port with the actual port."""
    @property
    def report(self) -> bytes:
        """Result of opening the log, as JSON.

        `health` is clean, doubtful or damaged; `stops` is where the log ended.
        """
    def status(self) -> bytes:
        """Return the status of the node as JSON; see docs/reference/admin-openapi.json.

        Raises:
            UnavailableError: The node has stopped, or did not answer within a second.
        """

    def command(self, command: bytes, timeout_s: float) -> bytes:
        """Execute a command in JSON. Return the result as JSON, after the frames that it depends on are committed.

        Raises:
            RejectedError: The command is invalid.
            UnavailableError: The node has stopped, or did not answer in time. In the latter case the command may still
                be executed.
        """

    def wait(self, timeout_s: float) -> str | None:
        """Wait until the node stops. Return None while it runs, "" after a clean stop, otherwise the reason."""
    def stop(self, hand_over: bool) -> None:
        """Request the node to stop, see `wait`. With `hand_over`, a leader first transfers its leadership."""

# stepped.rs

@final
class SteppedNode:
    """For tests: the only voter of a cluster, with its disk, network and clock in memory.

    It works only within its methods, and starts no thread. The same seed and the same calls give the same log. The
    constructor takes the JSON of a `sequencer.node.NodeConfig` and formats the disk; `start` opens the log.

    Raises:
        ConfigError: A setting is invalid.
    """

    ADDRESS: Final[str]
    """The only address that its clients can reach."""

    def __new__(cls, config: bytes, seed: int) -> SteppedNode: ...
    def start(self) -> None:
        """Start the node, after killing a running one."""

    def put_disk(self, config: bytes, files: Sequence[tuple[str, bytes]]) -> None:
        """Kill the node, and give it another configuration and a disk with these files. Its clients stay."""

    def kill(self) -> None:
        """End the node as `kill -9` does."""

    def cut_connections(self) -> None:
        """Cut all connections. Bytes that were not read yet are lost."""

    def set_free_bytes(self, free_bytes: int | None) -> None:
        """Limit the free space of the disk; None removes the limit."""

    def connect(
        self,
        cluster: str,
        addresses: Sequence[str],
        *,
        identity: str = "",
        secret: bytes | None = None,
        role: str = "client",
    ) -> Client:
        """Return a client on the network and clock of this node. It has no `fileno`, and its `poll` never waits."""

    @property
    def monotonic_ns(self) -> int:
        """Reading of the monotonic clock."""
    @property
    def wall_ns(self) -> int:
        """Nanoseconds since 1970, by the wall clock."""
    @property
    def traffic(self) -> int:
        """A number that grows whenever a connection begins or ends, and whenever bytes are written or read."""
    @property
    def due_ns(self) -> int | None:
        """Reading of the monotonic clock at which it has to run even if nothing arrives; None while it is down."""
    @property
    def first_committed(self) -> tuple[Position, Term]:
        """Where `committed` begins, and the term before that: 0, or the start of the log that `put_disk` has put."""
    def jump(self, span_ns: int) -> None:
        """Advance the clocks without running the node."""

    def run(self, span_ns: int) -> None:
        """Run the node for this long, but only until it has used the network. With 0, it does the work that is due."""

    def status(self) -> bytes:
        """Return the status, as `Node.status` does."""

    def command(self, command: bytes, timeout_s: float) -> bytes:
        """Execute a command, as `Node.command` does. No time passes: one voter commits at once, or not at all."""

    def committed(self, start: int) -> bytes:
        """Return the committed frames from a position on, including those that the node has trimmed."""

    def file_names(self) -> list[str]:
        """Return the names of the files of the log."""

    def file(self, name: str) -> bytes | None:
        """Return the content of a file of the log; None if it does not exist."""

# client.rs

type _Payload = bytes | bytearray | memoryview
type _Purpose = Literal["leader", "reader"]
# Kind, sentence, whether the same request may succeed later, details as JSON.
type _Why = tuple[str, str, bool, bytes]
# Events that `poll` returns. The documentation of the Rust enum `Event` says when each occurs. Numbers of messages are
# those that `publish` returned.
# service (in a chain with the other ones), schema id and version of the message, whether it is a query, whether it
# takes early answers, their schemas
type _Route = tuple[int | tuple[int, Sequence[int]], int, int, bool, bool, Sequence[int]]
# number and position of the message, schema id, schema version, payload, whether it ends the call, service, cause
type _CallAnswer = tuple[int, Position, int, int, bytes, bool, int, Position]
# position, service, schema id and cause of an output
type _Link = tuple[Position, int, int, Position]
type _Event = (
    # purpose, node, address
    tuple[Literal["connected"], _Purpose, NodeId, str]
    # purpose, address, kind of the reason, sentence
    | tuple[Literal["disconnected"], _Purpose, str, str, str]
    # purpose, term, node, address, whether the connected node is the leader
    | tuple[Literal["leader"], _Purpose, Term, NodeId | None, str, bool]
    # session, epoch, last sequence, whether it existed before
    | tuple[Literal["opened"], int, int, int, bool]
    # number of the first message, its sequence, a position of 8 bytes (little-endian) for each message
    | tuple[Literal["admitted"], int, int, bytes]
    # number of the first message, number of messages
    | tuple[Literal["refused"], int, int, _Why]
    | tuple[Literal["open_refused"], int, int, _Why]
    # session, number of the first message, number of messages
    | tuple[Literal["session_lost"], int, int, int, _Why]
    # session, epoch, number of the first message, number of messages
    | tuple[Literal["fenced"], int, int, int, int]
    # session
    | tuple[Literal["session_closed"], int]
    | tuple[Literal["calls_answered"], list[_CallAnswer]]
    # number and position of the message, reason, schema of the last output if the reason is `passed`
    | tuple[Literal["call_ended"], int, Position | None, str, int | None]
    # number and position of the message, reason, newest output, one bit for each service that has not passed it
    | tuple[Literal["chain_ended"], int, Position, str, _Link | None, int]
    # term of the leader that accepts outputs
    | tuple[Literal["outputs_wanted"], Term]
    # output sequence of the first refused output
    | tuple[Literal["outputs_refused"], int, _Why]
    # tag, answer as JSON
    | tuple[Literal["answer"], int, bytes]
    | tuple[Literal["answer_lost"], int]
    # tag, position, version, replica, schema id, schema version, payload
    | tuple[Literal["query_answered"], int, Position, int, int, int, int, bytes]
    # tag
    | tuple[Literal["query_refused"], int, _Why]
    # tag, reason of the last refusal
    | tuple[Literal["query_timed_out"], int, _Why | None]
    # id, least position of the state, timeout in ms, schema id, schema version, payload
    | tuple[Literal["query_wanted"], int, Position, int, int, int, bytes]
    # position of the first frame, term of the frame before it, commit position, complete frames
    | tuple[Literal["frames"], Position, Term, Position, bytes]
    | tuple[Literal["uncommitted"], Position, Term, bytes]
    # reason, position
    | tuple[Literal["subscription_ended"], str, Position]
)

@final
class Client:
    """One session, one subscription and the outputs of one replica.

    The client does its work only within its methods and starts no thread. Only one thread at a time may use it; a
    concurrent call raises `RejectedError`.

    Args:
        cluster: UUID of the cluster.
        addresses: Addresses of some of its members, as host:port.
        identity: Name of the credentials.
        secret: Secret of the credentials; None only for nodes that require none.
        role: `client`, or `operator` to send commands.
        tls: Directory with certificates; empty for none. Default: the variable SEQUENCER_TLS_DIR.
        tunnel: Unix socket that carries all connections; empty for none. Default: the variable SEQUENCER_TUNNEL.

    Raises:
        ConfigError: A setting is out of bounds.
    """

    def __new__(
        cls,
        cluster: str,
        addresses: Sequence[str],
        *,
        identity: str = "",
        secret: bytes | None = None,
        role: str = "client",
        tls: str | None = None,
        tunnel: str | None = None,
    ) -> Client: ...
    def open_session(
        self,
        name: str,
        *,
        timeout_s: float,
        window_messages: int,
        window_bytes: int,
        group: int = 0,
        resume: int = 0,
    ) -> None:
        """Start to open a session. The event `opened` or `open_refused` follows.

        Raises:
            ConfigError: A setting is out of bounds.
            RejectedError: The client already has a session.
        """

    def end_session(self, name: str, session: int, epoch: int) -> None:
        """Start to close a session on behalf of its process, which has ended. `close_session` must follow.

        Raises:
            ConfigError: The name is too long.
        """

    def publish(
        self, payload: _Payload, *, schema_id: int = 0, schema_version: int = 0, cause: int = 0
    ) -> int:
        """Copy a message into the send window. The next `poll` sends it, with all other pending messages.

        Returns:
            Number of the message. Numbers rise by one.

        Raises:
            WindowFullError: The window is full; call `poll` first. After this and all other errors, the message is not
                in the window.
            TooLargeError: The payload exceeds the largest size.
            SessionClosedError: The client has no session, or is closing it.
            FencedError: Another process has opened the session's name.
            RejectedError: The session belongs to a role group and does not hold the role.
        """

    def publish_many(
        self,
        payloads: Sequence[_Payload],
        *,
        start: int = 0,
        schema_id: int = 0,
        schema_version: int = 0,
        cause: int = 0,
    ) -> tuple[int, int]:
        """Publish as many messages of `payloads[start:]` as fit into the window.

        Returns:
            Number of the first message, and number of messages in the window.

        Raises:
            As `publish`, if the error concerns the first message.
        """

    def query(
        self,
        service: int,
        payload: _Payload,
        *,
        schema_id: int = 0,
        schema_version: int = 0,
        cause: int = 0,
    ) -> int:
        """Publish a sequenced query to a service. Returns and raises the same as `publish`."""

    def call(self, route: _Route, payload: bytes, timeout_s: float | None, takes_first: bool, /) -> int:
        """Publish a message and wait for its answer in the log. Returns and raises the same as `publish`.

        The event `calls_answered` has each output with an accepted schema, or without a schema. With `takes_first`, the
        first accepted one ends the call. Otherwise `cancel_call` or the event `call_ended` does. Its reason is
        `timed_out`, `passed`, `position_unknown`, `dropped`, or one of `subscription_ended`. For a route with a chain,
        `chain_ended` replaces the first two, and adds `too_long`.
        """

    def cancel_call(self, number: int) -> Position | None:
        """End a call without an event. Return the position of its message, if the call was waiting and knew it."""

    def call_front(self, number: int) -> Position | None:
        """Return the position of a waiting call's message, or of the end of its chain; None while it is unknown."""

    def lend(self) -> None:
        """Allow `call_directly` in any thread. The owner must not use the client until `take_back`."""

    def take_back(self) -> tuple[int, object] | None:
        """Interrupt a direct call, and allow no further one. Return number and token of a direct call that is open.

        The next `poll` has the events of that call.
        """

    def call_directly(
        self, route: _Route, payload: bytes, timeout_s: float | None, takes_first: bool, token: object, /
    ) -> _CallAnswer | None:
        """Start a call as `call` does if the client is lent and free, and wait briefly for the first answer.

        The call stays open until `end_direct_call` or `take_back`. After None, only `take_back` tells whether it began.
        """

    def end_direct_call(self, number: int) -> bool:
        """End the open direct call, and drop its events. Return false if the owner takes the client back."""

    def command(
        self,
        kind: int,
        body: bytes,
        *,
        source_id: int = 0,
        epoch: int = 0,
        sequence: int = 0,
        cause: int = 0,
        replica: int = 0,
    ) -> int:
        """Send a command to the leader. Requires the role `operator`.

        Returns:
            Tag that the event `answer` or `answer_lost` repeats.

        Raises:
            TooLargeError: The body exceeds the largest size.
        """

    def open_outputs(self, service: int, *, replica: int = 0, window_bytes: int = 1 << 20) -> None:
        """Keep a connection to the leader for the outputs of a service.

        The event `outputs_wanted` follows for each leader.

        Args:
            service: Service id, above 0.
            replica: Number of the replica. It must be unique if the service requires matching outputs of several
                replicas.
            window_bytes: Largest number of buffered bytes that are not sent yet.

        Raises:
            ConfigError: A setting is out of bounds.
        """

    def send_outputs(
        self,
        epoch: int,
        first_k: int,
        records: list[tuple[int, int, int, bytes]] | bytes,
        end_at: int | None = None,
    ) -> int:
        """Buffer consecutive outputs. The next `poll` sends copies of them.

        Outputs are not acknowledged: keep each one until you read it in the log. After the event `outputs_wanted`,
        start again with the first output that you have not read there.

        Args:
            epoch: Epoch of the outputs.
            first_k: Output sequence of the first one.
            records: Schema id, schema version, cause and payload of each output; or all outputs encoded as in a batch
                of the client protocol.
            end_at: If not None, the epoch ends after these outputs, and the next one begins at this position.

        Returns:
            Number of buffered outputs, plus one for the end of the epoch: fewer than passed if the buffer is full, 0
            without a leader.

        Raises:
            RejectedError: `open_outputs` was not called.
            TooLargeError: A payload exceeds the largest size. The outputs before it are buffered.
            ConfigError: The bytes are not complete records. The outputs before the error are buffered.
        """

    def rewind_outputs(self) -> None:
        """Drop all buffered outputs that are not sent yet. The next outputs may start at any output sequence.

        After the event `outputs_refused`, `send_outputs` accepts nothing until this method is called.
        """

    def query_service(
        self,
        service: int,
        payload: bytes,
        *,
        timeout_s: float,
        schema_id: int = 0,
        schema_version: int = 0,
        at_least: int = 0,
        latest: bool = False,
    ) -> int:
        """Send a query to a service, outside of the log.

        The client repeats it after a change of leader, until the timeout.

        Args:
            at_least: The state that answers must include the frame at this position.
            latest: The state must include everything that is committed when the leader receives the query, which a
                majority confirms.

        Returns:
            Tag that the event `query_answered`, `query_refused` or `query_timed_out` repeats.

        Raises:
            BackpressureError: Too many queries are pending.
            TooLargeError: The payload exceeds the largest size.
        """

    def cancel_query(self, tag: int) -> None:
        """Cancel a query. No event follows for it."""

    def report_halt(self, position: int, reason: str) -> None:
        """Report to every leader that the replica of `open_queries` has halted at an input; 0 if it runs again."""

    def report(self, data: bytes, *, is_standby: bool = False) -> None:
        """Replace the report of the replica of `open_queries`. Every leader of release 0.3.0 or later gets it.

        Args:
            data: Opaque to the leader, which keeps it in memory as long as the replica is connected.
            is_standby: The replica has no state of the current epoch, so the leader does not count it as working.

        Raises:
            TooLargeError: The report has more than 256 KiB.
        """

    def close_queries(self) -> None:
        """Withdraw the offer of `open_queries` with the next poll."""

    def open_queries(self, version: int, *, metrics_port: int = 0) -> None:
        """Register the replica of `open_outputs` with every leader, to answer queries. Events `query_wanted` follow.

        Args:
            metrics_port: Port of the replica's metrics and reports, which the leader's status shows; 0 for none.

        Raises:
            RejectedError: `open_outputs` was not called.
        """

    def answer_query(
        self,
        query_id: int,
        position: int,
        payload: bytes,
        *,
        applied: int,
        schema_id: int = 0,
        schema_version: int = 0,
    ) -> None:
        """Answer a query. The answer is dropped if the leader that sent the query has changed.

        Args:
            position: Position in the newest frame that the state includes.
            applied: Applied position: the state includes all frames before it.

        Raises:
            TooLargeError: The answer exceeds the largest size; call `refuse_query` with `answer_too_large`.
        """

    def refuse_query(self, query_id: int, outcome: str, sentence: str) -> None:
        """Refuse a query, with the reason.

        Args:
            outcome: `unknown_query`, `undecodable`, `query_failed`, `service_stopped`, `answer_too_large` or
                `replica_busy`.

        Raises:
            ConfigError: The outcome is unknown.
        """

    @property
    def payload_bytes_max(self) -> int:
        """Largest payload that the last leader has announced; before that, the limit of a frame."""

    @property
    def output_room(self) -> int:
        """Free bytes in the buffer of outputs.

        Each output takes its payload plus 16 bytes, rounded up to a multiple of 8.
        """

    def set_role(self, role_epoch: int) -> None:
        """Set the epoch in which the session holds the role of its group; 0 if it does not hold the role.

        Raises:
            SessionClosedError: The client has no session.
        """

    def close_session(self) -> None:
        """Close the session after all messages are acknowledged. The event `session_closed` follows.

        Raises:
            SessionClosedError: The client has no session.
        """

    def subscribe(
        self,
        from_position: int | None,
        *,
        at: str = "any",
        verify: bool = True,
        schemas: Sequence[int] | None = None,
    ) -> None:
        """Read the committed log from a position on; None starts at its end. Replaces an earlier subscription.

        Args:
            at: Node to read from: `any`; the `leader`; an address; or `near:HOST` for the node on this host, and any
                other node while that one does not serve.
            verify: Verify each frame. The client fetches invalid frames from another node.
            schemas: Read only messages, sequenced queries and outputs with these ids. There are gaps between the
                `frames` events then, and one without frames reports the position.
        """

    def unsubscribe(self) -> None:
        """End the subscription."""

    def poll(self, timeout_s: float | None, *, idle: str = "wait") -> list[_Event]:
        """Send pending messages, receive, and return the events. Releases the GIL meanwhile.

        Args:
            timeout_s: Longest wait for an event; 0 does not wait, None waits without a limit.
            idle: How to wait: `wait` sleeps, `yield` and `spin` poll in a loop. `yield` lets other threads run in
                between, and sleeps after 100 us without an event.

        Raises:
            ConfigError: `idle` has another value.
        """

    def follow(
        self,
        engine: object,
        *,
        run: Run,
        events: list[_Event],
        limit_s: float,
        bytes_max: int,
        idle: str = "wait",
    ) -> None:
        """Let an engine apply ordinary frames, send its outputs, and poll again; see `sequencer.service._steady_runs`.

        Args:
            run: Receives the result. While it is ahead, the next call must continue it.
            events: Events so far. The call removes those that it processes, and appends new ones.
            bytes_max: A larger part is left among the events.
        """

    def name_skips(self, before: int) -> None:
        """Say in further outputs that they obey all skips in front of a position; 0 says nothing."""
    def announce(self, cluster_version: int) -> None:
        """Tell the nodes that this program knows the rules of cluster versions only up to this one."""
    def send_pending(self, engine: object) -> int:
        """Queue the new outputs of an engine, as far as there is room, and return their number."""
    def send_sample(self, service: int, data: str) -> None:
        """Send a sample of a replica with the next poll, if that has a leader; stay connected to leaders."""
    def wake(self) -> None:
        """End the present or next poll early; any thread may call this."""
    def report_steady(self, schemas: Sequence[int]) -> None:
        """Tell the leader that the replica may run ahead on frames with these schemas; without any, that it may not.

        The notice counts for three seconds. Events `uncommitted` may follow.
        """

    def report_timer(self, applied: int, due_ns: int) -> None:
        """Tell the leader the log time of the replica's first timer at an applied position, to spare ticks."""
    def rest(self, interest: tuple[int, int, Sequence[int]] | None) -> None:
        """Let frames gather until one concerns this service, log time or schemas; None ends that."""

    def fileno(self) -> int:
        """Return a file descriptor that is readable when `poll` has data to receive. Use it only to wait."""
    def flush(self) -> None:
        """Send what the next poll would send. That poll reports any failure."""
    def due_s(self) -> float | None:
        """Return the seconds until `poll` must be called even if the descriptor is not readable; None for never."""
    @property
    def unacknowledged(self) -> int:
        """Number of published messages that are not acknowledged."""
    @property
    def session(self) -> tuple[int, int] | None:
        """Id and epoch of the session; None without a session."""

# replica_loop.rs

@final
class Run:
    """State and result of one run of `Client.follow`."""

    rests_until_ns: int | None
    """Log time of a resting replica's first timer. The run ends there, and at any input."""
    def __new__(cls) -> Self: ...
    @property
    def part(self) -> tuple[Position, Position, bytes] | None:
        """Position, commit position and frames of the last applied part."""
    @property
    def stop(self) -> object:
        """What the engine's `apply` has returned for that part."""
    @property
    def error(self) -> BaseException | None:
        """Error of the engine or of its outputs that has ended the run."""
    @property
    def outputs(self) -> int:
        """Number of outputs sent."""
    @property
    def apply_s(self) -> float:
        """Time spent in `apply`, in seconds."""
    @property
    def parts(self) -> int:
        """Number of applied parts."""
    @property
    def parts_ahead(self) -> int:
        """Number of parts that were applied before their commit."""
    @property
    def is_ahead(self) -> bool:
        """Whether the committed log has not confirmed all of them."""
    @property
    def is_lost(self) -> bool:
        """Whether it never will."""
    def next(self) -> Run:
        """Return the run that follows this confirmed one; it takes over the frames that the leader has offered."""

# log.rs

def read_log(directory: str | Path, from_position: Position, previous_term: Term, limit_bytes: int) -> bytes:
    """Read complete, verified frames from the log segments in a directory, even while a node uses it.

    The frames on disk may be uncommitted or incomplete; only the node that owns the directory knows the commit
    position.

    Args:
        from_position: Position of the first frame.
        previous_term: Term of the frame before it; 0 at the start of the log.
        limit_bytes: Approximate number of bytes to return; at least one frame.

    Returns:
        Consecutive frames of one segment.

    Raises:
        CorruptionError: No valid frame begins at `from_position`: the log ends there, or is damaged.
        UnsupportedError: A newer release wrote the frame there.
        RejectedError: The log begins at a later position (`facts["first"]`), or the directory contains no log.
        StorageError: The directory or a segment cannot be read.
    """

def scan_log(
    directory: str | Path,
    from_position: int,
    previous_term: int,
    limit_bytes: int,
    part_bytes: int,
    kinds: int,
) -> tuple[list[Frame], int, list[Position], Term]:
    """Return the frames of some kinds from the log segments in a directory. All frames are verified.

    The GIL is released meanwhile.

    Args:
        from_position: Position of the first frame.
        previous_term: Term of the frame before it; 0 at the start of the log.
        limit_bytes: Approximate number of bytes to scan; at least one frame.
        part_bytes: Approximate number of bytes to read at a time; at least one frame, and never more than one segment.
        kinds: Frame kinds to return, as a mask over `FrameKind`.

    Returns:
        The frames in order; the number of scanned frames; the end position of each part that was read, which is an
        empty list at the end of the log; and the term at the end.

    Raises:
        As `read_log`.
    """

@final
class StoppedNode:
    """Locked directory of a member that does not run.

    Raises:
        ConfigError, StorageError: The directory is not that of this member, or cannot be used.
    """

    @staticmethod
    def lock(config: bytes) -> StoppedNode | None:
        """Lock the directory that a configuration in JSON names; None if another process uses it."""

    def read(self) -> tuple[str, bytes]:
        """Return its content as JSON for `choose_survivor`, and the state of the core at the end of its log."""

    def seal(self) -> None:
        """Make the log durable, and keep every release from starting with it. Idempotent."""

    def close(self) -> None:
        """Release the lock."""

def choose_survivor(survivors: bytes) -> str:
    """Choose among a list of the results of `StoppedNode.read`. The argument and the result are JSON."""

@final
class LogWriter:
    """A log that was read elsewhere, in the format of a node's directory. No node can continue it.

    Args:
        directory: Directory that is empty or does not exist.
        cluster: UUID of the cluster.
        start: First position of the log.
        term_before: Term of the frame before it; 0 at the start of a log.

    Raises:
        StorageError: The directory is not empty, or cannot be written.
        ConfigError: `cluster` is not a UUID.
    """

    def __new__(
        cls, directory: str | Path, cluster: str, start: Position, term_before: Term
    ) -> LogWriter: ...
    def append(self, frames: bytes) -> None:
        """Append whole frames that begin at the end of the log.

        Raises:
            StorageError: They do not, or the disk is full.
        """

    def finish(self) -> None:
        """Complete the log, durably.

        Raises:
            StorageError: The log is incomplete.
        """

# analysis.rs

@final
class LogScan:
    """Measures consecutive parts of a log, with bounded memory."""

    def __new__(cls) -> LogScan: ...
    def add(self, at: int, previous_term: int, frames: bytes) -> list[Frame]:
        """Verify and measure the next part, without the GIL. A gap in front of it is a restore.

        Returns:
            The frames that name a service or a session, or mark an event.

        Raises:
            CorruptionError: A frame is damaged.
        """

    def finish(self) -> bytes:
        """Return the result as JSON, as `sequencer.analysis._measured` describes it, and start anew."""

# load.rs

def run_load(
    cluster: str,
    addresses: list[str],
    load: bytes,
    *,
    identity: str = "",
    secret: bytes | None = None,
    tls: str | None = None,
) -> bytes:
    """Put a cluster under load and measure the latency and throughput. Blocks until the end, without the GIL.

    Args:
        cluster: UUID of the cluster.
        addresses: Addresses of its nodes, as host:port.
        load: JSON: `size` in bytes, `rate` per second or 0, `window`, `seconds`, `warmup_seconds`, `idle`. If a service
            answers, also `echo` (`service`, `schema_id`, `schema_version`) and `prefix`, the first bytes of each
            message.
        identity: Name of the credentials.
        secret: Secret of the credentials; None if the nodes require none.
        tls: Directory with certificates; empty for none. Default: the variable SEQUENCER_TLS_DIR.

    Returns:
        JSON: `due`, `sent`, `received`, `damaged`, `throughput_per_s`, `rtt_us`, `longest_gap_ms`, `interruptions`.

    Raises:
        RejectedError: The load settings are invalid, no leader admits messages, or the session ended.
    """

# echo.rs

type _NativeFacts = tuple[str, int | None, int, bool, int, int, int]

@final
class NativeEcho:
    """Answers each message of schema 4094 with its own payload, under schema 4095: kernel and state machine in Rust.

    `sequencer.service` calls its methods; `sequencer_service::python` documents their results.
    """

    NATIVE_ABI: Final[int]
    HAS_INVARIANTS: Final[bool]
    def __new__(
        cls,
        *,
        service: int,
        version: int,
        replica: int,
        bad_input: str,
        progress_bytes: int,
        skips: set[int],
        snapshot: bytes | None,
    ) -> NativeEcho: ...
    @staticmethod
    def handled() -> tuple[list[tuple[int, int]], list[tuple[int, int]]]: ...
    def apply(self, frames: bytes, at: int) -> tuple[int, int, int, str, str] | None: ...
    def look_ahead(self, frames: bytes, at: int) -> bool: ...
    def begin_at(self, start: tuple[int, int, int]) -> bool: ...
    def skips(self) -> set[int]: ...
    def expect_rules(self, epoch: int, rules: int) -> bool: ...
    def skipping(self) -> tuple[int, int, int | None, int]: ...
    def first_timer_ns(self) -> int: ...
    def gauge(self) -> _Gauge: ...
    def figures(
        self,
    ) -> tuple[
        tuple[int, int], tuple[int, int], tuple[bool, int, bool], tuple[int, int], tuple[int, int], int
    ]: ...
    def outputs(self, limit_bytes: int) -> tuple[int, int, int, int | None, bytes] | None: ...
    def rewind(self) -> None: ...
    def rewind_to(self, epoch: int, k: int) -> None: ...
    def awaited(self) -> tuple[int, int, int] | None: ...
    def keep_outputs_of(self, epoch: int | None) -> None: ...
    def current(self) -> tuple[int, int]: ...
    def violations(self) -> list[str]: ...
    def facts(self) -> _NativeFacts: ...
    def export(self, for_version: int) -> tuple[bytes, _NativeFacts, bool]: ...
    def continue_from(self, export: bytes, epoch: int | None) -> tuple[_NativeFacts, bool]: ...
    def take_kept(self) -> bytes: ...
    def progress(self, now: bool) -> tuple[int, int, int, int] | None: ...
    def measure(self) -> tuple[int, int, int, int] | None: ...
    def copy_with(self, copies: object) -> None: ...
    def expect_mark(self) -> tuple[int, int, int, int] | None: ...
    def arrived(self, applied: int, digest: int | None) -> tuple[int, int, int, int] | None: ...
    def divergence(self) -> tuple[int, int, int, int, int, int, int] | None: ...
    def reported(self) -> list[tuple[int, int, int, int, int, int, int]]: ...
    def bad_inputs(self) -> tuple[list[tuple[int, int, int, str, str]], list[tuple[str, int]]]: ...
    def take_registrations(self) -> list[bytes]: ...
    def answer(self, schema_id: int, schema_version: int, payload: bytes) -> tuple[int, int, bytes]: ...
    def snapshot(self) -> bytes | None: ...

# hashing.rs

type _Plan = tuple[str, Sequence[type], bool, Sequence[_Plan], Sequence[str]]

@final
class TypeWalk:
    """Compares the classes in a state with a type; see `sequencer.state_machine._codec._round_trip`."""

    def __new__(cls, plan: _Plan) -> Self: ...
    def run(self, items: Iterable[object]) -> tuple[list[object], list[list[object]]] | None:
        """Return what is left to check of these values; None if one of them has another type."""

@final
class Rows:
    """The content of a table at one moment. A copy costs nothing."""

    def __new__(cls) -> Self: ...
    @staticmethod
    def load(pieces: Iterable[bytes], count: int, digest: bytes, size: int, cursor: bytes) -> Rows:
        """Read what `pieces` has given, cut anywhere; ValueError if that does not match the other arguments."""
    def __len__(self) -> int: ...
    @property
    def digest(self) -> bytes:
        """Sum of the hashes of the rows."""
    @property
    def size(self) -> int:
        """Bytes of all `pieces`."""
    @property
    def cursor(self) -> bytes:
        """Encoded key from which the next `put` looks for expired rows."""
    def changes_since(self, before: Rows) -> Rows:
        """Return the rows that were written since an earlier state, and a mark for each one that was removed."""
    def apply(self, changes: Rows) -> None:
        """Make such changes, and take their cursor. No other thread may use this object meanwhile."""
    def copy(self) -> Rows: ...
    def with_values(self, values: Iterable[bytes], *, is_expiring: bool) -> Rows:
        """Return these keys with other values, in the order of `scan`. Ends and marks of removed rows stay."""
    def samples(
        self, start: bytes, count: int, ignored: Sequence[bytes], *, is_expiring: bool, is_tagged: bool
    ) -> tuple[Rows, bytes | None]:
        """Return one row of up to `count` kinds among some rows from an encoded key on, and the next key.

        Args:
            ignored: Names of fields, in msgpack. Values that differ only in these are of one kind.
            is_tagged: Whether each value is a pair of a schema id and the value proper.
        """
    def pieces(self) -> Iterator[bytes]:
        """Yield the saved form; ValueError at the end if the rows do not match their digest."""
    def scan(
        self,
        start: bytes = ...,
        stop: bytes | None = None,
        *,
        is_reversed: bool = False,
        is_expiring: bool = False,
    ) -> Iterator[tuple[Any, bytes, int]]:
        """Yield key, encoded value and end of the rows between two encoded keys."""

def msgpack_end(data: bytes, start: int, count: int) -> int | None:
    """Return the end of so many values of msgpack from an offset on; None if the data ends before."""

@disjoint_base
class TableCore:
    """Base class of tables; see `sequencer.state_machine.tables`."""

    def __new__(cls, *_arguments: object, **_keywords: object) -> Self: ...
    def _bind(
        self,
        key: tuple[bytes, bool],
        encode: Callable[[Any], bytes],
        decode: Callable[[bytes], Any],
        flat: FlatCodec | None,
    ) -> None: ...
    def _load(self, rows: Rows) -> None: ...
    def _rows(self) -> Rows: ...
    def _retire(self) -> None: ...
    def _clear(self) -> None: ...
    def _remove(self, key: object) -> bool: ...
    def _bound(self, key: object) -> bytes: ...
    def _get_at(self, key: object, now_ns: int) -> Any: ...  # noqa: ANN401  # any row
    def _put_until(self, key: object, value: object, end_ns: int, now_ns: int | None) -> None: ...

class TableMapping(TableCore):
    """Base class of `Table`, which declares the types of its methods."""

    def get(self, key: Any, default: Any = None) -> Any:  # noqa: ANN401  # any row
        """Return the value of a key, or `default` if the table lacks it."""

def set_exact(is_exact: bool) -> bool:
    """Say whether decimals are exact on this thread, and limited in rows; return the setting before."""

def may_be_too_long(encoded: bytes) -> bool:
    """Return whether decimals are exact on this thread, and msgpack may contain one with too many digits."""

def forbid_writes(is_forbidden: bool) -> bool:
    """Say whether writes to tables fail on this thread; return the setting before."""

def short_hashes(buffers: Sequence[bytes | memoryview]) -> list[str]:
    """Return the BLAKE2b hash of each buffer, as 32 hexadecimal digits. With AVX2, four buffers are hashed at once.

    Other threads run meanwhile, so the buffers must be read-only, and nothing may change their memory.
    """

# sealing.rs

def seal(key: bytes, nonce: bytes, data: bytes, bound: bytes) -> bytes:
    """Encrypt data with AES-256-GCM; the result has 16 bytes more.

    Args:
        key: 32 bytes.
        nonce: 12 bytes that were never used with this key.
        bound: Bytes that must be the same for `unseal`. They are not part of the result.

    Raises:
        ConfigError: An argument has another size.
    """

def unseal(key: bytes, nonce: bytes, data: bytes, bound: bytes) -> bytes:
    """Decrypt a result of `seal`.

    Raises:
        CorruptionError: The data was changed, or one of the other arguments differs.
        ConfigError: An argument has another size.
    """

def certified_name(directory: str, *, is_renewal: bool = False) -> tuple[str, str]:
    """Check a directory of certificates, and return identity and domain; `ConfigError` if it cannot work.

    Unless it is a renewal, a certificate that becomes valid within five minutes passes.
    """
