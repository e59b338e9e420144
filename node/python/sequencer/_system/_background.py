"""Lets threads that read all rows of a state give way, so that clients do not wait for them.

A thread in the background pauses after each slice of its work, for twice as long as it has waited for a core. With a
free core it loses almost nothing. On a crowded host it takes up to three times as long, and leaves the cores to the
nodes and to the replicas that answer. A lower priority does not do that: it counts only within one control group, and a
thread that is kept waiting may hold the interpreter.

Invariant: nothing that runs inside the pause of a switch is in the background.
"""

import threading
from collections.abc import Callable, Iterable, Iterator
from contextvars import ContextVar
from os import pread  # The guard against nondeterminism replaces the attributes of `os` and `time`.
from time import sleep
from typing import Final

from sequencer._system._platform import proc_path

SLICE_BYTES: Final = 1 << 20
_PAUSE_S_MIN: Final = 0.0002
"""Lets another thread take the interpreter. Otherwise each of its steps would wait 5 ms."""
_PAUSE_S_MAX: Final = 0.05
SLOWDOWN_MAX: Final = 3


class _Pace:
    """The pauses of one task. Where the system reports no waits, all are the shortest."""

    def __init__(self) -> None:
        path = proc_path(f"self/task/{threading.get_native_id()}/schedstat")
        try:
            self._file = None if path is None else path.open("rb", buffering=0)
        except OSError:
            self._file = None
        self._waited_s = self._read()

    def _read(self) -> float:
        return 0.0 if self._file is None else int(pread(self._file.fileno(), 128, 0).split()[1]) / 1e9

    def pause(self) -> None:
        before, self._waited_s = self._waited_s, self._read()
        sleep(min(_PAUSE_S_MIN + (SLOWDOWN_MAX - 1) * (self._waited_s - before), _PAUSE_S_MAX))

    def close(self) -> None:
        if self._file is not None:
            self._file.close()


_PACE: Final[ContextVar[_Pace | None]] = ContextVar("pace", default=None)


def in_background[**P, T](task: Callable[P, T], is_so: bool = True) -> Callable[P, T]:
    """Return a task for an executor, in which `give_way` pauses; the task itself unless `is_so`."""

    def run(*arguments: P.args, **named: P.kwargs) -> T:
        before = _PACE.set(pace := _Pace())
        try:
            return task(*arguments, **named)
        finally:
            _PACE.reset(before)
            pace.close()

    return run if is_so else task


def is_in_background() -> bool:
    """Return whether the calling thread runs such a task."""
    return _PACE.get() is not None


def give_way() -> None:
    """Pause if the calling thread is in the background. A slice between two calls should take a few milliseconds."""
    if (pace := _PACE.get()) is not None:
        pace.pause()


def in_slices(parts: Iterable[bytes]) -> Iterator[memoryview]:
    """Yield the same bytes, and give way behind each full slice."""
    for part in parts:
        for start in range(0, len(part), SLICE_BYTES):
            yield memoryview(part)[start : start + SLICE_BYTES]
            if start + SLICE_BYTES <= len(part):
                give_way()
