"""Declarations of tables, with Python types as the types of columns."""

import re
import types
import typing
from collections.abc import Mapping, Sequence
from datetime import date, datetime
from decimal import Decimal
from enum import Enum
from typing import Final, NamedTuple
from uuid import UUID

from sequencer._annotations import resolved
from sequencer.errors import ConfigError

KINDS: Final = (str, int, bool, float, bytes, Decimal, datetime, date, UUID)
"""The types that both databases store."""

_NAME: Final = re.compile(r"(?!sequencer_|sqlite_|pg_)[a-z_][a-z0-9_]{0,62}")


class Column(NamedTuple):
    """A column. `kind` is one of `KINDS`, and differs from `declared` only for an enum."""

    name: str
    kind: type
    declared: type
    is_optional: bool


class Table:
    """A table of a projection.

    Args:
        columns: Type of each column: `str`, `int`, `bool`, `float`, `bytes`, `Decimal`, `datetime`, `date`, `UUID`, or
            an enum of strings or integers. Only a column of the type `T | None` accepts NULL.
        key: Column or columns of the primary key.
        indexes: Column or columns of each further index.

    Raises:
        ConfigError: A name or a type is invalid.
    """

    def __init__(
        self,
        name: str,
        columns: Mapping[str, object],
        *,
        key: str | Sequence[str] = (),
        indexes: Sequence[str | Sequence[str]] = (),
    ) -> None:
        self.name = name
        for one in (name, *columns):
            if not _NAME.fullmatch(one):
                raise self._error(
                    f"the name {one!r} must have at most 63 lower-case letters, digits and underscores, and must not "
                    "begin with a digit, sequencer_, sqlite_ or pg_"
                )
        if not columns:
            raise self._error("it needs a column")
        self.columns = tuple(self._column(*one) for one in columns.items())
        self.key = _names(key)
        self.indexes = tuple(map(_names, _names(indexes) if isinstance(indexes, str) else indexes))
        for one in (*self.key, *(part for index in self.indexes for part in index)):
            if one not in columns:
                raise self._error(f"its key or an index names {one!r}, which is not a column")
        if any(column.is_optional and column.name in self.key for column in self.columns):
            raise self._error("the columns of its key cannot be None")

    def __repr__(self) -> str:
        return f"Table({self.name}: {declaration(self)})"

    def _column(self, name: str, given: object) -> Column:
        given = resolved(given)
        is_union = typing.get_origin(given) in (types.UnionType, typing.Union)
        members = typing.get_args(given) if is_union else (given,)
        match [member for member in members if member is not types.NoneType]:
            case [type() as declared] if declared in KINDS:
                return Column(name, declared, declared, is_union)
            case [type() as declared] if issubclass(declared, Enum):
                if (kinds := {type(member.value) for member in declared}) in ({str}, {int}):
                    return Column(name, kinds.pop(), declared, is_union)
        raise self._error(
            f"column {name} has the type {given!r}. Use {', '.join(kind.__name__ for kind in KINDS)}, or an enum of "
            "strings or integers, with `| None` if it may be NULL"
        )

    def _error(self, text: str) -> ConfigError:
        return ConfigError(f"Table {self.name}: {text}.", path="tables")


def declaration(table: Table) -> str:
    """Return the text by which a database remembers the form of a table. Its format must not change."""
    parts = [f"{one.name} {one.kind.__name__}{' | None' if one.is_optional else ''}" for one in table.columns]
    parts += [f"key ({', '.join(table.key)})"] if table.key else []
    parts += sorted(f"index ({', '.join(index)})" for index in table.indexes)
    return ", ".join(parts)


def declared_columns(text: str) -> dict[str, type]:
    """Return the kind of each column in a `declaration`."""
    kinds = {kind.__name__: kind for kind in KINDS}
    return {name: kinds[kind] for name, kind in re.findall(r"(\w+) (\w+)", text)}


def create_statements(table: Table, column_types: Mapping[type, str]) -> list[str]:
    """Return the SQL that creates a table and its indexes. In `column_types`, `{0}` stands for the column."""
    parts = [
        f"{quoted(one.name)} {column_types[one.kind].format(quoted(one.name))}{'' if one.is_optional else ' NOT NULL'}"
        for one in table.columns
    ]
    parts += [f"PRIMARY KEY ({quoted(*table.key)})"] if table.key else []
    name = quoted(table.name)
    return [
        f"CREATE TABLE {name} ({', '.join(parts)})",
        # The number comes first, because PostgreSQL truncates long names.
        *(
            f"CREATE INDEX {quoted(f'sequencer_{number}_{table.name}')} ON {name} ({quoted(*index)})"
            for number, index in enumerate(table.indexes, 1)
        ),
    ]


def quoted(*names: str) -> str:
    """Return a list of SQL identifiers."""
    return ", ".join('"' + name.replace('"', '""') + '"' for name in names)


def _names(given: str | Sequence[str]) -> tuple[str, ...]:
    return (given,) if isinstance(given, str) else tuple(given)
