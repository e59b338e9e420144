"""Asks other systems again and again whether a canary may be promoted, on the executor.

Invariant: a gate is open only if its last answer allowed the promotion, and that answer is recent.
"""

from collections.abc import Sequence
from typing import Final

from sequencer.canary import OutsideGate, ask_outside
from sequencer.canary.outside import NOT_ASKED
from sequencer.environment import Environment
from sequencer.hosting.recurring import RecurringTask

_PAUSE_S: Final = 5.0
"""Time between two rounds."""
_AGE_S_MAX: Final = 30.0
"""Age of an answer from which on it no longer counts: several rounds, also with slow servers."""


class OutsideGates:
    """Conditions that other systems decide, with their last answers."""

    def __init__(self, gates: Sequence[OutsideGate], environment: Environment) -> None:
        self._gates = gates
        self._environment = environment
        self._answers = [(NOT_ASKED, 0.0)] * len(gates)
        """Reason against the promotion and time of the question, for each gate. Two gates may have one name."""
        self._rounds = RecurringTask("gates", self._ask_all, environment)

    @property
    def closed(self) -> dict[str, str]:
        """Reason of each condition that is not met, by name."""
        closed, now_s = {}, self._environment.clock.monotonic()
        for gate, (why, asked_s) in zip(self._gates, self._answers, strict=True):
            if why or now_s - asked_s > _AGE_S_MAX:
                closed[gate.name] = why or f"its last answer is more than {_AGE_S_MAX:.0f} s old"
        return closed

    def turn(self, canary: dict[str, object]) -> None:
        """Begin a round of questions about a canary if one is due, and return at once."""
        if self._gates:
            self._rounds.turn(canary)

    def _ask_all(self, canary: dict[str, object]) -> float:
        for index, gate in enumerate(self._gates):
            asked_s = self._environment.clock.monotonic()
            try:
                why = ask_outside(gate, canary, environment=self._environment)
            except Exception as error:  # noqa: BLE001  # the replica must go on, with the gate closed
                why = f"it could not be asked: {error!r}"
            self._answers[index] = why, asked_s
        return _PAUSE_S
