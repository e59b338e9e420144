"""Asks other systems again and again whether a canary may be promoted, in a thread of its own.

Invariant: a gate is open only if its last answer allowed the promotion, and that answer is recent.
"""

import threading
import time
from collections.abc import Callable, Sequence
from typing import Final

from sequencer.canary import OutsideGate, ask_outside
from sequencer.canary.outside import NOT_ASKED

_PAUSE_S: Final = 5.0
_FIRST_LOOK_S: Final = 0.1
"""Time between two looks while there is nothing to promote."""
_AGE_S_MAX: Final = 30.0
"""Age of an answer from which on it no longer counts: several rounds, also with slow servers."""


class OutsideGates:
    """Conditions that other systems decide, with their last answers.

    Args:
        gates: The conditions.
        describe: Returns the canary, for the systems; None while there is nothing to promote.
        ask: Asks one of them.
        pause_s: Time between two rounds.
        clock: Monotonic clock, in seconds.
    """

    def __init__(
        self,
        gates: Sequence[OutsideGate],
        describe: Callable[[], dict[str, object] | None],
        *,
        ask: Callable[[OutsideGate, dict[str, object]], str] = ask_outside,
        pause_s: float = _PAUSE_S,
        clock: Callable[[], float] = time.monotonic,
    ) -> None:
        self._gates = gates
        self._describe = describe
        self._ask = ask
        self._pause_s = pause_s
        self._clock = clock
        self._answers = [(NOT_ASKED, 0.0)] * len(gates)
        """Reason against the promotion and time of the question, for each gate. Two gates may have one name."""
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, name="gates", daemon=True)
        if gates:
            self._thread.start()

    @property
    def closed(self) -> dict[str, str]:
        """Reason of each condition that is not met, by name."""
        closed = {}
        for gate, (why, asked_s) in zip(self._gates, self._answers, strict=True):
            if why or self._clock() - asked_s > _AGE_S_MAX:
                closed[gate.name] = why or f"its last answer is more than {_AGE_S_MAX:.0f} s old"
        return closed

    def close(self) -> None:
        """Stop asking. An answer that is still awaited is ignored."""
        self._stopping.set()

    def _run(self) -> None:
        canary = None
        while not self._stopping.wait(self._pause_s if canary else min(self._pause_s, _FIRST_LOOK_S)):
            canary = self._describe()
            if canary is not None:
                for index, gate in enumerate(self._gates):
                    self._answers[index] = self._answer(gate, canary)

    def _answer(self, gate: OutsideGate, canary: dict[str, object]) -> tuple[str, float]:
        asked_s = self._clock()
        try:
            return self._ask(gate, canary), asked_s
        except Exception as error:  # noqa: BLE001  # the thread must go on, with the gate closed
            return f"it could not be asked: {error!r}", asked_s
