"""Decides which replicas stop when their outputs or digests differ.

1. A replica whose output or digest differs from the log reports this in the log, sends nothing more, and stops.
2. The other replicas continue only once more than half of the configured number are known to agree with the log: see
   `_majority`. Otherwise the correct output is unknown, so all replicas of the active version stop. Two replicas, or an
   unknown number, have no majority against a report.
3. Reports are part of the state, so a restarted replica stops again. They count only in their own epoch: the service
   continues with the next one, whose version an operator has chosen. So a replica reads the whole log before it stops,
   and sends nothing in the meantime.
4. `_recovery` keeps the replicas of a halted service running, so that they can hand over a state.
"""

from collections.abc import Mapping
from typing import Final

from sequencer._problems import Problem, Step
from sequencer._records._bodies import read_divergence
from sequencer._records._switch_records import Converted
from sequencer.errors import SequencerError
from sequencer.state_machine import Diverged, Divergence, Input
from sequencer.state_machine.inputs import CAUSE, EPOCH, PAYLOAD, SEQUENCE
from sequencer.types import Position

NOWHERE: Final = 2**64 - 1
"""Greater than the position of any frame."""


class DivergenceError(SequencerError):
    """Replicas of a service differ: find out which one is correct before any of them continues.

    Attributes:
        position: Position of the input whose output differs, or of the state whose digest differs.
        replica: Number of the replica that differs from the log.
        expected: Hash of that replica's value.
        actual: Hash of the value in the log.
    """

    def __init__(self, message: str, *, position: Position, replica: int, expected: int, actual: int) -> None:
        super().__init__(message)
        self.position = position
        self.replica = replica
        self.expected = expected
        self.actual = actual


def own_error(divergence: Divergence) -> DivergenceError:
    """Return the error for a replica that differs from the log."""
    return _error(
        f"This replica ({divergence.replica}) differs from the log in {_what(divergence)}: its hash is "
        f"{divergence.expected:#018x}, but the log has {divergence.actual:#018x}. Replay the log up to there to find "
        "out which one is correct; if it is the log, restart this replica. It computes the state again.",
        divergence,
    )


def changed_code_error(divergence: Divergence) -> DivergenceError:
    """Return the error for a replica whose code has changed, and computes something else than the log contains."""
    return _error(
        f"The code of this replica ({divergence.replica}) has changed, and differs from the log in "
        f"{_what(divergence)}. It has sent nothing. Run the code that has answered last, with its variables and "
        "data files. To change the results, give this code a higher version, and promote it beside that one, which "
        "hands over the state.",
        divergence,
        code="code_differs",
    )


def taken_over_error(divergence: Divergence) -> DivergenceError:
    """Return the error for a replica whose epoch the next version has ended with other outputs."""
    return _error(
        f"The next version has taken over epoch {divergence.epoch}, and has answered the input at {divergence.cause} "
        f"by its own rules. So the state of this replica ({divergence.replica}) is of no use any more.",
        divergence,
        Step(
            "Leave it stopped, or start it with {command} and an empty state directory, as a standby.",
            "service canary start",
        ),
        code="epoch_taken_over",
    )


def converted_error(converted: Converted, digest: int, *, replica: int) -> DivergenceError:
    """Return the error for a replica that converts the state at a switch with another result than the log has."""
    return DivergenceError(
        f"This replica ({replica}) has converted the state at {converted.start}, where epoch {converted.epoch} begins, "
        f"and its digest is {digest:#018x}, but the log has {converted.digest:#018x}. It has sent nothing. Put the "
        "`@migrates` methods back as they were at that promotion. Code that has answered before can also start from "
        "a copy of the files `snapshot-*` in the state directory of another replica.",
        position=Position(converted.start),
        replica=replica,
        expected=digest,
        actual=converted.digest,
    )


def _what(divergence: Divergence) -> str:
    if divergence.what is Diverged.DIGEST:
        return f"the state at {divergence.cause} in epoch {divergence.epoch}"
    return f"output {divergence.k} of epoch {divergence.epoch}, caused at {divergence.cause}"


def halt_error(
    reported: Mapping[int, Divergence], *, replica: int | None, replicas: int
) -> DivergenceError | None:
    """Return the error with which the service halts, unless a majority outvotes these reports; None for none.

    Args:
        reported: Reports of the current epoch, by replica.
        replica: Number of this replica, whose own report alone does not halt it; None if it does.
        replicas: Number of replicas, for the text; 0 if it is not configured.
    """
    others = [one for number, one in reported.items() if number != replica]
    if not others:
        return None
    first = min(others, key=lambda one: (one.cause, one.replica))
    names = ", ".join(map(str, sorted(reported)))
    total = f"{replicas} " if replicas >= len(reported) else ""
    return _error(
        f"The service halts: {len(reported)} of its {total}replicas diverged from the log in epoch {first.epoch} "
        f"(replica numbers: {names}), first at {first.cause}.",
        first,
        Step("Replay the log up to there to find out which side is correct."),
        Step("{command} names the ways to continue.", "service status"),
    )


def first_doubt(reported: Mapping[int, Divergence], *, replicas: int) -> int:
    """Return the position of the first output in an epoch that may be wrong; `NOWHERE` if most have not reported.

    Args:
        reported: Reports of one epoch, by replica.
        replicas: Number of replicas; 0 if it is not configured, and then one report is enough.
    """
    if not reported or 2 * len(reported) < replicas:
        return NOWHERE
    # A report about an output has its position. A wrong digest may be as old as the state.
    return min(one.cause if one.what is Diverged.OUTPUT else 0 for one in reported.values())


def read_report(item: Input) -> Divergence:
    """Decode a divergence report, or the frame that abandons an epoch."""
    replica, what, expected, actual = read_divergence(item[PAYLOAD])
    return Divergence(
        item[EPOCH], item[SEQUENCE], Position(item[CAUSE]), replica, Diverged(what), expected, actual
    )


def _error(
    text: str, divergence: Divergence, *steps: Step, code: str = "service_diverged"
) -> DivergenceError:
    facts = {"position": divergence.cause, "replica": divergence.replica}
    return Problem(code, text, facts, steps).error(
        DivergenceError,
        position=Position(divergence.cause),
        replica=divergence.replica,
        expected=divergence.expected,
        actual=divergence.actual,
    )
