"""Makes SQLite give the rows that PostgreSQL gives. This package does no I/O.

1. Read the statement, and give each expression the type that it has in PostgreSQL. A parameter takes the type of its
   place; if that says nothing, or is too narrow a number, it takes the type of its value.
2. Write it for SQLite, with the functions of `_sqlite_functions` wherever SQLite would compute something else.
3. PostgreSQL gets the handler's own text, with those types on the parameters.

A statement with a word outside the shared SQL is *dialect*. PostgreSQL gets it unchanged. In SQLite that word keeps its
own meaning, and is refused if it could round a decimal.
"""

from collections.abc import Collection, Sequence
from decimal import Decimal
from enum import Enum, auto
from functools import lru_cache
from typing import NamedTuple

from sequencer.connectors.sql._statements import Statement
from sequencer.connectors.sql._tables import Table
from sequencer.connectors.sql._translation._functions import TYPE_NAMES
from sequencer.connectors.sql._translation._queries import Translator
from sequencer.connectors.sql._translation._tokens import UnreadableError, nest, replace_parameters
from sequencer.connectors.sql._translation._typing import InexactError, Kind, Typing

__all__ = ["TYPE_NAMES", "Plan", "Rules", "plan", "with_question_marks"]


class Rules(Enum):
    """The database for which a statement is written."""

    POSTGRES = auto()
    SQLITE = auto()
    NATIVE = auto()
    """A file of SQLite from release 0.3.0. Its rows follow SQLite's own rules, so only decimals are translated."""


class Plan(NamedTuple):
    """How a database runs a statement with arguments of certain types.

    Attributes:
        text: Its SQL for the database; empty if that would compute wrong values.
        slots: For each parameter of the text, the index of its argument, and the type to which that is converted.
        dialect: A word outside the shared SQL; empty if there is none.
    """

    text: str
    slots: tuple[tuple[int, Kind], ...]
    dialect: str


@lru_cache(maxsize=4096)
def plan(
    statement: Statement,
    values: tuple[type, ...],
    tables: tuple[Table, ...],
    rules: Rules,
    *,
    is_portable: bool,
) -> Plan:
    """Translate a statement for arguments of the types `values`."""
    sql, unchanged = statement.sql, tuple((index, None) for index in range(len(values)))

    def translate(whole: Collection[int]) -> tuple[str, list[int], Typing]:
        items, uses = nest(sql)
        types = Typing(uses, values, is_native=rules is Rules.NATIVE, is_portable=is_portable, whole=whole)
        return Translator(types, tables).statement(items), uses, types

    try:
        text, uses, types = translate(())
        if types.rounded:
            text, uses, types = translate(types.rounded)
    except (UnreadableError, InexactError, RecursionError) as error:
        if rules is not Rules.POSTGRES:
            is_wrong = (
                isinstance(error, InexactError) or Decimal in values or _names_decimal(statement, tables)
            )
            sql = "" if is_wrong else with_question_marks(sql)
        return Plan(sql, unchanged, str(error))
    wanted = list(zip(uses, types.kinds, strict=True))
    slots = tuple(sorted(dict.fromkeys(wanted), key=lambda slot: slot[0]))
    numbers = {slot: number for number, slot in enumerate(slots, 1)}
    if rules is not Rules.POSTGRES:
        return Plan(replace_parameters(text, lambda _, use: f"?{numbers[wanted[use]]}"), slots, types.dialect)
    if types.dialect:
        return Plan(sql, unchanged, types.dialect)

    def typed(use: int, _: int) -> str:
        kind, name = types.kinds[use] or str, f"${numbers[wanted[use]]}"
        # A text stays open where it can: somebody may have changed its column to `jsonb` or an enum.
        return name if kind is str and use in types.inferred else f"({name}::{TYPE_NAMES[kind]})"

    return Plan(replace_parameters(sql, typed), slots, "")


@lru_cache(maxsize=256)
def with_question_marks(sql: str) -> str:
    """Replace `$2` by `?2`. SQLite would take `$2` for a name, and number the parameters as they appear."""
    return replace_parameters(sql, lambda _, number: f"?{number}")


def _names_decimal(statement: Statement, tables: Sequence[Table]) -> bool:
    columns = (one for table in tables if table.name in statement.words for one in table.columns)
    return any(one.kind is Decimal and one.name in statement.words for one in columns)
