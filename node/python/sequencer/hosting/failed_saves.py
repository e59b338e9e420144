"""Keeps track of the files in a state directory that could not be saved, for replicas and gateways.

Invariant: a failed save never ends a host. Its files only shorten the next start, and the other hosts of a service have
disks of the same size, so they would all end at the same position. The host reports the failure until a later attempt
has succeeded.
"""

import logging
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final, NamedTuple

from sequencer._backoff import Backoff
from sequencer._system._file_replacement import replace_file
from sequencer._text._quotes import describe_exception
from sequencer.environment import Clock
from sequencer.errors import SequencerError, StorageError

_LOG = logging.getLogger(__name__)
SNAPSHOT: Final = "snapshot"
PAUSE_S_MIN: Final = 5.0
PAUSE_S_MAX: Final = 300.0
"""Times between two attempts. They grow, because each attempt at a snapshot encodes the whole state."""


class _Failure(NamedTuple):
    why: str
    pause: Backoff
    due_s: float
    write: Callable[[], object] | None


class FailedSaves:
    """Last failure of each kind of file, and the time of the next attempt."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._failures: Mapping[str, _Failure] = {}
        """Replaced at each change, because other threads read it."""

    @property
    def why(self) -> str:
        """Reasons of all present failures, as sentences; empty for none. Thread-safe."""
        return " ".join(one.why for one in self._failures.values())

    def __contains__(self, what: str) -> bool:
        """Return whether the last attempt at a file has failed."""
        return what in self._failures

    def is_due(self, what: str) -> bool:
        """Return whether the last attempt at a file has failed, and the pause behind it is over."""
        return what in self._failures and self._clock.monotonic() >= self._failures[what].due_s

    def note(self, what: str, why: str, write: Callable[[], object] | None = None) -> None:
        """Note a failed attempt. With `write`, `turn` repeats it; otherwise the caller does, when it `is_due`."""
        before = self._failures.get(what)
        pause = Backoff(PAUSE_S_MIN, PAUSE_S_MAX) if before is None else before.pause
        pause_s = pause.take()
        failure = _Failure(f"{why.rstrip('.')}.", pause, self._clock.monotonic() + pause_s, write)
        self._failures = {**self._failures, what: failure}
        if before is None or before.why != failure.why:
            _LOG.error("the %s cannot be saved", what, extra={"facts": {"why": why, "again_s": pause_s}})

    def clear(self, what: str) -> None:
        """Note that a file is saved, or no longer needed."""
        self._failures = {name: one for name, one in self._failures.items() if name != what}

    def write(self, what: str, write: Callable[[], object]) -> None:
        """Write a small file now. If that raises `StorageError`, `turn` repeats it until it succeeds."""
        try:
            write()
        except StorageError as error:
            self.note(what, str(error), write)
        else:
            self.clear(what)

    def replace_file(self, what: str, path: Path, data: bytes) -> None:
        """Replace the content of a small file in one step, by `write`."""

        def replace() -> None:
            try:
                replace_file(path, data)
            except OSError as error:
                raise StorageError(f"{path} cannot be written: {error.strerror}.") from error

        self.write(what, replace)

    def turn(self) -> None:
        """Repeat the writes that are due."""
        for what, failure in self._failures.items():
            if failure.write is not None and self.is_due(what):
                self.write(what, failure.write)


def reason_of(error: Exception) -> str:
    """Return why a save has failed. An error of the application's own `snapshot` needs its class to be understood."""
    return str(error) if isinstance(error, SequencerError) else describe_exception(error)
