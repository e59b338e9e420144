"""Builds the S3 server of the tests: Versity's gateway."""

from pathlib import Path

from e2e.cluster.cache import REPOSITORY
from e2e.cluster.go_module import build_module


def build_s3_program() -> Path:
    """Return the server's program. Building it takes 1 to 3 minutes on two cores.

    Raises:
        ClusterError: Go is missing, or cannot build it.
    """
    return build_module("s3", REPOSITORY / "tests/support/processes/s3server")
