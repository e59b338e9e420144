"""Runs inside a replica, and logs each long turn of its loop with the reason. `pauses` reads these lines.

A turn lasts from the end of one wait for the network to the beginning of the next. Its time consists of
- the replica's own stall: CPU time of the thread, which includes page faults, and waits for the disk or for the GIL;
- time in which the thread was ready and had no core, by the statistics of the scheduler;
- time that the hypervisor has taken. That is the remainder of a turn in which the thread never slept; in any other
  turn, the remainder counts as the replica's own.

At SIGUSR1, the next turn forks, and the copy only burns CPU. This is the control for the pause of a rehearsal.

Each version has a copy of this file, so it imports nothing from `bench`.
"""

import json
import os
import resource
import signal
import sys
import time
from typing import Any, Final, NamedTuple

from sequencer.service import _host
from sequencer.service._settings import connect_replica

PREFIX: Final = "long turn: "
BURN_S: Final = 2.0
_LONG_S: Final = 0.001
# The guard of state machines replaces these by slower functions.
_monotonic, _thread_time = time.monotonic, time.thread_time


class Turn(NamedTuple):
    """A long turn. `began_s` is a time of `time.monotonic`."""

    began_s: float
    own_ms: float
    fork_ms: float
    """Part of `own_ms` that is CPU time in `fork`."""
    asleep_ms: float
    """Part of `own_ms` in which the thread slept."""
    without_core_ms: float


class _Probe:
    """Stands in for the native client of the replica."""

    def __init__(self, native: Any) -> None:  # noqa: ANN401  # the native client
        self._native = native
        self._statistics = os.open("/proc/thread-self/schedstat", os.O_RDONLY)
        self._began, self._fork_s = self._read(), 0.0
        self._wants_control, self._control = False, 0
        os.register_at_fork(before=lambda: self._count_fork(-1), after_in_parent=lambda: self._count_fork(1))
        signal.signal(signal.SIGUSR1, lambda *_: setattr(self, "_wants_control", True))

    def __getattr__(self, name: str) -> object:
        return getattr(self._native, name)

    def poll(self, *arguments: object, **named: object) -> object:
        if _monotonic() - self._began[0] >= _LONG_S:
            wall_s, cpu_s, queued_s, sleeps = (b - a for a, b in zip(self._began, self._read(), strict=True))
            asleep_s = max(0.0, wall_s - cpu_s - queued_s) if sleeps else 0.0
            parts = (cpu_s + asleep_s, self._fork_s, asleep_s, wall_s - cpu_s - asleep_s)
            turn = Turn(self._began[0], *(round(max(0.0, one) * 1000, 1) for one in parts))
            sys.stderr.write(f"{PREFIX}{json.dumps(turn)}\n")
        events = self._native.poll(*arguments, **named)
        self._began, self._fork_s = self._read(), 0.0
        if self._wants_control:
            self._wants_control = False
            self._fork()
        return events

    def follow(self, engine: object, **named: object) -> object:
        # A native run that waits for more frames would look like a stall.
        return self._native.follow(engine, **named | {"limit_s": 0.0})

    def _read(self) -> tuple[float, float, float, float]:
        queued_s = int(os.pread(self._statistics, 100, 0).split()[1]) / 1e9
        return _monotonic(), _thread_time(), queued_s, resource.getrusage(resource.RUSAGE_THREAD).ru_nvcsw

    def _count_fork(self, sign: int) -> None:
        self._fork_s += sign * _thread_time()

    def _fork(self) -> None:
        if self._control:
            os.waitpid(self._control, os.WNOHANG)
        if (process := os.fork()) == 0:
            os.nice(10)
            until_s = _monotonic() + BURN_S
            while _monotonic() < until_s:
                pass
            os._exit(0)
        self._control = process


def install() -> None:
    """Observe the replica that this process is about to start."""
    host: Any = _host
    host.connect_replica = lambda *arguments: _Probe(connect_replica(*arguments))
