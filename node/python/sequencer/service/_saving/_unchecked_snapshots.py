"""Lets a replica whose check of the code was interrupted begin again with the snapshots that it had before.

A check leaves its own snapshots, and fetched ones. The next attempt may have other variables, so it must not trust the
own ones. And it would take the oldest fetched one for the start of its check. So each of them gets an empty file as a
mark, and the next start deletes the marked snapshots.

Invariants:

1. The mark exists before unchecked code writes a snapshot, and until the code has passed.
2. The snapshots from before the check remain until then.
"""

import logging
from functools import partial
from pathlib import Path
from typing import Final

from sequencer._system import _paths
from sequencer.errors import StorageError
from sequencer.hosting.failed_saves import SNAPSHOT, FailedSaves
from sequencer.hosting.snapshots import SnapshotDirectory
from sequencer.types import Position

_LOG = logging.getLogger(__name__)
_MARK: Final = "unchecked-"


class UncheckedSnapshots:
    """The snapshots that the directory of one replica gets while its code is being checked.

    Attributes:
        own: Positions of those that this process has taken.

    Raises:
        StorageError: A snapshot of an earlier attempt cannot be deleted.
    """

    def __init__(self, directory: SnapshotDirectory, failures: FailedSaves) -> None:
        self._directory, self._failures = directory, failures
        self._is_checking = False
        self.own: set[Position] = set()
        marks = self._marks()
        numbers = (one.name.removeprefix(_MARK) for one in marks)
        if left := [path for at in numbers if at.isdecimal() for path in self._files(Position(int(at)))]:
            facts = {"files": " ".join(one.name for one in left)}
            _LOG.info("the snapshots of an unfinished code check are deleted", extra={"facts": facts})
        self._delete(left)
        self._delete(marks)

    def begin(self) -> None:
        """Begin the check, unless it has begun."""
        if not self._is_checking:
            self._is_checking = True
            self._directory.retained = frozenset(self._directory.positions())

    def mark_fetched(self) -> None:
        """Mark the snapshots that have arrived during the check. Checked code has taken them, so this may fail."""
        if self._is_checking:
            for at in set(self._directory.positions()) - self._directory.retained:
                self._mark(at)

    def mark_own(self, position: Position) -> bool:
        """Mark a snapshot that is about to be taken; return False if it must be omitted, as a failed one."""
        if (why := self._mark(position)) is not None:
            self._failures.note(SNAPSHOT, why)
            return False
        self.own.add(position)
        return True

    def accept(self) -> None:
        """Remove the marks, because the code has passed. A failure is reported, and repeated."""
        self._is_checking, self._directory.retained = False, frozenset()
        self.own.clear()
        self._failures.write("result of the code check", partial(self._delete, self._marks()))

    def set_own_aside(self) -> None:
        """Rename the own snapshots at once, because the code has failed. Tools and older releases read no marks."""
        self._failures.write("new name of a doubtful snapshot", self._set_own_aside)

    def _set_own_aside(self) -> None:
        for at in self.own:
            for path in self._files(at):
                self._directory.set_aside(path)
        self._delete(list(filter(_paths.exists, map(self._mark_of, self.own))))

    def _mark_of(self, position: Position) -> Path:
        return self._directory.path / f"{_MARK}{position}"

    def _mark(self, position: Position) -> str | None:
        """Return the reason of a failure. The mark becomes durable with the name of its snapshot."""
        path = self._mark_of(position)
        try:
            path.touch()
        except OSError as error:
            return f"{path} cannot be written: {error.strerror}."
        return None

    def _marks(self) -> list[Path]:
        return sorted(self._directory.path.glob(f"{_MARK}*"))

    def _files(self, position: Position) -> list[Path]:
        directory = self._directory
        return list(filter(_paths.exists, (directory.path_of(position), directory.marked_path(position))))

    def _delete(self, paths: list[Path]) -> None:
        try:
            for path in paths:
                path.unlink(missing_ok=True)
            if paths:
                self._directory.sync()
        except OSError as error:
            where = error.filename or self._directory.path
            raise StorageError(f"{where} cannot be deleted: {error.strerror}.") from error
