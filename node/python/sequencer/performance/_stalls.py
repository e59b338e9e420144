"""Says why a replica makes no progress."""

from typing import NamedTuple

from sequencer._problems import Step
from sequencer._text._units import duration_text
from sequencer.performance._window import FRESH_S, Window


class Stall(NamedTuple):
    """The reason as a clause, the code that is its cause, and the steps."""

    why: str
    handler: str
    steps: tuple[Step, ...]


def explain_stall(window: Window, replica: int) -> Stall:
    """Return what the last sample of a replica, or its silence, says about its stall."""
    look, sample, age_s = window.now, window.arrivals[replica][-1].sample, window.age_s(replica)
    if sample.is_halted and replica in look.connected:
        step = Step("{command} shows the error, and the commands that repair the service.", "status")
        return Stall(f"it has halted at position {sample.position}", "", (step,))
    if age_s > FRESH_S / 2 and replica not in look.connected:
        why = "no replica is connected"
        if look.connected:
            why = f"replica {replica} is not connected"
            why += f", and it needs {look.agree} that agree" if look.agree > 1 else ""
        return Stall(
            why, "", (Step(f"Start a replica; the log of replica {replica} says why it has ended."),)
        )
    if age_s > FRESH_S / 2:
        advice = (
            "Its process is paused, lacks memory, or runs one long call of native code, such as a regular "
            "expression. Look at the process, or restart it."
        )
        last = f", when `{sample.running}` was running" if sample.running else ""
        return Stall(
            f"replica {replica} has been silent for {duration_text(age_s)}{last}",
            sample.running,
            (Step(advice),),
        )
    stalled, where = duration_text(window.stalled_s(replica)), f" at {sample.where}" if sample.where else ""
    if sample.running:
        steps = (
            Step(
                f"The log of replica {replica} has the stack, and {{command}} shows the input.",
                "trace",
                (str(sample.position),),
            ),
            Step(
                "If the handler never ends, correct it, kill the replicas, and start them with the same version."
            ),
        )
        # The stack tells which of several state machines has the input.
        method = sample.inside if sample.inside in sample.running.split(" + ") else sample.running
        return Stall(f"`{method}` has been running for {stalled}{where}", sample.running, steps)
    if sample.inside:
        advice = (
            "Inputs wait while a replica answers a query, checks an invariant or saves its state. "
            f"Make `{sample.inside}` faster; the log of replica {replica} has the stack."
        )
        return Stall(
            f"`{sample.inside}` has kept it from its inputs for {stalled}{where}",
            sample.inside,
            (Step(advice),),
        )
    advice = f"The log of replica {replica} shows what it does. Check its disk and its connections."
    return Stall(f"replica {replica} has processed nothing for {stalled}", "", (Step(advice),))
