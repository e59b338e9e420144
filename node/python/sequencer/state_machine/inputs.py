"""Plain values that a kernel receives and returns.

An input is one frame of the log, in the layout of `sequencer._native.decode_inputs`; `AT` to `PAYLOAD` index its
fields. Inputs are plain tuples to keep them cheap, because every message becomes one.
"""

from enum import IntEnum, StrEnum
from typing import Final, NamedTuple

from sequencer._native import SERVICE_KINDS
from sequencer._records._bodies import divergence_body, is_take_over
from sequencer.types import FrameKind, Position

type Input = tuple[int, int, int, int, int, int, int, int, int, int, bytes]
"""Position, end, timestamp in ns, kind, source id, source epoch, source sequence, schema id, schema version, cause,
payload."""

AT: Final = 0
END: Final = 1
TIMESTAMP_NS: Final = 2
KIND: Final = 3
SOURCE_ID: Final = 4
EPOCH: Final = 5
SEQUENCE: Final = 6
SCHEMA_ID: Final = 7
SCHEMA_VERSION: Final = 8
CAUSE: Final = 9
PAYLOAD: Final = 10

TIME_BYTES: Final = 16
"""Size of an entry in `times`, one for each frame of the log: position and timestamp, 8 bytes each."""

KINDS_OF_INPUT = 1 << FrameKind.MESSAGE | 1 << FrameKind.OUTPUT | 1 << FrameKind.SEQUENCED_QUERY
"""Kinds of frames that handlers process, as a mask over `FrameKind`."""

KINDS_OF_SERVICE = SERVICE_KINDS
"""Kinds of frames that every kernel needs, whatever its state machines handle, as a mask over `FrameKind`."""

KINDS = KINDS_OF_INPUT | KINDS_OF_SERVICE
"""Kinds of all frames that a kernel reads."""

type Record = tuple[int, int, int, bytes]
"""One output: schema id, schema version, cause, payload. It equals `item[SCHEMA_ID:]` of the resulting input."""


class OutputBatch(NamedTuple):
    """Batch of consecutive outputs of one epoch."""

    epoch: int
    first_k: int
    """Output sequence of the first record; it rises by one with each record."""
    records: list[Record]
    end_at: Position | None
    """Position where the next epoch begins, if this epoch ends after these records; otherwise None.

    The end is one `output_end` with k = first_k + len(records) and this position as its cause.
    """


class Awaited(NamedTuple):
    """Epoch of another version that must end before the log accepts outputs of this version."""

    epoch: int
    start: Position
    """Position where it began."""
    end: Position
    """Position where the epoch of this version began."""


class Progress(NamedTuple):
    """Progress of a service."""

    epoch: int
    applied: Position
    """All frames before this position have been applied."""
    k: int
    """Output sequence of the last output computed in that epoch; 0 for none."""
    digest: int
    """Digest of state, timers, random numbers and outbox at `applied`; 64 bits."""


class Diverged(IntEnum):
    """Kind of a difference; the numbers are those on the wire."""

    OUTPUT = 0
    """An output in the log differs from the one that this replica computed."""
    DIGEST = 1
    """The digest in a progress frame differs from the digest of this replica's state."""


class Divergence(NamedTuple):
    """Difference between this replica and the log."""

    epoch: int
    k: int
    cause: Position
    """Cause of the output; for a digest, the position of the state."""
    replica: int
    what: Diverged
    expected: int
    """Value of this replica: hash of its output (0 without an output), or its digest."""
    actual: int
    """Value in the log."""

    @property
    def is_take_over(self) -> bool:
        """Whether this is the report with which the leader has abandoned the epoch, and not that of a replica."""
        return is_take_over(divergence_body(replica=self.replica, what=self.what, expected=0, actual=0))


class BadInputPolicy(StrEnum):
    """Treatment of messages that cannot be decoded. In a strict epoch, it concerns only the messages of clients."""

    SKIP = "skip"
    """Every replica skips the message, and counts and reports it. In a strict epoch, its sender gets a notice."""
    STOP = "stop"
    """Every replica stops at the message until an operator skips it."""


class BadInputReason(StrEnum):
    """Reason why an input reached no handler."""

    UNDECODABLE = "undecodable"
    """The payload does not match its schema and version."""
    TOO_NEW = "too_new"
    """The version is above the one that the handler knows."""
    NO_UPCASTER = "no_upcaster"
    """The version is below the one that the handler knows, and has no upcaster."""
    NO_ANSWER = "no_answer"
    """The message is a query to this service, and no state machine answers its schema."""
    SKIPPED = "skipped"
    """An administrator has skipped the message, or the firing of a timer."""


class BadInput(NamedTuple):
    """Input that reached no handler."""

    position: Position
    schema_id: int
    schema_version: int
    reason: BadInputReason
    detail: str
