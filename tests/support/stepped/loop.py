"""An event loop that is a program of the stepped cluster, for the asyncio client and the hosts that use it."""

import asyncio
from collections.abc import Callable, Sized
from typing import Any, TypeVarTuple

from support.stepped.program import Program
from support.stepped.scheduler import FOREVER_S

_Arguments = TypeVarTuple("_Arguments")
_ITERATIONS_MAX = 100
"""Iterations in one turn. A task that never waits must not stop the time."""


class SteppedLoop(asyncio.BaseEventLoop):
    """Runs its ready callbacks in each round, by the cluster's clock. Give clients the program's environment.

    The memory network has no descriptors, so all readers are called after any traffic. An exception that no task
    retrieves fails the test.
    """

    _ready: Sized
    """The callbacks that wait in the base class."""

    def __init__(self, program: Program) -> None:
        super().__init__()
        self.program, self._selector = program, self
        self._readers: dict[int, Callable[[], object]] = {}
        self._iterations, self._traffic, self._due_s = 0, -1, 0.0
        self._errors: list[BaseException] = []
        self.set_exception_handler(
            lambda _, facts: self._errors.append(facts.get("exception") or RuntimeError(facts["message"]))
        )
        program.has_loop = True
        program.run(self._turn)

    def time(self) -> float:
        """Return the cluster's monotonic time."""
        return self.program.scheduler.node.monotonic_ns / 1e9

    def add_reader(self, fd: Any, callback: Callable[[*_Arguments], Any], *args: *_Arguments) -> None:
        """Call a function whenever a client may have received something."""
        self._readers[fd] = lambda: callback(*args)

    def remove_reader(self, fd: Any) -> bool:
        """Stop calling it."""
        return self._readers.pop(fd, None) is not None

    def kill(self) -> None:
        """End the program as `kill -9` does: its connections close before any task can clean up."""
        self.program.kill()
        self._readers.clear()
        for _ in range(_ITERATIONS_MAX):
            if not (tasks := asyncio.all_tasks(self)):
                break
            for task in tasks:
                task.cancel()
            self._iterations = 0
            self.run_forever()
        self.close()

    def _turn(self) -> None:
        if (traffic := self.program.scheduler.node.traffic) != self._traffic:
            self._traffic = traffic
            for reader in self._readers.values():
                self.call_soon(reader)
        if self._ready or self.time() >= self._due_s:
            self._iterations = 0
            self.run_forever()
        self.program.scheduler.wake_in(min(FOREVER_S, max(0, self._due_s - self.time())))
        if self._errors:
            raise self._errors[0]

    # The parts of an event loop that would reach the operating system.

    def select(self, timeout: float | None) -> None:
        """End the turn instead of waiting."""
        self._iterations += 1
        if timeout != 0 or self._iterations >= _ITERATIONS_MAX:
            self._due_s = self.time() + (FOREVER_S if timeout is None else timeout)
            self.stop()

    def _process_events(self, events: None) -> None:
        pass

    def _write_to_self(self) -> None:
        pass
