"""Lets a replica that was interrupted in the first check of its directory begin again with an empty one.

Such a check leaves fetched snapshots, and its own ones. The next attempt may have other variables, so it must not trust
the own ones. And it would take the oldest fetched one for the start of its check. A note lists both kinds.

Invariant: the note names a snapshot before unchecked code writes it, and never one of checked code that a user has put
into the directory.
"""

import contextlib
from typing import Final

from sequencer._system._file_replacement import replace_file
from sequencer.hosting.code_check import CodeCheck
from sequencer.hosting.snapshots import SnapshotDirectory, list_snapshots, position_of
from sequencer.types import Position

_NOTE: Final = "first-check"


class FirstCheck:
    """The note in the directory of one replica.

    Raises:
        StorageError: A snapshot of an earlier attempt cannot be set aside.
    """

    def __init__(self, directory: SnapshotDirectory, code: CodeCheck) -> None:
        self._directory, self._code, self._note = directory, code, directory.path / _NOTE
        self._listed: set[Position] = set()
        # The process may have ended between the record of its code and the deletion of the note.
        if not code.is_recorded:
            self._set_listed_aside()
        with contextlib.suppress(OSError):
            self._note.unlink()
        self._is_first = code.is_new and not code.is_recorded and not directory.positions()

    def note(self, *coming: Position) -> bool:
        """List the present snapshots and those about to be taken; return False if that fails."""
        if not (self._is_first and self._code.is_new):
            return True
        listed = {*self._directory.positions(), *coming}
        if not listed <= self._listed:
            try:
                replace_file(self._note, " ".join(map(str, sorted(listed))).encode())
            except OSError:
                return False
            self._listed = listed
        return True

    def turn(self) -> None:
        """Delete the note once the code has passed. A failure is repeated at the next call."""
        if self._is_first and not self._code.is_new:
            with contextlib.suppress(OSError):
                self._note.unlink(missing_ok=True)
                self._is_first = False

    def _set_listed_aside(self) -> None:
        try:
            listed = self._note.read_bytes().split()
        except OSError:
            return
        for path in list_snapshots(self._directory.path):
            if b"%d" % position_of(path) in listed:
                self._directory.set_aside(path)
