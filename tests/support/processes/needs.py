"""Finds programs that tests need on the host; root installs a missing one, and other users skip the test."""

import os
import shutil
from typing import Final, NoReturn

import pytest

from e2e.cluster import requirements

PACKAGES: Final = {"chromium": "chromium", "ip": "iproute2", "nft": "nftables"}
"""Debian package of each program."""


def need(program: str, *others: str, package: str = "") -> str:
    """Return the path of a program, or skip the calling test if the program is missing.

    As root on Debian, or if the variable CI is `true`, the package is installed instead.

    Args:
        others: Alternative names of the program.
        package: Its Debian package; may be omitted for the programs in `PACKAGES`.

    Returns:
        Path of the program.

    Raises:
        ClusterError: The installation has failed.
    """
    package = package or PACKAGES[program]
    found = _find(program, *others)
    if found is None and requirements.may_install():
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
