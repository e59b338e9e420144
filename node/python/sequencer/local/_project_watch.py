"""Notices edits of a project's Python and TOML files, for `sequencer dev --reload`.

The kernel's notifications only say when to look: the caller compares the files itself. So a needless notification does
no harm, and a missing one only delays the reload.

Directories are watched, not files, because many editors save by renaming a new file over the old one. Each is watched
alone, not recursively: virtual environments would use up the kernel's watches, and the cluster writes its log below the
project.
"""

import os
import time
from collections.abc import Generator, Iterable
from typing import Final

import watchfiles

from sequencer.local.project import project_folders

RECHECK_S: Final = 2.0
"""Longest time between two looks. Network file systems and the mounts of some containers send no notifications."""
_QUIET_MS: Final = 50
"""Changes that follow each other within this time are one edit."""
_SEARCHES_MAX: Final = 3
"""Limit for a project whose directories keep changing."""


class ProjectWatch:
    """Notifications of edits in the directories of a project.

    Args:
        wait_s: Duration of one `wait` in which nothing happens.
        recheck_s: See `RECHECK_S`.
    """

    def __init__(self, wait_s: float, recheck_s: float = RECHECK_S) -> None:
        self._wait_s = wait_s
        self._recheck_s = recheck_s
        self._imported: tuple[str, ...] | None = None
        self._folders: set[str] = set()
        self._changes: Generator[set[tuple[watchfiles.Change, str]]] | None = None
        self._due_s = 0.0

    def wait(self, imported: Iterable[str]) -> bool:
        """Wait for a short time, and return whether a file may have changed since the last call.

        Without notifications, as on a host whose inotify watches are used up, every call returns True.

        Args:
            imported: Files that the code is known to import.
        """
        imported, changed = tuple(imported), self._next_changes()
        is_due = time.monotonic() >= self._due_s
        # A directory that was replaced has lost its watch, although it has the same name.
        has_folder_changed = any(path in self._folders or os.path.isdir(path) for path in changed)  # noqa: PTH112  # it never raises
        if has_folder_changed or (is_due and self._changes is None):
            self.close()
            self._follow(imported)
        elif imported != self._imported or any(path.endswith((".py", ".toml")) for path in changed):
            self._follow(imported)
        elif not is_due:
            return self._changes is None
        self._due_s = time.monotonic() + self._recheck_s
        return True

    def close(self) -> None:
        """Release the kernel's watches."""
        if self._changes is not None:
            self._changes.close()
        self._changes, self._folders = None, set()

    def _follow(self, imported: tuple[str, ...]) -> None:
        """Watch the present directories, also those that appear before the watches are in place."""
        self._imported = imported
        for _ in range(_SEARCHES_MAX):
            if (folders := project_folders(imported)) == self._folders:
                return
            self.close()
            self._folders = folders
            wait_ms = round(1000 * self._wait_s)
            self._changes = watchfiles.watch(
                *folders,
                # With a filter, a file that is written all the time would keep the call from returning.
                watch_filter=None,
                recursive=False,
                step=min(_QUIET_MS, wait_ms),
                debounce=wait_ms,
                rust_timeout=wait_ms,
                yield_on_timeout=True,
                # Its polling compares whole seconds, and so misses the second of two quick edits.
                force_polling=False,
            )
            # The first step of the generator sets the watches.
            self._next_changes()
            if not self._folders:
                # It has failed, and `wait` tries again later.
                return

    def _next_changes(self) -> list[str]:
        if self._changes is None:
            time.sleep(self._wait_s)
            return []
        try:
            return [path for _, path in next(self._changes)]
        except OSError, RuntimeError:
            # The host has no inotify instance or watch left, or a directory has just been deleted.
            self.close()
            return []
