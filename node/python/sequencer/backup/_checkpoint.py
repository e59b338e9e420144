"""Keeps the progress of a restore in a file, so that a restarted founder does not read the same log again."""

from contextlib import suppress
from pathlib import Path
from typing import Final

from sequencer._native import CoreState
from sequencer._system._file_replacement import replace_file
from sequencer.backup._manifests import short_hash
from sequencer.environment import Clock
from sequencer.errors import CorruptionError, UnsupportedError

_EVERY_S: Final = 5.0


class Checkpoint:
    """State of the core on the way to the point of a restore. A file that is lost or damaged only costs time.

    Args:
        path: None keeps nothing.
        request: Names the log and the point. The file of another request is ignored.
    """

    def __init__(self, path: Path | None, request: str, clock: Clock) -> None:
        self._path = path
        self._request = request.encode()
        self._clock = clock
        self._saved_s = clock.monotonic()

    def load(self) -> CoreState | None:
        """Return the state that an earlier attempt has reached."""
        with suppress(OSError, CorruptionError, UnsupportedError):
            if self._path is not None:
                head, _, snapshot = self._path.read_bytes().partition(b"\n")
                return CoreState(snapshot) if head == self._head(snapshot) else None
        return None

    def note(self, state: CoreState) -> None:
        """Save a state, if that is due."""
        if self._path is None or self._clock.monotonic() - self._saved_s < _EVERY_S:
            return
        snapshot = state.encode()
        with suppress(OSError):
            self._path.parent.mkdir(parents=True, exist_ok=True)
            replace_file(self._path, self._head(snapshot) + b"\n" + snapshot)
        self._saved_s = self._clock.monotonic()

    def remove(self) -> None:
        """Delete the file."""
        with suppress(OSError):
            if self._path is not None:
                self._path.unlink()

    def _head(self, snapshot: bytes) -> bytes:
        return short_hash(self._request + snapshot).encode()
