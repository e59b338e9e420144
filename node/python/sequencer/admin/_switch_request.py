"""What all methods of switching share: the request, and its refusal."""

from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from sequencer._problems import Problem
from sequencer.admin._switch import Switch
from sequencer.canary import Gates
from sequencer.errors import ConfigError, FailedError
from sequencer.verdict import Terms
from sequencer.verdict.consents import CONDITIONS, FEWER_REPLICAS, NEWER_OUTPUTS, NO_WAY_BACK, WITHDRAWN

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


def read_consents(accept: Collection[str], terms: Terms, gates: Gates) -> tuple[Terms, Gates]:
    """Return terms and gates that accept some names.

    Raises:
        ConfigError: A name stands for any loss.
    """
    names = {accept} if isinstance(accept, str) else set(accept)
    if "*" in names:
        raise ConfigError(
            "A consent names one loss. Leave out `*`: the refusal then names each.", path="accept"
        )
    terms = replace(
        terms,
        may_lose=tuple(sorted(names - CONDITIONS)),
        reinstate=WITHDRAWN in names,
        allow_unseen=FEWER_REPLICAS in names,
    )
    return terms, replace(
        gates,
        needs_way_back=gates.needs_way_back and NO_WAY_BACK not in names,
        readers_know=gates.readers_know or NEWER_OUTPUTS in names,
    )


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
