"""Runs the invariants of a version that recomputes its state, and so has no rounds."""

import msgspec

from sequencer.canary._pace import Pace
from sequencer.environment import Environment
from sequencer.hosting.process_copies import CopyOutcome, ProcessCopies
from sequencer.state_machine import Kernel

_EVERY_S_MIN = 1.0


class InvariantChecks:
    """Checks the state after it has changed, in a copy of the process. Times are in seconds of a monotonic clock.

    Attributes:
        violations: Result of the first check that has found any, or else of the newest one; None before the first.
    """

    def __init__(self, environment: Environment) -> None:
        self._environment = environment
        self._copies = ProcessCopies()
        self._pace = Pace(_EVERY_S_MIN)
        self._checked: int | None = None
        self._began_s: float | None = None
        self.violations: list[str] | None = None

    def turn(self, kernel: Kernel, now_s: float) -> None:
        """Begin a check if one is due, and take its result."""

        def work(outcome: CopyOutcome) -> None:
            outcome.result = msgspec.json.encode(kernel.violations()).decode()

        if not kernel.has_invariants:
            self.violations = []
        elif self._began_s is not None:
            for outcome in self._copies.turn():
                self._finish(outcome, self._began_s)
        elif not self.violations and kernel.active != self._checked and now_s >= self._pace.next_s:
            self._checked, self._began_s = kernel.active, now_s
            if not (self._environment.forks and self._copies.run(kernel.position, work)):
                work(outcome := CopyOutcome(position=kernel.position))
                self._finish(outcome, now_s)

    def close(self) -> None:
        """Wait for a check that is still running."""
        self._copies.wait()

    def _finish(self, outcome: CopyOutcome, began_s: float) -> None:
        now_s, self._began_s = self._environment.clock.monotonic(), None
        self._pace.spend(now_s, cost_s=now_s - began_s, size=0)
        if outcome.result:
            self.violations = msgspec.json.decode(outcome.result, type=list[str])
        else:
            self.violations = self._checked = None
