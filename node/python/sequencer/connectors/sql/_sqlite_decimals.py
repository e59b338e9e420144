"""Exact decimals in SQLite, whose own numbers are integers and binary floats.

A decimal is stored as text, with the collation `decimal`, which the shell `sqlite3` knows too. The functions for
arithmetic and comparisons have the names of PostgreSQL's. `_sqlite_check` refuses the statements that need one of them.
"""

import decimal
import sqlite3
from collections.abc import Callable, Mapping
from decimal import Decimal
from functools import partial
from typing import Final

Value = str | int | float | None

_EXACT: Final = decimal.Context(prec=decimal.MAX_PREC)
COMPARE: Final = "numeric_cmp"
FUNCTIONS: Final[Mapping[str, Callable[[Decimal, Decimal], Decimal | int]]] = {
    "numeric_add": _EXACT.add,
    "numeric_sub": _EXACT.subtract,
    "numeric_mul": _EXACT.multiply,
    # Of two equal values, PostgreSQL returns the second.
    "numeric_larger": lambda left, right: max(right, left),
    "numeric_smaller": lambda left, right: min(right, left),
    COMPARE: lambda left, right: int(left.compare(right)),
}


def to_text(value: Decimal) -> str:
    """Return a decimal as PostgreSQL prints it: without an exponent or a negative zero."""
    return format(value or value.copy_abs(), "f")


def add_decimals(connection: sqlite3.Connection) -> None:
    """Give a connection the collation and the functions."""
    connection.create_collation("decimal", lambda left, right: int(Decimal(left).compare(Decimal(right))))
    for name, operation in FUNCTIONS.items():
        connection.create_function(name, 2, partial(_compute, operation), deterministic=True)
    connection.create_aggregate("sum", 1, _Sum)  # type: ignore[arg-type]  # the stubs know only integers


def _compute(operation: Callable[[Decimal, Decimal], Decimal | int], left: Value, right: Value) -> Value:
    if left is None or right is None:
        return None
    # A float is a literal such as 0.1, which its shortest text reproduces.
    result = operation(Decimal(str(left)), Decimal(str(right)))
    return result if isinstance(result, int) else to_text(result)


class _Sum:
    """Replaces SQLite's `sum`, which adds texts as floats."""

    def __init__(self) -> None:
        self._total: Value = None

    def step(self, value: Value) -> None:
        if value is None or self._total is None:
            self._total = self._total if value is None else value
        elif isinstance(value, str) or isinstance(self._total, str):
            self._total = _compute(_EXACT.add, self._total, value)
        else:
            self._total += value

    def finalize(self) -> Value:
        return self._total
