"""Runs a new version from copies of the active version's state, and compares its outputs with the log.

1. The trial begins with a copy of the state of the observer, the replica's copy of the active version's code.
2. It applies the same frames. Each input whose outputs differ from those in the log is a difference.
3. After a difference, the states of the two versions differ as well, and later differences may follow from it. So the
   trial skips all inputs until it has begun again from a new copy. This also happens after an input at which the new
   code fails.
4. After an expected difference, the trial also begins again soon, but compares meanwhile: otherwise a change that
   concerns most inputs would hide a fault in a few. An unexpected difference then names the expected one before it.
5. Only the version that is to be continued counts. If another one becomes active, all results are dropped.

Copies take time in proportion to the state, so the trial spends at most a tenth of the time on them.
"""

import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final

import msgspec

from sequencer.canary._comparison import Comparison
from sequencer.canary._expectations import Expectation
from sequencer.canary._rehearsal import rehearse
from sequencer.canary._report import CanaryReport, Rehearsal
from sequencer.canary.differences import Difference, What
from sequencer.canary.matching import Judged, Matching, read_input
from sequencer.state_machine import HandoverError, Input, Kernel, StateMachine, StoppedError
from sequencer.state_machine.inputs import AT
from sequencer.types import Position

_COPY_SHARE: Final = 10
"""A copy of the state is made at the earliest after this multiple of the time that the last one took."""
_WAY_BACK_S_MIN: Final = 0.25
_WAY_BACK_S_MAX: Final = 60.0
"""Times between two rehearsals of the way back: the first ones follow sooner."""


Apply = Callable[[Kernel, bytes, Position], object]
"""Applies frames to a kernel."""


class _Run(msgspec.Struct):
    """Comparison from one copy of the state on."""

    begin: int
    spoiled_at: int | None = None
    """Outputs for later inputs prove nothing."""
    changed_at: int | None = None
    """Input of the first expected difference."""


class Trial(Comparison):
    """Trial of a new version.

    Args:
        service: Id of the service.
        machines: State machines of the new version and of previous ones, for names in reports.
        expectations: Intended differences.
        apply: Applies frames to the new version; a caller may measure the time.
        clock: Monotonic clock, in seconds.

    Attributes:
        rehearsal: Newest rehearsal of the promotion.
    """

    def __init__(
        self,
        service: int,
        machines: Sequence[type[StateMachine]],
        expectations: Sequence[Expectation] = (),
        *,
        apply: Apply = Kernel.apply_frames,
        clock: Callable[[], float] = time.perf_counter,
    ) -> None:
        super().__init__(service, machines, expectations)
        self._apply = apply
        self._clock = clock
        self._kernel: Kernel | None = None
        self._matching = self._new_matching()
        self._runs: deque[_Run] = deque()
        self._next_copy_s = self._next_way_back_s = 0.0
        self._way_back_pause_s = _WAY_BACK_S_MIN
        self.rehearsal: Rehearsal | None = None
        self._continues = 0

    def resume(self, report: CanaryReport) -> None:
        """Keep what the same code has found before a restart, as long as the same version is active."""
        super().resume(report)
        self._continues = report.continues

    def read(self, observer: Kernel, frames: bytes, at: Position) -> None:
        """Compare a part of the log, which the observer has already applied."""
        self._follow(observer)
        kernel = self._kernel
        if kernel is not None:
            inputs = self._inputs(observer, frames, at)
            computed = []
            if kernel.stopped is None:
                try:
                    self._apply(kernel, frames, at)
                    computed = kernel.take_kept()
                except StoppedError as error:
                    self._on_stop(kernel, error, inputs, at)
            # The copy that runs the new code has not emitted the messages of the active version.
            self._decoding.learn(observer.emitted_schemas)
            for judged in self._matching.take(inputs, computed):
                self._judge(judged, kernel)
        self.turn(observer)

    def turn(self, observer: Kernel) -> None:
        """Begin, or begin again, if that is due; the observer has applied the same part of the log."""
        self._follow(observer)
        now_s, kernel = self._clock(), self._kernel
        if now_s < self._next_copy_s:
            return
        if kernel is None or self._runs[-1].spoiled_at is not None or self._runs[-1].changed_at is not None:
            self._begin(observer, now_s)
        elif now_s >= self._next_way_back_s:
            self._rehearse(observer, now_s)

    def restart(self) -> None:
        """Begin again, because the observer has returned to an earlier position."""
        self._kernel = None
        self._matching = self._new_matching()
        self._runs.clear()

    def _follow(self, observer: Kernel) -> None:
        """Begin from nothing if another version has become active."""
        if observer.is_observer and observer.acting.version != self._continues:
            self._continues = observer.acting.version
            self.restart()
            self._forget()
            self.rehearsal, self._next_copy_s, self._next_way_back_s = None, 0.0, 0.0

    def _new_matching(self) -> Matching:
        # Whether declared differences explain everything shows only with all outputs.
        return Matching(self._service, own_epochs=lambda _: False, is_early=not self._expectations)

    def _begin(self, observer: Kernel, now_s: float) -> None:
        """Begin with a copy of the observer's state."""
        kernel = self._rehearse(observer, now_s)
        if kernel is not None:
            kernel.keep_outputs_of(None)
            # The copy also contains outputs of the observer that were not in the log yet.
            kernel.pass_over(kernel.position)
            kernel.take_kept()
            self._decoding.learn(observer.emitted_schemas)
            self._kernel = kernel
            self._runs.append(_Run(observer.position))
            if self.since is None:
                self.since = observer.position

    def _rehearse(self, observer: Kernel, began_s: float) -> Kernel | None:
        """Rehearse the promotion, and now and then the way back; return the kernel that continues the state."""
        checks_way_back = began_s >= self._next_way_back_s
        result, kernel = rehearse(observer, checks_way_back=checks_way_back, clock=self._clock)
        if self.rehearsal is not None and not checks_way_back and not result.problem:
            known = self.rehearsal
            result = Rehearsal(seconds=result.seconds, lost=known.lost, way_back=known.way_back)
        self.rehearsal = result
        now_s = self._clock()
        self._next_copy_s = now_s + (now_s - began_s) * _COPY_SHARE
        if checks_way_back:
            # Early states may be empty, and lose nothing.
            self._way_back_pause_s = min(2 * self._way_back_pause_s, _WAY_BACK_S_MAX)
            self._next_way_back_s = now_s + self._way_back_pause_s
        return kernel

    def _on_stop(self, kernel: Kernel, error: StoppedError, inputs: Sequence[Input], at: Position) -> None:
        """Note that the new code fails at an input that the active version has handled."""
        run = self._runs[-1]
        if run.spoiled_at is not None:
            return
        # The kernel has not returned the outputs for earlier inputs in this part either.
        run.spoiled_at = at - 1
        # The copy has switched early, so it stops at a frame that plans its promotion. That is no fault of the code.
        if not isinstance(error, HandoverError):
            item = next((item for item in inputs if item[AT] == error.position), None)
            cause = error.__cause__
            difference = Difference(
                what=What.STOP,
                position=error.position,
                cause=error.position,
                epoch=kernel.epoch,
                k=0,
                input=None if item is None else read_input(item, self._reader(kernel)),
                detail=str(error) if cause is None else f"{type(cause).__name__}: {cause}",
            )
            count = self._count(item, kernel)
            count.compared += 1
            self._note(count, difference)

    def _judge(self, judged: Judged, kernel: Kernel) -> None:
        runs = self._runs
        while len(runs) > 1 and runs[1].begin <= judged.cause:
            runs.popleft()
        run = runs[0]
        if judged.cause < run.begin or (run.spoiled_at is not None and judged.cause > run.spoiled_at):
            return
        count = self._count(judged.item, kernel)
        count.compared += 1
        if judged.is_equal:
            return
        difference = self._unexpected(judged, kernel)
        if difference is None:
            count.expected += 1
            run.changed_at = judged.cause if run.changed_at is None else run.changed_at
            return
        run.spoiled_at = judged.cause
        if run.changed_at is not None:
            detail = f"It may follow from the expected difference for the input at {run.changed_at}."
            difference = msgspec.structs.replace(difference, detail=detail)
        self._note(count, difference)
