"""Where the rounds of a trial run. A replica gives each round a process of its own; by default they run in place."""

from collections.abc import Callable
from typing import Protocol

from sequencer._text._quotes import describe_exception
from sequencer.canary._round import Command, Result, RoundRunner


class Worker(Protocol):
    """Executes the commands of one round, in order. No method waits."""

    def send(self, command: Command) -> None:
        """Queue a command."""

    def poll(self) -> list[Result]:
        """Return the results that have arrived since the last call."""

    def close(self) -> None:
        """End the worker, and drop its commands."""


StartWorker = Callable[[Callable[[bool], RoundRunner]], Worker]
"""Starts a worker, which calls the argument at once: with True if it has its own copy of all objects."""


class LocalWorker:
    """Worker that executes each command at once, in this process."""

    def __init__(self, make: Callable[[bool], RoundRunner]) -> None:
        self._results: list[Result] = []
        self._runner: RoundRunner | None = None
        try:
            self._runner = make(False)
        except Exception as error:  # noqa: BLE001  # the replica must go on, as after a failure in a process
            self._results.append(Result(failure=describe_exception(error)))

    def send(self, command: Command) -> None:
        """Execute a command."""
        if self._runner is not None:
            self._results.append(self._runner.run(command))
            if self._results[-1].failure:
                self.close()

    def poll(self) -> list[Result]:
        """Return the results since the last call."""
        results, self._results = self._results, []
        return results

    def close(self) -> None:
        """Drop the state of the round."""
        self._runner = None
