"""Imports the state machines of a previous version, also from a directory with the old code.

Old and new code usually have the same module names. So the modules below such a directory get names of their own, and
import each other from there; everything else, such as installed packages, is imported as usual.

If the own version has not changed classes of the state, the old code is imported a second time, with these classes in
place of its own; see `_unchanged_classes`.
"""

import ast
import builtins
import importlib
import sys
from collections.abc import Collection, Mapping, Sequence
from importlib.abc import MetaPathFinder
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from pathlib import Path
from types import CodeType, ModuleType

from sequencer._project import (
    source_folders,
)
from sequencer._system import _paths
from sequencer.errors import ConfigError
from sequencer.service._unchanged_classes import unchanged_classes
from sequencer.service.machine_loader import Previous, load_python_machines
from sequencer.state_machine import StateMachine
from sequencer.state_machine.versions import SEPARATE

PACKAGE_PREFIX = "previous_version_"
"""Start of the names under which the modules of previous versions are imported."""
_UNCHANGED = "__unchanged_classes__"
_OF_THE_HOST = frozenset({"sequencer", "msgspec"})
"""Packages whose classes the replica must recognise in the old code, even if its directory has copies of them."""


def load_previous(options: Sequence[str], names: Sequence[str]) -> Previous:
    """Import the state machines of previous versions.

    Args:
        options: For each version `VERSION=DIRECTORY`, `VERSION=MODULE:CLASS...`, or both, separated by spaces.
        names: Names of this version's state machines. A directory alone contains the same ones.

    Raises:
        ConfigError: An option has another form, or the state machines cannot be imported.
    """
    found: dict[int, Sequence[type[StateMachine]]] = {}
    for option in options:
        number, _, what = option.partition("=")
        parts = what.split()
        if not number.strip().isdecimal() or not parts:
            raise ConfigError(
                f"{option!r} does not name a previous version. Write VERSION=DIRECTORY or VERSION=MODULE:CLASS.",
                path="previous",
            )
        version = int(number)
        if version in found:
            raise ConfigError(f"Version {version} is named twice.", path="previous")
        if ":" in parts[0]:
            found[version] = load_python_machines(parts)
        else:
            found[version] = load_from(Path(parts[0]), parts[1:] or names, version)
    return found


def load_from(directory: Path, names: Sequence[str], version: int) -> list[type[StateMachine]]:
    """Import state machines from a directory with the code of a previous version.

    Raises:
        ConfigError: They cannot be imported.
    """
    if not _paths.is_dir(directory):
        raise ConfigError(
            f"There is no directory {str(directory)!r} with version {version}.", path="previous"
        )
    top = names[0].partition(":")[0].partition(".")[0]
    homes = (directory, *map(Path, source_folders(directory)))
    directory = next((one for one in homes if _has_module(one, top)), directory)
    scope = _Scope(directory.resolve(), f"{PACKAGE_PREFIX}{version}")
    separate = scope.load(names)
    if not (unchanged := unchanged_classes(scope.package, separate)):
        return separate
    try:
        sharing = _Scope(scope.directory, f"{scope.package}_sharing", unchanged).load(names)
    except ConfigError:
        # A module may refuse a second import.
        return separate
    SEPARATE.update(zip(sharing, separate, strict=True))
    return sharing


def _has_module(directory: Path, name: str) -> bool:
    return _paths.is_file(directory / f"{name}.py") or _paths.is_dir(directory / name)


class _Scope(MetaPathFinder):
    """Modules below one directory, as submodules of a package with a name of its own.

    Args:
        unchanged: Classes that replace the definitions of equal names.
    """

    def __init__(self, directory: Path, package: str, unchanged: Collection[type] = ()) -> None:
        self.directory = directory
        self.package = package
        self._unchanged = unchanged
        module = ModuleType(package)
        module.__path__ = [str(directory)]
        sys.modules[package] = module
        self._builtins = {**vars(builtins), "__import__": self._import, "__lazy_import__": self._lazy_import}
        sys.meta_path.insert(0, self)

    def load(self, names: Sequence[str]) -> list[type[StateMachine]]:
        """Import state machines."""
        return load_python_machines([f"{self.package}.{self._module_name(name)}" for name in names])

    def _module_name(self, name: str) -> str:
        """Return the name of a module or class below the directory; it may be given as a file."""
        module, colon, cls = name.partition(":")
        if module.endswith(".py") or "/" in module:
            module = ".".join(part for part in Path(module.removesuffix(".py")).parts if part != ".")
        return f"{module}{colon}{cls}"

    def find_spec(
        self, fullname: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Find a module below the directory."""
        if not fullname.startswith(f"{self.package}."):
            return None
        spec = PathFinder.find_spec(fullname, path, target)
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            own = fullname.removeprefix(f"{self.package}.")
            unchanged = {cls.__name__: cls for cls in self._unchanged if cls.__module__ == own}
            spec.loader = _Loader(spec.loader.name, spec.loader.path, self._builtins, unchanged)
        return spec

    def _owns(self, name: str) -> bool:
        top = name.partition(".")[0]
        return top not in _OF_THE_HOST and _has_module(self.directory, top)

    def _import(
        self,
        name: str,
        globals: Mapping[str, object] | None = None,  # noqa: A002  # the names of `__import__`
        locals: Mapping[str, object] | None = None,  # noqa: A002  # as above
        fromlist: Sequence[str] = (),
        level: int = 0,
    ) -> ModuleType:
        """Import as the statement does, but find modules below the directory first."""
        if level > 0 or not self._owns(name):
            return builtins.__import__(name, globals, locals, fromlist, level)
        inside = f"{self.package}.{name}"
        if fromlist:
            return builtins.__import__(inside, globals, locals, fromlist, 0)
        importlib.import_module(inside)
        return sys.modules[f"{self.package}.{name.partition('.')[0]}"]

    def _lazy_import(
        self,
        name: str,
        globals: Mapping[str, object] | None = None,  # noqa: A002  # as above
        locals: Mapping[str, object] | None = None,  # noqa: A002  # as above
        fromlist: Sequence[str] = (),
        level: int = 0,
    ) -> object:
        """Do the same for `lazy`. Python would look the plain name up among the modules of the own version."""
        # Python refuses a call of its own `__lazy_import__` from within a function.
        scope: dict[str, object] = {"given": (globals, locals, fromlist, level)}
        is_own = level == 0 and self._owns(name)
        inside, top = f"{self.package}.{name}" if is_own else name, name.partition(".")[0]
        if is_own and not fromlist:
            exec(f"lazy import {inside}\nlazy from {self.package} import {top} as found", scope)  # noqa: S102
        else:
            exec(f"found = __lazy_import__({inside!r}, *given)", scope)  # noqa: S102
        return scope["found"]


class _Loader(SourceFileLoader):
    """Loader of a module that imports others through its scope."""

    def __init__(
        self, fullname: str, path: str, names: Mapping[str, object], unchanged: Mapping[str, type]
    ) -> None:
        super().__init__(fullname, path)
        self._names = names
        self._unchanged = unchanged

    def get_code(self, fullname: str) -> CodeType | None:
        """Compile the module, with an assignment in place of each definition of an unchanged class."""
        if not self._unchanged:
            return super().get_code(fullname)
        tree = ast.parse(self.get_data(self.path), self.path)
        for index, one in enumerate(tree.body):
            if isinstance(one, ast.ClassDef) and one.name in self._unchanged:
                (tree.body[index],) = ast.parse(f"{one.name} = {_UNCHANGED}[{one.name!r}]").body
        return compile(tree, self.path, "exec", dont_inherit=True)

    def exec_module(self, module: ModuleType) -> None:
        """Run the module with its own `__import__`."""
        vars(module)["__builtins__"] = self._names
        vars(module)[_UNCHANGED] = self._unchanged
        super().exec_module(module)
