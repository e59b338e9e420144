"""Tests of paths that raise `OSError` if the answer is unknown, as after a refused permission or an error of the disk.

`Path.exists` and its relatives return False then, so that data would count as absent.
"""

import errno
import stat
from pathlib import Path


def exists(path: Path) -> bool:
    """Return whether the path leads to anything."""
    return _mode(path) is not None


def is_file(path: Path) -> bool:
    """Return whether the path leads to a regular file."""
    return stat.S_ISREG(_mode(path) or 0)


def is_dir(path: Path) -> bool:
    """Return whether the path leads to a directory."""
    return stat.S_ISDIR(_mode(path) or 0)


def _mode(path: Path) -> int | None:
    try:
        return path.stat().st_mode
    except OSError as error:
        if error.errno not in (errno.ENOENT, errno.ENOTDIR, errno.ELOOP):
            raise
    except ValueError:
        # No file has a name with a zero byte.
        pass
    return None
