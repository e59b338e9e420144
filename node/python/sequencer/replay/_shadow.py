"""Compares the outputs of a version with those of another, active version, by cause and ordinal.

The kernel computes outputs in every epoch, and drops those in epochs of other versions at once. `ShadowKernel` keeps
them before that. `_matching` finds the outputs in the log for the same input, so one missing or additional output
counts as one difference, and does not affect the comparison of later inputs.
"""

from collections.abc import Callable, Sequence

from sequencer.canary.differences import Difference
from sequencer.canary.matching import Matching, Read, difference_of
from sequencer.replay._report import ShadowReport
from sequencer.state_machine import Input, Kernel, Record
from sequencer.types import Position

DIFFERENCES_KEPT = 10


class ShadowKernel(Kernel):
    """A kernel that keeps the outputs that it computes in epochs of other versions, until `take_kept`."""

    def _start(self) -> None:
        super()._start()
        self._native.keep_outputs_of(None)


class Shadow:
    """Compares the outputs of a kernel with those of another version in the log.

    Args:
        service: Id of the service.
        begin: Position from which inputs are compared.
        own_epochs: Returns whether an epoch belongs to the replayed version.
        read: Decodes a payload for display.
    """

    def __init__(
        self, service: int, *, begin: Position, own_epochs: Callable[[int], bool], read: Read
    ) -> None:
        self._begin = begin
        self._matching = Matching(service, own_epochs=own_epochs, is_early=True)
        self._read = read
        self._causes = 0
        self._differing = 0
        self._differences: list[Difference] = []

    def take(self, inputs: Sequence[Input], computed: Sequence[Record]) -> None:
        """Process a part of the log and the outputs that were computed for it."""
        for judged in self._matching.take(inputs, computed):
            if judged.cause < self._begin or not (judged.computed or judged.logged or judged.failure):
                continue
            self._causes += 1
            if not judged.is_equal:
                self._differing += 1
                if len(self._differences) < DIFFERENCES_KEPT:
                    self._differences.append(difference_of(judged, self._read))

    def report(self) -> ShadowReport:
        """Return the result so far."""
        return ShadowReport(
            causes=self._causes,
            differing=self._differing,
            upto=self._matching.upto,
            differences=self._differences,
        )
