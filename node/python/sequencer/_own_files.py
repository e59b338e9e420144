"""Tells the files of a user's project from those of Python and of installed packages."""

import os
from pathlib import Path

_FOREIGN = {"site-packages", "dist-packages", "node_modules", "__pycache__"}


def is_own(path: Path) -> bool:
    """Return whether a path lies outside of Python itself and of installed packages."""
    installed = (Path(os.__file__).parent, Path(__file__).parent)
    return _FOREIGN.isdisjoint(path.parts) and not any(map(path.is_relative_to, installed))
