"""Describes a declared type as data, so that a version can compare it with its own type without the other's classes.

Decoding alone is not strict enough for a conversion. `msgspec` ignores a field that it does not know, makes a set of a
list, and reads positional fields and members of enums by their numbers, whatever these meant before. So an export has
the outline of each attribute: its places, and whether they hold anything.
"""

import ast
import enum
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from itertools import chain, repeat
from operator import attrgetter, ne
from typing import Any, NamedTuple
from uuid import UUID

import msgspec

from sequencer.state_machine._codec._round_trip import (
    UNKNOWN,
    Choice,
    Clock,
    Dict,
    Either,
    Fields,
    Items,
    Leaf,
    Record,
    Shape,
    Stored,
    Tuple,
    shapes_in,
)
from sequencer.state_machine.instances import field_defaults
from sequencer.state_machine.messages import is_message, schema_of
from sequencer.state_machine.tables import ExpiringTable, Table

UNDECLARED = "undeclared"
"""Description of an attribute without a declared type."""

_Values = Callable[[], Iterator[Any]]
"""Yields all values at one place. Nothing is copied, and the search for a filled place ends at the first hit."""
_ORDER, _ITEM, _KEY, _VALUE = "[order]", "[item]", "[key]", "[value]"
_NO_DEFAULT = object()
_CONTENTS = {_ORDER: "order and repeated items", _ITEM: "items", _KEY: "keys", _VALUE: "values"}
_BUILT_IN: dict[str, Any] = {
    cls.__name__: cls
    for classes in (
        (bool, int, float, str, bytes, bytearray, date, datetime, time, timedelta, Decimal, UUID),
        (dict, list, tuple, set, frozenset, deque, Table, ExpiringTable),
    )
    for cls in classes
}


class Place(msgspec.Struct, frozen=True, array_like=True):
    """Part of a type.

    Attributes:
        path: Steps from the attribute on: `.field`, `<tag>`, `:int`, `=MEMBER`, or a part of a container in brackets.
        is_filled: Whether a value there differs from the default.
        index: Position of a field that is encoded without its name.
        code: How the encoded form expresses it: the value of an enum member, or the default that is left out.
    """

    path: tuple[str, ...]
    is_filled: bool
    index: int | None = None
    code: str = ""


class Comparison(NamedTuple):
    """What decoding by another type does to a value."""

    misfit: str
    """Why the value would change its meaning; empty if it would not."""
    lost: list[str]
    """Filled fields that the other type lacks, as `.field.inner`."""


def describe(shape: Shape, within: tuple[Shape, ...] = ()) -> str:
    """Describe a type. Types with equal descriptions encode equal values alike, whatever their classes are called."""
    if shape is UNKNOWN:
        return UNDECLARED
    if shape in within:
        return f"outer({within.index(shape)})"
    within = (*within, shape)
    inner = [describe(one, within) for one in shape.inner()]
    match shape:
        case Leaf() | Clock() | Choice():
            return " | ".join(map(_leaf_name, _classes_of(shape)))
        case Items():
            return f"{shape.cls.__name__}[{inner[0]}{', ...' if shape.cls is tuple else ''}]"
        case Stored():
            return f"{shape.name}[{', '.join(inner)}]"
        case Tuple() | Dict():
            return f"{'tuple' if isinstance(shape, Tuple) else 'dict'}[{', '.join(inner)}]"
        case Fields() | Record():
            named = [f"{field.label}: {text}" for field, text in zip(_fields(shape), inner, strict=True)]
            form = "({})" if _is_positional(shape) else "{{{}}}"
            omits = "?" if getattr(_config(shape), "omit_defaults", False) else ""
            return "".join(_tag(shape)) + form.format(", ".join(named)) + omits
        case Either():
            tags = ("".join(_schema_tag(shape, member)) for member in shape.members)
            return " | ".join(sorted(map(str.__add__, tags, inner, strict=False)))
        case _:
            return UNDECLARED


def built_in_type(description: str) -> Any:  # noqa: ANN401  # a type
    """Return the type with this description if it consists of built-in types alone; otherwise None."""

    def read(node: ast.expr) -> Any:  # noqa: ANN401  # as above
        match node:
            case ast.Name(id=name):
                return _BUILT_IN[name]
            case ast.Constant(value=value):
                return value
            case ast.Tuple(elts=items):
                return tuple(map(read, items))
            case ast.Subscript(value=origin, slice=arguments):
                return read(origin)[read(arguments)]
            case ast.BinOp(left=left, right=right):
                return read(left) | read(right)
            case _:
                raise KeyError(description)

    try:
        return read(ast.parse(description, mode="eval").body)
    except SyntaxError, KeyError, TypeError:
        return None


def outline(shape: Shape, values: Sequence[Any] = (), *, is_exact: bool = False) -> tuple[Place, ...]:
    """Return the places of a type, and which of them these values fill.

    Args:
        is_exact: Whether the values are in the exact form, which knows fields by their names in the class.
    """
    merged: dict[tuple[str, ...], Place] = {}
    for place in _places(shape, (), lambda: iter(values), (), is_exact):
        if place.is_filled or place.path not in merged:
            merged[place.path] = place
    return tuple(merged.values())


def compare_outlines(old: Iterable[Place], new: Iterable[Place], *, is_decoded: bool = True) -> Comparison:
    """Find out what a value with the old outline loses when it is decoded by the type with the new one.

    Args:
        is_decoded: Whether the caller decodes the value, which shows whether it fits types such as int and str.
            Otherwise any change of such a type is a misfit.
    """
    known = {place.path: place for place in new}
    taken = {(place.path[:-1], place.index) for place in known.values() if place.index is not None}
    filled: set[tuple[str, ...]] = {()}
    lost = []
    for place in old:
        parent, step = place.path[:-1], place.path[-1]
        if place.is_filled:
            filled.add(place.path)
        # Everything below a place that the new type lacks is lost with that place.
        if filled.isdisjoint((parent, place.path)) or (parent and parent not in known):
            continue
        name = "".join(f".{one[1:]}" for one in place.path if one[0] in ".=")
        where = f" in {name[1:]}" if name else ""
        other = known.get(place.path)
        if (parent, place.index) in taken if other is None else other.index != place.index:
            return Comparison(f"the field {name[1:]} is encoded by its position, which has changed", [])
        if other is not None:
            if place.code and other.code != place.code:
                return Comparison(f"{name[1:]} was encoded as {place.code}, which has changed", [])
        elif place.is_filled and step[0] == ".":
            lost.append(name)
        elif place.is_filled and (step[0] in "[<" or (step[0] == ":" and not is_decoded)):
            return Comparison(
                f"the other type cannot hold its {_CONTENTS.get(step, step[1:].rstrip('>'))}{where}", []
            )
    return Comparison("", list(dict.fromkeys(lost)))


def message_versions(shape: Shape) -> dict[int, int]:
    """Return the versions of the messages in a type, by schema id."""
    return versions_of(cls for one in shapes_in(shape) for cls in one.classes)


def versions_of(classes: Iterable[type]) -> dict[int, int]:
    """Return the versions of the messages among some classes, by schema id."""
    return dict(sorted(schema_of(cls, "")[:2] for cls in classes if is_message(cls)))


def compare_versions(old: Mapping[int, int], new: Mapping[int, int]) -> str:
    """Return why messages of the old versions cannot be read as the new ones; empty if they can.

    Equal fields prove nothing: a new version may differ only in its unit. Upcasters convert only frames.
    """
    for schema, version in old.items():
        if new.get(schema, version) != version:
            return (
                f"it holds version {version} of schema {schema}, which would be read as version {new[schema]}"
            )
    return ""


class _Field(NamedTuple):
    name: str
    label: str
    """Name in the plain form."""
    shape: Shape


def _classes_of(shape: Leaf | Clock | Choice) -> list[type]:
    if isinstance(shape, Choice):
        return sorted({cls for cls, _ in shape.values}, key=_leaf_name)
    return [shape.cls] if isinstance(shape, Clock) else list(shape.accepted)


def _leaf_name(cls: type) -> str:
    return "enum" if issubclass(cls, enum.Enum) else "None" if cls is type(None) else cls.__name__


def _fields(shape: Fields | Record) -> list[_Field]:
    labels = getattr(shape.cls, "__struct_encode_fields__", None) if isinstance(shape, Fields) else None
    pairs = zip(shape.fields.items(), labels or shape.fields, strict=True)
    return [_Field(name, label, inner) for (name, inner), label in pairs]


def _config(shape: Fields | Record) -> Any:  # noqa: ANN401  # msgspec's StructConfig, or None
    return getattr(shape.cls, "__struct_config__", None) if isinstance(shape, Fields) else None


def _is_positional(shape: Fields | Record) -> bool:
    return isinstance(shape, Fields) and (
        issubclass(shape.cls, tuple) or getattr(_config(shape), "array_like", False)
    )


def _tag(shape: Fields | Record) -> tuple[str, ...]:
    tag = getattr(_config(shape), "tag", None)
    return () if tag is None else (f"<{tag}>",)


def _schema_tag(union: Either, member: Shape) -> tuple[str, ...]:
    is_named = isinstance(member, Fields) and member.cls in union.schemas
    return (f"<schema {union.schemas[member.classes[0]]}>",) if is_named else ()


def _only(cls: Any, values: _Values) -> _Values:  # noqa: ANN401  # a type
    # A value may have another class than the declared one.
    return lambda: filter(type(cls).__instancecheck__.__get__(cls), values())


def _spread(parts: Callable[[Any], Iterable[Any]], values: _Values) -> _Values:
    return lambda: chain.from_iterable(map(parts, values()))


def _has_any(values: _Values) -> bool:
    return any(True for _ in values())


def _places(
    shape: Shape, path: tuple[str, ...], values: _Values, within: tuple[Shape, ...], is_exact: bool
) -> Iterator[Place]:
    """Yield the places below a path, each before those below it."""
    if shape in within:
        return
    within = (*within, shape)
    parts: list[tuple[str, Shape, _Values]] = []
    match shape:
        case Leaf() | Clock() | Choice() if shape is not UNKNOWN:
            for cls in _classes_of(shape):
                is_used = _has_any(_only(cls, values))
                yield Place((*path, f":{_leaf_name(cls)}"), is_used)
                for name, member in getattr(cls, "__members__", {}).items():
                    yield Place((*path, f"={name}"), is_used, code=repr(member.value))
        case Either():
            for member in shape.members:
                if tag := _schema_tag(shape, member):
                    yield Place((*path, *tag), _has_any(_only(member.classes[0], values)))
                yield from _places(member, (*path, *tag), values, within, is_exact)
        case Items() | Tuple():
            is_set = isinstance(shape, Items) and shape.cls in (set, frozenset)
            items = _spread(iter, lambda: filter(_is_collection, values()))
            parts = [] if is_set else [(_ORDER, UNKNOWN, items)]
            parts += [(_ITEM, inner, items) for inner in shape.inner()]
        case Dict():
            dicts = _only(dict, values)
            parts = [
                (_KEY, shape.key, _spread(iter, dicts)),
                (_VALUE, shape.value, _spread(dict.values, dicts)),
            ]
        case Fields() | Record():
            yield from _field_places(shape, path, values, within, is_exact)
        case _:
            pass
    for step, inner, found in parts:
        yield Place((*path, step), _has_any(found))
        yield from _places(inner, (*path, step), found, within, is_exact)


def _is_collection(found: object) -> bool:
    return isinstance(found, list | tuple | set | frozenset | deque)


def _field_places(
    shape: Fields | Record, path: tuple[str, ...], values: _Values, within: tuple[Shape, ...], is_exact: bool
) -> Iterator[Place]:
    owners = _only(shape.cls if isinstance(shape, Fields) else dict, values)
    if tag := _tag(shape):
        path = (*path, *tag)
        yield Place(path, _has_any(owners))
    # The values at deeper levels of a recursive type are not searched, so any of its fields may be filled.
    is_recursive = "outer(" in describe(shape)
    defaults = field_defaults(shape.cls) if isinstance(shape, Fields) else {}
    omits = getattr(_config(shape), "omit_defaults", False)
    for index, (name, label, inner) in enumerate(_fields(shape)):
        column = _column(shape, name, owners)
        default = defaults.get(name, _NO_DEFAULT)
        is_filled = any(map(ne, column(), repeat(_NO_DEFAULT if is_recursive else default)))
        steps = {label, name} if is_exact else {label}
        code = repr(getattr(default, "value", default)) if omits and default is not _NO_DEFAULT else ""
        for step in sorted(steps):
            yield Place((*path, f".{step}"), is_filled, index if _is_positional(shape) else None, code)
        yield from _places(inner, (*path, f".{label}"), column, within, is_exact)


def _column(shape: Fields | Record, name: str, owners: _Values) -> _Values:
    if isinstance(shape, Record):
        return lambda: (owner[name] for owner in owners() if name in owner)
    return lambda: map(attrgetter(name), owners())
