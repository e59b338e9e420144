"""What all methods of switching share: the request, and its refusal."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from sequencer._problems import Problem
from sequencer.admin._switch import Switch
from sequencer.canary import Gates
from sequencer.errors import FailedError
from sequencer.verdict import Terms

REHEARSAL_S: Final = 30.0
"""Longest wait for a rehearsal, if the caller does not wait for the switch itself."""
_DEFAULT_GATES: Final = Gates()


@dataclass(frozen=True, kw_only=True)
class SwitchRequest:
    """The arguments that all switches share; `Canary.promote` describes them."""

    terms: Terms
    gates: Gates = _DEFAULT_GATES
    code: str = ""
    other_code: bool = False
    at: int = 0
    timeout_s: float = 0.0
    wait_s: float
    on_progress: Callable[[Switch], None]


class UnmetConditionsError(FailedError):
    """The reports of the replicas do not allow a promotion or a rollback. Nothing has changed.

    Attributes:
        unmet: The conditions that are not met, as sentences without a full stop.
    """

    def __init__(self, what: str, unmet: list[str], advice: str = "") -> None:
        problem = Problem("conditions_unmet", f"{what}: {'; '.join(unmet)}.", {"unmet": unmet}).within(
            "", advice
        )
        super().__init__(problem.render())
        self.unmet = unmet
        problem.attach(self)
