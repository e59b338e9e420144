"""Finds the classes in the state of a previous version that the replica's own version defines in the same way.

If the old code uses these classes instead of its own, a switch moves their instances, however many there are.

Invariant: the old code computes the same with either class. So a class counts as unchanged only if
1. both versions define it once, at the top level of modules with equal names, with equal syntax apart from docstrings;
2. each global name in that definition means the same in both: one object from outside of the old code, an equal
   immutable value, or a class or function that is unchanged by these rules;
3. its attributes are still equal after the import.

Anything else counts as changed, which costs only time.
"""

import ast
import enum
import re
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from datetime import date, timedelta
from decimal import Decimal
from functools import cache
from importlib.machinery import SourceFileLoader
from types import FunctionType, ModuleType
from typing import Any, Final, NewType, get_args, get_origin

from sequencer.state_machine import StateMachine
from sequencer.state_machine.messages import is_message, schema_of
from sequencer.state_machine.versions import classes_in_state

_VALUES: Final = (bool, int, float, str, bytes, Decimal, date, timedelta)
_DYNAMIC: Final = frozenset(("globals", "eval", "exec", "__import__"))
"""Functions that reach global names which a definition does not show."""
_ABSENT: Final = object()


def unchanged_classes(package: str, machines: Sequence[type[StateMachine]]) -> set[type]:
    """Return the classes of the own version that these state machines, imported below a package, can use as theirs."""
    found: set[type] = set()
    for old in (cls for machine in machines for cls in classes_in_state(machine)):
        module = sys.modules.get(old.__module__.removeprefix(f"{package}."))
        comparison = _Comparison(package)
        if comparison.is_same(old, getattr(module, old.__name__, _ABSENT)):
            # The methods of a class use the other classes of its version, so all of them are needed together.
            found |= {new for _, new in comparison.definitions if isinstance(new, type)}
    return found


class _Comparison:
    """Compares one class of the old code, and all that it depends on, with the own version.

    Attributes:
        definitions: Old and new classes and functions. They count as equal while they are compared, which ends cycles.
    """

    def __init__(self, package: str) -> None:
        self._package = package
        self.definitions: set[tuple[object, object]] = set()

    def is_same(self, old: Any, new: Any) -> bool:  # noqa: ANN401  # any global of a module
        if old is new:
            return True
        if isinstance(old, enum.Enum):
            return self.is_same(type(old), type(new)) and old.name == new.name
        if type(old) is not type(new):
            return False
        if type(old) in _VALUES:
            return repr(old) == repr(new)
        if (parts := _parts(old)) is not None:
            others = _parts(new) or ()
            return len(parts) == len(others) and all(map(self.is_same, parts, others, strict=True))
        return isinstance(old, type | FunctionType) and self._is_same_definition(old, new)

    def _is_same_definition(self, old: Any, new: Any) -> bool:  # noqa: ANN401  # classes or functions
        if (old, new) in self.definitions:
            return True
        self.definitions.add((old, new))
        if old.__module__ != f"{self._package}.{new.__module__}":
            return False
        syntax, other = _definition(old), _definition(new)
        if syntax is None or other is None or ast.dump(syntax) != ast.dump(other):
            return False
        names = set(_names_in(syntax))
        modules = [sys.modules[one.__module__] for one in (old, new)]
        old_names, new_names = map(vars, modules)
        return (
            names.isdisjoint(_DYNAMIC.union(*map(_reassigned, modules)))
            and all(self.is_same(old_names.get(one, _ABSENT), new_names.get(one, _ABSENT)) for one in names)
            and self._has_same_attributes(old, new)
        )

    def _has_same_attributes(self, old: Any, new: Any) -> bool:  # noqa: ANN401  # as above
        if isinstance(old, FunctionType):
            # A decorator may have replaced the function by one that this comparison has not seen.
            return old.__closure__ is None and not vars(old) and not vars(new)
        for one in (old, new):
            # Each version adds its own upcasters to the class of a message.
            if issubclass(one, StateMachine) or (is_message(one) and schema_of(one, "").upcasters):
                return False
        return self.is_same(_attributes(old), _attributes(new))


def _parts(found: object) -> tuple[object, ...] | None:
    """Return the parts of an immutable value or of a type such as `list[int]`; None for anything else."""
    if type(found) is tuple:
        return found
    if isinstance(found, NewType):
        return (found.__supertype__,)
    return None if get_origin(found) is None else (get_origin(found), *get_args(found))


def _attributes(cls: type) -> tuple[tuple[str, object], ...]:
    """Return the attributes of a class, with methods and other descriptors by name."""
    return tuple(
        (name, getattr(value, "__qualname__", "") if hasattr(type(value), "__get__") else value)
        for name, value in sorted(vars(cls).items())
        if not (name[0] == name[-1] == "_" or name in ("_abc_impl", "_field_defaults"))
    )


def _definition(found: type | FunctionType) -> ast.AST | None:
    """Return the only statement that defines a class or function at the top level of its module."""
    module = sys.modules.get(found.__module__)
    if module is None or vars(module).get(found.__qualname__) is not found:
        return None
    named = [one for one in _statements(module) if getattr(one, "name", "") == found.__qualname__]
    return named[0] if len(named) == 1 else None


@cache
def _statements(module: ModuleType) -> list[ast.stmt]:
    """Return the statements of a module, with empty docstrings."""
    loader = getattr(module.__spec__, "loader", None)
    if not isinstance(loader, SourceFileLoader):
        return []
    tree = ast.parse(loader.get_data(loader.path))
    for node in ast.walk(tree):
        if isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant):
            node.value.value = ""
    return tree.body


def _reassigned(module: ModuleType) -> set[str]:
    """Return the global names that may have meant something else during the import than they do now."""
    plain = [one for one in _statements(module) if not isinstance(one, ast.ClassDef | ast.FunctionDef)]
    names = [node for one in plain for node in ast.walk(one) if isinstance(node, ast.Name)]
    counts = Counter(one.id for one in names if not isinstance(one.ctx, ast.Load))
    return {name for name, count in counts.items() if count > 1}


def _names_in(definition: ast.AST) -> Iterator[str]:
    """Yield all names that may be global ones."""
    for node in ast.walk(definition):
        match node:
            case ast.Name(id=name):
                yield name
            case ast.Import() | ast.ImportFrom() | ast.Global():
                yield from _DYNAMIC
            case ast.AnnAssign(annotation=annotation):
                # The type of a field may be a string.
                yield from re.findall(r"\w+", ast.unparse(annotation))
            case _:
                pass
