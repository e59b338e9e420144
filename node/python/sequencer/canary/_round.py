"""One round of a trial, as its worker runs it. Commands and results are plain values, which can cross a pipe.

1. `Begin` converts the state of the active version, rehearses the way back, and checks the converted state.
2. `Frames` are applied, and the outputs of each input are compared with those in the log.
3. After an unexpected difference, or a failure of the new code, the states differ as well. So no later input counts.
4. `End` arrives at the position of the next round, with the facts about the active version's state there. The round is
   over once the log has shown all outputs before that position.

Invariant: state and queries are compared at the end of each round without an unexpected difference. A declared
difference of outputs excuses no attribute, and no gate accepts an unexpected one.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass

import msgspec

from sequencer._native import decode_inputs
from sequencer._system._migration_times import SlowMigration, noting_slow_migrations
from sequencer._text._quotes import describe_exception
from sequencer.canary._comparison import Comparison
from sequencer.canary._expectations import Expectation
from sequencer.canary._rehearsal import Rehearsed, TrialKernel
from sequencer.canary._report import MessageCount, NewerSchema
from sequencer.canary._state_check import find_mismatches
from sequencer.canary.decoding import Decoding
from sequencer.canary.differences import Difference, Mismatch, What
from sequencer.canary.matching import Judged, Matching, read_input
from sequencer.state_machine import HandoverError, Input, Kernel, Record, StoppedError
from sequencer.state_machine.exports import Export, Query
from sequencer.state_machine.inputs import (
    AT,
    CAUSE,
    KIND,
    KINDS,
    KINDS_OF_INPUT,
    SCHEMA_ID,
    SCHEMA_VERSION,
    SOURCE_ID,
    TIME_BYTES,
)
from sequencer.types import FrameKind, Position


class Begin(msgspec.Struct, tag=True):
    """First command of a round.

    Attributes:
        queries: Queries to compare, if the worker makes the export itself.
    """

    queries: Sequence[Query] = ()


class Frames(msgspec.Struct, tag=True):
    """The next part of the log."""

    at: int
    data: bytes


class End(msgspec.Struct, tag=True):
    """The active version's state, without its values, at the end of the frames so far."""

    export: Export


Command = Begin | Frames | End


class Begun(msgspec.Struct, kw_only=True):
    """Result of `Begin`; see `Rehearsed`.

    Attributes:
        cost_s: Duration of the whole command.
        violations: Invariants that the converted state violates.
        slow: See `Round`.
    """

    export: Export
    cost_s: float
    convert_s: float
    digest: int
    problem: str
    lost: list[str]
    lost_back: list[str]
    way_back: str
    violations: list[str]
    slow: list[SlowMigration] = []


class Result(msgspec.Struct, kw_only=True):
    """What a round has found since its last result. Each command has one.

    Attributes:
        violations: Invariants that the state violates at the end of the round.
        timings: Samples of the time for one message, in seconds.
        has_changed: Whether the state of the service may have changed since the start of the round.
        unreadable: The first message behind a halt that the code cannot read, as a sentence; empty for none.
        is_over: Whether everything up to `End` was compared.
        failure: Why the worker has ended, as a sentence; empty if it has not.
        is_killed: Whether something outside of the worker has ended it, so that the code is not to blame.
    """

    begun: Begun | None = None
    messages: dict[int, MessageCount] = {}
    differences: list[Difference] = []
    newer: list[NewerSchema] = []
    mismatches: list[Mismatch] = []
    violations: list[str] = []
    timings: list[float] = []
    has_changed: bool = False
    unreadable: str = ""
    is_over: bool = False
    failure: str = ""
    is_killed: bool = False


@dataclass(frozen=True, kw_only=True)
class RoundSettings:
    """What all rounds of a trial share; `Trial` describes the fields."""

    service: int
    decoding: Decoding
    expectations: Sequence[Expectation]
    reads: Mapping[int, int]
    apply: Callable[[TrialKernel, bytes, Position], object]
    take_timings: Callable[[], list[float]]
    clock: Callable[[], float]


class RoundRunner(Comparison):
    """Executes the commands of one round.

    Args:
        rehearse: Converts the state, given the queries of `Begin`.
        request: Position of the marker. If the state is older, the active version has halted.
    """

    _export: Export
    _matching: Matching

    def __init__(
        self, settings: RoundSettings, rehearse: Callable[[Sequence[Query]], Rehearsed], request: int
    ) -> None:
        super().__init__(settings.service, settings.decoding, settings.expectations)
        self._settings = settings
        self._rehearse: Callable[[Sequence[Query]], Rehearsed] | None = rehearse
        self._request = request
        self._kernel: TrialKernel | None = None
        self._schemas: frozenset[int] = frozenset()
        self._emitted: Mapping[tuple[int, int], type[msgspec.Struct]] = {}
        self._end: int | None = None
        self._spoiled_at: int | None = None
        """Outputs for later inputs prove nothing."""
        self._changed_at: int | None = None
        """Input of the first expected difference."""
        self._stop: tuple[Difference, Input | None] | None = None
        """Failure of the new code at an input that the active version may yet fail at, too."""
        self._at_end = Result()
        self._unreadable: dict[int, tuple[int, int]] = {}
        """Schema id and version of the messages behind a halt that the code cannot read, by position."""
        self._has_changed = False

    def run(self, command: Command) -> Result:
        """Execute a command. After a failure, no other one may follow."""
        result = Result()
        try:
            if isinstance(command, Begin):
                self._begin(command.queries, result)
            elif isinstance(command, Frames):
                self._read(command.data, Position(command.at))
            else:
                self._check_end(command.export)
        except Exception as error:  # noqa: BLE001  # the replica must go on, whatever the new code does
            return Result(failure=describe_exception(error))
        if self._end is not None and self._matching.upto >= self._end:
            result.is_over, result.violations = True, self._at_end.violations
            if self._spoiled_at is None:
                result.mismatches = self._at_end.mismatches
        result.messages, result.differences = self.messages, self.differences
        result.newer, result.timings = list(self.newer.values()), self._settings.take_timings()
        result.has_changed, result.unreadable = self._has_changed, self._describe_unreadable()
        self._forget()
        return result

    @property
    def _is_halted(self) -> bool:
        """Whether the active version has halted in front of an input, and has not got past it since."""
        return self._matching.upto <= self._export.position < self._request

    def _begin(self, queries: Sequence[Query], result: Result) -> None:
        rehearse, self._rehearse = self._rehearse, None
        assert rehearse is not None  # noqa: S101  # a round begins once
        began_s = self._settings.clock()
        with noting_slow_migrations() as slow:
            found = rehearse(queries)
        export = self._export = msgspec.structs.replace(found.export, state=memoryview(b""))
        self._schemas = frozenset(export.schemas) | frozenset(self._settings.reads)
        # Whether declared differences explain everything shows only with all outputs.
        self._matching = Matching(self._service, own_epochs=lambda _: False, is_early=not self._expectations)
        self._matching.begin(export.epoch, export.k, export.position)
        kernel, violations = found.kernel, []
        if kernel is not None:
            result.mismatches, violations = self._mismatches(kernel, export), kernel.violations()
        if kernel is None or self._is_halted:
            self._spoil(export.position - 1)
        else:
            self._kernel = kernel
            self._schemas |= kernel.schemas if isinstance(kernel, Kernel) else frozenset()
            kernel.keep_outputs_of(None)
            # The copy of an observer also contains outputs of the old code that were not in the log yet.
            kernel.pass_over(export.position)
            kernel.take_kept()
        result.begun = Begun(
            export=export,
            cost_s=self._settings.clock() - began_s,
            convert_s=found.convert_s,
            digest=found.digest,
            problem=found.problem,
            lost=list(found.lost),
            lost_back=list(found.lost_back),
            way_back=found.way_back,
            violations=violations,
            slow=slow,
        )

    def _mismatches(self, kernel: TrialKernel, export: Export) -> list[Mismatch]:
        since = self._export.position
        return list(find_mismatches(kernel, export, self._expectations, self._decoding, since=since))

    def _check_end(self, export: Export) -> None:
        self._end, kernel, self._kernel = export.position, self._kernel, None
        if kernel is not None and self._spoiled_at is None:
            self._at_end = Result(mismatches=self._mismatches(kernel, export), violations=kernel.violations())
        self._matching.expect(export.epoch, export.k, export.position)
        self._judge_all((), ())

    def _read(self, frames: bytes, at: Position) -> None:
        inputs, times = decode_inputs(
            frames, at=at, previous_term=0, kinds=KINDS, schemas=self._schemas, service=self._service
        )
        self._notice(inputs, int.from_bytes(times[-TIME_BYTES // 2 :], "little"))
        computed: Sequence[Record] = ()
        if self._kernel is not None and self._spoiled_at is None:
            computed = self._apply(self._kernel, inputs, frames, at)
        else:
            # Behind a halt, the inputs would wait without a limit.
            inputs = [
                item
                for item in inputs
                if item[KIND] != FrameKind.MESSAGE and item[SOURCE_ID] == self._service
            ]
        self._judge_all(inputs, computed)

    def _notice(self, inputs: Sequence[Input], time_ns: int) -> None:
        """Note skips, messages that the code cannot read, and whether the state of the service changes."""
        export, reads, is_halted = self._export, self._settings.reads, self._is_halted
        self._has_changed |= not is_halted and 0 < export.timer_due_ns <= time_ns
        for item in inputs:
            is_own = item[SOURCE_ID] == self._service
            if item[KIND] == FrameKind.SKIP and is_own:
                self._on_skip(item[CAUSE])
            elif not 1 << item[KIND] & KINDS_OF_INPUT or item[SCHEMA_ID] not in self._schemas:
                pass
            elif not is_halted:
                self._has_changed = True
            elif (
                item[KIND] != FrameKind.SEQUENCED_QUERY
                and 0 < reads.get(item[SCHEMA_ID], 0) < item[SCHEMA_VERSION]
            ):
                self._unreadable[item[AT]] = item[SCHEMA_ID], item[SCHEMA_VERSION]

    def _on_skip(self, position: int) -> None:
        """The active version has left out an input that the new code may have applied."""
        self._unreadable.pop(position, None)
        if position >= self._export.position:
            self._spoil(position - 1)
            self._has_changed |= position == self._export.position or not self._is_halted
            if self._stop is not None and self._stop[0].position >= position:
                self._stop = None

    def _spoil(self, position: int) -> None:
        self._spoiled_at = position if self._spoiled_at is None else min(self._spoiled_at, position)

    def _describe_unreadable(self) -> str:
        if not self._unreadable:
            return ""
        position, (schema_id, version) = next(iter(self._unreadable.items()))
        return (
            f"the unanswered message at position {position} has version {version} of schema {schema_id}, but this "
            f"code reads only up to version {self._settings.reads[schema_id]} ({len(self._unreadable)} such messages); "
            "skip them, or deploy corrected code that reads them"
        )

    def _apply(
        self, kernel: TrialKernel, inputs: Sequence[Input], frames: bytes, at: Position
    ) -> list[Record]:
        try:
            self._settings.apply(kernel, frames, at)
        except StoppedError as error:
            self._spoil(error.position - 1)
            # The copy of an observer has switched early, so it stops at a frame that plans its promotion.
            if isinstance(error, HandoverError):
                self._has_changed = True
            else:
                self._note_stop(error, next((one for one in inputs if one[AT] == error.position), None))
        if isinstance(kernel, Kernel):
            self._emitted = kernel.emitted_schemas
        return kernel.take_kept()

    def _note_stop(self, error: StoppedError, item: Input | None) -> None:
        cause = error.__cause__
        difference = Difference(
            what=What.STOP,
            position=error.position,
            cause=error.position,
            epoch=self._export.epoch,
            k=0,
            input=None if item is None else read_input(item, self._decoding.read),
            detail=str(error) if cause is None else describe_exception(cause),
        )
        self._stop = difference, item

    def _judge_all(self, inputs: Sequence[Input], computed: Sequence[Record]) -> None:
        # The classes of the new code take precedence over those that an observer has emitted.
        self._decoding.learn(self._emitted)
        for judged in self._matching.take(inputs, computed):
            self._judge(judged)
        self._has_changed |= self._export.position < self._request and not self._is_halted
        if self._stop is not None and self._stop[0].position < self._matching.upto:
            (difference, item), self._stop = self._stop, None
            # After an earlier difference, the failure may follow from it.
            if self._spoiled_at == difference.position - 1:
                count = self._count(item, self._schemas)
                count.compared += 1
                self._note(count, difference)

    def _judge(self, judged: Judged) -> None:
        cause = judged.cause
        if cause < self._export.position or (self._end is not None and cause >= self._end):
            return
        self._has_changed = True
        if self._spoiled_at is not None and cause > self._spoiled_at:
            return
        count = self._count(judged.item, self._schemas)
        count.compared += 1
        if judged.is_equal:
            return
        difference = self._unexpected(judged)
        if difference is None:
            # The comparison goes on. Otherwise a change that concerns most inputs would hide a fault in a few.
            count.expected += 1
            self._changed_at = cause if self._changed_at is None else self._changed_at
            return
        self._spoil(cause)
        if self._changed_at is not None:
            detail = f"It may follow from the expected difference for the input at {self._changed_at}."
            difference = msgspec.structs.replace(difference, detail=f"{difference.detail} {detail}".lstrip())
        self._note(count, difference)
