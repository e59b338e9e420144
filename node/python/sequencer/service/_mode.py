"""The mode of a replica, which decides what it may do.

```text
CHECKING <--> CHECK_STOPPED      unchecked code stops at an input; the log skips the input
   |   `----> REJECTED           unchecked code differs from the log
   v                             it has read the whole log, and nothing there contradicts it
RUNNING  <--> STOPPED            the code stops at an input; the log skips the input, or abandons the epoch
       `----> DIVERGED           the replica differs from the log

any of the first four <--> HALTED    a replica reports a divergence; a majority outvotes it, or the next epoch begins
HALTED --> RECOMPUTED, CONTRADICTING it has computed the state again, for the next version: see `_dispute`

RUNNING --> HOLDING --> STANDBY      a switch begins; it is converted. After void, the replica runs again.
STANDBY --> CONVERTING --> RUNNING   a switch to its version begins; it is converted. After void, it stands by again.
WAITING --> RUNNING                  it has no usable snapshot, and gets the state from the base
```

The mode is a function of the kernel, of the replica's place in a switch, of the record of the code, and of the majority
after a divergence. `mode_of` is the only place that chooses it, outside of a dispute. So a restart from a snapshot
leads to the same mode again.

Invariant: nothing that may be wrong leaves a replica. It sends outputs and digests only if its code is checked, it
agrees with the log, and its service does not halt. It answers queries only if it has not stopped either. Unchecked code
leaves no trace in the log of what it has computed, not even a divergence report.

Which version answers is a separate question, which the kernel decides for each position: a replica of another version
runs, but has no outputs or answers.
"""

from enum import Enum, unique
from typing import Final

from sequencer.service._native_kernel import NativeKernel
from sequencer.state_machine import Kernel


@unique
class Stage(Enum):
    """What happens to the next frames that a replica reads.

    Attributes:
        has_state: Whether the kernel counts; otherwise it is blank.
    """

    APPLYING = "applying", True
    """The kernel applies them, or has stopped at an input while the replica reads ahead."""
    HOLDING = "holding", True
    """The kernel stands in front of a switch, and the replica reads ahead for the decision."""
    RETRACING = "retracing", True
    """The kernel applies the log up to a stop once more, so that the state in front of it can be exported."""
    STANDING_BY = "standing by", False
    """There is no state. The replica waits for a switch to its version."""
    CONVERTING = "converting", False
    """There is no state, or only a converted one that does not count yet. A switch to this version is pending."""
    RESTORING = "restoring", False
    """There is no state. The replica reads from the base up to the export that belongs to it."""
    LACKING = "lacking", False
    """There is no state, although this version is active. The replica waits for a base."""

    def __init__(self, _description: str, has_state: bool) -> None:
        self.has_state = has_state


@unique
class Mode(Enum):
    """What a replica does at the moment.

    Attributes:
        sends_outputs: Whether it sends its pending outputs.
        answers_queries: Whether it answers queries; otherwise it refuses them, and the leader asks another replica.
        takes_snapshots: Whether it may save its state.
        reports_progress: Whether it sends digests of its state, which other replicas compare with theirs.
        reports_divergence: Whether it reports that it differs from the log.
        exports: Whether it exports its state, if its version is active.
    """

    CHECKING = "checks its changed code", "snapshots"
    """The code has changed since the last start, and computes the log again to be compared with it."""
    CHECK_STOPPED = "has stopped at an input with unchecked code", ""
    """Changed code cannot handle an input. It passes its check only if no other replica has got past that input."""
    REJECTED = "has changed code that differs from the log", ""
    """Changed code has failed its check; the replica ends, and the others continue."""
    RUNNING = "runs", "outputs queries snapshots progress exports"
    """The replica applies the log, and knows of nothing that is wrong."""
    HOLDING = "holds in front of a switch", "outputs queries snapshots progress exports"
    """The replica sends what it had computed before the switch, and waits for the decision."""
    STOPPED = "has stopped at an input", "outputs progress exports"
    """The code cannot handle an input; the replica still sends what it had computed before that input."""
    DIVERGED = "differs from the log and is about to stop", "divergence"
    """An output or a digest differs from the log; the replica reports this, and ends."""
    HALTED = "halts, because another replica has diverged, and no majority is known", "snapshots"
    """Nobody knows which replicas are correct. Without a majority or a new epoch, this one computes the state again."""
    RECOMPUTED = "halts, and has computed the state again", "outputs exports"
    """That state has the same answers as the log. The replica sends the rest of an answer that the log has begun."""
    CONTRADICTING = "halts, and has computed a state that contradicts the log", "exports"
    """That state has other answers than the log, so it crosses a switch only with consent."""
    STANDBY = "is a standby", ""
    """Another version is active, and the replica has no state."""
    CONVERTING = "waits for the decision on a switch to its version", "queries"
    """The leader may send queries before the replica has read `converted`; they wait for the state."""
    WAITING = "waits for the state of its version", ""
    """The replica needs a state, and gets it from the base."""

    def __init__(self, description: str, allowed: str) -> None:
        self.description = description
        self.sends_outputs = "outputs" in allowed
        self.answers_queries = "queries" in allowed
        self.takes_snapshots = "snapshots" in allowed
        self.reports_progress = "progress" in allowed
        self.reports_divergence = "divergence" in allowed
        self.exports = "exports" in allowed


DIFFERING: Final = (Mode.REJECTED, Mode.DIVERGED, Mode.HALTED, Mode.RECOMPUTED, Mode.CONTRADICTING)
"""Modes in which the replica or its service differs from the log."""


_WITHOUT_STATE: Final = {
    Stage.STANDING_BY: Mode.STANDBY,
    Stage.CONVERTING: Mode.CONVERTING,
    Stage.RESTORING: Mode.WAITING,
    Stage.LACKING: Mode.WAITING,
}


def mode_of(
    kernel: Kernel | NativeKernel, *, is_code_new: bool, halts: bool = False, stage: Stage = Stage.APPLYING
) -> Mode:
    """Return the mode of a replica.

    Args:
        is_code_new: Whether the code has changed, and has not passed its check yet.
        halts: Whether the kernel has divergence reports that no majority has outvoted.
    """
    if not stage.has_state:
        return _WITHOUT_STATE[stage]
    if kernel.divergence is not None:
        return Mode.REJECTED if is_code_new else Mode.DIVERGED
    if halts and kernel.is_in_charge:
        return Mode.HALTED
    if kernel.stopped is not None or stage is Stage.RETRACING:
        return Mode.CHECK_STOPPED if is_code_new else Mode.STOPPED
    if is_code_new:
        return Mode.CHECKING
    # fault: old-version-answers-queries/1
    return Mode.RUNNING if stage is Stage.APPLYING else Mode.HOLDING
