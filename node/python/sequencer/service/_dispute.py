"""An epoch with a divergence that no majority outvotes, and the state with which another version can continue it.

No state in memory can be trusted then, and no snapshot that only one replica has seen. So the replica computes the
state again, with the code of the epoch:

1. It begins at the last agreed state: a snapshot at a marker in front of the first difference, whose digest all
   replicas have compared; otherwise the base; otherwise the registration.
2. It stands still in front of the first difference, and reads ahead for the last input that the log has answered.
3. It applies the log up to there, and compares its outputs with the log. The next version begins at that position.

Invariants:
1. Each input is booked once, by the version that has answered it. No later rule changes the past.
2. A state that does not reproduce every answer in the log crosses only with consent: its export names that as a loss.
3. The state reaches no snapshot, digest or answer to a query.
"""

from typing import Final, Literal

import msgspec

from sequencer._records._anchors import anchor_at
from sequencer._records._bodies import read_promotion
from sequencer.hosting.service_frames import frames_of_service
from sequencer.service._divergence import DivergenceError
from sequencer.service._mode import Mode
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._read_ahead import ReadAhead
from sequencer.state_machine import Kernel
from sequencer.state_machine.exports import read_export, write_export
from sequencer.state_machine.inputs import CAUSE, EPOCH, KIND, PAYLOAD, SEQUENCE
from sequencer.types import FrameKind, Position
from sequencer.verdict.service_facts import DISPUTED_ANSWERS

_YIELD_S: Final = 3.0
"""Time that a replica whose state contradicts the log leaves to others, which may export one that does not."""


class _NoDigests:
    """Makes an engine omit its digests. The log has disputed ones, and only its first difference is recorded."""

    def begin(self, _position: int) -> Literal["omitted"]:
        return "omitted"


class Dispute:
    """See the module's description.

    Attributes:
        epoch: The epoch.
        error: Says which replicas differ.
        first: Position of the first difference.
        limit: The kernel stands still at the first frame from here on.
        answered_to: The log has no answer to an input from here on, and no later progress.
        last_k: Sequence of the last output of the epoch in the log.
        announced: Versions of the epochs that frames have announced since, by epoch; None if a frame names none.
        read_through: The `ReadAhead` that has reached the end of the log.
        is_hopeless: Whether the state cannot be computed, for lack of log or code.
    """

    def __init__(self, service: int, epoch: int, first: Position, error: DivergenceError) -> None:
        self._service = service
        self.epoch = epoch
        self.error = error
        self.first = self.limit = self.answered_to = first
        self.last_k = 0
        self.announced: dict[int, int | None] = {}
        self.read_through: ReadAhead | None = None
        self.is_hopeless = False
        self._asked_s: float | None = None

    def follow(self, kernel: Kernel | NativeKernel) -> None:
        """Prepare a new kernel."""
        kernel.copy_with(_NoDigests())

    def bytes_before_limit(self, frames: bytes, at: Position) -> int:
        """Return how much of a part of the log the kernel may apply."""
        if self.limit >= at + len(frames):
            return len(frames)
        end = at
        while end < self.limit and (frame := anchor_at(frames, at, end)) is not None:
            end = frame.end
        return end - at

    def read(self, kernel: Kernel | NativeKernel, frames: bytes, at: Position) -> None:
        """Process a part of the log behind a kernel that stands still."""
        if kernel.admitted[0] == self.epoch:
            self.last_k = max(self.last_k, kernel.admitted[1])
        for item in frames_of_service(frames, at, service=self._service):
            kind, epoch = item[KIND], item[EPOCH]
            if epoch == self.epoch and kind == FrameKind.OUTPUT:
                self.last_k = max(self.last_k, item[SEQUENCE])
                self.answered_to = Position(max(self.answered_to, item[CAUSE] + 1))
            elif epoch == self.epoch and kind == FrameKind.PROGRESS:
                self.answered_to = Position(max(self.answered_to, item[CAUSE]))
            elif epoch == self.epoch and kind == FrameKind.OUTPUT_END:
                self.announced.setdefault(epoch + 1, None)
            elif epoch > self.epoch and kind in (FrameKind.PROMOTE, FrameKind.ROLLBACK):
                self.announced[epoch] = read_promotion(item[PAYLOAD]) if kind == FrameKind.PROMOTE else None
            elif kind == FrameKind.CANCEL:
                self.announced.pop(epoch, None)

    def mode(self, kernel: Kernel | NativeKernel, ahead: ReadAhead | None) -> Mode:
        """Return the mode of the replica."""
        is_read = ahead is not None and ahead is self.read_through
        if ahead is None or not is_read or kernel.stopped is not None or kernel.position < self.answered_to:
            return Mode.HALTED
        return Mode.RECOMPUTED if kernel.divergence is None and not ahead.differs else Mode.CONTRADICTING

    def may_export(self, mode: Mode, now_s: float) -> bool:
        """Return whether to answer a request for an export now."""
        if mode is not Mode.CONTRADICTING:
            return mode.exports
        self._asked_s = now_s if self._asked_s is None else self._asked_s
        return now_s - self._asked_s >= _YIELD_S

    def on_exported(self) -> None:
        """Note that the log has answered a request."""
        self._asked_s = None

    def amend(self, data: bytes, mode: Mode) -> bytes:
        """Return an export as the next version gets it."""
        if mode is Mode.RECOMPUTED:
            return data
        export = read_export(data)
        dropped = (*export.dropped, DISPUTED_ANSWERS)
        return write_export(msgspec.structs.replace(export, k=self.last_k, dropped=dropped))
