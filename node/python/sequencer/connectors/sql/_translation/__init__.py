"""Makes SQLite give the rows that PostgreSQL gives. This package does no I/O.

1. Read the statement, and give each expression the type that it has in PostgreSQL. A parameter takes the type of its
   place; if that says nothing, or is too narrow a number, it takes the type of its value.
2. Write it for SQLite, with the functions of `_sqlite_functions` wherever SQLite would compute something else.
3. PostgreSQL gets the handler's own text, with those types on the parameters.

A statement with *dialect*, which is any word outside the shared SQL, is refused on SQLite, and reaches PostgreSQL
unchanged. With `Rules.NATIVE`, SQLite keeps its own rules for everything but decimals.
"""

from collections.abc import Sequence
from datetime import date, datetime
from decimal import Decimal
from enum import Enum, auto
from functools import lru_cache
from typing import NamedTuple

from sequencer.connectors.sql._statements import Statement
from sequencer.connectors.sql._tables import Table
from sequencer.connectors.sql._translation._expressions import select_from
from sequencer.connectors.sql._translation._functions import TYPE_NAMES
from sequencer.connectors.sql._translation._queries import Translator
from sequencer.connectors.sql._translation._tokens import (
    UnreadableError,
    fused_operator,
    nest,
    replace_parameters,
)
from sequencer.connectors.sql._translation._typing import InexactError, Kind, Typing

__all__ = ["TYPE_NAMES", "Plan", "Rules", "plan", "select_from", "untyped", "with_question_marks"]


class Rules(Enum):
    """The database for which a statement is written."""

    POSTGRES = auto()
    SQLITE = auto()
    NATIVE = auto()
    """SQLite with its own rules, so only decimals are translated."""


class Plan(NamedTuple):
    """How a database runs a statement with arguments of certain types.

    Attributes:
        text: Its SQL for the database; empty if that would compute wrong values.
        slots: For each parameter of the text, the index of its argument, and the type to which that is converted.
        dialect: A word outside the shared SQL; empty if there is none.
        is_typed: False if the database chooses the types of the arguments.
        squeezed: Indexes of the arguments whose fraction an integer column would round without a word.
    """

    text: str
    slots: tuple[tuple[int, Kind], ...]
    dialect: str
    is_typed: bool = True
    squeezed: tuple[int, ...] = ()


@lru_cache(maxsize=4096)
def plan(statement: Statement, values: tuple[type, ...], tables: tuple[Table, ...], rules: Rules) -> Plan:
    """Translate a statement for arguments of the types `values`."""
    sql = statement.sql
    try:
        items, uses = nest(sql)
        types = Typing(uses, values, is_native=rules is Rules.NATIVE)
        types.note_dialect(fused_operator(sql))
        text = Translator(types, tables).statement(items)
    except (UnreadableError, InexactError, RecursionError) as error:
        is_wrong = isinstance(error, InexactError) or Decimal in values or _names_decimal(statement, tables)
        is_refused = is_wrong or rules is not Rules.NATIVE
        return untyped("" if is_refused else with_question_marks(sql), len(values), str(error))
    wanted = list(zip(uses, types.kinds, strict=True))
    slots = tuple(sorted(dict.fromkeys(wanted), key=lambda slot: slot[0]))
    for index, kind in slots:
        if kind is date and (index, datetime) in slots:
            # PostgreSQL would convert one into the other in the time zone of the server.
            types.note_dialect(f"${index + 1}")
    numbers = {slot: number for number, slot in enumerate(slots, 1)}
    found = Plan("", slots, types.dialect, squeezed=tuple(sorted({uses[one] for one in types.squeezed})))
    if rules is not Rules.POSTGRES:
        return found._replace(text=replace_parameters(text, lambda _, use: f"?{numbers[wanted[use]]}"))

    def typed(use: int, _: int) -> str:
        kind, name = types.kinds[use] or str, f"${numbers[wanted[use]]}"
        # A text stays open where it can: somebody may have changed its column to `jsonb` or an enum.
        return name if kind is str and use in types.inferred else f"({name}::{TYPE_NAMES[kind]})"

    return found._replace(text=replace_parameters(sql, typed))


def untyped(text: str, arity: int, dialect: str = "") -> Plan:
    """Return the plan that leaves the types of the arguments to the database."""
    return Plan(text, tuple((index, None) for index in range(arity)), dialect, is_typed=False)


@lru_cache(maxsize=256)
def with_question_marks(sql: str) -> str:
    """Replace `$2` by `?2`. SQLite would take `$2` for a name, and number the parameters as they appear."""
    return replace_parameters(sql, lambda _, number: f"?{number}")


def _names_decimal(statement: Statement, tables: Sequence[Table]) -> bool:
    columns = (one for table in tables if table.name in statement.words for one in table.columns)
    return any(one.kind is Decimal and one.name in statement.words for one in columns)
