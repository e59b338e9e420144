"""Digests of what a replica runs: its own code, and the environment around it.

Replicas of one version must get equal digests, on every host and with every option. So installed packages count by name
and version, whether they are imported or not, and other modules by the contents of their files, and by the files and
variables that they have read at their import: see `hosting.import_reads`.
"""

import ast
import hashlib
import os
import re
import sys
from collections.abc import Iterable, Mapping, Sequence
from functools import cache, lru_cache
from pathlib import Path
from types import MappingProxyType
from typing import Final, NamedTuple

import msgspec

from sequencer.canary import Expectation
from sequencer.hosting.import_reads import Read, reads_of
from sequencer.hosting.imports import (
    Sources,
    imported_names,
    imported_sources,
    loaded_files,
    package_records,
    pin_sources,
)
from sequencer.service.machine_loader import Machines, Previous
from sequencer.service.previous_code import PACKAGE_PREFIX

_INSTALLED: Final = ("site-packages", "dist-packages")
_IGNORED: Final = sys.stdlib_module_names | {"sequencer", "__main__", "__mp_main__"}
_CODE_FILE: Final = re.compile(rb"^[^.].*\.(?:py|so),sha\S+", re.MULTILINE)
"""A module with its hash, in the file RECORD of a package. Scripts are left out, because they name the interpreter."""
_INDENTED_IMPORT: Final = re.compile(rb"(?:^[ \t]|:)[ \t]*(?:from [\w.]+ )?import\b", re.MULTILINE)


class Identity(NamedTuple):
    """Digests of one replica, in hexadecimal."""

    environment: str
    """Interpreter, and everything that the state machines may import besides their own code."""
    program: str
    """The environment, and the code of the state machines, including that of previous versions."""
    code: str
    """The environment, the own code, and the declared differences. Approvals and objections name this one.

    Its second half leaves the differences out; see `sequencer.verdict.service_facts.had_other_code`.
    """

    @classmethod
    def of(cls, machines: Machines, expectations: Sequence[Expectation] = ()) -> Identity:
        """Compute the digests, after the state machines have been imported."""
        environment = environment_digest(machines)
        own = _digest([environment, code_digest(machines)])
        declared = sorted(
            msgspec.json.encode(msgspec.structs.replace(one, reason="")) for one in expectations
        )
        return cls(environment, _digest([own, _previous_digest()]), _digest([own, declared])[:16] + own[:16])


class Build(NamedTuple):
    """The numbers by which the log knows the build of a replica. All are above 0."""

    own: int
    """While its own code answers. Unlike `Identity`, this covers a package that was rebuilt under the same version."""
    with_previous: Mapping[int, int]
    """While the code of a previous version answers, by that version. These cover that code too."""
    code: str
    """Second half of `Identity.code`."""

    @classmethod
    def of(cls, machines: Machines, previous: Previous = MappingProxyType({})) -> Build:
        """Compute the numbers, after the state machines have been imported."""
        parts = [environment_digest(machines), code_digest(machines)]
        folders = tuple(folder for folder in sys.path if Path(folder).name in _INSTALLED)
        own = _number([*parts, _installed_digest(folders)])
        others = {version: _number([own, _digest_of_previous(code)]) for version, code in previous.items()}
        return cls(own, others, _digest(parts)[:16])

    def running(self, version: int) -> int:
        """Return the number for an epoch in which the code of this version answers."""
        return self.with_previous.get(version, self.own)

    def has(self, number: int | None) -> bool:
        """Return whether a number in the log or in a snapshot names this build."""
        return number == self.own or number in self.with_previous.values()


def _number(parts: Sequence[object]) -> int:
    return int(_digest(parts)[:16], 16) >> 1 | 1


def _digest_of_previous(machines: Sequence[type]) -> str:
    """Return the digest of a previous version's classes, and of all that they import from its directory."""
    package, contents = machines[0].__module__.partition(".")[0], list[str]()
    if package.startswith(PACKAGE_PREFIX):
        loaded = {
            name.removeprefix(f"{package}."): file
            for name, file in loaded_files()
            if name.startswith(f"{package}.")
        }
        late = (one for name, file in loaded.items() for one in _late_imports(name, file_digest(file), file))
        later = imported_sources(late, without=loaded, folder=sys.modules[package].__path__[0])
        contents = sorted(map(file_digest, [*loaded.values(), *later.files]))
        contents += map(_digest, reads_of(f"{package}.{name}" for name in loaded))
    return _digest([[one.__qualname__ for one in machines], contents])


@cache
def _installed_digest(folders: tuple[str, ...]) -> str:
    records = package_records(folders)
    return _digest(sorted(_digest(sorted(_CODE_FILE.findall(_read(path)))) for path in records))


def _read(path: Path) -> bytes:
    try:
        return path.read_bytes()
    except OSError:
        return b""


def file_digest(file: str) -> str:
    """Return the digest of a file's content; empty if it cannot be read."""
    try:
        facts = os.stat(file)  # noqa: PTH116  # thousands of paths take long to parse
        return _content_digest(file, (facts.st_ino, facts.st_size, facts.st_ctime_ns))
    except OSError:
        return ""


@cache
def _content_digest(file: str, _revision: tuple[int, ...]) -> str:
    """Return the digest of a file. A test that starts many replicas in one process reads each revision only once."""
    return hashlib.blake2b(Path(file).read_bytes(), digest_size=16).hexdigest()


def environment_digest(machines: Machines) -> str:
    """Return the digest of the interpreter, the installed packages, and loose modules outside the machines' folders."""
    own = _packages(machines)
    installed = {
        path.name.lower()
        for folder in sys.path
        if Path(folder).name in _INSTALLED
        for path in Path(folder).glob("*.*-info")
        if path.name.partition("-")[0].lower() not in {name.lower() for name in own}
    }
    loose = [(name, file_digest(file)) for name, file, is_own in _modules(machines) if not is_own]
    return _digest([sys.implementation.name, sys.version_info[:3], sorted(installed), sorted(loose)])


def code_digest(machines: Machines) -> str:
    """Return the digest of the state machines' names, the modules in their folders, later imports, and their reads."""
    files = [(name, file_digest(file)) for name, file, is_own in _modules(machines) if is_own]
    late = _late_sources(machines)
    later = sorted(zip(late.modules, map(_digest, late.files.values()), strict=True))
    names = [getattr(one, "__qualname__", "") for one in machines]
    return _digest([names, sorted(files), *later, *import_reads(machines)])


def import_reads(machines: Machines) -> list[Read]:
    """Return the files and variables that the modules outside of installed packages have read at their import."""
    return reads_of(name for name, *_ in _modules(machines))


def pin_late_imports(machines: Machines) -> None:
    """Let a handler import the code that the digests cover, even if its file is edited while the replica runs."""
    pin_sources(_late_sources(machines).files)


def _late_sources(machines: Machines) -> Sources:
    """Return the files that no installed package accounts for, and that an import statement has yet to load."""
    named = (_late_imports(name, file_digest(file), file) for name, file, _ in _modules(machines))
    return _unloaded_sources(frozenset(one for names in named for one in names if one not in sys.modules))


@cache
def _late_imports(name: str, _revision: str, file: str) -> tuple[str, ...]:
    """Return the imported names of a module, unless all its import statements have run."""
    if not file.endswith(".py") or not _INDENTED_IMPORT.search(source := _read(Path(file))):
        return ()
    try:
        return tuple(imported_names(ast.parse(source), name, Path(file)))
    except SyntaxError, ValueError:
        # The file has changed since its import.
        return ()


@cache
def _unloaded_sources(names: frozenset[str]) -> Sources:
    return imported_sources(sorted(names), without=list(sys.modules)) if names else Sources({}, "")


def _previous_digest() -> str:
    """Return the digest of the modules from the directories of previous versions."""
    modules = [one for one in list(sys.modules.items()) if one[0].startswith(PACKAGE_PREFIX)]
    return _digest(
        sorted((name, file_digest(vars(module).get("__file__") or "")) for name, module in modules)
    )


def _packages(machines: Machines) -> set[str]:
    """Return the top-level modules and packages that define the state machines."""
    names = {one.__module__.partition(".")[0] for one in machines}
    if "builtins" in names:
        # A class in Rust need not know its module.
        defining = (name for name, module in list(sys.modules.items()) if _defines(module, machines))
        names |= {name.partition(".")[0] for name in defining}
    return names - {"builtins"}


def _defines(module: object, machines: Machines) -> bool:
    names = getattr(module, "__dict__", {})
    return any(names.get(getattr(one, "__name__", "")) is one for one in machines)


def _modules(machines: Machines) -> Sequence[tuple[str, str, bool]]:
    """Return name and file of each module that no installed package accounts for, and whether it is own code."""
    own = _packages(machines)
    folders = tuple(f"{folder}/" for name in own if (folder := _folder_of(name)) is not None)
    return _select_modules(tuple(loaded_files()), frozenset(own), folders)


@lru_cache(maxsize=4)
def _select_modules(
    files: tuple[tuple[str, str], ...], own: frozenset[str], folders: tuple[str, ...]
) -> Sequence[tuple[str, str, bool]]:
    found = []
    for name, file in files:
        if (package := name.partition(".")[0]).startswith(PACKAGE_PREFIX):
            continue
        if package in own:
            if package != "sequencer":
                found.append((name, file, True))
        elif not (
            package in _IGNORED
            or package.startswith(("_sysconfig", "sitecustomize"))
            or any(f"/{folder}/" in file for folder in _INSTALLED)
        ):
            found.append((name, file, file.startswith(folders)))
    return found


def _folder_of(package: str) -> Path | None:
    """Return the folder from which a top-level module or package was imported."""
    module = sys.modules.get(package)
    places: Iterable[str] = getattr(module, "__path__", None) or [getattr(module, "__file__", None) or ""]
    return next((Path(place).parent for place in places if place), None)


def _digest(value: object) -> str:
    return hashlib.blake2b(msgspec.msgpack.encode(value), digest_size=16).hexdigest()
