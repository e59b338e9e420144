"""Replaces the content of a small file in one step."""

from pathlib import Path


def replace_file(path: Path, data: bytes) -> None:
    """Replace or create a file that has one writer. Readers get the old content or the new one. Nothing is synced.

    Raises:
        OSError: The file cannot be written, and is unchanged.
    """
    temporary = path.with_suffix(".new")
    temporary.write_bytes(data)
    temporary.replace(path)
