"""Replaces the content of a small file in one step."""

import contextlib
import os
from pathlib import Path


def replace_file(path: Path, data: bytes, *, modified_at: float | None = None) -> None:
    """Replace or create a file that has one writer. Readers get the old content or the new one. Nothing is synced.

    Args:
        modified_at: Time of the file, in seconds since 1970. Some file systems keep their own time.

    Raises:
        OSError: The file cannot be written, and is unchanged.
    """
    temporary = path.with_suffix(".new")
    temporary.write_bytes(data)
    if modified_at is not None:
        with contextlib.suppress(OSError):
            os.utime(temporary, (modified_at, modified_at))
    temporary.replace(path)
