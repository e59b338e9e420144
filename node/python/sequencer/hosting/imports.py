"""The files of user code: those that are loaded, and those that import statements name, which are only read."""

import ast
import contextlib
import os
import re
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import find_spec, resolve_name
from pathlib import Path
from types import CodeType, ModuleType
from typing import Final, NamedTuple

from sequencer._own_files import is_own
from sequencer._project import (
    source_folders,
)
from sequencer._system import _paths
from sequencer.environment import SYSTEM
from sequencer.state_machine._guard import is_watched


class Sources(NamedTuple):
    """The content of files by their paths, and the first syntax error in them as a sentence, if any."""

    files: dict[str, bytes]
    error: str
    modules: tuple[str, ...] = ()
    """Name of the module in each file, in the same order."""


class _Loaded:
    """The modules at the last search, and their files. Each start of a replica asks several times."""

    newest: tuple[dict[str, ModuleType], tuple[tuple[str, str], ...]] = {}, ()


def loaded_files() -> list[tuple[str, str]]:
    """Return name and file of each loaded module, sorted. Each digest of code selects its files from these."""
    modules, (known, found) = sys.modules.copy(), _Loaded.newest
    if modules != known:
        # `getattr` would run the code of a lazy module.
        files = ((name, getattr(one, "__dict__", {}).get("__file__")) for name, one in modules.items())
        found = tuple(sorted((name, file) for name, file in files if isinstance(file, str) and file))
        _Loaded.newest = modules, found
    return list(found)


def package_records(folders: Iterable[str]) -> list[Path]:
    """Return the file RECORD of each package in these folders. It contains the hashes of the package's files."""
    return [record for folder in folders for record in sorted(Path(folder).glob("*.dist-info/RECORD"))]


def named_modules(words: Iterable[str]) -> list[str]:
    """Return the modules that the words of a command line may name, as in `web:app`, `web.py` or `-m shop.web`."""
    names = (
        word.partition(":")[0].removesuffix(".py").removeprefix("./").replace("/", ".") for word in words
    )
    return [one for name in names if re.fullmatch(r"\w+(\.\w+)*", name) for one in (name, f"{name}.__main__")]


def imported_sources(modules: Iterable[str], *, without: Iterable[str] = (), folder: str = "") -> Sources:
    """Return the project's files of these modules, and of all that their import statements name.

    Args:
        without: Modules that are neither returned nor searched.
        folder: The only place to search; by default, all places from which the project imports.
    """
    PathFinder.invalidate_caches()
    files: dict[str, bytes] = {}
    names: list[str] = []
    errors, waiting, seen = list[str](), list(modules), set(without)
    while waiting:
        if (name := waiting.pop()) in seen:
            continue
        seen.add(name)
        parent = name.rpartition(".")[0]
        waiting += [parent] if parent else []
        if (file := _file_of(name, folder)) is None or str(file) in files:
            continue
        try:
            files[str(file)] = file.read_bytes()
            names.append(name)
            tree = ast.parse(files[str(file)])
        except SyntaxError as error:
            errors.append(f"SyntaxError: {error.msg} ({file}, line {error.lineno}).")
        except (OSError, ValueError, RecursionError) as error:
            errors.append(f"{file} cannot be read: {error}.")
        else:
            for one in imported_names(tree, name, file):
                # A script finds the modules beside it without a package.
                waiting += [one, f"{parent}.{one}"] if parent else [one]
    return Sources(files, next(iter(errors), ""), tuple(names))


def imported_names(tree: ast.Module, name: str, file: Path) -> Iterator[str]:
    """Yield the full names in all import statements of a module, also in those of its functions."""
    package = name if file.stem == "__init__" else name.rpartition(".")[0]
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from (one.name for one in node.names)
        elif isinstance(node, ast.ImportFrom):
            with contextlib.suppress(ImportError):
                module = resolve_name("." * node.level + (node.module or ""), package)
                yield from (f"{module}.{one.name}" for one in node.names)


def pin_sources(files: Mapping[str, bytes]) -> None:
    """Let the imports of this process run these contents, whatever the files hold by then.

    A handler finds no other file of the project that is written from now on.
    """
    _PINNED.since_s = SYSTEM.clock.time()
    if _PINNED not in sys.meta_path:
        sys.meta_path.insert(sys.meta_path.index(PathFinder), _PINNED)
    _PINNED.files |= {os.path.abspath(file): source for file, source in files.items()}  # noqa: PTH100  # keeps links


class _PinnedFinder:
    """Finds the modules with pinned contents."""

    def __init__(self) -> None:
        self.files: dict[str, bytes] = {}
        self.since_s = 0.0

    def find_spec(
        self, name: str, path: Sequence[str] | None, _target: ModuleType | None = None
    ) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path) if self.files or is_watched() else None
        if spec is None or spec.origin is None:
            return None
        if spec.origin in self.files:
            spec.loader = _PinnedLoader(name, spec.origin)
            return spec
        file = Path(spec.origin)
        if is_watched() and file.suffix == ".py" and is_own(file) and file.stat().st_ctime > self.since_s:
            text = (
                f"{file} was written after this replica had started. Restore that file, and then restart the replica: "
                "a restart with the new file may run it unchecked"
            )
            raise ModuleNotFoundError(text, name=name)
        return None


class _PinnedLoader(SourceFileLoader):
    def get_code(self, fullname: str) -> CodeType:
        return self.source_to_code(_PINNED.files[self.path], self.path)


_PINNED: Final = _PinnedFinder()


def _file_of(name: str, only: str = "") -> Path | None:
    top, *rest = name.split(".")
    if only:
        places = Path(only, top, *rest, "__init__.py"), Path(only, f"{name.replace('.', '/')}.py")
        return next(filter(_paths.is_file, places), None)
    try:
        # The second search also finds packages that are installed as editable.
        spec = PathFinder.find_spec(top, [str(Path.cwd()), *sys.path]) or find_spec(top)
        spec = spec or PathFinder.find_spec(top, source_folders(Path.cwd()))
    except ImportError, ValueError:
        return None
    if spec is None:
        return None
    found = [] if rest or not spec.has_location else [Path(spec.origin or "")]
    for folder in (spec.submodule_search_locations or ()) if rest else ():
        found += [Path(folder, *rest, "__init__.py"), Path(folder, *rest[:-1], f"{rest[-1]}.py")]
    return next((one for one in found if one.suffix == ".py" and is_own(one) and _paths.is_file(one)), None)
