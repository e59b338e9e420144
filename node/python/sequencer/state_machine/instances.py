"""Finds classes and functions by name, and creates instances from the values of their fields."""

import dataclasses
import sys
from collections import deque
from collections.abc import Iterable, Iterator
from typing import Any

import msgspec


class NoFormError(Exception):
    """A value cannot be saved or restored; the message names it and says how to fix it."""


def look_up(name: str) -> object:
    """Return the object of this name in a loaded module; None if there is none."""
    module, _, path = name.partition(":")
    found: object = sys.modules.get(module)
    for part in path.split("."):
        found = getattr(found, part, None)
    return found


def field_names(cls: Any) -> tuple[str, ...] | None:  # noqa: ANN401  # a type
    """Return the names of a class's fields; None if it has none."""
    if issubclass(cls, msgspec.Struct):
        return tuple(cls.__struct_fields__)
    if dataclasses.is_dataclass(cls):
        return tuple(field.name for field in dataclasses.fields(cls))
    if hasattr(cls, "__attrs_attrs__"):
        return tuple(field.name for field in cls.__attrs_attrs__)
    return tuple(cls._fields) if hasattr(cls, "_fields") else None


def instances_in(value: object) -> Iterator[Any]:
    """Yield the instances of classes with fields that a value is or contains, each once."""
    waiting, seen = [value], set[int]()
    while waiting:
        if id(one := waiting.pop()) in seen:
            continue
        if (names := field_names(type(one))) is not None:
            yield one
            waiting.extend(getattr(one, name, None) for name in names)
        elif isinstance(one, dict | frozendict):
            waiting.extend((*one, *one.values()))
        elif isinstance(one, list | tuple | set | frozenset | deque):
            waiting.extend(one)
        else:
            continue
        seen.add(id(one))


def is_smaller(values: Iterable[object], limit: int) -> bool:
    """Return whether some values have fewer parts than a limit, and look at no more. 100 bytes of text are one part."""
    waiting = list(values)
    while waiting and limit > 0:
        if isinstance(one := waiting.pop(), str | bytes | bytearray):
            limit -= len(one) // 100
        elif isinstance(one, dict | list | tuple | set | frozenset | deque):
            limit -= len(one)
            waiting.extend(() if limit <= 0 else (*one, *one.values()) if isinstance(one, dict) else one)
        elif (names := field_names(type(one))) is not None:
            limit -= len(names)
            waiting.extend(getattr(one, name, None) for name in names)
    return limit > 0


def field_defaults(cls: Any) -> dict[str, Any]:  # noqa: ANN401  # a type
    """Return the defaults of those fields of a class that have one; factories are called."""
    if issubclass(cls, msgspec.Struct):
        return {
            field.name: field.default
            if field.default_factory is msgspec.NODEFAULT
            else field.default_factory()
            for field in msgspec.structs.fields(cls)
            if not field.required
        }
    return dict(getattr(cls, "_field_defaults", {})) | _defaults(cls, field_names(cls) or ())


def _defaults(cls: Any, names: Iterable[str]) -> dict[str, Any]:  # noqa: ANN401  # a type
    """Return the defaults of some fields of a dataclass."""
    found = {}
    for field in getattr(cls, "__dataclass_fields__", {}).values():
        if field.name in names and field.default is not dataclasses.MISSING:
            found[field.name] = field.default
        elif field.name in names and field.default_factory is not dataclasses.MISSING:
            found[field.name] = field.default_factory()
    return found


def make_instance(cls: Any, values: dict[str, Any]) -> Any:  # noqa: ANN401  # a type, and one of its values
    """Create an instance with exactly these field values, even if its constructor would change them."""
    if issubclass(cls, tuple):
        return cls(**values)
    if issubclass(cls, msgspec.Struct):
        made = cls(**values)
        if hasattr(cls, "__post_init__"):
            for name, value in values.items():
                msgspec.structs.force_setattr(made, name, value)
        return made
    made = object.__new__(cls)
    # A newer version of the class may have added fields that the snapshot lacks.
    for name, value in (_defaults(cls, set(field_names(cls) or ()) - values.keys()) | values).items():
        object.__setattr__(made, name, value)
    return made
