"""Keeps the tables of the newest export in a standby, so that a round or a switch fetches and converts only changes.

Invariant: only the thread of `executor` touches the tables, because links change them in place.
"""

from collections.abc import Sequence
from concurrent.futures import Future
from dataclasses import dataclass
from pathlib import Path

from sequencer._native import RowsToFree
from sequencer._switch_records import Exported, ExportPlace, ExportWanted
from sequencer.environment import Environment
from sequencer.errors import StorageError
from sequencer.hosting.exports import LoggedExport
from sequencer.state_machine import StateMachine
from sequencer.state_machine._links import LoadedExport, Tables, is_with_tables, rows_in


@dataclass
class _Held:
    newest: tuple[Exported, Tables] | None = None
    """None during a load, and after one that has failed."""
    position: int | None = None

    def free(self) -> None:
        garbage, self.newest = RowsToFree(rows_in(self.newest[1]) if self.newest else []), None
        garbage.free()


def _copies(tables: Tables) -> Tables:
    return {name: table.copy() for name, table in tables.items()}


class HeldTables:
    """The tables that one replica holds for its version. The methods that load raise as `LoggedExport.load` does.

    Args:
        classes: State machines of that version; none if they are in Rust.
        scratch: Folder for large downloads.
    """

    def __init__(
        self, classes: Sequence[type[StateMachine]], scratch: Path, environment: Environment
    ) -> None:
        self._classes, self._scratch, self._environment = classes, scratch, environment
        self.executor = environment.executor("rehearsals", 1)
        self._held = _Held()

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
            self.executor.submit(held.free)

    def _load(self, export: LoggedExport, held: _Held) -> bytes | LoadedExport:
        is_round = isinstance(export.request, ExportWanted)
        try:
            data = export.fetch(is_chained=is_round and held.position is not None, scratch=self._scratch)
            if not is_with_tables(data):
                return bytes(data)
            known, held.newest = held.newest, None
            # No link continues a rehearsal in the log.
            is_head = export.record.place is ExportPlace.STORE or (not is_round and known is not None)
            if known is not None and not is_head:
                held.newest, known = known, (known[0], _copies(known[1]))
            loaded = export.unpack(data, known, self._scratch)
            loaded = loaded.read_ahead(self._classes, {} if known is None else known[1])
        except OSError as error:
            raise StorageError(
                f"An export cannot be fetched into {self._scratch}: {error.strerror}."
            ) from error
        if is_head:
            held.newest, held.position = (export.record, _copies(loaded.running)), loaded.position
        return loaded
