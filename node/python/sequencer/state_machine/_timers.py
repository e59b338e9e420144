"""The pending timers of a service. Where one name has many, they are rows of tables, and cross a switch like those.

1. The engine has a queue, from which it fires timers. `ctx.schedule` adds to that queue.
2. In an exact epoch, the timers of a name with more than `LISTED_MAX` move from there into two tables: now and then
   between two frames, and before the state is saved. So most timers that fire or are cancelled soon never become rows.
3. In the queue, an *anchor* stands for the first row of such a name. When it fires, the next rows return to the queue.
4. In the list of a snapshot, one entry with the number 0 stands for all rows of a name. It has their digest in a
   payload that nobody can decode, so a release without these tables fails at it instead of losing them.

Invariants:
1. Each pending timer is either in the queue or a row, and no row is due before its anchor. So timers fire in the order
   of due time and number, wherever they are.
2. The saved form depends only on the pending timers. Digests cover all of them except for their positions, which a
   state from an earlier epoch lacks.
3. No anchor is a timer that the log skips, because the engine would drop it without a call.
"""

import hashlib
from bisect import bisect_left
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from itertools import islice
from operator import itemgetter
from typing import Any, Final, NamedTuple

import msgspec
from msgspec.msgpack import Decoder

from sequencer._native import Rows, ServiceClock, forbid_writes
from sequencer.state_machine._codec._round_trip import shape_of
from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine._row_codec import RowCodec
from sequencer.state_machine._saved_tables import TableEntry
from sequencer.state_machine._snapshot import ExactBody, SavedTimer
from sequencer.state_machine._table_types import KeptTable, Tables, TableType, signature_of
from sequencer.state_machine.tables import Table

LISTED_MAX: Final = 1000
"""Most timers of one name that are saved as a list, which takes about a millisecond. Digests depend on this number."""
ANCHOR: Final = 1 << 30
"""Bit in the kind of an anchor. It names no state machine, so the engine never cancels one."""
_NAME_BITS: Final = 16
"""Number of low bits in a timer's kind that encode its name; the other bits are the index of its state machine."""
_SETTLED_EVERY: Final = 4096
"""Timers that are set between two moves into the tables; a move then takes some milliseconds."""
_BATCH: Final = 256
"""Fewest rows that an anchor returns to the queue."""
_NO_MSGPACK: Final = b"\xc1"
_NUMBERS: Final = " by number"
_SUM: Final = -1

type _Queued = tuple[int, int, int, bytes]
"""Number, due time, kind and payload."""


class _Entry(msgspec.Struct, frozen=True, array_like=True):
    due_ns: int
    position: int


_BY_DUE: Final = TableType(Table[tuple[int, int], bytes], "timers")
_BY_NUMBER: Final = TableType(Table[int, _Entry], "timers")
_decode_payload: Final = Decoder(bytes).decode


def timers_name(machine: str, timer: str) -> str:
    """Return the name under which the pending timers of one method stand among the attributes."""
    return f"{machine}.{_table_name(timer)}"


def _table_name(timer: str) -> str:
    return f"timers({timer})"


def is_of_timers(table: str) -> bool:
    """Return whether this is the name of a table of timers. No attribute can have it."""
    return table.startswith("timers(")


def timer_kind(index: int, names: Iterable[str], name: str) -> int:
    """Return the number by which the engine knows one of the timer names of a state machine."""
    return index << _NAME_BITS | list(names).index(name)


class SavedTimers(NamedTuple):
    """Pending timers as a snapshot contains them.

    Attributes:
        listed: Ordered by number.
        positions: Position of the input that has set each listed timer, by number; 0 or none if it is unknown.
        tables: Those for which the entries with the number 0 stand.
    """

    listed: list[SavedTimer]
    next_number: int
    positions: Mapping[int, int]
    tables: Tables

    @classmethod
    def of(cls, body: ExactBody, tables: Sequence[TableEntry]) -> SavedTimers:
        """Return the timers of an unpacked snapshot."""
        positions = {one.number: at for at, one in zip(body.timer_positions, body.timers, strict=False)}
        own = {(body.machines[it.machine].name, it.name): it.table for it in tables if is_of_timers(it.name)}
        return cls(body.timers, body.next_timer, positions, own)

    def entries(self, machines: Sequence[str]) -> list[TableEntry]:
        """Return the tables for a snapshot with the state machines of these names."""
        return [
            TableEntry(machines.index(machine), name, table, is_attribute=False)
            for (machine, name), table in self.tables.items()
        ]

    def hash_of_rows(self, machine: str, timer: str) -> int | None:
        """Return a hash of the due times and payloads of one name; None if its timers are listed."""
        table = self.tables.get((machine, _table_name(timer) + _NUMBERS))
        return None if table is None else int(_BY_NUMBER.make(table.rows)[_SUM].due_ns)

    def unchecked(self, machine: str, timer: SavedTimer, declared: object) -> Iterable[bytes]:
        """Return the payloads for which an entry of the list stands, unless a type is known to decode them."""
        if timer.number:
            return (timer.payload,)
        table = self.tables[machine, _table_name(timer.name)]
        return () if _is_decoded(table, declared) else _payloads_in(table.rows)


def check_ahead(
    key: tuple[str, str], table: KeptTable, payloads: Mapping[str, Any], before: Tables
) -> KeptTable:
    """Decode the payloads in a table ahead of a switch, and return it with a note of that.

    Args:
        payloads: Payload types of its state machine in the next version, by the names of the timers.
        before: Earlier results. Only the rows that have changed since are decoded.

    Raises:
        msgspec.MsgspecError: A payload has another type.
    """
    declared = next((it for name, it in payloads.items() if _table_name(name) == key[1]), None)
    if declared is None or _is_decoded(table, declared):
        return table
    is_known = key in before and before[key].decoded_as == declared
    decode = Decoder(declared).decode
    for rows in table.changes if is_known and table.changes is not None else (table.rows,):
        for payload in _payloads_in(rows):
            decode(payload)
    return table._replace(decoded_as=declared)


def _is_decoded(table: KeptTable, declared: object) -> bool:
    return table.decoded_as == declared or table.signature == _signature(declared) != 0


def _signature(payload: object) -> int:
    with suppress(TypeError):
        return signature_of(shape := shape_of(payload), RowCodec(payload, shape))
    return 0


def _payloads_in(rows: Rows) -> Iterator[bytes]:
    return (_decode_payload(data) for _, data, _ in rows.scan())


class _TimerTables:
    """The rows of one name.

    Attributes:
        by_due: Payloads by due time and number.
        by_number: Due times and positions. The due time of `_SUM` is the sum of the hashes of all due times and
            payloads, by which versions compare their timers, whose numbers may differ.
        anchor: Number of the anchor in the queue. Its row is gone if it was cancelled.
    """

    def __init__(self, by_due: Rows | None = None, by_number: Rows | None = None, anchor: int = 0) -> None:
        self.by_due: Table[tuple[int, int], bytes] = _BY_DUE.make(by_due)
        self.by_number: Table[int, _Entry] = _BY_NUMBER.make(by_number)
        self.anchor = anchor

    def copy(self) -> _TimerTables:
        return _TimerTables(self.by_due._rows(), self.by_number._rows(), self.anchor)

    def add(self, timers: Sequence[_Queued], positions: Mapping[int, int]) -> None:
        by_due, by_number = self.by_due, self.by_number
        for number, due_ns, _, payload in timers:
            by_due[due_ns, number] = payload
            by_number[number] = _Entry(due_ns, positions.get(number, 0))
        self._count(timers, 1)

    def read(self, kind: int, count: int | None = None) -> list[_Queued]:
        """Return the first timers."""
        rows = islice(self.by_due._rows().scan(), count)
        return [(number, due_ns, kind, _decode_payload(data)) for (due_ns, number), data, _ in rows]

    def take(self, kind: int, count: int | None, positions: dict[int, int]) -> list[_Queued]:
        """Remove and return the first timers, and note their positions."""
        timers, by_due, by_number = self.read(kind, count), self.by_due, self.by_number
        for number, due_ns, _, _ in timers:
            positions[number] = by_number[number].position
            del by_due[due_ns, number], by_number[number]
        self._count(timers, -1)
        return timers

    def remove(self, number: int) -> bytes | None:
        """Remove a timer, and return its payload; None if it is no row."""
        if (entry := self.by_number.get(number)) is None:
            return None
        payload = self.by_due[entry.due_ns, number]
        del self.by_due[entry.due_ns, number], self.by_number[number]
        self._count([(number, entry.due_ns, 0, payload)], -1)
        return payload

    def _count(self, timers: Sequence[_Queued], sign: int) -> None:
        blake2b, number_of = hashlib.blake2b, int.from_bytes
        change = sum([number_of(blake2b(b"%d %b" % (it[1], it[3])).digest()[:8]) for it in timers])
        total = self.by_number.get(_SUM, _Entry(0, 0)).due_ns
        self.by_number[_SUM] = _Entry((total + sign * change) % 2**63, 0)


class PendingTimers:
    """Timers of the state machines of a service.

    Args:
        machines: Names of the state machines, each with the payload types of its timers by name.

    Attributes:
        positions: For the timers in the queue, the position of the input that has set them in an exact epoch. It also
            has some timers that are gone.
        settles_at: Length of `positions` from which on `settle` is due.
    """

    def __init__(self, clock: ServiceClock, machines: Mapping[str, Mapping[str, Any]]) -> None:
        self._clock = clock
        self._machines = machines
        self._names = {
            timer_kind(index, payloads, name): (index, machine, name)
            for index, (machine, payloads) in enumerate(machines.items())
            for name in payloads
        }
        self._tables: dict[int, _TimerTables] = {}
        self._skipped: Collection[int] = ()
        self.positions: dict[int, int] = {}
        self.settles_at = _SETTLED_EVERY

    @cached_property
    def _signatures(self) -> dict[int, int]:
        return {kind: _signature(self._machines[it[1]][it[2]]) for kind, it in self._names.items()}

    @property
    def row_count(self) -> int:
        """Number of timers that are rows."""
        return sum(len(one.by_due) for one in self._tables.values())

    @property
    def rows_bytes(self) -> int:
        """Size of the tables."""
        return sum(it.by_due._rows().size + it.by_number._rows().size for it in list(self._tables.values()))

    def first_due_ns(self, at_least_ns: int) -> int | None:
        """Return the earliest due time from this time on; None without such a timer."""
        rows = (it.by_due.range((at_least_ns, 0)) for it in self._tables.values())
        found = [due_ns for one in rows for (due_ns, _), _ in islice(one, 1)]
        queued = self._clock.first_due_ns(at_least_ns)
        return min(found if queued is None else [*found, queued], default=None)

    # Within a frame.

    def cancel_row(self, index: int, number: int) -> bool:
        """Cancel a timer of a state machine that is not in the queue; return whether there was one."""
        for kind, table in self._tables.items():
            if kind >> _NAME_BITS == index and number in table.by_number:
                # Code that cannot write to tables can still cancel a timer in the queue.
                was_forbidden = forbid_writes(False)
                try:
                    return table.remove(number) is not None
                finally:
                    forbid_writes(was_forbidden)
        return False

    def anchor_method(
        self, kind: int, method: Callable[[Any, Any], object], decode: Callable[[bytes], object]
    ) -> Callable[[object, Any], None]:
        """Return what the engine calls for the anchors of a kind, given what it calls for its other timers."""

        def fire(_: object, context: object) -> None:
            table, (queued, next_number) = self._tables[kind], self._queued()
            payload = table.remove(table.anchor)
            # The whole queue is loaded again, so the batch must grow with it.
            queued += table.take(kind, max(_BATCH, len(queued)), self.positions)
            self._enqueue(queued, next_number)
            if payload is not None:
                method(decode(payload), context)

        return fire

    def keep(self) -> Callable[[], None]:
        """Return a function that restores the present rows. The engine restores its queue, and `resume` must follow."""
        tables = {kind: one.copy() for kind, one in self._tables.items()}
        return lambda: setattr(self, "_tables", tables)

    def resume(self) -> None:
        """Drop the timer whose anchor has fired without an effect, if there is one."""
        if self._tables:
            anchored = {kind ^ ANCHOR for _, _, kind, _ in self._clock.timers()[0]}
            for kind in self._tables.keys() - anchored:
                self._tables[kind].remove(self._tables[kind].anchor)
            self._enqueue(*self._queued())

    # Between frames.

    def avoid(self, skipped: Collection[int]) -> None:
        """Take the numbers of the timers of which the log skips a firing."""
        self._skipped = skipped
        self.resume()

    def settle(self) -> None:
        """Make rows of the timers of each name that has many, except for those that will fire next."""
        self._enqueue(*self._sort(spared=_SETTLED_EVERY))

    def save(self, *, has_rows: bool) -> SavedTimers:
        """Return all timers.

        Args:
            has_rows: Whether to give the form of an exact epoch; otherwise a plain list without positions.
        """
        queued, next_number = self._sort(spared=0) if has_rows else self._queued()
        tables = {}
        listed: list[_Queued] = []
        for kind, table in sorted(self._tables.items()):
            if not has_rows:
                listed += table.read(kind)
                continue
            _, machine, name = self._names[kind]
            by_due = KeptTable(table.by_due._rows(), _BY_DUE.description, self._signatures[kind])
            tables[machine, _table_name(name)] = by_due
            by_number = KeptTable(table.by_number._rows(), _BY_NUMBER.description, 0)
            tables[machine, _table_name(name) + _NUMBERS] = by_number
            listed.append((0, table.read(kind, 1)[0][1], kind, _NO_MSGPACK + by_due.summary))
        names = self._names
        saved = [
            SavedTimer(number, due_ns, names[kind][0], names[kind][2], payload)
            for number, due_ns, kind, payload in sorted(listed + queued)
        ]
        positions = self.positions.copy() if has_rows else {}
        if has_rows:
            self._enqueue(queued, next_number)
        return SavedTimers(saved, next_number, positions, tables)

    def load(
        self, saved: SavedTimers, names: Sequence[str], successors: Sequence[str], paths: Sequence[str]
    ) -> None:
        """Replace all timers by saved ones.

        Args:
            names: Names of the state machines in the snapshot, by index.
            successors: Those that continue them. A timer of a state machine that this version lacks is dropped.
            paths: Names of the present classes, by index.

        Raises:
            MisuseError: No method is marked for one of the timers.
        """
        kinds = {(machine, name): kind for kind, (_, machine, name) in self._names.items()}
        queued, tables = [], {}
        for timer in saved.listed:
            machine = successors[timer.machine]
            if (kind := kinds.get((machine, timer.name))) is None and machine in self._machines:
                raise MisuseError(
                    f"the snapshot contains a timer {timer.name!r}, but no method is marked for it; keep the method "
                    "until the last of these timers has run",
                    path=paths[list(self._machines).index(machine)],
                )
            if kind is not None and timer.number:
                queued.append((timer.number, timer.due_ns, kind, timer.payload))
            elif kind is not None:
                owner, name = names[timer.machine], _table_name(timer.name)
                by_due, by_number = saved.tables[owner, name], saved.tables[owner, name + _NUMBERS]
                tables[kind] = _TimerTables(by_due.rows, by_number.rows)
        self._tables = tables
        self._keep_positions(queued, saved.positions)
        self.settles_at = _SETTLED_EVERY
        self._enqueue(queued, saved.next_number)

    def _queued(self) -> tuple[list[_Queued], int]:
        """Return the queue without its anchors, and the number of the next timer."""
        queued, next_number = self._clock.timers()
        return [one for one in queued if one[2] < ANCHOR], next_number

    def _sort(self, *, spared: int) -> tuple[list[_Queued], int]:
        """Move timers between queue and tables, and return the queue as `_queued` does. `_enqueue` must follow.

        Args:
            spared: So many timers of a name stay in the queue if they are due before all its rows.
        """
        queued, next_number = self._queued()
        if self._tables or len(queued) > LISTED_MAX:
            by_kind: dict[int, list[_Queued]] = {kind: [] for kind in self._names}
            for one in queued:
                by_kind[one[2]].append(one)
            queued = []
            for kind, timers in by_kind.items():
                table = self._tables.pop(kind, None) or _TimerTables()
                if len(timers) + len(table.by_due) > LISTED_MAX:
                    self._tables[kind] = table
                    first_ns = min((one[1] for one in table.read(kind, 1)), default=0)
                    timers.sort(key=itemgetter(1))
                    count = min(spared, bisect_left(timers, first_ns, key=itemgetter(1)))
                    table.add(timers[count:], self.positions)
                    queued += timers[:count]
                else:
                    queued += timers + table.take(kind, None, self.positions)
        self._keep_positions(queued, self.positions)
        self.settles_at = len(queued) + _SETTLED_EVERY
        return queued, next_number

    def _keep_positions(self, queued: Sequence[_Queued], known: Mapping[int, int]) -> None:
        kept = {one[0]: known.get(one[0], 0) for one in queued}
        # The contexts write to this object.
        self.positions.clear()
        self.positions.update(kept)

    def _enqueue(self, queued: list[_Queued], next_number: int) -> None:
        """Replace the queue by these timers, and an anchor for each name with rows."""
        for kind, table in list(self._tables.items()):
            while (first := table.read(kind, 1)) and first[0][0] in self._skipped:
                queued += table.take(kind, 1, self.positions)
            if first:
                table.anchor = first[0][0]
                queued.append((table.anchor, first[0][1], kind | ANCHOR, b""))
            else:
                del self._tables[kind]
        self._clock.load(queued, next_number)
