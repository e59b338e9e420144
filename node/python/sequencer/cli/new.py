"""`sequencer new`: writes a small project with a state machine, tests, a client and a notebook."""

import keyword
import os
import re
import shlex
import sys
from pathlib import Path
from typing import Annotated

import typer

from sequencer.cli.output import print_text
from sequencer.errors import FailedError

EXAMPLE = "ledger"
_TEMPLATE = Path(__file__).parents[1] / "local/template"
_TAKEN = {*sys.stdlib_module_names, *keyword.kwlist, "sequencer", "msgspec", "pytest", "conftest", "pay"}


def new(
    directory: Annotated[
        Path, typer.Argument(metavar="NAME", help="New directory; it also names the service.")
    ],
) -> None:
    """Write a project to start from: a payments ledger with a daily limit, its tests, a client and a notebook."""
    machine = write_project(directory)
    steps = (f"cd {shlex.quote(str(directory))}", "python -m pytest", f"sequencer dev {machine} --reload")
    print_text(f"Wrote {directory}. Next:", *(f"  {step}" for step in steps))


def write_project(directory: Path) -> str:
    """Write the project, and return its state machine as `module:Class`.

    Raises:
        FailedError: The name cannot be that of a module, or the directory is not empty.
    """
    module = Path(os.path.realpath(directory)).name.lower().replace("-", "_")
    machine = module.title().replace("_", "")
    files = {path.name: path.read_text(encoding="utf-8") for path in _TEMPLATE.iterdir() if path.is_file()}
    is_used = module != EXAMPLE and re.search(rf"\b{re.escape(machine)}[(),]", "".join(files.values()))
    if (
        not re.fullmatch(r"[a-z][a-z0-9_]{0,63}", module)
        or module in _TAKEN
        or is_used
        or keyword.iskeyword(machine)
    ):
        raise FailedError(
            f"{module!r} is taken or cannot be imported. Choose a name like `ledger` or `order_book`."
        )
    names = {EXAMPLE: module, EXAMPLE.title(): machine}
    try:
        directory.mkdir(parents=True, exist_ok=True)
        if any(directory.iterdir()):
            raise FailedError(f"{directory} is not empty. Choose another name.")
        for name, text in (files | {".gitignore": ".sequencer/\n__pycache__/\n*.incident\n"}).items():
            renamed = re.sub(r"\b[Ll]edger\b", lambda found: names[found[0]], text)
            (directory / name.replace(EXAMPLE, module)).write_text(renamed, encoding="utf-8")
    except OSError as error:
        raise FailedError(f"{directory} cannot be written: {error.strerror}.") from error
    return f"{module}:{machine}"
