"""Compares a version that computes its state from the start of the log with the active one.

Its own rules apply to all past messages. So each message that it answers differently is counted, also if the difference
only follows from an earlier one.
"""

from collections.abc import Sequence

from sequencer._native import decode_inputs
from sequencer.canary._comparison import Comparison, decoding_of
from sequencer.canary._expectations import Expectation
from sequencer.canary._report import Rehearsal
from sequencer.canary.decoding import NO_CLASSES, Classes
from sequencer.canary.matching import Matching
from sequencer.state_machine import Kernel, StateMachine
from sequencer.types import Position


class Recount(Comparison):
    """Comparison of a replica's own kernel with the log.

    Args:
        service: Id of the service.
        kernel: The kernel, before it applies more of the log.
        machines: State machines of the new version.
        expectations: Intended differences.
        declared: Classes of outputs that the state machines may lack, by schema id and version; it may grow.

    Attributes:
        rehearsal: A promotion converts nothing.
    """

    rehearsal = Rehearsal(seconds=0.0)

    def __init__(
        self,
        service: int,
        kernel: Kernel,
        machines: Sequence[type[StateMachine]],
        expectations: Sequence[Expectation],
        declared: Classes = NO_CLASSES,
    ) -> None:
        super().__init__(service, decoding_of(machines, declared), expectations)
        self._matching = Matching(service, own_epochs=lambda _: False)
        self._is_over = False
        self._begin = self.since = kernel.position
        kernel.keep_outputs_of(None)

    @property
    def is_whole(self) -> bool:
        """Whether all past messages are counted: the kernel began at the start of the log, and has not restarted."""
        return self._begin == 0 and not self._is_over

    def read(self, kernel: Kernel, frames: bytes, at: Position) -> None:
        """Compare a part of the log that the kernel has applied."""
        if self._is_over:
            return
        inputs, _ = decode_inputs(
            frames, at=at, previous_term=0, kinds=kernel.kinds, schemas=kernel.schemas, service=self._service
        )
        self._decoding.learn(kernel.emitted_schemas)
        for judged in self._matching.take(inputs, kernel.take_kept()):
            if judged.cause < self._begin:
                continue
            count = self._count(judged.item, kernel.schemas)
            count.compared += 1
            if judged.is_equal:
                continue
            if (difference := self._unexpected(judged)) is None:
                count.expected += 1
            else:
                self._note(count, difference)

    def restart(self) -> None:
        """End the comparison: the replica starts again, to answer for a halted version."""
        self._is_over = True
