"""Writes and reads exports with tables, which may form a chain: a complete export, and then *links*.

A link is an export whose tables have only the rows that were written or removed since its parent. It has all other
state. It also has each table of the running version, even if a conversion for a lower one has replaced that, so that
exports for all versions can share one chain. The tables of `_timers` are among them, but are no attributes.

Invariant: a link has the digest of each whole table. So a reader gets exactly the rows of the exporter, or an error.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import chain
from typing import NamedTuple

from msgspec.structs import asdict, replace

from sequencer._decimals import limited_decimals
from sequencer._native import Rows
from sequencer.state_machine import _guard
from sequencer.state_machine._codec._outline import Place
from sequencer.state_machine._codec._pieces import Piece
from sequencer.state_machine._errors import DamagedSnapshotError
from sequencer.state_machine._machine import StateMachine, check_methods
from sequencer.state_machine._row_migrations import row_migrations
from sequencer.state_machine._saved_tables import TableEntry
from sequencer.state_machine._snapshot import ExactBody, has_tables, load_tables, pack, unpack
from sequencer.state_machine._table_conversion import merged_outline, read_ahead, table_outline
from sequencer.state_machine._table_types import KeptTable, Tables, TableType, tables_of
from sequencer.state_machine._timers import check_ahead, is_of_timers
from sequencer.state_machine.exports import Export, Parent, read_export, write_export

type Outlines = Mapping[tuple[TableType, bytes], tuple[Place, ...]]
"""Outlines of tables, by their type and the digest of their rows."""


@dataclass(frozen=True)
class EncodedExport:
    """The pieces of an export; the first is all that `read_export` needs. Each iteration encodes the same bytes."""

    export: Export
    body: ExactBody
    tables: Sequence[TableEntry]
    parent: Parent | None

    def __iter__(self) -> Iterator[Piece]:
        head = write_export(_with_outlines(self.export, self.body, self.tables), self.parent)
        # Unlike a snapshot, an export does not depend on whether an observer has made it.
        return chain([head], pack(self.body, self.tables))

    @property
    def rows_bytes(self) -> int:
        """Size of its rows."""
        return sum(one.table.rows.size for one in self.tables)


class ExportDraft(NamedTuple):
    """An export whose tables are still clones. Any thread may encode it.

    Attributes:
        export: It lacks its state, and the outlines of tables.
        running: Tables of the exporting version, or what its functions for rows make of them for a lower one.
    """

    export: Export
    body: ExactBody
    tables: Sequence[TableEntry]
    running: Tables

    def describe(self, known: Outlines) -> Export:
        """Return the export without its state."""
        tables = [_outlined(one, known, tuple) for one in self.tables]
        return _with_outlines(self.export, self.body, tables)

    def pieces(self) -> EncodedExport:
        """Encode a complete export."""
        return EncodedExport(self.export, self.body, [_outlined(one, {}, tuple) for one in self.tables], None)

    def chained(
        self,
        parent: Parent | None,
        before: Tables,
        pause: Callable[[], object],
        *,
        outlines_all: bool = False,
    ) -> EncodedExport:
        """Encode a link, or without a parent the first export of a chain.

        Args:
            before: Tables of the running version in the parent.
            pause: Called now and then, to let other threads run or to end the work by an exception.
            outlines_all: Whether a link reads all rows for its outlines. Otherwise a place that was filled stays so.
        """
        names, attributes = [one.name for one in self.body.machines], {one[:2]: one for one in self.tables}
        tables = []
        for (machine, name), table in self.running.items():
            entry = TableEntry(names.index(machine), name, table)
            if entry[:2] in attributes and _is_same(attributes[entry[:2]].table, table):
                entry = entry._replace(is_attribute=attributes.pop(entry[:2]).is_attribute)
            else:
                entry = entry._replace(is_attribute=False)
            if parent is not None:
                # Timers have tables only while there are many.
                known = before[machine, name].rows if (machine, name) in before else Rows()
                changes = table._replace(rows=table.rows.changes_since(known))
                entry = entry._replace(whole=table.summary, is_outlined=outlines_all)
                found = _outlined(
                    entry if outlines_all else entry._replace(table=changes), {}, pause
                ).table.outline
                tables.append(entry._replace(table=changes._replace(outline=found)))
            else:
                tables.append(_outlined(entry, {}, pause))
        tables += [_outlined(one._replace(is_running=False), {}, pause) for one in attributes.values()]
        return EncodedExport(self.export, self.body, tables, parent)


def _is_same(one: KeptTable, other: KeptTable) -> bool:
    return (one.own, one.summary, one.rows.cursor) == (other.own, other.summary, other.rows.cursor)


def _outlined(entry: TableEntry, known: Outlines, pause: Callable[[], object]) -> TableEntry:
    if (own := entry.table.own) is None:
        return entry
    found = known.get((own, entry.table.rows.digest)) or table_outline(own, entry.table, pause)
    return entry._replace(table=entry.table._replace(outline=found))


def _with_outlines(export: Export, body: ExactBody, tables: Sequence[TableEntry]) -> Export:
    outlines = {
        f"{body.machines[it.machine].name}.{it.name}": it.table.outline for it in tables if it.is_attribute
    }
    changed = {name: replace(export.attributes[name], outline=found) for name, found in outlines.items()}
    return replace(export, attributes=export.attributes | changed)


class LoadedExport(Export, frozen=True, kw_only=True):
    """An export of state machines in Python, whose state is unpacked, and whose tables are whole."""

    body: ExactBody
    tables: Sequence[TableEntry]

    @property
    def running(self) -> Tables:
        """Tables to which the next link may refer."""
        return {
            (self.body.machines[it.machine].name, it.name): it.table for it in self.tables if it.is_running
        }

    @property
    def outlines(self) -> Outlines:
        """Outlines of the tables that were converted ahead."""
        found = ((one.table, one.table.reading) for one in self.tables)
        return {
            (it.target, (it.rows or table.rows).digest): it.outline for table, it in found if it is not None
        }

    @property
    def header(self) -> Export:
        """The export without its state."""
        return Export(**{name: getattr(self, name) for name in Export.__struct_fields__})

    @property
    def plain_bytes(self) -> int:
        """Size of the attributes that are no tables."""
        return sum(len(one) for one in (*(it.state for it in self.body.machines), *self.body.exact))

    @property
    def own_tables(self) -> list[TableEntry]:
        """Its tables, without those that only continue the chain."""
        return [one for one in self.tables if one.is_attribute or is_of_timers(one.name)]

    def complete(self) -> bytes:
        """Encode it as an export that needs no other."""
        tables = [one._replace(is_running=True) for one in self.own_tables]
        return b"".join(EncodedExport(self.header, self.body, tables, None))

    def read_ahead(self, classes: Sequence[type[StateMachine]], before: Tables) -> LoadedExport:
        """Return it with its tables converted for these classes, as far as that goes row by row.

        Args:
            before: `running` of an earlier result, which is spent. Only the rows that have changed since are converted.
        """
        targets = {(cls._spec.name, name): it for cls in classes for name, it in tables_of(cls).items()}
        version, tables = -1 if self.is_lowered else self.version, list(self.tables)
        functions = {
            (cls._spec.name, name): it.up
            for cls in classes
            for name, it in row_migrations(cls, version).items()
        }
        owners: dict[str, type] = {cls._spec.name: cls for cls in classes}
        for index, one in enumerate(tables):
            key = self.body.machines[one.machine].name, one.name
            # The rehearsal names a row that does not fit, unless a migration takes care of it.
            with (
                suppress(Exception, _guard.LeakError),
                _guard.watching(),
                limited_decimals(self.body.is_exact),
            ):
                if is_of_timers(one.name) and key[0] in owners:
                    payloads = check_methods(owners[key[0]])
                    tables[index] = one._replace(table=check_ahead(key, one.table, payloads, before))
                elif one.is_running and key in targets:
                    reading = read_ahead(one.table, targets[key], before.get(key), functions.get(key))
                    tables[index] = one._replace(table=one.table._replace(reading=reading))
        return replace(self, tables=tables)


def is_with_tables(data: bytes | memoryview) -> bool:
    """Return whether an export has tables."""
    return has_tables(bytes(read_export(data).state[:16]))


def load_export(export: Export, before: Tables) -> LoadedExport:
    """Unpack an export.

    Args:
        before: For a link, `running` of its parent. Their rows are changed in place.

    Raises:
        DamagedSnapshotError: It is damaged, or does not continue these tables.
        UnsupportedError: A newer release wrote it.
    """
    body, _ = unpack(export.state)
    tables = load_tables(body)
    for index, one in enumerate(tables):
        if one.whole:
            key = body.machines[one.machine].name, one.name
            known = before.get(key, one.table._replace(rows=Rows()))
            outline = merged_outline(() if one.is_outlined else known.outline, one.table.outline)
            known.rows.apply(one.table.rows)
            changes = None if known.changes is None else (*known.changes, one.table.rows)
            table = one.table._replace(rows=known.rows, outline=outline, changes=changes)
            # fault: link-is-applied-to-the-wrong-tables/2
            if table.summary != one.whole:
                raise DamagedSnapshotError(
                    f"the export at {export.position} and those before it do not give the rows that {'.'.join(key)} "
                    "had there: restart the replicas of the active version, which then export all rows",
                    position=export.position,
                )
            tables[index] = one._replace(table=table, whole=b"", is_outlined=False)
    header = replace(_with_outlines(export, body, tables), state=memoryview(b""))
    return LoadedExport(**asdict(header), body=body, tables=tables)
