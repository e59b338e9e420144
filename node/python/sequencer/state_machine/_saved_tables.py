"""The tables in a snapshot or an export: a description of each in the body, and the rows behind it.

The description has the digest of the rows, which protects them. They are written and read piece by piece.
"""

import mmap
from collections.abc import Iterator
from typing import NamedTuple

import msgspec

from sequencer._native import Rows
from sequencer._system._background import SLICE_BYTES, give_way
from sequencer.errors import StorageError
from sequencer.state_machine._codec._outline import Place
from sequencer.state_machine._table_types import KeptTable


class TableEntry(NamedTuple):
    """One table of a snapshot or an export. Only those of a chain have other than the default values.

    Attributes:
        machine: Index of its state machine.
        is_running: Whether the exporting version has it so, in which case the next link may refer to it.
        is_attribute: Whether it belongs to the state. A conversion for a lower version may have replaced it.
        whole: If the rows are only the changes since the link before, `KeptTable.summary` of all rows.
        is_outlined: Whether the outline of such changes is that of all rows.
    """

    machine: int
    name: str
    table: KeptTable
    is_running: bool = True
    is_attribute: bool = True
    whole: bytes = b""
    is_outlined: bool = False


class SavedTable(msgspec.Struct, frozen=True, array_like=True):
    """Encoded `TableEntry`, with the fields of its `KeptTable` and its `Rows`."""

    machine: int
    name: str
    is_running: bool
    is_attribute: bool
    whole: bytes
    is_outlined: bool
    description: str
    signature: int
    outline: tuple[Place, ...]
    count: int
    digest: bytes
    size: int
    cursor: bytes
    rows: memoryview = memoryview(b"")
    """Empty in the encoded body; `unpack` sets it to a part of the bytes behind that."""

    @classmethod
    def of(cls, entry: TableEntry) -> SavedTable:
        """Describe a table."""
        table, rows = entry.table, entry.table.rows
        return cls(
            machine=entry.machine,
            name=entry.name,
            is_running=entry.is_running,
            is_attribute=entry.is_attribute,
            whole=entry.whole,
            is_outlined=entry.is_outlined,
            description=table.description,
            signature=table.signature,
            outline=table.outline,
            count=len(rows),
            digest=rows.digest,
            size=rows.size,
            cursor=rows.cursor,
        )

    def load(self, behind: int) -> TableEntry:
        """Read the rows. If they lie in mapped memory, this releases it, so an anonymous map can be read only once.

        Args:
            behind: Bytes of the tables that follow.

        Raises:
            ValueError: They do not match their digest.
        """
        rows = Rows.load(_pieces_in(self.rows, behind), self.count, self.digest, self.size, self.cursor)
        table = KeptTable(rows, self.description, self.signature, outline=self.outline)
        return TableEntry(
            self.machine, self.name, table, self.is_running, self.is_attribute, self.whole, self.is_outlined
        )


def pieces_of_rows(path: str, rows: Rows) -> Iterator[bytes]:
    """Encode rows.

    Raises:
        StorageError: They do not match their digest.
    """
    try:
        for piece in rows.pieces():
            yield piece
            if len(piece) > SLICE_BYTES // 2:
                give_way()
    except ValueError as error:
        raise StorageError(
            f"{path} is not saved, because {error}. Check the memory of this host, and restart the replica."
        ) from error


def _pieces_in(data: memoryview, behind: int) -> Iterator[bytes]:
    for start in range(0, len(data), SLICE_BYTES):
        if start:
            give_way()
        yield bytes(data[start : start + SLICE_BYTES])
        if isinstance(data.obj, mmap.mmap):
            offset, read = len(data.obj) - behind - len(data), min(start + SLICE_BYTES, len(data))
            first, end = -(-offset // mmap.PAGESIZE), (offset + read) // mmap.PAGESIZE
            if first < end:
                data.obj.madvise(mmap.MADV_DONTNEED, first * mmap.PAGESIZE, (end - first) * mmap.PAGESIZE)
