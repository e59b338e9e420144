"""Exact decimals for handlers, queries, migrations, invariants and readers.

Invariant: sums of decimals of 38 digits, and products of up to four of them, are never rounded. A result that was
rounded has 160 digits, so it enters no message or row before the code has rounded it itself.
"""

import dataclasses
from collections.abc import Iterator, Mapping, Set
from contextlib import AbstractContextManager, contextmanager, nullcontext
from decimal import Decimal, localcontext

import msgspec

from sequencer._native import DECIMAL_DIGITS_MAX, DECIMAL_PRECISION, set_exact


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
    waiting = [(where, value)]
    while waiting:
        path, one = waiting.pop()
        if isinstance(one, Decimal):
            if (digits := len(one.as_tuple().digits)) > DECIMAL_DIGITS_MAX:
                return (
                    f"{path} has {digits} digits, and a decimal in a message or a row has at most "
                    f'{DECIMAL_DIGITS_MAX}; round it with `quantize`, as in `amount.quantize(Decimal("0.01"))`'
                )
        elif isinstance(one, msgspec.Struct):
            waiting += ((f"{path}.{name}", getattr(one, name)) for name in one.__struct_fields__)
        elif dataclasses.is_dataclass(one):
            waiting += ((f"{path}.{it.name}", getattr(one, it.name)) for it in dataclasses.fields(one))
        elif isinstance(one, Mapping):
            waiting += ((f"{path}[...]", it) for pair in one.items() for it in pair)
        elif isinstance(one, tuple | list | Set):
            waiting += ((f"{path}[...]", it) for it in one)
    return ""
