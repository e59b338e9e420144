"""A projection's connection to SQLite: a file, or memory for tests."""

import asyncio
import contextlib
import sqlite3
import weakref
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import date, datetime
from decimal import Decimal
from functools import lru_cache
from pathlib import Path
from types import NoneType
from typing import Any, Final, TypeVar
from uuid import UUID

from sequencer._system import _paths
from sequencer.connectors.sql._database import BOOKKEEPING, needs_person
from sequencer.connectors.sql._sqlite_check import inexact_word
from sequencer.connectors.sql._sqlite_decimals import add_decimals, to_text
from sequencer.connectors.sql._statements import TOKEN, Arguments, Run, Statement
from sequencer.connectors.sql._tables import Column, Table, quoted
from sequencer.reader import EffectRefused, Retry, StopReading

T = TypeVar("T")

_TO_TEXT: Final[dict[type, Callable[[Any], str]]] = {
    Decimal: to_text,
    # All times are in UTC and have one length, so the order of the texts is that of the times.
    datetime: lambda value: value.isoformat(" ", "microseconds"),
    date: date.isoformat,
    UUID: str,
}
_BAD_DATA: Final = (sqlite3.IntegrityError, sqlite3.DataError, OverflowError, UnicodeError, ArithmeticError)
_NEEDS_PERSON: Final = {
    *(sqlite3.SQLITE_ERROR, sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB),
    *(sqlite3.SQLITE_CANTOPEN, sqlite3.SQLITE_READONLY, sqlite3.SQLITE_PERM),
}


class Sqlite:
    """The `Database` for a file. Without a path it is in memory, and its rows survive `close`."""

    # The checks refuse what PostgreSQL refuses, such as a sum that has overflowed into a float.
    column_types: Mapping[type, str] = {
        str: "TEXT",
        int: "INT CHECK (typeof({0}) IN ('integer', 'null'))",
        bool: "INT CHECK ({0} IN (0, 1))",
        float: "REAL CHECK (typeof({0}) IN ('real', 'null'))",
        bytes: "BLOB",
        Decimal: "TEXT COLLATE decimal CHECK ({0} GLOB '*[0-9]' AND {0} NOT GLOB '*[^0-9.-]*')",
        datetime: "TEXT",
        date: "TEXT",
        UUID: "TEXT",
    }

    def __init__(self, path: Path | None, tables: Sequence[Table], *, reader: str, timeout_s: float) -> None:
        self.place = "SQLite in memory" if path is None else str(path.absolute())
        self._path, self._reader, self._timeout_s = path, reader, timeout_s
        self._decimals = {
            table.name: {one.name for one in table.columns if one.kind is Decimal} for table in tables
        }
        self._connection: Any = None
        self._inode = 0
        # Syncs and waits for locks must not block the event loop. One thread keeps the calls in order, also after
        # a cancellation.
        self._thread = None if path is None else ThreadPoolExecutor(1, "sqlite")

    async def connect(self) -> None:
        """See `Database`."""
        await self._call(self._connect)

    @contextlib.asynccontextmanager
    async def transaction(self, token: int) -> AsyncIterator[None]:
        """See `Database`."""
        await self._call(self._begin)
        yield
        await self.fetch("COMMIT")

    async def fetch(self, sql: str, *arguments: str) -> Sequence[Sequence[Any]]:
        """See `Database`."""
        return await self._call(lambda: self._connection.execute(_numbered(sql), arguments).fetchall())

    async def has_table(self, name: str) -> bool:
        """See `Database`."""
        return bool(await self.fetch("SELECT 1 FROM sqlite_master WHERE lower(name) = $1", name))

    async def apply(self, runs: Sequence[Run]) -> None:
        """See `Database`."""
        await self._call(lambda: self._apply(runs))

    async def close(self) -> None:
        """See `Database`."""
        await self._call(self._close)

    def rows(self, table: Table) -> list[dict[str, Any]]:
        """Return the committed rows of a table in their declared types, ordered by key or else by insertion."""
        sql = f"SELECT * FROM {quoted(table.name)} ORDER BY {quoted(*table.key) or 'rowid'}"  # noqa: S608
        with contextlib.ExitStack() as stack:
            own = (
                self._connection
                if self._path is None
                else stack.enter_context(contextlib.closing(self._open()))
            )
            return [
                {
                    column.name: _decoded(column, value)
                    for column, value in zip(table.columns, row, strict=True)
                }
                for row in own.execute(sql)
            ]

    def _open(self) -> sqlite3.Connection:
        connection = sqlite3.connect(
            self._path or ":memory:",
            timeout=self._timeout_s / 2,
            isolation_level=None,
            check_same_thread=False,
        )
        add_decimals(connection)
        return connection

    def _connect(self) -> None:
        if self._connection is None:
            if self._path is not None:
                self._path.parent.mkdir(parents=True, exist_ok=True)
            self._connection = self._open()
            if self._path is None:
                # A database in memory outlives `close`, so that a test can read its rows.
                weakref.finalize(self, self._connection.close)
            # With a write-ahead log, queries of other programs do not block commits. Only macOS needs `fullfsync`.
            self._connection.executescript(
                f"PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA fullfsync = ON; {BOOKKEEPING}"
            )
            self._inode = 0 if self._path is None else self._path.stat().st_ino

    def _begin(self) -> None:
        """Begin a transaction, unless the connection writes to a file that nobody else can open any more."""
        if self._path is not None and not (
            _paths.exists(self._path) and self._path.stat().st_ino == self._inode
        ):
            raise Retry(f"{self.place} was deleted or replaced, and is opened again")
        self._connection.execute("BEGIN IMMEDIATE")

    def _close(self) -> None:
        if self._connection is not None and self._path is None:
            self._connection.rollback()
        elif self._connection is not None:
            connection, self._connection = self._connection, None
            connection.close()

    def _apply(self, runs: Sequence[Run]) -> None:
        for statement, rows in runs:
            types = [set(map(type, values)) for values in zip(*rows, strict=True)]
            self._check_exact(statement, types)
            is_plain = all(map(_TO_TEXT.keys().isdisjoint, types))
            try:
                self._connection.executemany(
                    _numbered(statement.sql), rows if is_plain else map(_encoded, rows)
                )
            except sqlite3.Error as error:
                error.args = (f"{error}, in: {statement.sql}",)
                raise

    def _check_exact(self, statement: Statement, types: Sequence[set[type]]) -> None:
        """Refuse a statement unless it is exact. `types` has those of all values of each parameter."""
        decimals = {f"${number}": one for number, one in enumerate(types, 1) if Decimal in one}
        texts = frozenset(name for name, one in decimals.items() if one <= {Decimal, NoneType})
        columns = frozenset(name for word in statement.words for name in self._decimals.get(word, ()))
        if word := inexact_word(statement.sql, columns, texts, frozenset(decimals) - texts):
            raise StopReading(
                f"SQLite cannot apply `{word}` to a Decimal exactly. Use numeric_add(a, b), numeric_sub, numeric_mul, "
                f"numeric_larger or numeric_smaller, and numeric_cmp(a, b) > 0 for a > b; PostgreSQL has them too. "
                f"Correct this statement, and restart the reader: {statement.sql}"
            )

    async def _call(self, function: Callable[[], T]) -> T:
        """Call a function in the thread of the connection, and classify errors."""
        try:
            if self._thread is None:
                return function()
            return await asyncio.get_running_loop().run_in_executor(self._thread, function)
        except _BAD_DATA as error:
            raise EffectRefused(f"{self.place}: {error}") from error
        except sqlite3.Error as error:
            # Errors of the Python module itself have no code.
            code = getattr(error, "sqlite_errorcode", sqlite3.SQLITE_ERROR) & 0xFF
            if code == sqlite3.SQLITE_BUSY:
                raise Retry(
                    f"{self.place} is locked. If the process that writes to it hangs, end it."
                ) from error
            if code in _NEEDS_PERSON:
                raise needs_person(f"{self.place}: {error}.", self._reader) from error
            raise Retry(f"{self.place}: {error}") from error


@lru_cache(maxsize=256)
def _numbered(sql: str) -> str:
    """Replace `$2` by `?2`. SQLite would take `$2` for a name, and number the parameters as they appear."""
    return TOKEN.sub(lambda token: f"?{token[0][1:]}" if token[0][0] == "$" else token[0], sql)


def _encoded(arguments: Arguments) -> list[object]:
    return [one if (encode := _TO_TEXT.get(type(one))) is None else encode(one) for one in arguments]


def _decoded(column: Column, value: Any) -> object:  # noqa: ANN401  # any value of SQLite
    if value is None:
        return None
    declared: Any = column.declared
    return declared.fromisoformat(value) if column.kind in (date, datetime) else declared(value)
