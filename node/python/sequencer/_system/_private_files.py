"""Keeps files with messages from the other users of a host."""

import contextlib
import os
import stat
from pathlib import Path
from typing import Final

GROUP_VARIABLE: Final = "SEQUENCER_GROUP_ACCESS"


def _closed_bits() -> int:
    return stat.S_IRWXO | (0 if os.environ.get(GROUP_VARIABLE) == "1" else stat.S_IRWXG)


def create_private_files() -> None:
    """Close everything that this process and its children create from now on."""
    os.umask(os.umask(0o077) | _closed_bits())


def keep_private(directory: Path, *patterns: str) -> None:
    """Close the entries of a directory that match a pattern, with their contents. Others may be the user's."""
    for path in (one for pattern in patterns for one in directory.glob(pattern)):
        # A file may vanish meanwhile, belong to another user, or lie on a file system without modes.
        with contextlib.suppress(OSError):
            if (mode := path.stat().st_mode) & _closed_bits():
                if not path.is_symlink():
                    keep_private(path, "*")
                path.chmod(stat.S_IMODE(mode) & ~_closed_bits())
