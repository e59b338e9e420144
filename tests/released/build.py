"""Builds the releases from this repository's history, so that tests can run them together with the current build.

`python -m released.build` makes all builds ahead of the tests. The virtual environment of each holds the released
package with the dependency versions of its own lock file, so later changes of these have no effect. The builds are
cached by commit next to the builds of the end-to-end tests, and all clones share them. Deleting them is safe and only
costs new builds.
"""

import os
import shutil
import subprocess
import sys
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from e2e.cluster.cache import REPOSITORY, cache_root, locked, mark_used

FIRST: Final = "0.1.0"
"""The only release that supports cluster version 1 alone, and that has no TLS, object stores or canaries."""
SECOND: Final = "0.2.0"
"""The last release without typed records: it supports cluster version 2, and switches versions by a frame."""
LATEST: Final = "0.3.0"
RELEASES: Final = {
    FIRST: "285f33de1e3125064b8d5078336fbf4717a59b1d",
    SECOND: "564c7b2e0e6ab53a060f4a925d76f85904eafff8",
    LATEST: "0c4167f7ac0267b1441db05decd63cdaa73ab65f",
}
"""The commit of each release that the current build must be compatible with, oldest first."""

_UV = REPOSITORY / ".cache/uv-bootstrap/bin/uv"
_CHEAP: Final = {
    # The tests put little load on these builds. Assertions stay as in a release; a debug build would add more.
    "CARGO_PROFILE_RELEASE_OPT_LEVEL": "0",
    "CARGO_PROFILE_RELEASE_DEBUG": "false",
    "CARGO_PROFILE_RELEASE_LTO": "off",
}
_PYTHON: Final = f"python{sys.version_info.major}.{sys.version_info.minor}"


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


def released_build(release: str = FIRST) -> Build:
    """Return the build of one of `RELEASES`. All missing builds are made first, since they share most dependencies.

    Raises:
        BuildError: This clone does not have a commit, or a build tool failed.
    """
    cache = cache_root() / "released"
    folders = {name: cache / f"{commit[:12]}-{_PYTHON}" for name, commit in RELEASES.items()}
    compiled = cache / "target"
    with locked(cache / "lock"):
        for name, folder in folders.items():
            if not (folder / "whole").exists():
                shutil.rmtree(folder, ignore_errors=True)
                _make(name, folder, compiled)
                (folder / "whole").touch()
            os.utime(folder)
        shutil.rmtree(compiled, ignore_errors=True)
        mark_used(folders[release], f"*-{_PYTHON}", unused_days=30)
    return Build(release, folders[release] / "venv/bin/python")


def _make(release: str, folder: Path, compiled: Path) -> None:
    source = folder / "source"
    export(REPOSITORY, source, release)
    command = [str(_UV), "sync", "--quiet", "--locked", "--no-dev", "--no-editable", "--package", "sequencer"]
    environment = {name: value for name, value in os.environ.items() if name != "VIRTUAL_ENV"}
    cargo = Path(environment.get("CARGO_HOME") or Path.home() / ".cargo") / "bin"
    environment |= _CHEAP | {
        "CARGO_TARGET_DIR": str(compiled),
        "PATH": f"{cargo}:{environment.get('PATH', os.defpath)}",
        "UV_PROJECT_ENVIRONMENT": str(folder / "venv"),
    }
    _run([*command, "--python", sys.executable], release, cwd=source, environment=environment)
    shutil.rmtree(source)


def export(repository: Path, target: Path, release: str = FIRST) -> None:
    """Export the files of a release to a new folder.

    Raises:
        BuildError: The repository does not have the commit.
    """
    commit = RELEASES[release]
    found = ["git", "cat-file", "-e", f"{commit}^{{commit}}"]
    if subprocess.run(found, cwd=repository, capture_output=True, check=False).returncode != 0:
        raise BuildError(
            f"Release {release} is built from commit {commit[:7]}, which this clone does not have. Fetch the whole "
            "history with `git fetch --unshallow`, or clone without `--depth`."
        )
    target.mkdir(parents=True)
    archive = target.with_suffix(".tar")
    _run(["git", "archive", "--output", str(archive), commit], release, cwd=repository)
    # Invariant: the files are newer than anything that cargo has compiled (`-m`). Crates of two releases may have the
    # same name and version, and cargo would take the crate of the other release for up to date.
    _run(["tar", "-xmf", str(archive)], release, cwd=target)
    archive.unlink()


def _run(command: list[str], release: str, *, cwd: Path, environment: dict[str, str] | None = None) -> None:
    done = subprocess.run(command, cwd=cwd, env=environment, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        tail = "\n".join((done.stdout + done.stderr).strip().splitlines()[-20:])
        raise BuildError(f"`{' '.join(command[:3])}` failed while building release {release}:\n{tail}")


def main() -> int:
    """Make the builds, and print their paths and the elapsed time."""
    start = time.monotonic()
    try:
        builds = [released_build(release) for release in RELEASES]
    except BuildError as error:
        sys.stderr.write(f"{error}\n")
        return 1
    for build in builds:
        sys.stdout.write(f"Release {build.name} is {build.python}.\n")
    sys.stdout.write(f"Ready in {time.monotonic() - start:.0f} s.\n")
    return 0


if __name__ == "__main__":
    sys.exit(main())
