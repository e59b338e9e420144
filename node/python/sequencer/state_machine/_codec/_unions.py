"""Unions of messages in state, such as `dict[str, Booked | Refused]`.

The encoding of a message does not say which one it is, so `msgspec` cannot decode such a union. An attribute that
contains one is saved in the exact form, which names each member by its schema id. A class may thus be renamed or moved.
Only None and empty containers are in the plain form. Unions of tagged structs need none of this.
"""

from collections import deque
from collections.abc import Iterator
from typing import Any

from sequencer.state_machine._codec._field_types import Found, find_in_type
from sequencer.state_machine._codec._plain_form import Unnamed, readable
from sequencer.state_machine._codec._round_trip import UNKNOWN, Dict, Either, Items, Shape, shapes_in
from sequencer.state_machine._errors import MisuseError


def union_members(shape: Shape) -> dict[type, int]:
    """Return the schema ids of the messages in all unions of a type, by class."""
    return {
        cls: schema_id
        for one in shapes_in(shape)
        if isinstance(one, Either)
        for cls, schema_id in one.schemas.items()
    }


def find_around_unions(shape: Shape, path: str) -> Found:
    """Inspect a type that contains a union of messages, as `find_in_type` does for any other.

    Raises:
        MisuseError: A part is not supported, or two members have the same schema id.
    """
    by_id: dict[int, type] = {}
    for cls, schema_id in union_members(shape).items():
        if (other := by_id.setdefault(schema_id, cls)) is not cls:
            raise MisuseError(
                f"{other.__qualname__} and {cls.__qualname__} both have schema {schema_id}, so snapshots cannot "
                "distinguish them; keep only the current version of a message in the state",
                path=path,
            )
    parts = [find_in_type(annotation, path) for annotation in _parts(shape)]
    return Found(
        has_sets=any(part.has_sets for part in parts),
        has_sets_in_classes=any(part.has_sets_in_classes for part in parts),
        unreadable=tuple(dict.fromkeys(name for part in parts for name in part.unreadable)),
    )


def _parts(shape: Shape) -> Iterator[Any]:
    """Yield the annotations of the largest parts without a union."""
    for outer in filter(union_members, shapes_in(shape)):
        for inner in outer.inner():
            if not union_members(inner):
                yield Any if inner is UNKNOWN else readable(inner.annotation)


def is_blank(found: object) -> bool:
    """Return whether a value is None or an empty container, so that its plain form needs no schema ids."""
    return found is None or (isinstance(found, dict | list | tuple | set | frozenset | deque) and not found)


def blank_type(shape: Shape) -> Any:  # noqa: ANN401  # a type
    """Return the type that decodes the plain form of a type with a union. It refuses all but blank values."""
    if isinstance(shape, Either):
        containers = [blank_type(one) for one in shape.members if isinstance(one, Dict | Items)]
        found = containers[0] if containers else Unnamed
        return found | None if any(one.annotation is type(None) for one in shape.members) else found
    if isinstance(shape, Dict):
        return dict[Any, Unnamed]
    if isinstance(shape, Items):
        return shape.cls[(Unnamed, ...) if shape.cls is tuple else Unnamed]  # type: ignore[index]  # a container
    return Unnamed
