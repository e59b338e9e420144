"""Keeps the one child process that has a past state, so that the code of a service cannot harm the console."""

import os
import subprocess
import sys
import threading
from multiprocessing.connection import Connection as Channel
from multiprocessing.connection import Pipe
from typing import Any, Final, NamedTuple

from sequencer._problems import Step
from sequencer._project import ServiceEntry
from sequencer.admin import Connection
from sequencer.errors import FailedError

ANSWER_S: Final = 300
"""Longest time for one answer, which may include the replay."""
_ADVICE: Final = Step("{command} has no limits, and prints any error.", "replay", ("--show",)).render()


class Moment(NamedTuple):
    """The state of a service before a position, by the code and the version of an entry."""

    connection: Connection
    entry: ServiceEntry
    position: int
    command: str
    """Prints the same state."""


def changed_ns(path: str) -> int:
    """Return the time of the last change of a file; 0 if it does not exist."""
    try:
        return os.stat(path).st_mtime_ns  # noqa: PTH116  # for each module, at each request
    except OSError:
        return 0


class PastState:
    """Starts the process of `replaying` for a moment, and ends the one for another moment or older code at once."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._child: _Child | None = None

    def ask(self, moment: Moment, method: str, *arguments: object) -> Any:  # noqa: ANN401  # as the method returns
        """Call a method of `replaying.Replayed`.

        Raises:
            FailedError: The replay or the method has failed, or the process has exceeded a limit.
        """
        with self._lock:
            if self._child is None or self._child.moment != moment or self._child.is_outdated():
                self.close()
                self._child = _Child(moment)
            child = self._child
        return child.ask(method, arguments)

    def close(self) -> None:
        """End the process."""
        with self._lock:
            if self._child is not None:
                self._child.end(
                    "The console has turned to another state. It keeps one at a time; reload this page."
                )


class _Child:
    def __init__(self, moment: Moment) -> None:
        self.moment, self._lock, self._why_ended = moment, threading.Lock(), ""
        self._imported: dict[str, int | None] = {}
        self._channel, other = Pipe()
        with other:
            self._process = subprocess.Popen(  # noqa: S603  # this package
                [sys.executable, "-P", "-m", "sequencer.cli.web.replaying", str(other.fileno())],
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                pass_fds=[other.fileno()],
                process_group=0,
            )

    def is_outdated(self) -> bool:
        """Return whether the process has ended, or a file that it has imported has changed."""
        return self._process.poll() is not None or any(
            changed_ns(path) != time_ns for path, time_ns in self._imported.items()
        )

    def end(self, why: str) -> str:
        """End the process, and return the first reason for that."""
        self._why_ended = self._why_ended or why
        self._process.kill()
        self._process.wait()
        return self._why_ended

    def ask(self, method: str, arguments: tuple[object, ...]) -> object:
        channel: Channel = self._channel
        with self._lock:
            try:
                channel.send((self.moment, method, arguments))
                if not channel.poll(ANSWER_S):
                    raise FailedError(self.end(f"The replay has taken more than {ANSWER_S} s. {_ADVICE}"))
                error, result, has_state, self._imported = channel.recv()
                if not has_state:
                    # Requests that wait get the same error, and a later one imports the code again.
                    raise FailedError(self.end(f"{error} In a shell: `{self.moment.command}`."))
            except EOFError, OSError:
                why = f"The replay has ended without an answer; it may use half of this host's memory. {_ADVICE}"
                raise FailedError(self.end(why)) from None
        if error:
            raise FailedError(error)
        return result
