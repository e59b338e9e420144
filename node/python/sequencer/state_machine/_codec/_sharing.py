"""Finds a mutable object with two references, and names both; see rule 1 of `_state`."""

from collections import deque
from collections.abc import Collection
from dataclasses import is_dataclass
from typing import Any

import msgspec

from sequencer.state_machine._codec._round_trip import ATOMS
from sequencer.state_machine._errors import MisuseError
from sequencer.state_machine.instances import field_names

PLAIN = (type(None), bool, int, float, str, bytes)
CONTAINERS = (dict, list, set, frozenset, tuple, deque)


def check_reached_once(root: object, path: str, reached: dict[int, str]) -> None:
    """Check everything below one attribute.

    Args:
        reached: Attributes in which mutable objects were found so far, by identity; this call adds its own.

    Raises:
        MisuseError: A mutable object has a second reference.
    """
    waiting = [root]
    seen: set[int] = set()
    while waiting:
        found = waiting.pop()
        if isinstance(found, PLAIN):
            continue
        inner: Collection[Any]
        if isinstance(found, dict):
            inner = found.values()
        elif isinstance(found, CONTAINERS):
            inner = found
        elif isinstance(found, msgspec.Struct):
            inner = [getattr(found, name) for name in found.__struct_fields__]
        elif is_dataclass(found) or hasattr(found, "__attrs_attrs__"):
            inner = [getattr(found, name) for name in field_names(type(found)) or ()]
        elif isinstance(found, bytearray):
            inner = ()
        else:
            continue
        if _can_change(found):
            first = reached.setdefault(id(found), path)
            if first is not path or id(found) in seen:
                raise MisuseError(
                    f"there are two references to the same {type(found).__name__} (the other one is in {first}), which "
                    "would become separate copies after a restart; store the object in one place and its id in the "
                    "other, or define `snapshot` and `restore`",
                    path=path,
                )
            seen.add(id(found))
        if not set(map(type, inner)) <= ATOMS:
            waiting.extend(inner)


def _can_change(found: object) -> bool:
    if isinstance(found, msgspec.Struct):
        return not found.__struct_config__.frozen
    return not isinstance(found, tuple | frozenset)
