"""A projection's connection to SQLite: a file, or memory for tests."""

import asyncio
import contextlib
import glob
import sqlite3
import weakref
from collections.abc import AsyncIterator, Callable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import date, datetime
from decimal import Decimal
from pathlib import Path
from typing import Any, Final
from uuid import UUID

from sequencer._system import _paths
from sequencer._system._private_files import keep_private
from sequencer.connectors.sql._binding import Binder
from sequencer.connectors.sql._database import BOOKKEEPING, needs_person, swap_checkpoint
from sequencer.connectors.sql._sqlite_functions import Sum, add_functions
from sequencer.connectors.sql._statements import Arguments, Effect, Run, to_runs
from sequencer.connectors.sql._tables import Column, Table, quoted
from sequencer.connectors.sql._translation import Plan, Rules, with_question_marks
from sequencer.reader import EffectRefused, Retry, StopReading

_BAD_DATA: Final = (sqlite3.IntegrityError, sqlite3.DataError, OverflowError, UnicodeError, ArithmeticError)
_NEEDS_PERSON: Final = {
    *(sqlite3.SQLITE_ERROR, sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB),
    *(sqlite3.SQLITE_CANTOPEN, sqlite3.SQLITE_READONLY, sqlite3.SQLITE_PERM),
}


class Sqlite:
    """The `Database` for a file. Without a path it is in memory, and its rows survive `close`.

    Attributes:
        is_portable: Whether statements give the rows of PostgreSQL. The projection sets it to match its tables.
    """

    # The checks refuse what PostgreSQL refuses, such as a sum that has overflowed into a float.
    column_types: Mapping[type, str] = {
        str: "TEXT",
        int: "INT CHECK (typeof({0}) IN ('integer', 'null'))",
        bool: "INT CHECK ({0} IN (0, 1))",
        float: "REAL CHECK (typeof({0}) IN ('real', 'null') OR {0} = 'NaN')",
        bytes: "BLOB",
        Decimal: "TEXT COLLATE decimal CHECK ({0} GLOB '*[0-9]' AND {0} NOT GLOB '*[^0-9.-]*')",
        datetime: "TEXT",
        date: "TEXT",
        UUID: "TEXT",
    }

    def __init__(self, path: Path | None, binder: Binder, *, reader: str, timeout_s: float) -> None:
        self.place = "SQLite in memory" if path is None else str(path.absolute())
        self._path, self._reader, self._timeout_s = path, reader, timeout_s
        self._binder, self.is_portable = binder, True
        self._failures: list[Exception] = []
        self._connection: Any = None
        self._inode = 0
        # Syncs and waits for locks must not block the event loop. One thread keeps the calls in order, also after
        # a cancellation.
        self._thread = None if path is None else ThreadPoolExecutor(1, "sqlite")

    async def connect(self) -> None:
        """See `Database`."""
        await self._call(self._connect)

    async def prove_login(self) -> None:
        """See `Database`. A file has no login."""

    @contextlib.asynccontextmanager
    async def transaction(self, token: int, old: str | None, new: str) -> AsyncIterator[bool]:
        """See `Database`."""
        await self._call(self._begin)
        yield await swap_checkpoint(self, self._reader, old, new)
        await self.fetch("COMMIT")

    async def fetch(self, sql: str, *arguments: str) -> Sequence[Sequence[Any]]:
        """See `Database`."""
        rows: list[Any] = await self._call(
            lambda: self._connection.execute(with_question_marks(sql), arguments).fetchall()
        )
        return rows

    async def has_table(self, name: str) -> bool:
        """See `Database`."""
        return bool(await self.fetch("SELECT 1 FROM sqlite_master WHERE lower(name) = $1", name))

    async def apply(self, runs: Sequence[Run]) -> None:
        """See `Database`."""
        await self._call(lambda: self._apply(runs))

    async def close(self) -> None:
        """See `Database`."""
        await self._call(self._close)

    def check_portable(self, effects: Sequence[Effect]) -> None:
        """Raise as `apply` would if the shared SQL refuses a statement or an argument. Nothing is run."""
        for run in to_runs(effects):
            list(self._binder.bind(run, Rules.SQLITE))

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
        add_functions(connection, self._failures)
        connection.create_aggregate("sum", 1, Sum)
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
            script = "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA fullfsync = ON;"
            self._connection.executescript(script + BOOKKEEPING)
            self._inode = 0 if self._path is None else self._path.stat().st_ino
            if self._path is not None:
                name = glob.escape(self._path.name)
                keep_private(self._path.parent, name, f"{name}-wal", f"{name}-shm")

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
        rules = Rules.SQLITE if self.is_portable else Rules.NATIVE
        for run in runs:
            try:
                for plan, rows in self._bound(run, rules):
                    self._connection.executemany(plan.text, rows)
            except sqlite3.Error as error:
                if self._failures:
                    raise sqlite3.DataError(f"{self._failures.pop()}, in: {run[0].sql}") from error
                error.args = (f"{error}, in: {run[0].sql}",)
                raise

    def _bound(self, run: Run, rules: Rules) -> Iterator[tuple[Plan, Sequence[Arguments]]]:
        """Bind a run. A misspelt column looks like dialect, so SQLite gets the chance to name it."""
        try:
            yield from self._binder.bind(run, rules)
        except StopReading:
            try:
                self._connection.execute(f"EXPLAIN {with_question_marks(run[0].sql)}", [None] * run[0].arity)
            except sqlite3.Error as error:
                if not self._binder.portable and "no such column" in str(error):
                    raise
            raise

    async def _call[T](self, function: Callable[[], T]) -> T:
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


def _decoded(column: Column, value: Any) -> object:  # noqa: ANN401  # any value of SQLite
    if value is None:
        return None
    declared: Any = column.declared
    return declared.fromisoformat(value) if column.kind in (date, datetime) else declared(value)
