"""The examples of `sequencer dev --example`: projects in this package, and programs in a checkout of this repository.

An example of the second kind is a directory `examples/NAME` with a package `NAME`, whose modules start their own
cluster. `serve` runs until it is stopped. `run` executes a scenario, checks the result, and exits with 0 if all checks
pass. `NAME` runs the first of these modules that exists, and `NAME:MODULE` runs the given one.
"""

import os
import sys
from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import Final, NoReturn

import sequencer
from sequencer._problems import Problem, Step
from sequencer._project import PROJECT_FILE
from sequencer._system import _paths
from sequencer.errors import FailedError
from sequencer.local._new_project import LEDGER, copy_project, write_project

__all__ = ["LEDGER", "PROJECTS", "default_module", "example_project", "find_example", "run_example"]

MODULES: Final = ("serve", "run")
"""Default modules of an example, in order of preference."""
PROJECTS: Final = (LEDGER, "payments")
"""The examples that are part of the package."""
_NEEDS: Final = {"payments": ("fastapi", "httpx2", "standardwebhooks")}
_HINT_FILE: Final = "NEXT.txt"


def example_project(name: str) -> str:
    """Write one of `PROJECTS` into the directory ./NAME unless it is there, and return sentences on its use.

    Raises:
        FailedError: A library is missing, or the directory contains something else.
    """
    if missing := [one for one in _NEEDS.get(name, ()) if find_spec(one) is None]:
        text = f"The example needs more libraries. Run: pip install {' '.join(missing)}"
        raise Problem("example_unavailable", text, {"missing": missing}).error(FailedError)
    directory, source = Path(name), Path(__file__).with_name(name)
    is_new = not _paths.exists(directory / PROJECT_FILE)
    if name == LEDGER:
        if is_new:
            write_project(directory)
        return f"The project is in ./{name}. In a second terminal: cd {name} && python pay.py 250"
    if is_new:
        copy_project(source, directory, without=[_HINT_FILE])
    hints = [one.read_text(encoding="utf-8").strip() for one in source.glob(_HINT_FILE)]
    return " ".join((f"The project is in ./{name}.", *hints))


def find_example(name: str, *, below: Path | None = None) -> Path:
    """Find the directory of an example.

    Args:
        below: Directory of the examples; None for that of the checkout that contains this package.

    Raises:
        FailedError: The example does not exist, or the package was not installed from a checkout.
    """
    # In a checkout, and with an editable installation from it, this file is node/python/sequencer/__init__.py.
    found = Path(sequencer.__file__).parents[3] / "examples" if below is None else below
    names = sorted({path.parent.parent.name for module in MODULES for path in found.glob(f"*/*/{module}.py")})
    if not names:
        text = "Except for `ledger` and `payments`, the examples are not part of the installed package."
        step = Step("Clone the repository, run `make setup` there, and use .venv/bin/sequencer.")
        raise Problem("example_unavailable", text, steps=(step,)).error(FailedError)
    if name not in names:
        known = ", ".join((*names, *PROJECTS))
        text = f"There is no example {name!r} in {found}. Available examples: {known}."
        raise Problem("example_unavailable", text, {"example": name}).error(FailedError)
    return found / name


def default_module(home: Path) -> str:
    """Return the default module of an example, given its directory from `find_example`."""
    return next(module for module in MODULES if _paths.is_file(home / home.name / f"{module}.py"))


def run_example(name: str, arguments: Sequence[str] = ()) -> NoReturn:
    """Replace this process by the one that runs an example.

    Args:
        name: `NAME` or `NAME:MODULE`.
        arguments: Command line of the example.

    Raises:
        FailedError: The example does not exist, or the package was not installed from a checkout.
    """
    name, _, module = name.partition(":")
    home = find_example(name)
    module = module or default_module(home)
    if not module.isidentifier() or not _paths.is_file(home / name / f"{module}.py"):
        raise FailedError(f"Example {name!r} has no module {module!r}.")
    paths = [str(home), *filter(None, [os.environ.get("PYTHONPATH")])]
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(paths)}
    command = [sys.executable, "-m", f"{name}.{module}", *arguments]
    # Replace this process, so that signals and the exit code need no forwarding.
    os.execve(sys.executable, command, environment)  # noqa: S606  # this interpreter, and a module of this repository
