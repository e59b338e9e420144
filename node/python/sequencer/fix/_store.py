"""The days of all sessions on this gateway's disk: `DIRECTORY/SESSION/POSITION OF THE RESET/PART`.

Earlier days are kept for people to read. Invariant: only `keep_days` deletes any, and never the last two of a session.
Entries that cannot be written stay in memory, up to a limit, and the gateway goes on; see `hosting.failed_saves`.
"""

import contextlib
import itertools
import math
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from sequencer._records._fix_entries import Point
from sequencer._system import _paths
from sequencer.environment import SYSTEM
from sequencer.errors import StorageError
from sequencer.fix._day_files import BEGINNING, DayFiles
from sequencer.fix._days import Link, list_days, write_link
from sequencer.fix._facts import SessionState
from sequencer.hosting.failed_saves import FailedSaves
from sequencer.types import Position

_UNWRITTEN_BYTES_MAX: Final = 64 << 10
KEPT_BYTES_MAX: Final = 4 << 20
"""Entries of one session that wait for a failing disk. More are dropped, and later rebuilt from the log."""
_MESSAGES: Final = "file of FIX messages"
_SWEEP_EVERY_S: Final = 60
_FILES_PER_TICK: Final = 8
"""Files that are written in one tick, and as many that are deleted, so that no tick delays an order for long."""


class Store:
    """See the module's description. Methods raise `StorageError` if the disk cannot list or delete files.

    Attributes:
        days: The current day of each session, by name.
        failures: Writes that have failed.
        has_dropped: Whether entries were dropped from memory; whoever rebuilds them resets it.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.days: dict[str, DayFiles] = {}
        self.failures = FailedSaves(SYSTEM.clock)
        self.has_dropped = False
        self._unsaved: dict[DayFiles, None] = {}
        self._dirty: dict[DayFiles, None] = {}
        self._full: dict[DayFiles, None] = {}
        self._trash: dict[Path, None] = {}
        self._kept_from: dict[str, int] = {}
        self._unswept: list[Path] = []
        self._sweep_s = 0.0

    def open(self, session: SessionState, *, was_in_doubt: bool = False) -> None:
        """Continue or begin the day of a session. `was_in_doubt` concerns the day that ends."""
        head = (
            Point(session.last_position + 1, session.next_out, session.digest)
            if session.last_position
            else BEGINNING
        )
        folder, before = self.directory / session.name, self.days.get(session.name)
        files = self.days[session.name] = DayFiles(folder / str(session.day), head)
        files.keep_later()
        self._kept_from[session.name] = session.previous_day or session.day
        end = (0, 0) if before is None or was_in_doubt else before.head[1:]
        write_link(files.directory, Link(session.previous_day, *end))

    def remove(self, name: str) -> None:
        """End a session. Its days stay until they expire."""
        self._kept_from.pop(name, None)
        self.days.pop(name, None)

    def expire(self, keep_days: int | None) -> None:
        """Look for old days of one session. Each has its turn once a minute."""
        if keep_days is None:
            self._trash.clear()
            return
        with contextlib.suppress(OSError):
            if not self._unswept and time.monotonic() >= self._sweep_s:
                self._sweep_s = time.monotonic() + _SWEEP_EVERY_S
                self._unswept = list(self.directory.iterdir())
            if self._unswept:
                folder, until_s = self._unswept.pop(), time.time() - keep_days * 86_400
                kept_from = self._kept_from.get(folder.name, math.inf)
                for day in list_days(folder):
                    if day >= kept_from or not self._discard(folder / str(day), until_s):
                        break

    def _discard(self, day: Path, until_s: float) -> bool:
        """Give up a day unless it was written behind a time, and return whether it is given up."""
        files = sorted(day.iterdir(), reverse=True)
        if is_old := all(one.stat().st_mtime < until_s for one in files):
            self._trash.update(dict.fromkeys([*files, day]))
        return is_old

    def append(self, session: SessionState, data: bytes, position: Position) -> None:
        """Add an encoded entry."""
        files = self.days[session.name]
        files.append(data, position, session.next_out, session.digest)
        self._dirty[files] = None
        if len(files.unwritten) >= _UNWRITTEN_BYTES_MAX:
            self._full[files] = None

    def flush_full(self) -> None:
        """Write the entries of sessions that have many."""
        while self._full:
            self._flush(self._full.popitem()[0])

    def tick(self) -> None:
        """Write the entries that have waited longest, and delete some old files."""
        if self.failures.is_due(_MESSAGES):
            self._write_again()
        for files in list(itertools.islice(self._dirty, _FILES_PER_TICK)):
            self._flush(files)
        for path in list(itertools.islice(self._trash, _FILES_PER_TICK)):
            del self._trash[path]
            # The next look finds what is left.
            with contextlib.suppress(OSError):
                path.rmdir() if _paths.is_dir(path) else path.unlink()

    def flush(self, folder: Path | None = None) -> None:
        """Write all entries, or those of one session's folder, as far as the disk takes them."""
        self._write_again()
        for files in list(self._dirty):
            if folder in (None, files.directory.parent):
                self._flush(files)

    def _flush(self, files: DayFiles) -> None:
        self._dirty.pop(files, None)
        if files not in self._unsaved and (why := _write(files)):
            if not self._unsaved:
                self.failures.note(_MESSAGES, why)
            self._unsaved[files] = None
        if len(files.unwritten) > KEPT_BYTES_MAX:
            files.drop_unwritten()
            self.has_dropped = True

    def _write_again(self) -> None:
        reasons = {files: why for files in self._unsaved if (why := _write(files))}
        self._unsaved = dict.fromkeys(reasons)
        if reasons:
            self.failures.note(_MESSAGES, next(iter(reasons.values())))
        else:
            self.failures.clear(_MESSAGES)


def _write(files: DayFiles) -> str:
    """Write the entries of a day; return why that has failed, or nothing."""
    try:
        with storage_errors(files.directory):
            files.flush()
    except StorageError as error:
        return str(error)
    return ""


@contextlib.contextmanager
def storage_errors(path: Path) -> Iterator[None]:
    """Turn a failure of the disk into an error that says what to do."""
    try:
        yield
    except OSError as error:
        raise StorageError(
            f"The FIX gateway cannot keep its messages in {path}: {error.strerror}. Free space there or correct the "
            "permissions. It rebuilds missing files from the log."
        ) from error
