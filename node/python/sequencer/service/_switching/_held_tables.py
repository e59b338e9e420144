"""Keeps the tables of the newest export in a standby, so that a round or a switch fetches and converts only changes.

Invariant: only the thread of `executor` touches the tables, because links change them in place.
"""

import decimal
from collections.abc import Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from typing import Final

from sequencer._native import Rows
from sequencer._records._switch_records import Exported, ExportPlace, ExportWanted
from sequencer._system._background import in_background
from sequencer.environment import Environment
from sequencer.hosting.exports import LoggedExport
from sequencer.state_machine import StateMachine
from sequencer.state_machine._links import LoadedExport, is_with_tables
from sequencer.state_machine._table_types import Tables

FREE_AFTER_S: Final = 1.0
"""Freeing a state takes a core for a moment, which the first answers behind a switch need."""


@dataclass
class _Held:
    newest: tuple[Exported, Tables] | None = None
    """None during a load, after one that has failed, and after that of a switch."""
    position: int | None = None
    spent: Sequence[Rows] = ()
    """Rows that a switch has converted."""

    def free(self) -> None:
        self.newest, self.spent = None, ()


def _copies(tables: Tables) -> Tables:
    return {name: table.copy() for name, table in tables.items()}


class HeldTables:
    """The tables that one replica holds for its version. The methods that load raise as `LoggedExport.load` does.

    Args:
        classes: State machines of that version; none if they are in Rust.
    """

    def __init__(self, classes: Sequence[type[StateMachine]], environment: Environment) -> None:
        self._classes, self._environment = classes, environment
        self.executor = environment.executor("rehearsals", 1)
        self._decimals = decimal.getcontext()
        """Rounding and traps that the code has set. Another thread has a context of its own."""
        self._held = _Held()
        self._dropped: list[tuple[float, _Held]] = []

    @property
    def position(self) -> int | None:
        """Position of the tables; None if there are none."""
        return self._held.position

    def load(self, export: LoggedExport) -> bytes | LoadedExport:
        """In the thread of `executor`, fetch an export and convert its tables."""
        return self._load(export, self._held)

    def load_alone(self, export: LoggedExport) -> bytes | LoadedExport:
        """In any thread, do the same without the held tables."""
        return self._load(export, _Held())

    def fetch(self, export: LoggedExport) -> Future[bytes | LoadedExport]:
        """Begin to load the export of a switch. Unless there are tables, it waits for no rehearsal."""
        if self.position is None:
            return self._environment.executor("exports", 1).submit(self.load_alone, export)
        return self.executor.submit(self.load, export)

    def clear(self) -> None:
        """Drop the tables, without waiting for a load or for their memory."""
        held, self._held = self._held, _Held()
        if held.position is not None:
            self._dropped.append((self._environment.clock.monotonic() + FREE_AFTER_S, held))

    def turn(self, now_s: float) -> None:
        """Have the memory of dropped tables freed."""
        while self._dropped and now_s >= self._dropped[0][0]:
            self.executor.submit(self._dropped.pop(0)[1].free)

    def _load(self, export: LoggedExport, held: _Held) -> bytes | LoadedExport:
        is_round = isinstance(export.request, ExportWanted)
        data = in_background(export.fetch, is_round)(is_chained=is_round and held.position is not None)
        if not is_with_tables(data):
            return bytes(data)
        known, held.newest = held.newest, None
        # No link continues a rehearsal in the log.
        is_head = is_round and export.record.place is ExportPlace.STORE
        if known is not None and is_round and not is_head:
            held.newest, known = known, (known[0], _copies(known[1]))
        # fault: row-is-migrated-twice-at-the-switch/1
        loaded = in_background(export.unpack, is_round)(data, known)
        # This does not give way: the log grows meanwhile, and the standby must convert those changes too.
        with decimal.localcontext(self._decimals):
            loaded = loaded.read_ahead(self._classes, {} if known is None else known[1])
        if is_head:
            held.newest, held.position = (export.record, _copies(loaded.running)), loaded.position
        elif not is_round:
            # A clone of the other tables would make the first writes of the new version copy their pages.
            held.spent = [
                one.rows for one in loaded.running.values() if one.reading and one.reading.rows is not None
            ]
        return loaded
