"""Finds the attributes that a state machine declares, and refuses types that a snapshot could not restore."""

import typing
from contextlib import suppress
from functools import cache
from typing import Any, ClassVar, NamedTuple, get_origin

from sequencer._annotations import class_hints, method_hints, variables_of
from sequencer.state_machine._codec._field_types import Found, find_in_type
from sequencer.state_machine._codec._plain_form import readable
from sequencer.state_machine._codec._round_trip import (
    Shape,
    Stored,
    shape_of,
    shapes_in,
)
from sequencer.state_machine._codec._unions import find_around_unions, union_members
from sequencer.state_machine._errors import MisuseError, unresolved_error
from sequencer.state_machine._machine import StateMachine
from sequencer.state_machine._table_types import TableType, is_table, tables_of

SAVED = "snapshot()"
"""Name under which the result of a state machine's own `snapshot` is saved."""


def declared_types(cls: type) -> dict[str, Any]:
    """Return the annotations of a class's attributes.

    Raises:
        MisuseError: A name in them cannot be resolved.
    """
    try:
        hints = class_hints(cls)
    except NameError as error:
        raise unresolved_error(error, path=cls.__qualname__) from error
    return {
        name: hint
        for name, hint in hints.items()
        if get_origin(hint) is not ClassVar and hint is not ClassVar
    }


@cache
def holder(name: str, *tables: tuple[str, Any]) -> type[StateMachine]:
    """Return a class without methods, whose only attributes are tables of these types."""
    return type(name, (StateMachine,), {"__annotations__": dict(tables)})


def _hook_type(cls: type[StateMachine]) -> dict[str, Any]:
    restore = typing.cast(Any, cls).restore
    hints = method_hints(restore, variables_of(cls, "restore"))
    hints.pop("return", None)
    if len(hints) != 1:
        raise MisuseError(
            "annotate its parameter, as in `def restore(self, saved: Saved) -> None`",
            path=f"{cls.__qualname__}.restore",
        )
    return {SAVED: next(iter(hints.values()))}


class Inspected(NamedTuple):
    """The type of an attribute, and what follows from it."""

    annotation: Any
    found: Found
    shape: Shape


@cache
def inspect_declared(cls: type[StateMachine]) -> dict[str, Inspected]:
    """Inspect the attributes of a class once: each round of a canary, and each switch, starts its machines again."""
    types = _hook_type(cls) if hasattr(cls, "snapshot") else declared_types(cls)
    tables = tables_of(cls)
    return {
        name: _inspect_table(tables[name])
        if name in tables
        else inspect_type(it, f"{cls.__qualname__}.{name}")
        for name, it in types.items()
    }


def _inspect_table(declared: TableType) -> Inspected:
    found = Found(has_sets=False, has_sets_in_classes=False, unreadable=())
    return Inspected(declared.annotation, found, declared.shape)


def inspect_type(annotation: object, path: str) -> Inspected:
    """Inspect a declared type, and refuse it if its values cannot be restored."""
    if _has_tables(annotation):
        raise MisuseError(
            "a table must be a direct attribute of a state machine; in place of several, use one with tuples as keys",
            path=path,
        )
    try:
        found = find_in_type(readable(annotation), path)
    except MisuseError as error:
        if not isinstance(error.__cause__, TypeError) or not _has_unions(annotation):
            raise
        found = find_around_unions(shape_of(annotation), path)
    if found.unreadable:
        raise MisuseError(
            f"snapshots cannot restore it, because its type contains {', '.join(found.unreadable)}; declare a more "
            "specific type, or define `snapshot` and `restore`",
            path=path,
        )
    return Inspected(annotation, found, shape_of(annotation))


def _has_tables(annotation: object) -> bool:
    with suppress(NameError, TypeError):
        return is_table(annotation) or any(isinstance(one, Stored) for one in shapes_in(shape_of(annotation)))
    return False


def _has_unions(annotation: object) -> bool:
    try:
        return bool(union_members(shape_of(annotation)))
    except NameError, TypeError:
        return False


def slots_of(cls: type) -> list[str]:
    """Return the attributes in `__slots__`, outside of `__dict__`; digests of earlier releases do not cover them."""
    found: list[str] = []
    for base in cls.__mro__:
        slots = base.__dict__.get("__slots__", ())
        found.extend([slots] if isinstance(slots, str) else slots)
    return sorted(set(found) - {"__dict__", "__weakref__"})
