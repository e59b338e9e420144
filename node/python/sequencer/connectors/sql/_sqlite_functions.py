"""Functions with which SQLite computes as PostgreSQL does. Translated statements call those named `sequencer_...`.

A decimal is stored as text, with the collation `decimal`, which the shell `sqlite3` knows too. The texts of errors
enter the log, so none quotes a value.
"""

# ruff: noqa: ANN401  # the functions take and return any value of SQLite

import decimal
import math
import operator
import re
import sqlite3
from collections.abc import Callable, Mapping
from decimal import Decimal
from functools import partial
from typing import Any, Final

from sequencer.connectors.sql._tables import KINDS
from sequencer.connectors.sql._values import INFINITE_DAYS, SCALE_MAX, convert, stored, to_text

_EXACT: Final = decimal.Context(prec=decimal.MAX_PREC, rounding=decimal.ROUND_HALF_UP)
_KINDS: Final = {kind.__name__: kind for kind in KINDS}
_PLAIN: Final = {"+": operator.add, "-": operator.sub, "*": operator.mul, "/": operator.truediv}


def _scale(value: Decimal) -> int:
    return max(0, -int(value.as_tuple().exponent))


def _rounded(value: Decimal, scale: int) -> Decimal:
    return _EXACT.quantize(value, Decimal((0, (1,), -scale)))


def _multiply(left: Decimal, right: Decimal) -> Decimal:
    product = _EXACT.multiply(left, right)
    return product if _scale(product) <= SCALE_MAX else _rounded(product, SCALE_MAX)


def _divide(left: Decimal, right: Decimal) -> Decimal:
    """Divide to at least 16 significant digits. PostgreSQL estimates them from the leading groups of four digits."""
    groups = [one.adjusted() // 4 if one else 0 for one in (left, right)]
    first, second = (
        abs(int(_EXACT.scaleb(one, -4 * n))) for one, n in zip((left, right), groups, strict=True)
    )
    scale = min(1000, max(16 - 4 * (groups[0] - groups[1] - (first <= second)), _scale(left), _scale(right)))
    longer = _EXACT.divide_int(_EXACT.scaleb(left, scale + 1), right)
    return _rounded(_EXACT.scaleb(longer, -scale - 1), scale)


_DECIMAL: Final[Mapping[str, Callable[[Decimal, Decimal], Decimal]]] = {
    "+": _EXACT.add,
    "-": _EXACT.subtract,
    "*": _multiply,
    "/": _divide,
    "%": _EXACT.remainder,
}
NUMERIC: Final[Mapping[str, Callable[[Decimal, Decimal], Decimal | int]]] = {
    "numeric_add": _EXACT.add,
    "numeric_sub": _EXACT.subtract,
    "numeric_mul": _multiply,
    # Of two equal values, PostgreSQL returns the second.
    "numeric_larger": lambda left, right: max(right, left),
    "numeric_smaller": lambda left, right: min(right, left),
    "numeric_cmp": lambda left, right: int(left.compare(right)),
}
"""Functions that PostgreSQL has under these names."""


def _numeric(operation: Callable[[Decimal, Decimal], Decimal | int], left: Any, right: Any) -> Any:
    # A float is a literal such as 0.1, which its shortest text reproduces.
    return stored(operation(Decimal(str(left)), Decimal(str(right))))


def _integer(kind: str, value: int) -> int:
    limit = 2**63 if kind == "int" else 2**31
    if not -limit <= value < limit:
        raise OverflowError("an integer is out of range")
    return value


def _step(kind: str, left: Any, sign: str, right: Any) -> Any:
    if kind == "float" and "NaN" in (left, right):
        return "NaN"
    if sign in "/%" and not Decimal(right):
        raise ZeroDivisionError("division by zero")
    if kind == "Decimal":
        return _numeric(_DECIMAL[sign], left, right)
    if kind == "float":
        result = _PLAIN[sign](float(left), float(right))
        is_lost = math.isinf(result) or (sign in "*/" and left and right and not result)
        if is_lost and math.isfinite(left) and math.isfinite(right):
            raise OverflowError("a float is out of range")
        return stored(result)
    if sign in "/%":
        quotient = abs(left) // abs(right) * (1 if (left < 0) == (right < 0) else -1)
        return _integer(kind, quotient if sign == "/" else left - quotient * right)
    return _integer(kind, _PLAIN[sign](left, right))


def _compute(kind: str, value: Any, *rest: Any) -> Any:
    """Apply operators and operands from left to right."""
    for at in range(0, len(rest), 2):
        value = _step(kind, value, rest[at], rest[at + 1])
    return value


def _float_text(value: float | str) -> str:
    number = _EXACT.normalize(Decimal(str(value)))
    return (
        format(number, "f") if -5 < number.adjusted() < 15 else re.sub(r"(?<=e.)(?=.$)", "0", f"{number:e}")
    )


_PRINTED: Final[Mapping[str, Callable[[Any], str]]] = {
    "bool": lambda value: "true" if value else "false",
    "float": _float_text,
    "date": lambda value: INFINITE_DAYS.get(value, value),
    "bytes": lambda value: f"\\x{value.hex()}",
    "datetime": lambda value: f"{value[:26].rstrip('0').rstrip('.')}+00",
}


def _cast(source: str, kind: str, value: Any) -> Any:
    if kind in ("int", "Int32"):
        return _integer(kind, round(float(value)) if source == "float" else int(_rounded(Decimal(value), 0)))
    if kind == "float":
        result = float(value)
        if math.isinf(result) or (not result and Decimal(value)):
            raise OverflowError("a float is out of range")
        return result
    if kind == "str":
        return _PRINTED.get(source, str)(value)
    if source == "datetime":
        value = value[:10]
    return stored(convert(float(f"{value:.15g}") if isinstance(value, float) else value, _KINDS[kind]))


def _unary(name: str, kind: str, value: Any, scale: int = 0) -> Any:
    if name == "abs":
        return _step(kind, value, "*", -1) if str(value).startswith("-") else value
    whole: Any = {"round": round, "floor": math.floor, "ceil": math.ceil, "trunc": math.trunc}[name]
    if kind == "float":
        return math.copysign(whole(value), value) if math.isfinite(float(value)) else value
    number = Decimal(value)
    scale = max(-(2**17), min(scale, SCALE_MAX))
    return to_text(_rounded(number, scale) if name == "round" else Decimal(whole(number)))


def _extreme(name: str, kind: str, *values: Any) -> Any:
    key: Any = Decimal if kind == "Decimal" else lambda one: (isinstance(one, str), one)
    return (max if name == "greatest" else min)(
        (one for one in values if one is not None), key=key, default=None
    )


def _glob(pattern: str, escape: str = "\\") -> str:
    """Return the pattern of GLOB for one of LIKE, because SQLite's LIKE ignores case."""

    def replace(found: re.Match[str]) -> str:
        if found[0] == escape:
            return "["  # A pattern that ends in its escape matches nothing.
        letter = found[0][-1]
        return {"%": "*", "_": "?"}.get(found[0], f"[{letter}]" if letter in "*?[" else letter)

    return re.sub(f"{re.escape(escape)}.|.", replace, pattern, flags=re.DOTALL)


def _single(count: int, value: Any) -> Any:
    if count > 1:
        raise ValueError("a subquery has more than one row")
    return value


class Sum:
    """Replaces SQLite's `sum`, which adds texts as floats."""

    def __init__(self) -> None:
        self._total: Any = None
        self._count = 0

    def step(self, value: Any) -> None:
        """Add a value."""
        self._count += value is not None
        if value is None or self._total is None:
            self._total = self._total if value is None else value
        elif isinstance(value, str) or isinstance(self._total, str):
            self._total = _numeric(_EXACT.add, self._total, value)
        else:
            self._total += value

    def inverse(self, value: Any) -> None:
        """Take out a decimal that leaves the frame of a window."""
        if value is not None:
            self._count -= 1
            self._total = _numeric(_EXACT.subtract, self._total, value) if self._count else None

    def value(self) -> Any:
        """Return the sum so far."""
        return stored(self._total)

    finalize = value


def add_functions(connection: sqlite3.Connection, failures: list[Exception]) -> None:
    """Give a connection the collation and the functions. These append their errors to a list, as SQLite drops them."""

    def add(name: str, function: Callable[..., Any], *, takes_null: bool = False) -> None:
        def call(*values: Any) -> Any:
            try:
                return function(*values) if takes_null or None not in values else None
            except (ArithmeticError, ValueError) as error:
                failures[:] = [error]
                raise

        connection.create_function(name, 2 if name in NUMERIC else -1, call, deterministic=True)

    connection.create_collation("decimal", lambda left, right: int(Decimal(left).compare(Decimal(right))))
    connection.create_window_function("sequencer_sum", 1, Sum)
    for name, operation in NUMERIC.items():
        add(name, partial(_numeric, operation))
    add("sequencer_compute", _compute)
    add("sequencer_cast", _cast)
    add("sequencer_unary", _unary)
    add("sequencer_glob", _glob)
    add("sequencer_extreme", _extreme, takes_null=True)
    add("sequencer_single", _single, takes_null=True)
