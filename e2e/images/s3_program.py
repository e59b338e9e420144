"""Builds the S3 server of the tests: Versity's gateway, from pinned Go modules, once for all clones."""

import shutil
import subprocess
from pathlib import Path

from e2e.cluster.cache import REPOSITORY, cache_root, key_of, locked, mark_used
from e2e.cluster.errors import ClusterError
from e2e.cluster.programs import go_build, go_environment

SOURCE = REPOSITORY / "tests/support/processes/s3server"


def build_s3_program() -> Path:
    """Return the server's program, which needs no libraries. Building it takes 1 to 3 minutes on two cores.

    Raises:
        ClusterError: Go is missing, or cannot build it.
    """
    key = key_of(*(SOURCE / name for name in ("go.mod", "go.sum", "main.go")))
    program = cache_root() / "programs" / f"s3-{key}"
    with locked(program.with_suffix(".lock")):
        if not program.exists():
            if shutil.which("go") is None:
                raise ClusterError(
                    "Go 1.27 or later is missing, which builds the S3 server of the tests: install it from go.dev"
                )
            made = program.with_suffix(".new")
            command = [*go_build(), "-ldflags=-s -w", "-o", str(made), "."]
            done = subprocess.run(
                command, cwd=SOURCE, env=go_environment(), capture_output=True, text=True, check=False
            )
            if done.returncode != 0:
                raise ClusterError(f"The S3 server cannot be built:\n{done.stderr}")
            made.replace(program)
        mark_used(program, "s3-*", unused_days=30)
    return program
