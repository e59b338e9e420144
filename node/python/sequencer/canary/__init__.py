"""Trial of a new version on the live log, before it answers anything.

The trial runs in rounds. Each one converts the state that the active version has at a marker, runs the new code from
there, and compares its outputs with those in the log. At the next marker, it compares the state and the answers to
sampled queries. `docs/reference/versions.md` describes what is compared.

The trial is pure, except for the clock that its caller passes. `sequencer.service` feeds it, and `sequencer.verdict`
judges its reports.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from sequencer.canary._report import (
    CanaryReport,
    CanaryState,
    Gates,
    MessageCount,
    NewerSchema,
    Rehearsal,
    Round,
    WayBack,
    unmet,
    unmet_for_rollback,
)
from sequencer.canary.differences import Mismatch

if TYPE_CHECKING:
    from sequencer.canary._expectations import Expectation, read_expectation
    from sequencer.canary._recount import Recount
    from sequencer.canary._trial import Trial
    from sequencer.canary.outside import OutsideGate, ask_outside, read_outside_gate

__all__ = [
    "CanaryReport",
    "CanaryState",
    "Expectation",
    "Gates",
    "MessageCount",
    "Mismatch",
    "NewerSchema",
    "OutsideGate",
    "Recount",
    "Rehearsal",
    "Round",
    "Trial",
    "WayBack",
    "ask_outside",
    "read_expectation",
    "read_outside_gate",
    "unmet",
    "unmet_for_rollback",
]

_LOADED_ON_USE = ("outside", "_expectations", "_recount", "_trial")
"""Modules with the other public names. They load the SDK, which nodes do not need to judge reports."""

if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        for module in _LOADED_ON_USE if name in __all__ else ():
            if found := getattr(import_module(f"{__name__}.{module}"), name, None):
                return found
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
