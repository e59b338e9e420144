"""Encoding of snapshots: the state of a kernel, with a checksum.

```text
 0  8 bytes  "seqstate"
 8  u32      format: 2, or 3 if some state is in an exact form; format 1 holds no reports; 4 if the state is that of a
             previous version, which the replica's own version continues later
12  u64      bytes of the body
20  32 bytes BLAKE2b of the body
52           the body: `Body` in msgpack, in formats 3 and 4 with `exact` behind it; in any format with `exact` and
             `versions`, if the state or a timer may hold messages
```
A release that only knows format 2 would misread state in the exact form, so it must reject such a snapshot. One that
does not know format 4 would apply the rules of the new version too early. These releases ignore `versions`, the
fields behind it, and the mark of a strict epoch; they must read such an export at a rollback. All other
snapshots are byte for byte as they write them.
"""

import hashlib
import struct
from collections.abc import Iterable, Sequence
from typing import NamedTuple

import msgspec
from msgspec.msgpack import Decoder

from sequencer.errors import UnsupportedError
from sequencer.state_machine._errors import DamagedSnapshotError
from sequencer.state_machine._pieces import Array, Encoded, Piece, Pieces, pieces_of
from sequencer.state_machine.inputs import Divergence, Record
from sequencer.types import Position

_HEAD = struct.Struct("<8sIQ32s")
_MAGIC = b"seqstate"
_FORMAT = 2
_FORMAT_EXACT = 3
_FORMAT_CONTINUED = 4
_FORMATS = frozenset((1, _FORMAT, _FORMAT_EXACT, _FORMAT_CONTINUED))
_DIGEST_BYTES = 32


class SavedMachine(msgspec.Struct, frozen=True, array_like=True):
    """Saved state machine."""

    name: str
    state: Encoded
    random: int


class KeptMachines(NamedTuple):
    """Saved state machines, and for each the part of its state that is in the exact form; empty if there is none."""

    machines: list[SavedMachine]
    exact: list[Encoded]


class SavedTimer(msgspec.Struct, frozen=True, array_like=True):
    """Saved timer; `machine` is an index into the state machines of the snapshot."""

    number: int
    due_ns: int
    machine: int
    name: str
    payload: bytes


class SavedEpoch(msgspec.Struct, frozen=True, array_like=True):
    """Saved epoch; `records` are the outputs not yet read back from the log, from output `dropped + 1` on."""

    number: int
    version: int
    start: int
    dropped: int
    records: list[Record]
    end_at: int | None
    admitted: int
    is_closed: bool
    is_strict: bool = False


class Body(msgspec.Struct, frozen=True, array_like=True):
    """Everything that a kernel needs to continue from `position`."""

    service: int
    version: int
    position: int
    time_ns: int
    machines: list[SavedMachine]
    timers: list[SavedTimer]
    next_timer: int
    epochs: list[SavedEpoch]
    epoch_index: int
    mark: int
    """The next regular progress is measured at the first input from this position on."""
    reported: list[Divergence] = msgspec.field(default_factory=list)
    """Divergence reports of the current epoch, so that a halted service stays halted after a restart."""


class ExactBody(Body, frozen=True, array_like=True):
    """Body with the fields that format 2 may lack."""

    exact: list[Encoded] = msgspec.field(default_factory=list)
    """Exact form of the state, one entry for each state machine."""
    versions: dict[str, dict[int, int]] = msgspec.field(default_factory=dict)
    """`RunningMachines.message_versions` of the code that has written the snapshot."""
    next_id: int = 0
    """Next id, if the timers at the last frames have taken more ids than their positions give; otherwise 0."""
    handled: list[int] = msgspec.field(default_factory=list)
    """Schemas of the messages that the code has handlers for; empty in exports, and before the first strict epoch."""


_DECODER = Decoder(ExactBody)


def machines_array(machines: Sequence[SavedMachine]) -> Array:
    """Return saved state machines in the form for `pieces_of`."""
    return Array(Array(msgspec.structs.astuple(one)) for one in machines)


def pack(body: ExactBody, *, is_continued: bool = False) -> Pieces:
    """Encode a snapshot.

    Args:
        is_continued: Whether the state is that of a previous version, which the replica's own version continues.
    """
    layout = _FORMAT_CONTINUED if is_continued else _FORMAT_EXACT if any(body.exact) else _FORMAT
    epochs = [one if one.is_strict else msgspec.structs.astuple(one)[:-1] for one in body.epochs]
    large = {"machines": machines_array(body.machines), "exact": Array(body.exact)}
    parts = msgspec.structs.astuple(msgspec.structs.replace(body, epochs=epochs, **large))
    omitted = (
        0 if body.handled else 1 if body.next_id else 2 if body.versions else 4 if layout == _FORMAT else 3
    )
    data = Pieces(pieces_of(Array(parts[: len(parts) - omitted])))
    return Pieces([_HEAD.pack(_MAGIC, layout, data.size, hash_of(data, _DIGEST_BYTES)), *data])


def unpack(snapshot: bytes | memoryview) -> tuple[ExactBody, bool]:
    """Decode a snapshot.

    Returns:
        The body, and whether its state is that of a previous version.

    Raises:
        DamagedSnapshotError: The bytes are damaged, or contain no snapshot.
        UnsupportedError: A newer release wrote the snapshot.
    """
    if len(snapshot) < _HEAD.size or snapshot[:8] != _MAGIC:
        raise _damaged("its header is missing")
    _, layout, length, digest = _HEAD.unpack_from(snapshot)
    data = memoryview(snapshot)[_HEAD.size :]
    if layout > _FORMAT_CONTINUED:
        raise UnsupportedError(
            f"the snapshot has format {layout}, but this release supports formats up to {_FORMAT_CONTINUED}: upgrade, "
            "or use an older snapshot",
            position=Position(0),
        )
    if len(data) != length:
        raise _damaged(f"it has {len(data)} bytes instead of {length}")
    if layout not in _FORMATS or hash_of([data], _DIGEST_BYTES) != digest:
        raise _damaged("its checksum does not match")
    try:
        return _DECODER.decode(data), layout == _FORMAT_CONTINUED
    except msgspec.MsgspecError as error:
        raise _damaged(str(error)) from error


def _damaged(why: str) -> DamagedSnapshotError:
    return DamagedSnapshotError(f"the snapshot is damaged: {why}", position=Position(0))


def hash_of(pieces: Iterable[Piece], size: int) -> bytes:
    """Return the BLAKE2b hash of the joined pieces, with so many bytes."""
    found = hashlib.blake2b(digest_size=size)
    for piece in pieces:
        found.update(piece)
    return found.digest()
