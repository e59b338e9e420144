"""Builds a program of the tests from pinned Go modules, once for all clones."""

import shutil
import subprocess
import tempfile
from pathlib import Path

from .cache import cache_root, key_of, locked, mark_used
from .errors import ClusterError
from .programs import go_build, go_environment


def build_module(name: str, source: Path) -> Path:
    """Return the program of a folder with `main.go`. It needs no libraries.

    Raises:
        ClusterError: Go is missing, or cannot build it.
    """
    key = key_of(*(source / file for file in ("go.mod", "go.sum", "main.go")))
    program = cache_root() / "programs" / f"{name}-{key}"
    with locked(program.with_suffix(".lock")):
        if not program.exists():
            with tempfile.TemporaryDirectory(dir=program.parent) as folder:
                made = Path(folder, name)
                _run([_go(folder, source), *go_build()[1:], "-ldflags=-s -w", "-o", str(made), "."], source)
                made.replace(program)
        mark_used(program, f"{name}-*", unused_days=30)
    return program


def _go(folder: str, source: Path) -> str:
    """Return the Go of the host, or install one from conda-forge into a folder."""
    if found := shutil.which("go"):
        return found
    if not shutil.which("micromamba"):
        raise ClusterError(f"Go 1.27 or later is missing, which builds {source}: install it, or micromamba")
    create = ["micromamba", "create", "--yes", "--quiet", f"--root-prefix={folder}", f"--prefix={folder}/go"]
    _run([*create, "--override-channels", "--channel=conda-forge", "go-nocgo>=1.27"], source)
    return f"{folder}/go/bin/go"


def _run(command: list[str], source: Path) -> None:
    done = subprocess.run(
        command, cwd=source, env=go_environment(), capture_output=True, text=True, check=False
    )
    if done.returncode != 0:
        raise ClusterError(f"{source} cannot be built:\n{done.stderr}")
