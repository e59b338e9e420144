"""The Python files of the project that `sequencer dev` runs. They are only read, as an import would run scripts."""

import ast
import contextlib
import os
import re
import sys
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator
from functools import cache
from pathlib import Path
from typing import NamedTuple

from sequencer._own_files import is_own
from sequencer._system import _paths
from sequencer.state_machine.sent_messages import sent_names

_ENTRIES_MAX = 20_000
"""Limit for the directory entries of one search, because the command may run in a home directory."""
_DEFINED = re.compile(rb"^(?:def +|class +)?(\w+)", re.MULTILINE)
"""Finds the names that a file may define, much faster than parsing it."""
_CALLED = re.compile(rb"(?<!class )(?<!def )\b(\w+)(?=(?:\.\w+)?\()")
_HANDLED = re.compile(rb"@(?:handles|answers)\(\s*(?:\w+\.)*(\w+)")


class _Definition(NamedTuple):
    """A class, function or constant of a module, with the names that it calls, reads, and handles without sending."""

    name: str
    is_constant: bool
    called: set[str]
    read: set[str]
    handled: set[str]


def project_files(imported: Iterable[str]) -> dict[Path, object]:
    """Return the files that the code imports or could import, each with a value that changes when it is edited."""
    stamps: dict[Path, object] = {}
    for file in _search(imported)[0]:
        with contextlib.suppress(OSError):
            found = file.stat()
            stamps[file] = (found.st_mtime_ns, found.st_size, found.st_ino)
    return stamps


def project_folders(imported: Iterable[str]) -> set[str]:
    """Return the real paths of the directories in which the files of `project_files` lie, or may appear."""
    files, folders = _search(imported)
    targets = {Path(os.path.realpath(file)).parent for file in files if os.path.islink(file)}  # noqa: PTH114  # it never raises
    return folders | {str(one) for one in targets if os.access(one, os.R_OK)}


def _search(imported: Iterable[str]) -> tuple[list[Path], set[str]]:
    """Return the Python files of the project, and the real paths of the directories that were searched.

    The search covers the current directory, those of the imported files and those on the module path, with the upper
    levels first. It follows links, as imports do.
    """
    files = [Path(one) for one in imported]
    roots = [Path.cwd(), *(one.parent for one in files), *(Path(one).absolute() for one in sys.path)]
    folders, seen, left = deque(filter(is_own, roots)), set[str](), _ENTRIES_MAX
    while folders and left > 0:
        folder = folders.popleft()
        with contextlib.suppress(OSError):
            if (real := os.path.realpath(folder)) in seen:
                continue
            entries = list(os.scandir(folder))
            seen.add(real)
            left -= len(entries)
            if folder in roots or all(one.name != "pyvenv.cfg" for one in entries):
                files += [Path(one) for one in entries if one.name.endswith(".py")]
                inner = (Path(one) for one in entries if not one.name.startswith(".") and os.path.isdir(one))  # noqa: PTH112  # it never raises
                folders += filter(is_own, inner)
    return files, seen


def project_emitters() -> dict[str, str]:
    """Return `emitters` for the files below the current directory."""
    return emitters(file for file in project_files(()) if file.is_relative_to(Path.cwd()))


def emitters(files: Iterable[Path]) -> dict[str, str]:
    """Return the names of the classes that state machines in these files may emit, each with the place.

    A message may travel through variables and helpers before `emit`. So every class counts that is called by a class or
    function that emits anything, or by its helpers and constants in any file, unless that class only handles it.
    Tests do not count. In doubt a class counts, because clients could forge the outputs of a service with its schema.
    So a file with a syntax error counts as one definition.
    """
    sources: dict[Path, bytes] = {}
    homes: dict[str, set[Path]] = defaultdict(set)
    for file in sorted(files):
        with contextlib.suppress(OSError):
            if _paths.is_file(file) and not (
                file.name.startswith("test_") or file.name.endswith(("_test.py", "conftest.py"))
            ):
                sources[file] = file.read_bytes()
                for name in _DEFINED.findall(sources[file]):
                    homes[name.decode()].add(file)

    @cache
    def definitions(file: Path) -> list[_Definition]:
        try:
            return list(_definitions(ast.parse(sources[file])))
        except SyntaxError, ValueError, RecursionError:
            called, handled = (
                {*map(bytes.decode, one.findall(sources[file]))} for one in (_CALLED, _HANDLED)
            )
            return [_Definition("code", False, called, called, handled)]

    def reached(start: _Definition) -> set[str]:
        waiting, seen, called = [start], {id(start)}, set()
        while waiting:
            user = waiting.pop()
            called |= user.called
            for name in user.called | user.read:
                for one in (one for file in homes.get(name, ()) for one in definitions(file)):
                    if one.name == name and id(one) not in seen and (one.is_constant or name in user.called):
                        seen.add(id(one))
                        waiting.append(one)
        return called

    found: dict[str, str] = {}
    for file, source in sources.items():
        for scope in definitions(file) if b"emit" in source or b"Reject" in source else ():
            if not scope.called.isdisjoint(("emit", "Reject")):
                for name in reached(scope) - scope.handled - {""}:
                    found.setdefault(name, f"{scope.name} in {os.path.relpath(file)}")
    return found


def _definitions(module: ast.Module) -> Iterator[_Definition]:
    aliases = {one.asname: one.name for one in ast.walk(module) if isinstance(one, ast.alias) and one.asname}

    def name_of(node: ast.AST) -> str:
        return aliases.get(node.id, node.id) if isinstance(node, ast.Name) else getattr(node, "attr", "")

    for scope in module.body:
        match scope:
            case ast.ClassDef(name=name) | ast.FunctionDef(name=name):
                is_constant = False
            case ast.Assign(targets=[ast.Name(id=name), *_]) | ast.AnnAssign(target=ast.Name(id=name)):
                is_constant = True
            case _:
                continue
        calls = [one for one in ast.walk(scope) if isinstance(one, ast.Call)]
        called = {name_of(call.func) for call in calls}
        # `Filled.of(...)` may be a constructor too.
        called |= {name_of(call.func.value) for call in calls if isinstance(call.func, ast.Attribute)}
        handled = {
            name_of(one)
            for call in calls
            if name_of(call.func) in ("handles", "answers")
            for one in call.args
        }
        if handled:
            handled -= {aliases.get(one, one).rpartition(".")[2] for one in sent_names([scope])}
        yield _Definition(name, is_constant, called, set(map(name_of, ast.walk(scope))), handled)
