"""`sequencer dev --example`: runs an example from a checkout of this repository.

An example is a directory `examples/NAME` with a package `NAME`, whose modules start their own cluster. `serve` runs
until it is stopped. `run` executes a scenario, checks the result, and exits with 0 if all checks pass. `NAME` runs the
first of these modules that exists, and `NAME:MODULE` runs the given one.
"""

import os
import sys
from pathlib import Path
from typing import Final, NoReturn

import sequencer
from sequencer.cli.output import Output
from sequencer.errors import FailedError

MODULES: Final = ("serve", "run")
"""Default modules of an example, in order of preference."""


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


def run_example(name: str, *, directory: Path | None, output: Output) -> NoReturn:
    """Replace this process by the one that runs an example.

    Args:
        directory: Directory for the example's cluster, which is kept; None uses a temporary one.

    Raises:
        FailedError: As `find_example`.
    """
    name, _, module = name.partition(":")
    home = find_example(name)
    module = module or default_module(home)
    if not module.isidentifier() or not (home / name / f"{module}.py").is_file():
        raise FailedError(f"Example {name!r} has no module {module!r}.")
    paths = [str(home), *filter(None, [os.environ.get("PYTHONPATH")])]
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(paths)}
    arguments = ["-o", output.value, *(("--dir", str(directory)) if directory is not None else ())]
    command = [sys.executable, "-m", f"{name}.{module}", *arguments]
    # Replace this process, so that signals and the exit code need no forwarding.
    os.execve(sys.executable, command, environment)  # noqa: S606  # this interpreter, and a module of this repository
