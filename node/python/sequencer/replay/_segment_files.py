"""Reads bytes of segment files that were verified shortly before, without a second verification.

A running node may remove a segment file meanwhile, or rename it and reuse it for new frames. The bytes are therefore
valid if the file still has its name after the read. Below its commit position a node changes no bytes in place.
"""

import os
from bisect import bisect_right
from collections.abc import Sequence
from pathlib import Path
from types import TracebackType
from typing import Self

from sequencer._records._log_files import FRAMES_AT, segment_path
from sequencer.errors import StorageError
from sequencer.types import Position


class SegmentFiles:
    """Segment files of a log, as a context manager that keeps at most one file open.

    Args:
        directory: The directory `log` of a node.
        bases: First positions of the segments, in order.
    """

    def __init__(self, directory: Path, bases: Sequence[Position]) -> None:
        self._directory = directory
        self._bases = bases
        self._path = directory
        self._base: Position | None = None
        self._file = -1

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._close()

    def read(self, begin: Position, end: Position) -> bytes | None:
        """Read a part of one segment. Return None if the node has removed the segment.

        Raises:
            StorageError: The segment cannot be read.
        """
        base = self._bases[bisect_right(self._bases, begin) - 1]
        try:
            if base != self._base:
                self._open(base)
            found = os.pread(self._file, end - begin, FRAMES_AT + begin - base)
            is_there = os.path.samestat(os.fstat(self._file), self._path.stat())
        except FileNotFoundError:
            return None
        except OSError as error:
            raise StorageError(f"{self._path} cannot be read: {error.strerror}.") from error
        return found if is_there and len(found) == end - begin else None

    def _open(self, base: Position) -> None:
        self._close()
        self._path = segment_path(self._directory, base)
        self._file = os.open(self._path, os.O_RDONLY | os.O_CLOEXEC)
        self._base = base

    def _close(self) -> None:
        if self._base is not None:
            os.close(self._file)
            self._base = None
