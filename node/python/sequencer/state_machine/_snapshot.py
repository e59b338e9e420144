"""Encoding of snapshots: the state of a kernel, with a checksum.

```text
 0  8 bytes  "seqstate"
 8  u32      format: 2, or 3 if some state is in an exact form; format 1 holds no reports; 4 if the state is that of a
             previous version, which the replica's own version continues later; 5 and 6 are 3 and 4 with tables
12  u64      bytes of the body
20  32 bytes BLAKE2b of the body
52           the body: `Body` in msgpack, in formats 3 and 4 with `exact` behind it; in any format with `exact` and
             `versions`, if the state or a timer may hold messages
             in formats 5 and 6, the rows of each table in `tables`; see `_saved_tables`
```

A release that only knows format 2 would misread state in the exact form, so it must reject such a snapshot. One that
does not know format 4 would apply the rules of the new version too early. These releases ignore `versions`, the
fields behind it, and the rules of an epoch; they must read such an export at a rollback. All other
snapshots are byte for byte as they write them.
"""

import hashlib
import struct
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain
from typing import Any, NamedTuple

import msgspec
from msgspec.msgpack import Decoder

from sequencer._records._rules import Rules
from sequencer.errors import UnsupportedError
from sequencer.state_machine._codec._kept import KeptAttributes
from sequencer.state_machine._codec._pieces import Array, Encoded, Piece, Pieces, pieces_of
from sequencer.state_machine._errors import DamagedSnapshotError
from sequencer.state_machine._saved_tables import SavedTable, TableEntry, pieces_of_rows
from sequencer.state_machine.inputs import Divergence, Record
from sequencer.types import Position

_HEAD = struct.Struct("<8sIQ32s")
_MAGIC = b"seqstate"
_FORMAT = 2
_FORMAT_EXACT = 3
_FORMAT_CONTINUED = 4
_FORMAT_TABLES = 5
_FORMAT_TABLES_CONTINUED = 6
_DIGEST_BYTES = 32


class SavedMachine(msgspec.Struct, frozen=True, array_like=True):
    """Saved state machine."""

    name: str
    state: Encoded
    random: int


class KeptMachine(NamedTuple):
    """State machine as a snapshot contains it."""

    name: str
    attributes: KeptAttributes
    random: int


class SavedTimer(msgspec.Struct, frozen=True, array_like=True):
    """Saved timer; `machine` is an index into the state machines of the snapshot. `_timers` explains the number 0."""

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
    later_rules: int = 0
    """Number of its rules if they are later than strict. Release 0.4.0 ignores this field."""

    @classmethod
    def of(cls, values: Sequence[Any]) -> SavedEpoch:
        """Create it from the values of the engine."""
        return cls(*values[:-1]).with_rules(Rules(values[-1]))

    @property
    def values(self) -> tuple[object, ...]:
        """Its values for the engine."""
        return *msgspec.structs.astuple(self)[:-2], self.rules

    @property
    def rules(self) -> Rules:
        """Rules by which it is computed."""
        return Rules.read(self.later_rules or self.is_strict)

    def with_rules(self, rules: Rules) -> SavedEpoch:
        """Return it with other rules."""
        later = int(rules) if rules > Rules.STRICT else 0
        return msgspec.structs.replace(self, is_strict=rules >= Rules.STRICT, later_rules=later)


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

    @property
    def is_exact(self) -> bool:
        """Whether the current epoch has exact decimals."""
        return any(one.rules >= Rules.EXACT for one in self.epochs[self.epoch_index :][:1])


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
    tables: list[SavedTable] = msgspec.field(default_factory=list)
    tables_since: int = 0
    """See `RunningMachines`."""
    exact_since: int = 0
    """See `RunningMachines`; 0 unless the epoch is exact."""
    timer_positions: list[int] = msgspec.field(default_factory=list)
    """For each of `timers`, the position of the input that has set it, or 0; empty if none is known."""
    has_dense_ids: bool = False
    """Whether a byte of log stands for one id at `position`; see `ids.rs`."""

    @property
    def ids(self) -> tuple[int, bool]:
        """Its source of ids, for the engine."""
        return self.next_id, self.has_dense_ids


_DECODER = Decoder(ExactBody)


def machines_array(machines: Sequence[SavedMachine]) -> Array:
    """Return saved state machines in the form for `pieces_of`."""
    return Array(Array(msgspec.structs.astuple(one)) for one in machines)


def table_entries(machines: Sequence[KeptMachine]) -> list[TableEntry]:
    """Return the tables of state machines."""
    return [
        TableEntry(at, *table) for at, one in enumerate(machines) for table in one.attributes.tables.items()
    ]


def with_machines(body: ExactBody, machines: Sequence[KeptMachine]) -> ExactBody:
    """Return a body with these state machines, except for their tables."""
    saved = [SavedMachine(one.name, one.attributes.plain, one.random) for one in machines]
    return msgspec.structs.replace(body, machines=saved, exact=[one.attributes.exact for one in machines])


def pack(
    body: ExactBody, tables: Sequence[TableEntry] = (), *, is_continued: bool = False
) -> Iterator[Piece]:
    """Encode a snapshot. Only the rows of tables are encoded on demand, which any thread may do.

    Args:
        is_continued: Whether the state is that of a previous version, which the replica's own version continues.

    Raises:
        StorageError: From the result, if the rows of a table do not match their digest.
    """
    if tables:
        layout, omitted = _FORMAT_TABLES_CONTINUED if is_continued else _FORMAT_TABLES, 3
    else:
        layout = _FORMAT_CONTINUED if is_continued else _FORMAT_EXACT if any(body.exact) else _FORMAT
        omitted = (
            5 if body.handled else 6 if body.next_id else 7 if body.versions else 8 + (layout == _FORMAT)
        )
    if body.exact_since or body.timer_positions or body.has_dense_ids:
        omitted = 0 if body.has_dense_ids else 1
    epochs = [
        one if one.later_rules else msgspec.structs.astuple(one)[: -1 if one.is_strict else -2]
        for one in body.epochs
    ]
    large = {"machines": machines_array(body.machines), "exact": Array(body.exact)}
    saved = list(map(SavedTable.of, tables))
    parts = msgspec.structs.astuple(msgspec.structs.replace(body, epochs=epochs, tables=saved, **large))
    data = Pieces(pieces_of(Array(parts[: len(parts) - omitted])))
    rows = [pieces_of_rows(f"{body.machines[one.machine].name}.{one.name}", one.table.rows) for one in tables]
    return chain([_HEAD.pack(_MAGIC, layout, data.size, hash_of(data, _DIGEST_BYTES))], data, *rows)


def load_tables(body: ExactBody) -> list[TableEntry]:
    """Read the tables of an unpacked snapshot.

    Raises:
        DamagedSnapshotError: The rows of one are damaged.
    """
    tables, behind = [], sum(one.size for one in body.tables)
    for one in body.tables:
        behind -= one.size
        try:
            tables.append(one.load(behind))
        except ValueError as error:
            raise _damaged(f"{body.machines[one.machine].name}.{one.name}: {error}") from error
    return tables


def kept_machines(body: ExactBody, tables: Sequence[TableEntry]) -> list[KeptMachine]:
    """Return the state machines of an unpacked snapshot, with their tables.

    Raises:
        DamagedSnapshotError: It is a link of a chain.
    """
    if any(one.whole for one in tables):
        raise _damaged("it has only the rows that have changed since another export")
    # Snapshots of release 0.1.0 have no exact form.
    exacts = body.exact or [b""] * len(body.machines)
    machines = []
    for at, (saved, exact) in enumerate(zip(body.machines, exacts, strict=True)):
        own = {one.name: one.table for one in tables if one.machine == at and one.is_attribute}
        machines.append(KeptMachine(saved.name, KeptAttributes(saved.state, exact, own), saved.random))
    return machines


def has_tables(start: bytes) -> bool:
    """Return whether bytes are the beginning of a snapshot with tables."""
    return start[:8] == _MAGIC and int.from_bytes(start[8:12], "little") >= _FORMAT_TABLES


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
    data, rest = (data[:length], data[length:]) if layout >= _FORMAT_TABLES else (data, data[:0])
    if layout > _FORMAT_TABLES_CONTINUED:
        raise UnsupportedError(
            f"the snapshot has format {layout}, but this release supports formats up to {_FORMAT_TABLES_CONTINUED}: "
            "upgrade, or use an older snapshot",
            position=Position(0),
        )
    if len(data) != length:
        raise _damaged(f"it has {len(data)} bytes instead of {length}")
    if layout == 0 or hash_of([data], _DIGEST_BYTES) != digest:
        raise _damaged("its checksum does not match")
    try:
        body = _DECODER.decode(data)
    except msgspec.MsgspecError as error:
        raise _damaged(str(error)) from error
    if bool(body.tables) != (layout >= _FORMAT_TABLES):
        raise _damaged("its format does not match its content")
    if len(rest) != (size := sum(one.size for one in body.tables)):
        raise _damaged(f"its tables have {len(rest)} bytes instead of {size}")
    for index, one in enumerate(body.tables):
        body.tables[index], rest = msgspec.structs.replace(one, rows=rest[: one.size]), rest[one.size :]
    return body, layout in (_FORMAT_CONTINUED, _FORMAT_TABLES_CONTINUED)


def _damaged(why: str) -> DamagedSnapshotError:
    return DamagedSnapshotError(f"the snapshot is damaged: {why}", position=Position(0))


def hash_of(pieces: Iterable[Piece], size: int) -> bytes:
    """Return the BLAKE2b hash of the joined pieces, with so many bytes."""
    found = hashlib.blake2b(digest_size=size)
    for piece in pieces:
        found.update(piece)
    return found.digest()
