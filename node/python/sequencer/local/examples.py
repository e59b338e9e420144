"""Runs an example from a checkout of this repository, for `sequencer dev --example`.

An example is a directory `examples/NAME` with a package `NAME`, whose modules start their own cluster. `serve` runs
until it is stopped. `run` executes a scenario, checks the result, and exits with 0 if all checks pass. `NAME` runs the
first of these modules that exists, and `NAME:MODULE` runs the given one.
"""

import os
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NoReturn

import sequencer
from sequencer.errors import FailedError
from sequencer.local._new_project import LEDGER, write_project

__all__ = ["LEDGER", "default_module", "find_example", "ledger_project", "run_example"]

MODULES: Final = ("serve", "run")
"""Default modules of an example, in order of preference."""


def ledger_project() -> str:
    """Write the project ./ledger unless it exists, and return its state machine. This example needs no checkout."""
    if not Path(LEDGER, f"{LEDGER}.py").exists():
        write_project(Path(LEDGER))
    return f"{LEDGER}:{LEDGER.title()}"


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
        raise FailedError(
            "Except for `ledger`, the examples are not part of the installed package. Clone the repository, run "
            "`make setup` there, and use .venv/bin/sequencer."
        )
    if name not in names:
        raise FailedError(f"There is no example {name!r} in {found}. Available examples: {', '.join(names)}.")
    return found / name


def default_module(home: Path) -> str:
    """Return the default module of an example, given its directory from `find_example`."""
    return next(module for module in MODULES if (home / home.name / f"{module}.py").is_file())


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
    if not module.isidentifier() or not (home / name / f"{module}.py").is_file():
        raise FailedError(f"Example {name!r} has no module {module!r}.")
    paths = [str(home), *filter(None, [os.environ.get("PYTHONPATH")])]
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(paths)}
    command = [sys.executable, "-m", f"{name}.{module}", *arguments]
    # Replace this process, so that signals and the exit code need no forwarding.
    os.execve(sys.executable, command, environment)  # noqa: S606  # this interpreter, and a module of this repository
