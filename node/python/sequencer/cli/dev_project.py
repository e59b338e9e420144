"""The Python files of the project that `sequencer dev` runs. They are only read, as an import would run scripts."""

import ast
import contextlib
import os
import sys
from collections import deque
from collections.abc import Iterable, Iterator
from pathlib import Path

import sequencer

_ENTRIES_MAX = 20_000
"""Limit for the directory entries of one search, because the command may run in a home directory."""
_FOREIGN = {"site-packages", "dist-packages", "node_modules", "__pycache__"}


def is_own(path: Path) -> bool:
    """Return whether a path lies outside of Python itself and of installed packages."""
    installed = (Path(os.__file__).parent, Path(sequencer.__file__).parent)
    return _FOREIGN.isdisjoint(path.parts) and not any(map(path.is_relative_to, installed))


def project_files(imported: Iterable[str]) -> dict[Path, object]:
    """Return the files that the code imports or could import, each with a value that changes when it is edited.

    The search covers the current directory, those of the imported files and those on the module path, with the upper
    levels first. It follows links, as imports do.
    """
    files = [Path(one) for one in imported]
    roots = [Path.cwd(), *(one.parent for one in files), *(Path(one).absolute() for one in sys.path)]
    folders, seen, left = deque(filter(is_own, roots)), set(), _ENTRIES_MAX
    while folders and left > 0:
        folder = folders.popleft()
        with contextlib.suppress(OSError):
            if (real := os.path.realpath(folder)) in seen:
                continue
            seen.add(real)
            entries = list(os.scandir(folder))
            left -= len(entries)
            if folder in roots or all(one.name != "pyvenv.cfg" for one in entries):
                files += [Path(one) for one in entries if one.name.endswith(".py")]
                inner = (Path(one) for one in entries if not one.name.startswith(".") and os.path.isdir(one))  # noqa: PTH112  # it never raises
                folders += filter(is_own, inner)
    stamps: dict[Path, object] = {}
    for file in files:
        with contextlib.suppress(OSError):
            found = file.stat()
            stamps[file] = (found.st_mtime_ns, found.st_size, found.st_ino)
    return stamps


def emitters(files: Iterable[Path]) -> dict[str, str]:
    """Return the names of the classes that state machines in these files may emit, each with the place.

    A message may travel through variables and helpers before `emit`. So every class counts that is called in a class or
    function that emits anything, unless that class handles it. Tests do not count.
    """
    found: dict[str, str] = {}
    for file in sorted(files):
        if file.name.startswith("test_") or file.name.endswith(("_test.py", "conftest.py")):
            continue
        with contextlib.suppress(OSError, SyntaxError, ValueError, RecursionError):
            if file.is_file() and (b"emit" in (source := file.read_bytes()) or b"Reject" in source):
                for name, scope in _emitted(ast.parse(source)):
                    found.setdefault(name, f"{scope} in {os.path.relpath(file)}")
    return found


def _emitted(module: ast.Module) -> Iterator[tuple[str, str]]:
    aliases = {one.asname: one.name for one in ast.walk(module) if isinstance(one, ast.alias) and one.asname}

    def name_of(node: ast.expr) -> str:
        return aliases.get(node.id, node.id) if isinstance(node, ast.Name) else getattr(node, "attr", "")

    for scope in module.body:
        if isinstance(scope, ast.ClassDef | ast.FunctionDef):
            calls = [one for one in ast.walk(scope) if isinstance(one, ast.Call)]
            called = {name_of(call.func) for call in calls}
            handled = {
                name_of(one)
                for call in calls
                if name_of(call.func) in ("handles", "answers")
                for one in call.args
            }
            if not called.isdisjoint(("emit", "Reject")):
                yield from ((name, scope.name) for name in called - handled)
