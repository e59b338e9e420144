"""Finds programs that tests need on the host; if one is missing, CI installs it, and elsewhere the test is skipped."""

import os
import shutil
from typing import Final, NoReturn

import pytest

from e2e.cluster import requirements

PACKAGES: Final = {"chromium": "chromium", "ip": "iproute2", "nft": "nftables"}
"""Debian package of each program."""


def need(program: str, *others: str, package: str = "") -> str:
    """Return the path of a program, or skip the calling test if the program is missing.

    If the variable CI is `true`, the package is installed instead, so that an incomplete host does not skip tests.

    Args:
        others: Alternative names of the program.
        package: Its Debian package; may be omitted for the programs in `PACKAGES`.

    Returns:
        Path of the program.

    Raises:
        ClusterError: The program is missing in continuous integration, and cannot be installed.
    """
    package = package or PACKAGES[program]
    found = _find(program, *others)
    if found is None and os.environ.get("CI") == "true":
        requirements.install([package], print)
        found = _find(program)
        assert found is not None, f"{package} was installed, and there is no {program}"
    if found is None:
        cannot_run(f"{program} is missing: `apt-get install {package}`")
    return found


def cannot_run(reason: str) -> NoReturn:
    """Skip the calling test because the host lacks something. If the variable CI is `true`, fail it instead."""
    if os.environ.get("CI") == "true":
        pytest.fail(reason)
    pytest.skip(reason)


def _find(*programs: str) -> str | None:
    paths = (shutil.which(program, path=requirements.search_path()) for program in programs)
    return next(filter(None, paths), None)
