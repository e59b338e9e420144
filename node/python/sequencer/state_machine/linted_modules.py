"""Finds the modules with the code of state machines: their own, those of base classes, and imported ones.

Only modules in the same package or directory are included. Libraries are excluded, and so are imports for the type
checker alone.
"""

import ast
import sys
from collections.abc import Iterator, Sequence
from importlib.abc import InspectLoader
from pathlib import Path
from types import ModuleType

from sequencer._own_files import is_own
from sequencer.errors import ConfigError
from sequencer.state_machine import StateMachine
from sequencer.state_machine._lazy_imports import load_lazy_imports


def modules_of(classes: Sequence[type[StateMachine]]) -> dict[ModuleType, str]:
    """Return the modules with the code of state machines, and their sources."""
    load_lazy_imports(cls.__module__ for cls in classes)
    own = [sys.modules[cls.__module__] for cls in classes]
    bases = [sys.modules[base.__module__] for cls in classes for base in cls.__mro__]
    waiting = [*own, *(base for base in bases if _is_beside(base, own))]
    found: dict[ModuleType, str] = {}
    while waiting:
        module = waiting.pop(0)
        source = None if module in found else source_of(module)
        if source is not None:
            found[module] = source
            waiting.extend(it for it in _imported(module, source) if _is_beside(it, own))
    return found


def source_of(module: ModuleType) -> str | None:
    """Return the source of a module; None if it is not written in Python, or is not available.

    Raises:
        ConfigError: The source is not in its declared encoding. Python itself ignores that in comments.
    """
    loader = None if module.__spec__ is None else module.__spec__.loader
    try:
        return loader.get_source(module.__name__) if isinstance(loader, InspectLoader) else None
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        text = f"{module.__file__}, line {line}, is not UTF-8; save it as UTF-8."
        raise ConfigError(text, path="machines") from error


def _is_beside(module: ModuleType, others: Sequence[ModuleType]) -> bool:
    """Return whether the module belongs to the same code as one of the others."""
    top = module.__name__.partition(".")[0]
    if top == "sequencer":
        return False
    home = _home(module)
    is_library = home is None or not is_own(home)
    return any(
        top == other.__name__.partition(".")[0] or (not is_library and home == _home(other))
        for other in others
    )


def _home(module: ModuleType) -> Path | None:
    """Return the directory that contains the module, or its outermost package."""
    file = getattr(module, "__file__", None)
    if file is None:
        return None
    depth = module.__name__.count(".") + hasattr(module, "__path__")
    return Path(file).resolve().parents[depth]


def _imported(module: ModuleType, source: str) -> Iterator[ModuleType]:
    """Return the imported modules that are loaded."""
    for name in _names(ast.parse(source), module):
        if name in sys.modules:
            yield sys.modules[name]


def _names(tree: ast.AST, module: ModuleType) -> Iterator[str]:
    """Return names that may belong to imported modules."""
    for node in ast.iter_child_nodes(tree):
        match node:
            case ast.Import(names=aliases):
                yield from (alias.name for alias in aliases)
            case ast.ImportFrom(module=name, names=aliases, level=level):
                package = _package(module, level)
                origin = ".".join(part for part in (package, name) if part)
                parts = [f"{origin}.{alias.name}" for alias in aliases]
                yield from parts
                if not all(part in sys.modules for part in parts):
                    yield origin
            case ast.If(test=ast.Name(id="TYPE_CHECKING") | ast.Attribute(attr="TYPE_CHECKING"), orelse=rest):
                yield from _names(ast.Module(rest, []), module)
            case _:
                yield from _names(node, module)


def _package(module: ModuleType, level: int) -> str:
    """Return the package to which a relative import with `level` dots refers; empty for an absolute import."""
    if level == 0:
        return ""
    parts = module.__name__.split(".")
    return ".".join(parts[: len(parts) - level + hasattr(module, "__path__")])
