"""Results of a replay, as plain values that can be written as JSON."""

from enum import StrEnum

import msgspec

from sequencer.canary.differences import Difference


class Omission(StrEnum):
    """Reason why an epoch was not compared."""

    NO_CODE = "no_code"
    """The replay lacks the code of its version, or of the version whose replicas ran that code."""
    NO_START = "no_start"
    """The replay has its code, but not the state with which it began."""
    NOT_REACHED = "not_reached"
    """The code has stopped before it."""
    OUT_OF_RANGE = "out_of_range"
    """It ends before the position at which the comparison begins."""


class Violation(msgspec.Struct, frozen=True, kw_only=True):
    """First state that violates a method marked with `@invariant`.

    Attributes:
        position: Position of the state. The input that caused the violation lies before it.
        invariants: What each violated invariant says.
    """

    position: int
    epoch: int
    invariants: list[str]


class EpochShare(msgspec.Struct, frozen=True, kw_only=True):
    """What was compared in one epoch.

    Attributes:
        epoch: Number of the epoch.
        is_own: Whether it was compared, with the code of its own version.
        outputs: Number of the epoch's outputs in the replayed part of the log, including the end of the epoch. If
            no code has read the epoch, this counts only up to its last progress frame.
        version: Version whose code answered; `runner` is that of the replicas, which differs after a return.
        start: Its first position, or the later one at which its replay began.
        digests: Number of compared digests, including those of its conversion and of its last state.
        omission: Why it was not compared; None if it was.
        left_out: Number of its last outputs that were not compared with the others. The next version has sent them in
            a take-over, and the replay lacks the code or the earlier state of that version.
    """

    epoch: int
    is_own: bool
    outputs: int
    version: int = 0
    runner: int = 0
    start: int = 0
    digests: int = 0
    omission: Omission | None = None
    left_out: int = 0


class ShadowReport(msgspec.Struct, frozen=True, kw_only=True):
    """Comparison of the code with another version, in epochs in which the other version was active.

    Attributes:
        causes: Number of inputs whose outputs were compared.
        differing: Number of inputs with different outputs.
        upto: Position up to which inputs could be compared.
        differences: The first differences, one for each input.
    """

    causes: int
    differing: int
    upto: int
    differences: list[Difference]


class ReplayReport(msgspec.Struct, frozen=True, kw_only=True):
    """Result of a replay.

    Attributes:
        service: Id of the service.
        version: Replayed version.
        snapshot: Position of the initial snapshot or export; None for empty state.
        begin: Position at which the replay began.
        end: Position up to which the log was applied.
        compared_from: Position at which the comparison began. The log before it was applied without a comparison.
        committed: Last recorded commit position of the node. The log behind it may still be replaced.
        frames: Number of frames from `begin` to `end`, of all sources.
        messages: Number of applied messages and queries.
        epochs: All epochs from `begin` on, compared or not.
        outputs: Total number of compared outputs.
        digests: Number of compared digests: those of progress frames, exports and conversions.
        waiting: Number of outputs that the code has computed and the log does not contain yet.
        bad_inputs: Number of messages that could not be decoded.
        difference: The first difference; None if all outputs and digests are equal.
        following: Number of differences after the first one, which may be consequences of it.
        stopped_at: Position of the input before which both the code and the service stopped; None if they did not.
        shadow: Result of the shadow comparison; None if it was not requested.
        seconds: Duration of the replay without the survey before it.
        is_from_export: Whether the replay began at a state that the service has exported.
        violation: First state that violates an invariant; None if none does.
        is_end_compared: False if the replay ends within the log, and the search for its last outputs has given up.
        undigested: Number of messages behind the last compared digest, whose effect on the state is not compared.
    """

    service: int
    version: int
    snapshot: int | None
    begin: int
    end: int
    compared_from: int
    committed: int
    frames: int
    messages: int
    epochs: list[EpochShare]
    digests: int
    waiting: int
    bad_inputs: int
    difference: Difference | None
    following: int
    stopped_at: int | None
    shadow: ShadowReport | None
    seconds: float
    is_from_export: bool = False
    violation: Violation | None = None
    is_end_compared: bool = True
    undigested: int = 0

    @property
    def outputs(self) -> int:
        """Number of compared outputs, including the ends of epochs."""
        return sum(share.outputs for share in self.epochs if share.is_own)

    @property
    def is_equal(self) -> bool:
        """Whether no difference and no violation was found. Also true if there was nothing to compare."""
        return self.difference is None and self.violation is None

    @property
    def messages_per_s(self) -> float:
        """Number of applied messages per second."""
        return self.messages / self.seconds if self.seconds > 0 else 0.0
