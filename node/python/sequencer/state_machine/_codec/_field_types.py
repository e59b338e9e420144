"""Inspects declared types for parts whose values would not be restored unchanged."""

from collections import deque
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, get_args, get_origin

from msgspec import inspect as types

from sequencer.state_machine._errors import MisuseError

_CLASSES = (types.StructType, types.DataclassType, types.TypedDictType, types.NamedTupleType)


@dataclass(frozen=True, kw_only=True)
class Found:
    """Properties of a type, at any depth."""

    has_sets: bool
    has_sets_in_classes: bool
    """Whether a set is in a field of a struct or the like."""
    unreadable: tuple[str, ...]
    """Names of types whose values would be restored as something else."""


def find_in_type(annotation: Any, path: str) -> Found:  # noqa: ANN401  # types of types are what they are
    """Inspect a type, including the fields of the structs in it.

    Raises:
        MisuseError: `msgspec` does not support the type.
    """
    try:
        waiting = [(types.type_info(_with_lists(annotation)), False)]
    except (TypeError, NameError, ValueError) as error:
        more = "; in state, a union may also consist of messages" if "must be tagged" in str(error) else ""
        raise MisuseError(f"its type is not supported: {error}{more}", path=path) from error
    except RecursionError:
        raise MisuseError(
            "an alias in its type contains itself; use a struct for that part", path=path
        ) from None
    has_sets = has_sets_in_classes = False
    unreadable: dict[str, None] = {}
    seen: set[type] = set()
    while waiting:
        kind, is_in_class = waiting.pop()
        if isinstance(kind, types.SetType | types.FrozenSetType):
            has_sets = True
            has_sets_in_classes |= is_in_class
        elif isinstance(kind, types.AnyType):
            unreadable["Any (or object)"] = None
        elif isinstance(kind, types.FrozenDictType):
            unreadable["frozendict (use dict)"] = None
        elif isinstance(kind, types.CustomType) and kind.cls is not deque:
            unreadable[kind.cls.__name__] = None
        is_in_class |= isinstance(kind, _CLASSES)
        waiting.extend((inner, is_in_class) for inner in _inner(kind, seen))
    return Found(has_sets=has_sets, has_sets_in_classes=has_sets_in_classes, unreadable=tuple(unreadable))


def has_decimals(kind: types.Type) -> bool:
    """Return whether a value of a type may contain a decimal, at any depth."""
    waiting, seen = [kind], set[type]()
    while waiting and not isinstance(waiting[-1], types.DecimalType):
        waiting.extend(_inner(waiting.pop(), seen))
    return bool(waiting)


def _with_lists(annotation: Any) -> Any:  # noqa: ANN401  # as above
    """Replace deques by lists, because `msgspec` does not describe the items of a deque."""
    origin, arguments = get_origin(annotation), get_args(annotation)
    if origin is deque:
        return list[_with_lists(arguments[0])]  # type: ignore[misc]  # known at run time alone
    if isinstance(origin, type) and issubclass(origin, dict | list | tuple):
        return origin[tuple(_with_lists(argument) for argument in arguments)]  # type: ignore[index]  # as above
    return annotation


def _inner(kind: types.Type, seen: set[type]) -> Iterable[types.Type]:
    """Return the types that a type consists of; the fields of each class only once."""
    match kind:
        case (
            types.StructType(cls=cls, fields=fields)
            | types.DataclassType(cls=cls, fields=fields)
            | types.TypedDictType(cls=cls, fields=fields)
            | types.NamedTupleType(cls=cls, fields=fields)
        ):
            if cls in seen:
                return ()
            seen.add(cls)
            return [field.type for field in fields]
        case (
            types.DictType(key_type=key, value_type=value)
            | types.FrozenDictType(key_type=key, value_type=value)
        ):
            return (key, value)
        case types.TupleType(item_types=items) | types.UnionType(types=items):
            return items
        case types.CollectionType(item_type=item):
            return (item,)
        case types.Metadata(type=inner):
            return (inner,)
        case _:
            return ()
