"""Queries of other programs on a projection's file. Untranslated, they would take a computed decimal for a text."""

# ruff: noqa: ANN401, S608  # the signatures are those of sqlite3, and the SQL is the caller's own

import re
import sqlite3
from collections.abc import Mapping
from decimal import Decimal
from pathlib import Path
from typing import Any, Final, Self

from sequencer.connectors.sql._sqlite_functions import add_functions
from sequencer.connectors.sql._statements import TOKEN, Statement, words_of
from sequencer.connectors.sql._tables import Table, declared_columns, quoted
from sequencer.connectors.sql._translation import Rules, plan, select_from, with_question_marks
from sequencer.connectors.sql._values import convert, stored

_TOKEN: Final = re.compile(rf"(\?\d*|[:@$]\w+)|;\s*\Z|{TOKEN.pattern}", re.DOTALL)


def connect(path: str | Path) -> sqlite3.Connection:
    """Open a projection's SQLite file for reading, also while the projection runs.

    Decimals come as text. A query on the declared tables computes, sorts and compares them exactly, or else raises
    `sqlite3.NotSupportedError`.

    Raises:
        sqlite3.OperationalError: The file cannot be opened.
    """
    connection = sqlite3.connect(f"{Path(path).absolute().as_uri()}?mode=ro", uri=True, factory=_Connection)
    add_functions(connection, [])
    return connection


class _Cursor(sqlite3.Cursor):
    def execute(self, sql: str, parameters: Any = (), /) -> Self:
        words, plain = words_of(sql), sqlite3.Cursor(self.connection)
        tables = _tables(plain) if words[:1] in (("select",), ("with",)) else ()
        if not any(one.kind is Decimal for table in tables if table.name in words for one in table.columns):
            return super().execute(sql, parameters)
        sql, values = _numbered(sql, parameters)
        # SQLite checks the query as it is written, and names its results.
        plain.execute(f"SELECT * FROM ({with_question_marks(sql)}\n) LIMIT 0", [None] * len(values))
        names = [f"c{n} AS {quoted(one[0])}" for n, one in enumerate(plain.description)]
        found = plan(Statement(sql, words, len(values), None), tuple(map(type, values)), tables, Rules.NATIVE)
        if not found.text:
            raise sqlite3.NotSupportedError(
                f"SQLite cannot keep decimals exact at `{found.dialect}`. Compute that part in Python."
            )
        return super().execute(
            select_from(f"{found.text}\n", len(names), ", ".join(names)),
            [stored(convert(values[n], kind) if kind else values[n]) for n, kind in found.slots],
        )


class _Connection(sqlite3.Connection):
    def cursor(self, factory: Any = _Cursor) -> Any:
        return super().cursor(factory)

    def execute(self, sql: str, parameters: Any = (), /) -> Any:
        return self.cursor().execute(sql, parameters)


def _tables(cursor: sqlite3.Cursor) -> tuple[Table, ...]:
    rows = cursor.execute("SELECT name, declaration FROM sequencer_tables")
    return tuple(Table(name, declared_columns(text)) for name, text in rows)


def _numbered(sql: str, parameters: Any) -> tuple[str, list[Any]]:
    """Return a query with `$1`, `$2` and so on for its placeholders and without its semicolon, and their values."""
    is_named = isinstance(parameters, Mapping)
    numbers = {name: n for n, name in enumerate(parameters, 1)} if is_named else {}
    highest = 0

    def replace(token: re.Match[str]) -> str:
        nonlocal highest
        if not token[1]:
            return "" if token[0][0] == ";" and token.end() == len(sql) else token[0]
        name = token[1][1:]
        if name not in numbers and (is_named or name.isidentifier()):
            raise sqlite3.ProgrammingError(f"The parameter {token[1]} has no value.")
        number = numbers.get(name) or int(name or highest + 1)
        highest = max(highest, number)
        return f"${number}"

    text = _TOKEN.sub(replace, sql)
    return text, list(parameters.values())[:highest] if is_named else list(parameters)
