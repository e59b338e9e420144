"""Checks that values are instances of their declared type.

Decoding does this for the plain form. The exact form restores whatever was saved, so a conversion needs this check.
"""

from collections import deque
from collections.abc import Iterator, Sequence
from itertools import chain
from operator import attrgetter, itemgetter
from typing import Any

from sequencer.state_machine._codec._round_trip import (
    UNKNOWN,
    Choice,
    Dict,
    Either,
    Fields,
    Items,
    Leaf,
    Reached,
    Record,
    Shape,
    Tuple,
)


def misfit(shape: Shape, items: Sequence[Any]) -> str:
    """Name a value that is no instance of its declared type; return an empty text if there is none.

    This is weaker than `fits`: an int in a `float` field, or a `defaultdict` for a `dict`, is an instance.
    """
    if shape is UNKNOWN or not items:
        return ""
    if isinstance(shape, Either):
        by_type: dict[type, list[Any]] = {}
        for item in items:
            by_type.setdefault(type(item), []).append(item)
        found = ([misfit(member, same) for member in shape.members] for same in by_type.values())
        return next((reasons[0] for reasons in found if all(reasons)), "")
    if isinstance(shape, Choice):
        return "" if shape.fits(items, Reached()) else "a value that its Literal does not list"
    if wrong := [cls for cls in dict.fromkeys(map(type, items)) if not issubclass(cls, _accepted(shape))]:
        return f"a value of type {wrong[0].__name__} where {_accepted(shape)[0].__name__} is declared"
    try:
        return next(filter(None, (misfit(inner, column) for inner, column in _columns(shape, items))), "")
    except (AttributeError, IndexError) as error:
        return f"an incomplete value ({error})"


def _accepted(shape: Any) -> tuple[type, ...]:  # noqa: ANN401  # the kinds of shapes name their classes differently
    if isinstance(shape, Leaf):
        return (*shape.accepted, int) if float in shape.accepted else tuple(shape.accepted)
    if isinstance(shape, Items):
        return (
            (shape.cls, set, frozenset) if shape.cls in (set, frozenset) else (shape.cls, list, tuple, deque)
        )
    if isinstance(shape, Dict | Record):
        return (dict,)
    return (tuple, list) if isinstance(shape, Tuple) else (shape.cls,)


def _columns(shape: Shape, items: Sequence[Any]) -> Iterator[tuple[Shape, list[Any]]]:
    """Yield each inner type of a shape with all of its values."""
    if isinstance(shape, Items):
        yield shape.item, list(chain.from_iterable(items))
    elif isinstance(shape, Tuple):
        yield from ((inner, list(map(itemgetter(at), items))) for at, inner in enumerate(shape.items))
    elif isinstance(shape, Dict):
        yield shape.key, list(chain.from_iterable(items))
        yield shape.value, list(chain.from_iterable(map(dict.values, items)))
    elif isinstance(shape, Fields):
        yield from ((inner, list(map(attrgetter(name), items))) for name, inner in shape.fields.items())
    elif isinstance(shape, Record):
        yield from ((inner, [it[name] for it in items if name in it]) for name, inner in shape.fields.items())
