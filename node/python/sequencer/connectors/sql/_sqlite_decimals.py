"""Exact decimals in SQLite, whose own numbers are integers and binary floats.

A decimal is stored as text, with the collation `decimal`, which the shell `sqlite3` knows too. The functions for
arithmetic have the names of PostgreSQL's. SQLite's operators would round without notice, so `rounding_word` finds them.
"""

import decimal
import sqlite3
from collections.abc import Callable, Collection, Sequence
from decimal import Decimal
from functools import partial
from typing import Final

Value = str | int | float | None

_EXACT: Final = decimal.Context(prec=decimal.MAX_PREC)
_OPERATORS: Final = frozenset("+-*/%")
_FUNCTIONS: Final = frozenset({"abs", "avg", "ceil", "floor", "round", "total", "trunc"})
_NESTING: Final = {"(": 1, "case": 1, ")": -1, "end": -1}


def to_text(value: Decimal) -> str:
    """Return a decimal as PostgreSQL prints it: without an exponent or a negative zero."""
    return format(value or value.copy_abs(), "f")


def add_decimals(connection: sqlite3.Connection) -> None:
    """Give a connection the collation and the functions."""
    connection.create_collation("decimal", lambda left, right: int(Decimal(left).compare(Decimal(right))))
    for name, operation in (("add", _EXACT.add), ("sub", _EXACT.subtract), ("mul", _EXACT.multiply)):
        connection.create_function(f"numeric_{name}", 2, partial(_compute, operation), deterministic=True)
    connection.create_aggregate("sum", 1, _Sum)  # type: ignore[arg-type]  # the stubs know only integers


def rounding_word(words: Sequence[str], decimals: Collection[str]) -> str | None:
    """Return the first operator or function that SQLite would apply to a decimal inexactly; None if there is none.

    Args:
        words: Tokens of a statement.
        decimals: Names of the columns and parameters that hold decimals.
    """
    for index, word in enumerate(words):
        if word in _FUNCTIONS and "(" in words[index + 1 : index + 2]:
            operands = _operand(words[index + 1 :], 1)
        elif word in _OPERATORS or word in ("<", ">"):
            # An operator behind a comparison or an assignment is a sign.
            left = [] if words[index - 1] in ("=", "<", ">") else _operand(words[:index][::-1], -1)
            sides = left, _operand(words[index + 1 :], 1)
            # A column has the collation, but the result of a function is compared as text.
            operands = [one for side in sides if word in _OPERATORS or "(" in side for one in side]
        else:
            continue
        if any(one in decimals for one in operands):
            return word
    return None


def _operand(words: Sequence[str], direction: int) -> list[str]:
    """Return the operand with which the words begin. With the direction -1 they are in reverse order."""
    found: list[str] = []
    depth = 0
    for word, after in zip(words, (*words[1:], ""), strict=False):
        depth += direction * _NESTING.get(word, 0)
        if depth < 0:
            break
        found.append(word)
        is_call = direction > 0 and after == "(" and word.isidentifier()
        if depth == 0 and "." not in (word, after) and word != "=" and not is_call:
            break
    return found


def _compute(operation: Callable[[Decimal, Decimal], Decimal], left: Value, right: Value) -> str | None:
    # A float is a literal such as 0.1, which its shortest text reproduces.
    return (
        None if left is None or right is None else to_text(operation(Decimal(str(left)), Decimal(str(right))))
    )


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
