"""Builds a program of the tests from pinned Go modules, once for all clones."""

import shutil
import subprocess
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
            if shutil.which("go") is None:
                raise ClusterError(
                    f"Go 1.27 or later is missing, which builds {source}: install it from go.dev"
                )
            made = program.with_suffix(".new")
            command = [*go_build(), "-ldflags=-s -w", "-o", str(made), "."]
            done = subprocess.run(
                command, cwd=source, env=go_environment(), capture_output=True, text=True, check=False
            )
            if done.returncode != 0:
                raise ClusterError(f"{source} cannot be built:\n{done.stderr}")
            made.replace(program)
        mark_used(program, f"{name}-*", unused_days=30)
    return program
