"""Imports the modules and classes that a command line names, with errors that say what to write instead."""

import importlib
import os
import sysconfig
import traceback
from pathlib import Path
from types import ModuleType

from sequencer._problems import Problem
from sequencer._project import (
    add_to_module_path,
)
from sequencer._system import _paths
from sequencer.errors import ConfigError
from sequencer.state_machine import MisuseError
from sequencer.state_machine._lazy_imports import load_lazy_imports


def load_class(name: str, *, path: str) -> tuple[ModuleType, type]:
    """Import a class named `module:Class`; modules are also searched in the current directory and its `src`.

    Args:
        path: Name of the setting, for the error.

    Raises:
        ConfigError: The module cannot be imported, or the class is missing.
    """
    module, found = load_object(name, path=path)
    if not isinstance(found, type):
        raise ConfigError(f"{name} is not a class.", path=path)
    return module, found


def load_module(name: str, *, path: str) -> ModuleType:
    """Import a module by its name, or by its file below the current directory: `./risk.py` is `risk`.

    Args:
        path: Name of the setting, for the error.

    Raises:
        ConfigError: The module cannot be imported.
    """
    add_to_module_path(Path.cwd())
    name = _module_name(name, path)
    try:
        module = importlib.import_module(name)
        load_lazy_imports([name])
    except ModuleNotFoundError as error:
        # If the module itself exists, the error names the import that is missing in it.
        if error.name is not None and not (name + ".").startswith(error.name + "."):
            raise _broken(name, error, path) from error
        text = (
            f"There is no module {name!r}. Run the command in the directory of the module, or set PYTHONPATH."
        )
        raise Problem("no_entrypoint", text, {"module": name}).error(ConfigError, path=path) from error
    except MisuseError:
        raise
    except (Exception, SystemExit) as error:
        # A script that exits must not end the command with its own exit code.
        raise _broken(name, error, path) from error
    return module


def load_object(name: str, *, path: str) -> tuple[ModuleType, object]:
    """Import what `module:Name` names, as `load_class` does, whether or not it is a class."""
    module_name, _, class_name = name.partition(":")
    if not module_name or not class_name:
        first, _, last = name.rpartition(".")
        example = f"{first}:{last}" if first and last.isidentifier() and last != "py" else "module:Class"
        raise ConfigError(f"{name!r} does not name a class: write {example}.", path=path)
    module = load_module(module_name, path=path)
    found: object = getattr(module, class_name, None)
    if found is None:
        text = f"Module {module.__name__!r} has no class {class_name!r}."
        raise Problem("no_entrypoint", text, {"module": module.__name__}).error(ConfigError, path=path)
    return module, found


def _module_name(name: str, path: str) -> str:
    """Return the import name of a module, which may be given as a file."""
    if "/" not in name and not (name.endswith(".py") and _paths.is_file(Path(name))):
        if name.startswith("."):
            raise ConfigError(
                f"{name!r} is a relative name without a package: write {name.strip('.')!r}.", path=path
            )
        return name
    here = Path.cwd()
    module = Path(os.path.normpath(here / name.removesuffix(".py")))
    if not (_paths.is_file(module.with_name(f"{module.name}.py")) or _paths.is_dir(module)):
        raise ConfigError(f"There is no Python file {name!r}.", path=path)
    if module.name == "__init__":
        module = module.parent
    if not module.is_relative_to(here) or module == here:
        raise ConfigError(
            f"{name!r} is not below the current directory. Run the command in {module.parent}, and write "
            f"{module.name!r}.",
            path=path,
        )
    return ".".join(module.relative_to(here).parts)


def _broken(module_name: str, error: BaseException, path: str) -> ConfigError:
    """Describe the error in a module, and its location in the user's own code if it has passed through that."""
    advice = ""
    if isinstance(error, SyntaxError) and "source code string cannot contain null" in str(error):
        # The letters of UTF-16 contain zero bytes.
        what, where = error.args[0], "its file or one that it imports; save it as UTF-8"
    elif isinstance(error, SyntaxError):
        what, where = error.msg, f"{error.filename}, line {error.lineno}"
        if "codec can't decode" in what or what.startswith("Non-UTF-8"):
            where += "; save it as UTF-8"
    else:
        frames = traceback.extract_tb(error.__traceback__)
        # The guard of this package replaces functions of the standard library.
        files = [one for one in frames if not one.filename.startswith(("<", f"{Path(__file__).parents[1]}/"))]
        libraries = (sysconfig.get_path("stdlib"), sysconfig.get_path("purelib"))
        own = [one for one in files if not one.filename.startswith(libraries)]
        last = (own or files or frames)[-1]
        what, where = str(error), f"{last.filename}, line {last.lineno}"
        if isinstance(error, KeyError) and frames[-1].filename in ("<frozen os>", os.__file__):
            advice = (
                " Set this environment variable, or read it only when it is needed: commands on your host import the "
                "code without the Secrets of its pods."
            )
    text = f"Module {module_name!r} cannot be imported: {type(error).__name__}: {what} ({where}).{advice}"
    code = "package_missing" if isinstance(error, ModuleNotFoundError) else "import_failed"
    return Problem(code, text, {"module": module_name}).error(ConfigError, path=path)
