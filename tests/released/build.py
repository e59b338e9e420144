"""Builds the latest release from this repository's history, so that tests can run it together with the current build.

`python -m released.build` makes the build ahead of the tests. Its virtual environment holds the released package with
the dependency versions of its own lock file, so later changes of these have no effect. It is cached by commit next to
the builds of the end-to-end tests, and all clones share it. Deleting it is safe and only costs a new build.
"""

import os
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from e2e.cluster.cache import REPOSITORY, cache_root, locked, mark_used

LATEST: Final = "0.4.0"
"""The only release that must run beside the current build."""
COMMIT: Final = "437373f2c25c1f2db0f7327f799431d724dc6f86"

_PYTHONS: Final = ("/usr/bin/python3", "python3.13", "python3.12", "python3.11")
_TAGS: Final = ("cpython-311", "cpython-312", "cpython-313")
"""The Pythons on which that release works. The distribution's comes first, since the test images have it too."""
_UV = REPOSITORY / ".cache/uv-bootstrap/bin/uv"
_CHEAP: Final = {
    # The tests put little load on this build. Assertions stay as in a release; a debug build would add more.
    "CARGO_PROFILE_RELEASE_OPT_LEVEL": "0",
    "CARGO_PROFILE_RELEASE_DEBUG": "false",
    "CARGO_PROFILE_RELEASE_LTO": "off",
}


class BuildError(Exception):
    """A released build cannot be made; the text says how to fix that."""


@dataclass(frozen=True)
class Build:
    """One build of the package, which tests can run as processes.

    Attributes:
        name: The version of a release, or `current`.
        python: Interpreter of the environment in which the build is installed.
    """

    name: str
    python: Path


CURRENT: Final = Build("current", Path(sys.executable))


def released_build() -> Build:
    """Return the build of the latest release, on a Python of its time; make it first if it is missing.

    Raises:
        BuildError: This clone does not have the commit, the host has no such Python, or a build tool failed.
    """
    python, tag = _old_python()
    folder = cache_root() / "released" / f"{COMMIT[:12]}-{tag}"
    with locked(folder.parent / "lock"):
        if not (folder / "whole").exists():
            shutil.rmtree(folder, ignore_errors=True)
            _make(folder, python)
            (folder / "whole").touch()
        mark_used(folder, f"*-{tag}", unused_days=30)
    return Build(LATEST, folder / "venv/bin/python")


def _old_python() -> tuple[str, str]:
    for python in filter(None, map(shutil.which, _PYTHONS)):
        ask = [python, "-c", "import sys; print(sys.implementation.cache_tag)"]
        if (tag := subprocess.run(ask, capture_output=True, text=True, check=False).stdout.strip()) in _TAGS:
            return python, tag
    raise BuildError(
        f"Release {LATEST} needs Python 3.11, 3.12 or 3.13, and this host has none. Install one."
    )


def _make(folder: Path, python: str) -> None:
    source = folder / "source"
    export(REPOSITORY, source)
    # So that no second compiler is downloaded.
    shutil.copy(REPOSITORY / "node/rust-toolchain.toml", source / "node")
    command = [
        str(_UV),
        "sync",
        "--quiet",
        "--locked",
        "--no-dev",
        "--no-editable",
        "--package",
        "sequencer-node",
    ]
    environment = {name: value for name, value in os.environ.items() if name != "VIRTUAL_ENV"}
    cargo = Path(environment.get("CARGO_HOME") or Path.home() / ".cargo") / "bin"
    environment |= _CHEAP | {
        "CARGO_TARGET_DIR": str(source / "target"),
        "PATH": f"{cargo}:{environment.get('PATH', os.defpath)}",
        "UV_PROJECT_ENVIRONMENT": str(folder / "venv"),
    }
    _run([*command, "--compile-bytecode", "--python", python], cwd=source, environment=environment)
    shutil.rmtree(source)


def export(repository: Path, target: Path) -> None:
    """Export the files of the latest release to a new folder.

    Raises:
        BuildError: The repository does not have the commit.
    """
    found = ["git", "cat-file", "-e", f"{COMMIT}^{{commit}}"]
    if subprocess.run(found, cwd=repository, capture_output=True, check=False).returncode != 0:
        raise BuildError(
            f"Release {LATEST} is built from commit {COMMIT[:8]}, which this clone does not have. Fetch the whole "
            "history with `git fetch --unshallow`, or clone without `--depth`."
        )
    target.mkdir(parents=True)
    archive = target.with_suffix(".tar")
    _run(["git", "archive", "--output", str(archive), COMMIT], cwd=repository)
    _run(["tar", "-xf", str(archive)], cwd=target)
    archive.unlink()


def _run(command: list[str], *, cwd: Path, environment: dict[str, str] | None = None) -> None:
    done = subprocess.run(command, cwd=cwd, env=environment, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        tail = "\n".join((done.stdout + done.stderr).strip().splitlines()[-20:])
        raise BuildError(f"`{' '.join(command[:3])}` failed while building release {LATEST}:\n{tail}")


def main() -> int:
    """Make the build, and print its path."""
    try:
        build = released_build()
    except BuildError as error:
        sys.stderr.write(f"{error}\n")
        return 1
    sys.stdout.write(f"Release {build.name} is {build.python}.\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
