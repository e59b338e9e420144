"""Lets a replica that was interrupted in the first check of its directory begin again with an empty one.

Such a check leaves fetched snapshots, and its own ones at a marker and at the stop. The next attempt may have other
variables, so it must not trust the own ones. And it would take the oldest fetched one for the start of its check.

Invariant: the note exists only while no checked code has run in the directory. A check that has computed as much log as
lies between two snapshots deletes it too, so that a restart keeps that progress, and compares the digests in that log.
"""

import contextlib
from typing import Final

from sequencer._system import _paths
from sequencer.hosting.code_check import CodeCheck
from sequencer.hosting.snapshots import SnapshotDirectory, list_snapshots

_NOTE: Final = "first-check"


class FirstCheck:
    """The note in the directory of one replica. If it cannot be written, the next attempt only checks more log.

    Raises:
        StorageError: A snapshot of an earlier attempt cannot be set aside.
    """

    def __init__(self, directory: SnapshotDirectory, code: CodeCheck) -> None:
        self._note, self._is_open = directory.path / _NOTE, True
        # An older release does not delete the note, but records its code.
        if _paths.exists(self._note) and not code.is_recorded:
            for path in list_snapshots(directory.path):
                directory.set_aside(path)
        if code.is_new and not code.is_recorded and not directory.positions():
            with contextlib.suppress(OSError):
                self._note.touch()
        else:
            self.end()

    def end(self) -> None:
        """Keep the snapshots of this process. A failure is repeated at the next call."""
        if self._is_open:
            with contextlib.suppress(OSError):
                self._note.unlink(missing_ok=True)
                self._is_open = False
