"""Exact decimals for handlers, queries, migrations, invariants, readers and gateways.

Invariant: sums of decimals of 38 digits, and products of up to four of them, are never rounded. A result that was
rounded has 160 digits, so it enters no message or row before the code has rounded it itself.

A decimal from a client has narrower bounds, so that the sum of 100,000 of the largest ones still has 38 digits.
"""

import dataclasses
import re
from collections.abc import Iterator, Mapping, Set
from contextlib import AbstractContextManager, contextmanager, nullcontext
from decimal import Decimal, localcontext
from typing import Final

import msgspec

from sequencer._native import DECIMAL_DIGITS_MAX, DECIMAL_PRECISION, set_exact

AMOUNT_PLACES_MAX: Final = 18
"""Decimal places in a client's message: those of common tokens, and of the columns of an export."""
AMOUNT_WHOLE_DIGITS_MAX: Final = 15
"""Digits before the point in a client's message."""
_ODD_NUMBER: Final = re.compile(
    rb"[0-9]{%d}|[0-9][Ee][+-]|NaN|Infinity" % (min(AMOUNT_WHOLE_DIGITS_MAX, AMOUNT_PLACES_MAX) + 1)
)
"""A decimal is text in a payload. This search is much faster than one through the fields."""


def exact_decimals(is_exact: bool = True) -> AbstractContextManager[object]:
    """Return a context in which decimals have the precision of the engine. Rounding and traps stay."""
    return localcontext(prec=DECIMAL_PRECISION) if is_exact else nullcontext()


@contextmanager
def limited_decimals(is_exact: bool) -> Iterator[None]:
    """Compute as a handler does: with that precision, and with tables that refuse a decimal with too many digits."""
    before = set_exact(is_exact)
    try:
        yield
    finally:
        set_exact(before)


def check_decimals(value: object, where: str) -> None:
    """Check the decimals at any depth of a message or a row.

    Raises:
        ValueError: One has too many digits.
    """
    if why := describe_long_decimal(value, where):
        raise ValueError(why)


def describe_long_decimal(value: object, where: str) -> str:
    """Name a decimal with too many digits at any depth of a value, with the remedy; empty if there is none."""
    for path, one in find_values(Decimal, value, where):
        if (digits := len(one.as_tuple().digits)) > DECIMAL_DIGITS_MAX:
            return (
                f"{path} has {digits} digits, and a decimal in a message or a row has at most "
                f'{DECIMAL_DIGITS_MAX}; round it with `quantize`, as in `amount.quantize(Decimal("0.01"))`'
            )
    return ""


def describe_unfit_amount(value: object, where: str = "") -> str:
    """Name a decimal that a client may not send, with the remedy; empty if there is none."""
    for path, one in find_values(Decimal, value, where or type(value).__qualname__):
        exponent = one.as_tuple().exponent
        if not isinstance(exponent, int) or one.adjusted() >= AMOUNT_WHOLE_DIGITS_MAX:
            return (
                f"{path} is too large or no number, and a decimal from a client has at most "
                f"{AMOUNT_WHOLE_DIGITS_MAX} digits before the point; use a larger unit, or declare the field as text"
            )
        if -exponent > AMOUNT_PLACES_MAX:
            return (
                f"{path} has {-exponent} places, and a decimal from a client has at most {AMOUNT_PLACES_MAX}; "
                'round it with `quantize`, as in `amount.quantize(Decimal("0.01"))`'
            )
    return ""


def describe_unfit_payload(message: msgspec.Struct, payload: bytes) -> str:
    """As `describe_unfit_amount`, but fast for a message whose encoding has no odd number."""
    return describe_unfit_amount(message) if _ODD_NUMBER.search(payload) else ""


def find_values[T](kind: type[T], value: object, where: str) -> Iterator[tuple[str, T]]:
    """Yield the values of a type at any depth of a message or a row, each with its path."""
    waiting = [(where, value)]
    while waiting:
        path, one = waiting.pop()
        if isinstance(one, kind):
            yield path, one
        elif isinstance(one, msgspec.Struct):
            waiting += ((f"{path}.{name}", getattr(one, name)) for name in one.__struct_fields__)
        elif dataclasses.is_dataclass(one):
            waiting += ((f"{path}.{it.name}", getattr(one, it.name)) for it in dataclasses.fields(one))
        elif fields := getattr(one, "__attrs_attrs__", None):
            waiting += ((f"{path}.{it.name}", getattr(one, it.name)) for it in fields)
        elif isinstance(one, Mapping):
            waiting += ((f"{path}[...]", it) for pair in one.items() for it in pair)
        elif isinstance(one, tuple | list | Set):
            waiting += ((f"{path}[...]", it) for it in one)
