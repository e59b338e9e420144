"""A process of `sequencer dev`: the new lines of its log, and when to restart it."""

import os
import time
from typing import Final

from sequencer.local.processes import Process, describe_end

_RESTART_AFTER_S: Final = 1.0
_QUICK_END_S: Final = 5.0
_QUICK_ENDS_MAX: Final = 3
_READ_BYTES_MAX: Final = 1 << 20


class SupervisedProcess:
    """A process that is restarted a second after its end, unless it keeps ending soon after its start."""

    def __init__(self, process: Process) -> None:
        self.process = process
        self._started_s = time.monotonic()
        self._ended_s: float | None = None
        self._quick_ends = 0
        self._read = process._log_start

    @property
    def has_ended(self) -> bool:
        """Whether `poll` has reported an end, and no restart has followed."""
        return self._ended_s is not None

    @property
    def is_given_up(self) -> bool:
        """Whether the process has ended soon after its start so often that another restart would not help."""
        return self._quick_ends >= _QUICK_ENDS_MAX

    @property
    def is_due(self) -> bool:
        """Whether to restart the process now."""
        if self._ended_s is None or self.is_given_up:
            return False
        return time.monotonic() - self._ended_s >= _RESTART_AFTER_S

    def poll(self) -> str | None:
        """Return a description of the process's end, once. Return None while it runs and after the first report."""
        if self.has_ended or (code := self.process.poll()) is None:
            return None
        self._ended_s = time.monotonic()
        is_quick = self._ended_s - self._started_s < _QUICK_END_S
        self._quick_ends = self._quick_ends + 1 if is_quick else 0
        return describe_end(code)

    def new_lines(self) -> list[str]:
        """Return the lines that the process has added to its log since the last call; of a flood, only the end."""
        try:
            with self.process.log.open("rb") as file:
                start = max(self._read, file.seek(0, os.SEEK_END) - _READ_BYTES_MAX)
                file.seek(start)
                lines, end, _ = file.read(_READ_BYTES_MAX).rpartition(b"\n")
        except OSError:
            return []
        self._read = start + len(lines) + len(end)
        return lines.decode(errors="replace").splitlines()

    def restart(self) -> None:
        """Restart the process."""
        self.process.restart()
        self._started_s, self._ended_s = time.monotonic(), None
