"""Varies a message: each of its values in turn takes the extremes that an outsider could choose."""

import enum
from collections.abc import Iterator
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Any, Final

import msgspec
from msgspec import inspect
from msgspec.structs import replace

from sequencer._decimals import AMOUNT_PLACES_MAX, AMOUNT_WHOLE_DIGITS_MAX
from sequencer.errors import RejectedError
from sequencer.state_machine.message_check import encode_checked
from sequencer.state_machine.requests import NAME_LENGTH_MAX, Request, request_field

_LARGEST_AMOUNTS: Final = [
    Decimal(f"{sign}{'9' * AMOUNT_WHOLE_DIGITS_MAX}.{'9' * AMOUNT_PLACES_MAX}") for sign in "+-"
]
_EXTREMES: Final[dict[type, tuple[object, ...]]] = {
    inspect.NoneType: (None,),
    inspect.BoolType: (False, True),
    inspect.IntType: (0, 1, -1, 2**31, 2**53 + 1, 2**63 - 1, -(2**63)),
    inspect.FloatType: (0.0, -1.0, 5e-324, 1.7e308, -1.7e308),
    inspect.DecimalType: (Decimal(0), Decimal(-1), Decimal(f"1e-{AMOUNT_PLACES_MAX}"), *_LARGEST_AMOUNTS),
    inspect.StrType: ("", " ", "unknown", "0", "'\"\\%{}\n", "\u00df\u202e\U0001f4b8", "x" * 10_000),
    inspect.BytesType: (b"", b"\xff\x00"),
    inspect.DateTimeType: (
        datetime.min.replace(tzinfo=UTC),
        datetime.max.replace(tzinfo=UTC),
        datetime.fromisoformat("2000-01-01"),
    ),
    inspect.DateType: (date.min, date.max),
    inspect.TimeDeltaType: (timedelta(0), timedelta.min, timedelta.max),
}


def extremes_of(example: msgspec.Struct) -> Iterator[msgspec.Struct]:
    """Yield the variants of a message that its class admits. If it has a key, each variant has a new one."""
    field = request_field(type(example))
    for number, one in enumerate(_vary(example, inspect.type_info(type(example)))):
        try:
            variant = one
            if field and (request := getattr(one, field)).key:
                variant = replace(one, **{field: replace(request, key=f"{number}-{request.key}")})
            encode_checked(variant)
        except RejectedError, ValueError, TypeError:
            continue
        yield variant


def _vary(value: Any, kind: inspect.Type) -> Iterator[Any]:  # noqa: ANN401  # a value of any field
    match kind:
        case inspect.Metadata():
            yield from _vary(value, kind.type)
        case inspect.UnionType():
            yield from (one for member in kind.types for one in _vary(value, member))
        case inspect.LiteralType():
            yield from kind.values
        case inspect.EnumType():
            yield from list[enum.Enum](kind.cls)
        case inspect.StructType() if isinstance(value, Request):
            yield from (replace(value, caller=one) for one in ("unknown", "x" * NAME_LENGTH_MAX))
        case inspect.StructType() if isinstance(value, kind.cls):
            yield from _vary_fields(value, kind)
        case inspect.CollectionType() if isinstance(value, list | tuple):
            yield from (type(value)(), value * 2, value * 1000)
            for item in value[:1]:
                yield from (type(value)([one, *value[1:]]) for one in _vary(item, kind.item_type))
        case inspect.DictType() | inspect.FrozenDictType() if isinstance(value, dict | frozendict):
            yield {}
            for key in list(value)[:1]:
                yield from ({one: value[key]} for one in _vary(key, kind.key_type))
                yield from (value | {key: one} for one in _vary(value[key], kind.value_type))
        case _:
            yield from _EXTREMES.get(type(kind), ())
            yield from _limits(kind)


def _vary_fields(value: msgspec.Struct, kind: inspect.StructType) -> Iterator[msgspec.Struct]:
    values = msgspec.structs.asdict(value)
    for field in kind.fields:
        # The same account on both sides, for example.
        twins = [
            one
            for name, one in values.items()
            if name != field.name and type(one) is type(values[field.name])
        ]
        for one in (*_vary(values[field.name], field.type), *twins):
            try:
                yield replace(value, **{field.name: one})
            except ValueError, TypeError:
                continue


def _limits(kind: inspect.Type) -> Iterator[object]:
    if isinstance(kind, inspect.IntType):
        bounds = (kind.ge, 0), (kind.le, 0), (kind.gt, 1), (kind.lt, -1)
        yield from (bound + step for bound, step in bounds if bound is not None)
    elif isinstance(kind, inspect.FloatType):
        yield from (float(bound) for bound in (kind.ge, kind.le) if bound is not None)
    elif isinstance(kind, inspect.StrType):
        yield from ("x" * length for length in (kind.min_length, kind.max_length) if length is not None)
