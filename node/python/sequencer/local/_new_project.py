"""Writes a small project with a state machine, tests, a client, a notebook, a Dockerfile and a CI job."""

import keyword
import os
import re
import sys
from collections.abc import Collection
from importlib.metadata import version
from pathlib import Path

from sequencer._problems import Problem, Step
from sequencer._system import _paths
from sequencer.errors import FailedError

LEDGER = "ledger"
"""Name of the service in the template."""
_TEMPLATE = Path(__file__).with_name("template")
_TAKEN = {
    *sys.stdlib_module_names,
    *keyword.kwlist,
    "sequencer",
    "msgspec",
    "pytest",
    "conftest",
    "main",
}
_PRIVATE = (".env", ".env.*", "*.key", "*.incident", "*.parquet", "report.html", "*.db", "*.db-*")
"""Secrets, and files with messages."""
_IGNORED = {
    ".gitignore": (".sequencer/", "__pycache__/", ".venv/", *_PRIVATE),
    # Logs, local settings and tools stay out of the image. So does the manifest, which names the image.
    ".dockerignore": (
        *(".git", ".venv", "venv", "**/__pycache__", "**/.*_cache", "**/.sequencer"),
        *(f"**/{one}" for one in _PRIVATE),
        *("*.ipynb", "test_*.py", "Dockerfile", "kubernetes.yaml", ".github"),
    ),
}
_PLACES = {"plan.yml": ".github/workflows/plan.yml"}
_SERVICE = re.compile(r'(?:(?<=name=")|(?<=\(")|(?<=services\.))ledger\b')
"""Places where the template names the service and not its module. Kubernetes admits no `_` in that name."""


def write_project(directory: Path) -> str:
    """Write a project whose service is named after the directory, and return its state machine as `module:Class`.

    Raises:
        FailedError: The name cannot be that of a module, or the directory is not empty.
    """
    module = Path(os.path.realpath(directory)).name.lower().replace("-", "_")
    machine = module.title().replace("_", "")
    files = _read(_TEMPLATE)
    is_used = module != LEDGER and re.search(rf"\b{re.escape(machine)}[(),]", "".join(files.values()))
    faults = {
        "it must begin with a letter, and have up to 64 letters, digits, `_` or `-`": not re.fullmatch(
            r"[a-z][a-z0-9_]{0,63}", module
        ),
        f"the project has another file {module}.py": module != LEDGER and f"{module}.py" in files,
        f"the code of the project has another class {machine}": is_used,
        "Python or a library uses that name": module in _TAKEN or keyword.iskeyword(machine),
    }
    if why := next((text for text, applies in faults.items() if applies), None):
        text = f"{module!r} cannot name the module of the service: {why}."
        step = Step("Choose a name like `ledger` or `order_book`.")
        raise Problem("usage", text, {"name": module}, (step,)).error(FailedError)
    names = {LEDGER: module, LEDGER.title(): machine}
    written = {}
    for name, text in files.items():
        written[_PLACES.get(name, name.replace(LEDGER, module))] = module.replace("_", "-").join(
            re.sub(r"\b[Ll]edger\b", lambda found: names[found[0]], part) for part in _SERVICE.split(text)
        )
    _write(directory, written)
    return f"{module}:{machine}"


def copy_project(source: Path, directory: Path, *, without: Collection[str] = ()) -> None:
    """Write a copy of a project in this package. It gets the Dockerfile of the template unless it has its own.

    Raises:
        FailedError: The directory is not empty.
    """
    files = {"Dockerfile": _read(_TEMPLATE)["Dockerfile"].replace(LEDGER, source.name), **_read(source)}
    _write(directory, {name: text for name, text in files.items() if name not in without})


def _read(source: Path) -> dict[str, str]:
    return {path.name: path.read_text(encoding="utf-8") for path in source.iterdir() if path.is_file()}


def _write(directory: Path, files: dict[str, str]) -> None:
    ignored = {name: "\n".join((*lines, "")) for name, lines in _IGNORED.items()}
    try:
        directory.mkdir(parents=True, exist_ok=True)
        if any(directory.iterdir()):
            raise _occupied(directory).error(FailedError)
        for name, text in (ignored | files).items():
            (directory / name).parent.mkdir(parents=True, exist_ok=True)
            (directory / name).write_text(
                text.replace(":RELEASE", f":{version('sequencer-node')}"), encoding="utf-8"
            )
    except OSError as error:
        text = f"{directory} cannot be written: {error.strerror}."
        raise Problem("path_unusable", text, {"path": str(directory)}).error(FailedError) from error


def _occupied(directory: Path) -> Problem:
    steps = [Step("Choose another name, or move its files away.")]
    if _paths.exists(directory / "pyproject.toml"):
        steps.append(
            Step("To work on the project that it contains, run {command} there.", "dev", ("--reload",))
        )
    text = f"{directory} is not empty, so nothing was written."
    return Problem("already_exists", text, {"path": str(directory)}, tuple(steps))
