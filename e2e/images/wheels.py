"""Builds the wheels of an image on this host, so that the build of the image compiles nothing again."""

import os
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping
from pathlib import Path

from e2e.cluster.cache import REPOSITORY, cache_root, key_of, locked, mark_used
from e2e.cluster.errors import ClusterError

PIP = "pip==26.3.1"
"""Version of pip that installs the wheels in an image. It remains only in the image of the node."""

SOURCES = {
    "sequencer-node": (
        "node/pyproject.toml",
        "node/Cargo.toml",
        "node/Cargo.lock",
        "node/crates",
        "node/python",
    ),
    "sequencer-operator": ("operator/pyproject.toml", "operator/sequencer_operator"),
}
"""Sources of each distribution, in addition to uv.lock."""


def folder_of_wheels(package: str, say: Callable[[str], None]) -> Path:
    """Return a folder with the wheels of `package`, of its dependencies as locked in uv.lock, and of pip.

    Raises:
        ClusterError: `make setup` was not run, or a build or download failed. The message contains the output of the
            tool.
    """
    folder = cache_root() / "wheels" / f"{package}-{key_of(sys.version, source_key(package))}"
    with locked(folder.with_suffix(".lock")):
        if not folder.exists():
            say(f"building the wheel of {package}, and downloading its dependencies")
            with tempfile.TemporaryDirectory(dir=folder.parent) as working:
                collect(package, Path(working) / "wheels", {})
                download(Path(working, "wheels", "requirements.txt"), Path(working) / "wheels")
                (Path(working) / "wheels").rename(folder)
        mark_used(folder, f"{package}-" + "?" * len(folder.name.removeprefix(f"{package}-")))
    return folder


def folder_of_downloads(requirements: Path, say: Callable[[str], None]) -> Path:
    """Return a folder with the wheels of a requirements file, which contains their digests, and the wheel of pip.

    Raises:
        ClusterError: See `folder_of_wheels`.
    """
    name = requirements.parent.name
    folder = cache_root() / "wheels" / f"{name}-{key_of(sys.version, PIP, requirements)}"
    with locked(folder.with_suffix(".lock")):
        if not folder.exists():
            say(f"downloading the dependencies of {name}")
            with tempfile.TemporaryDirectory(dir=folder.parent) as working:
                (Path(working) / "wheels").mkdir()
                download(requirements, Path(working) / "wheels")
                (Path(working) / "wheels").rename(folder)
        mark_used(folder, f"{name}-" + "?" * len(folder.name.removeprefix(f"{name}-")))
    return folder


def source_key(package: str) -> str:
    """Return a hash of the current sources of `package` and its wheels."""
    scripts = ["scripts/collect_wheels.sh", "scripts/uv.txt", "uv.lock"]
    return key_of(PIP, *files_of([*SOURCES[package], *scripts]))


def collect(package: str, folder: Path, variables: Mapping[str, str]) -> None:
    """Write the wheel of `package` and its requirements.txt into a folder; the build gets the `variables`."""
    _run([str(REPOSITORY / "scripts/collect_wheels.sh"), package, str(folder)], **variables)


def download(requirements: Path, folder: Path) -> None:
    """Add the wheels of a requirements file and the wheel of pip to a folder, for the base image of this host."""
    pip = [
        "uv",
        "tool",
        "run",
        "--quiet",
        "--python",
        sys.executable,
        "--from",
        PIP,
        "pip",
        "download",
        "--quiet",
    ]
    into = ["--dest", str(folder), "--only-binary=:all:"]
    _run([*pip, *into, "--require-hashes", "--requirement", str(requirements)])
    _run([*pip, *into, "--no-deps", PIP])


def files_of(places: list[str]) -> list[bytes | str | Path]:
    """Return the names and contents of all files below `places`, in a fixed order."""
    parts: list[bytes | str | Path] = []
    for place in places:
        path = REPOSITORY / place
        inner = sorted(path.rglob("*")) if path.is_dir() else [path]
        for file in inner:
            if file.is_file() and "__pycache__" not in file.parts and file.suffix != ".so":
                parts += [str(file.relative_to(REPOSITORY)), file]
    return parts


def _run(command: list[str], **variables: str) -> None:
    uv = REPOSITORY / ".cache/uv-bootstrap/bin/uv"
    if not uv.exists():
        raise ClusterError(f"{uv} is missing: run `make setup` in {REPOSITORY} first.")
    environment = os.environ | variables | {"PATH": f"{uv.parent}:{os.environ.get('PATH', os.defpath)}"}
    environment.pop("VIRTUAL_ENV", None)
    done = subprocess.run(
        command, env=environment, cwd=REPOSITORY, capture_output=True, text=True, check=False
    )
    if done.returncode != 0:
        tail = "\n".join((done.stdout + done.stderr).strip().splitlines()[-15:])
        raise ClusterError(f"`{' '.join(command[:4])} ...` failed:\n{tail}")
