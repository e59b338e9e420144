"""Finds the attributes that the code of a state machine sets, declared or not.

A class attribute `count = 0` becomes state when a handler runs `self.count += 1`. Snapshots contain it from then on,
although new instances start without it. Snapshots of an earlier version may contain attributes that the code no longer
sets.
"""

import dis
import sys
from collections.abc import Collection, Iterator
from functools import cache, cached_property
from itertools import pairwise
from types import CodeType
from typing import Any


def attribute_names(cls: type) -> frozenset[str]:
    """Return the attributes that the classes of a state machine set, and the functions in the same modules."""
    return _names_of(cls)


def is_own_attribute(cls: type, name: str, fields: Collection[str]) -> bool:
    """Return whether a state machine has an attribute that is neither declared nor set by `__init__`.

    `attribute_names` is too generous: after `self.cents` was renamed, `account.cents += 1` still sets the name.

    Args:
        fields: Names of the fields of all classes in its state.
    """
    for base in cls.__mro__:
        if name in vars(base):
            # A default, and no method or property.
            return isinstance(vars(base)[name], cached_property) or not hasattr(vars(base)[name], "__get__")
    if name not in attribute_names(cls):
        return False
    methods = [member for base in cls.__mro__ for member in vars(base).values()]
    if any((name, True) in _stores_of(method) for method in methods):
        return True
    # A function of the module may get the state machine as an argument.
    return name not in fields and not any((name, False) in _stores_of(method) for method in methods)


def _stores_of(method: object) -> Iterator[tuple[str, bool]]:
    """Yield the attributes that a method sets, and whether it assigns them to its first argument."""
    own = ""
    for code in _codes_of(method):
        own = own or next(iter(code.co_varnames[: code.co_argcount]), "")
        steps = (it for it in dis.get_instructions(code) if it.opname != "EXTENDED_ARG")
        for before, step in pairwise(steps):
            if step.opname == "STORE_ATTR":
                # One instruction may load two variables.
                yield (
                    step.argval,
                    (before.argval[-1] if isinstance(before.argval, tuple) else before.argval) == own,
                )


@cache
def _names_of(cls: Any) -> frozenset[str]:  # noqa: ANN401  # a class is hashable, but a type of classes need not be
    found: set[str] = set()
    migrations = cls._spec.migrations if "_spec" in vars(cls) else {}
    # These methods set the attributes of another version.
    others = {method for (which, _), method in migrations.items() if which == "to_version"}
    for base in cls.__mro__:
        if base.__module__.partition(".")[0] in ("sequencer", "builtins"):
            continue
        module = vars(sys.modules[base.__module__]) if base.__module__ in sys.modules else {}
        members = (member for name, member in base.__dict__.items() if name not in others)
        for member in (*members, *module.values()):
            for code in _codes_of(member):
                found.update(_stored_names(code))
    return frozenset(found)


@cache
def _stored_names(code: CodeType) -> frozenset[str]:
    return frozenset(it.argval for it in dis.get_instructions(code) if it.opname == "STORE_ATTR")


def _codes_of(member: Any) -> Iterator[CodeType]:  # noqa: ANN401  # whatever stands in a class
    parts = (
        member,
        *(getattr(member, name, None) for name in ("fget", "fset", "func", "__func__", "__wrapped__")),
    )
    waiting = [code for part in parts if isinstance(code := getattr(part, "__code__", None), CodeType)]
    while waiting:
        code = waiting.pop()
        yield code
        waiting.extend(inner for inner in code.co_consts if isinstance(inner, CodeType))
