"""Converts an argument to the type that its place in a statement needs, by one rule for both databases."""

import math
from collections.abc import Callable, Mapping
from datetime import UTC, date, datetime, time
from decimal import Decimal
from typing import Any, Final
from uuid import UUID

from sequencer.connectors.sql._statements import argument

SCALE_MAX: Final = 16383
"""Digits that PostgreSQL keeps behind the point."""
INFINITE_DAYS: Final = {str(date.min): "-infinity", str(date.max): "infinity"}
"""What asyncpg sends for these arguments. As literals they are ordinary days."""


class Int32:
    """The type of a small literal in PostgreSQL. No column has it."""


def to_text(value: Decimal) -> str:
    """Return a decimal as PostgreSQL prints it: without an exponent or a negative zero."""
    text = format(value or value.copy_abs(), "f")
    if len(text) > SCALE_MAX and (len(text.partition(".")[2]) > SCALE_MAX or value.adjusted() >= 2**17):
        raise OverflowError("a decimal has too many digits")
    return text


TO_TEXT: Final[Mapping[type, Callable[[Any], str]]] = {
    Decimal: to_text,
    # All times are in UTC and have one length, so the order of the texts is that of the times.
    datetime: lambda value: value.isoformat(" ", "microseconds"),
    date: date.isoformat,
    UUID: str,
}


def stored(value: Any) -> Any:  # noqa: ANN401  # any value of a column
    """Return a value as SQLite stores it. As a text, NaN equals itself and exceeds all numbers, as in PostgreSQL."""
    if encode := TO_TEXT.get(type(value)):
        return encode(value)
    return "NaN" if isinstance(value, float) and math.isnan(value) else value


def _decimal(value: float | str | Decimal) -> Any:  # noqa: ANN401  # a checked Decimal
    return argument(Decimal(repr(value) if isinstance(value, float) else value))


def _whole(value: float | str | Decimal) -> int:
    number = value if isinstance(value, float) else _decimal(value)
    if number != int(number):
        raise ValueError("a fraction")
    return int(number)


def _small(value: float | str | Decimal) -> int:
    if not -(2**31) <= (number := _whole(value)) < 2**31:
        raise OverflowError("more than 32 bits")
    return number


_NUMBERS: Final = (bool, int, float, Decimal, str)
_CONVERSIONS: Final[Mapping[tuple[type, type], Callable[[Any], object]]] = {
    **{(one, int): _whole for one in _NUMBERS},
    **{(one, Int32): _small for one in _NUMBERS},
    **{(one, float): float for one in _NUMBERS},
    **{(one, Decimal): _decimal for one in _NUMBERS},
    **{(one, bool): lambda value: {0: False, 1: True}[_whole(value)] for one in _NUMBERS},
    **{(one, str): encode for one, encode in TO_TEXT.items()},
    (bool, str): lambda value: str(int(value)),
    (int, str): str,
    (float, str): repr,
    (str, bytes): str.encode,
    (str, UUID): UUID,
    (str, date): date.fromisoformat,
    (str, datetime): lambda value: argument(datetime.fromisoformat(value)),
    (datetime, date): datetime.date,
    (date, datetime): lambda value: datetime.combine(value, time(), UTC),
}


def convert(value: object, kind: type) -> object:
    """Return the value of another type that means the same.

    Raises:
        ValueError: There is none. The text does not quote the value.
    """
    if value is None or type(value) is kind:
        return value
    try:
        return _CONVERSIONS[type(value), kind](value)
    except KeyError, ValueError, ArithmeticError:
        raise ValueError(f"this {type(value).__name__} is no {kind.__name__}") from None
