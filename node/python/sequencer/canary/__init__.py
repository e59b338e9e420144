"""Trial of a new version on the live log, before it answers anything.

A replica of the new version runs a copy of the active version's code, whose state it continues after its promotion.
Beside it, a trial runs the new code from a copy of that state, and compares its outputs with those in the log. So each
difference shows what the new version would have answered at that moment. `docs/guides/canary.md` tells the story.

The trial is pure, except for the clock that its caller passes. `sequencer.service` feeds it, and the operator and
`sequencer.admin` read its reports.
"""

from sequencer.canary._expectations import Expectation, read_expectation
from sequencer.canary._recount import Recount
from sequencer.canary._report import (
    CanaryReport,
    CanaryState,
    Gates,
    MessageCount,
    NewerSchema,
    Rehearsal,
    WayBack,
    unmet,
    unmet_for_rollback,
)
from sequencer.canary._trial import Trial
from sequencer.canary.outside import OutsideGate, ask_outside, read_outside_gate

__all__ = [
    "CanaryReport",
    "CanaryState",
    "Expectation",
    "Gates",
    "MessageCount",
    "NewerSchema",
    "OutsideGate",
    "Recount",
    "Rehearsal",
    "Trial",
    "WayBack",
    "ask_outside",
    "read_expectation",
    "read_outside_gate",
    "unmet",
    "unmet_for_rollback",
]
