"""Refuses a time without a zone in a message: a handler could store it, and a later one would fail to compare it."""

from collections.abc import Iterator
from datetime import datetime
from functools import cache

import msgspec
from msgspec import inspect

from sequencer._decimals import find_values


def check_zones(message: msgspec.Struct) -> None:
    """Check the times of a message, except in a field whose type asks for a local one with `Meta(tz=False)`.

    Raises:
        ValueError: One has no zone.
    """
    for name in _fields_with_times(type(message)):
        for _, one in find_values(datetime, getattr(message, name), name):
            if one.tzinfo is None:
                raise ValueError(f"`{name}` needs a time zone, as in 2027-01-05T10:00:00Z")


def types_in(kind: inspect.Type, seen: set[int]) -> Iterator[inspect.Type]:
    """Yield a type and all types within it, except those whose ids are in `seen`."""
    if id(kind) not in seen:
        seen.add(id(kind))
        yield kind
        single = (getattr(kind, name, None) for name in ("type", "item_type", "key_type", "value_type"))
        several = (*getattr(kind, "types", ()), *getattr(kind, "item_types", ()))
        for one in (*filter(None, single), *several, *(field.type for field in getattr(kind, "fields", ()))):
            yield from types_in(one, seen)


@cache
def _fields_with_times(struct: type[msgspec.Struct]) -> tuple[str, ...]:
    zones = {
        field.name: {one.tz for one in types_in(field.type, set()) if isinstance(one, inspect.DateTimeType)}
        for field in getattr(inspect.type_info(struct), "fields", ())
    }
    return tuple(name for name, found in zones.items() if None in found and False not in found)
