"""The facts that the active gateway writes to the log, each as one note of its group.

Records are MessagePack arrays that begin with their tag. Add fields only at the end, and with a default.
"""

from typing import Final, Literal

import msgspec

from sequencer.errors import UnsupportedError
from sequencer.fix._mapping import Encoded
from sequencer.fix._terms import Terms
from sequencer.gateway import Note
from sequencer.types import Position

StepKind = Literal["plain", "logon", "reset", "refusal"]


class _Record(msgspec.Struct, frozen=True, array_like=True, gc=False):
    pass


class Remainder(_Record, frozen=True):
    """What the active gateway knows, at a reset, about the application messages that the new day takes over."""

    sent_below: int = 0
    """Those below this number stay behind."""
    exists: bool = False
    """Whether there may be others. A gateway that cannot compute them then stays in doubt."""


class Agreed(_Record, frozen=True, tag=1):
    """A session begins, or gets new terms."""

    name: str
    terms: Terms
    written_ns: int
    """When the file with these terms was written."""
    ends_ns: int
    """Time of the next scheduled reset; 0 for none."""
    dictionary: bytes
    """The packed dictionary, unless the log has it."""
    earlier_skip: int = 0
    """Further numbers to skip if a restore has lost this beginning."""


class Removed(_Record, frozen=True, tag=2):
    """A session ends for good."""

    name: str


class Step(_Record, frozen=True, tag=3):
    """The session layer has received a message that needs no command, or sends messages of its own."""

    name: str
    connection: int
    """Random number of the connection."""
    kind: StepKind
    logon_number: int
    next_in: int
    """0 if it stays."""
    received: bytes
    replies: tuple[Encoded, ...]
    remainder: Remainder | None = None
    """Only for a reset."""
    settles: int = 0
    """Position of a notice. This step has its reject, if it needs one, and all earlier notices are settled too.

    Such a step belongs to no connection. Without a reject, it has an empty name.
    """
    asks_for_unsent: bool = False
    """Whether the counterparty has asked for all unsent messages, before any of its numbers has counted."""


class Mark(_Record, frozen=True, tag=4):
    """Announces the command directly behind it. It counts only together with that command."""

    name: str
    schema_id: int
    next_in: int
    """0 for the command of `Mapping.on_disconnect`."""
    received: bytes


class Left(_Record, frozen=True, tag=5):
    """A counterparty that was logged on has no connection."""

    name: str


class NewDay(_Record, frozen=True, tag=6):
    """Both numbers return to 1. The earlier messages can no longer be resent, but unsent ones get new numbers."""

    name: str
    ends_ns: int
    remainder: Remainder | None = None
    earlier_skip: int = 0
    """As in `Agreed`."""


class Hold(_Record, frozen=True, tag=7):
    """A person holds or releases a session, and may correct its numbers."""

    name: str
    is_held: bool
    next_in: int = 0
    """0 if it stays."""
    next_out: int = 0
    """It can only rise. Unsent messages then get new numbers too, because the counterparty may not ask for them."""
    reason: str = ""
    """Why the gateway holds the session by itself."""


class Check(_Record, frozen=True, tag=8):
    """States the digests of the sessions' messages at the check before, so that each gateway can compare its own."""

    before: Position
    digests: dict[str, int]
    sent_below: dict[str, int] = {}
    """The counterparties of these sessions have the application messages below this number."""
    keeps_all_unsent: bool = False
    """Whether the sessions keep all unsent messages from here on. Releases up to 0.4.0 do not."""
    graces: dict[str, float | None] = {}
    """`cancel_on_disconnect_s` of the sessions for which the log has another value."""
    unwritten: dict[str, tuple[int, int]] = {}
    """The old and the right value of `SessionState.unwritten`, with 0 for none. A later change takes precedence."""


class Probe(_Record, frozen=True, tag=9):
    """Has no effect. It shows the log's time, and that all earlier messages of the gateway are admitted or dropped."""

    token: int = 0


Record = Agreed | Removed | Step | Mark | Left | NewDay | Hold | Check | Probe

_ENCODE: Final = msgspec.msgpack.Encoder().encode
_DECODE: Final = msgspec.msgpack.Decoder(Record).decode


def encode_record(record: Record) -> Note:
    """Encode a record."""
    return Note(_ENCODE(record))


def decode_record(note: Note, position: Position) -> Record:
    """Decode a record.

    Raises:
        UnsupportedError: This release does not know it. Skipping it might shift the numbers of a session.
    """
    try:
        record: Record = _DECODE(note.data)
    except msgspec.DecodeError as error:
        raise UnsupportedError(
            f"The FIX gateway cannot read the record of its group at position {position} ({error}). Upgrade it to the "
            "release of the other gateways, or give it a group of its own.",
            position=position,
        ) from error
    return record
