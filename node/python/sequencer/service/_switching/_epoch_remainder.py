"""Remaining outputs of an epoch whose version has halted, as computed by the next version.

1. The next version reads the epoch again, and computes its own output for each input.
2. Outputs in the log are final, up to the last one. If the next version would have sent something else, the difference
   is recorded without any effect.
3. Outputs that it computes after the last one in the log remain. They are sent with the next output sequences, followed
   by the end of the epoch.

Invariant: the remaining outputs depend only on the log and the code, so all replicas of the next version send the same.
This is true whichever version wrote the outputs in the log: each of them replaces the computed output for the same
input.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from sequencer._records._bodies import is_take_over
from sequencer.state_machine import Input, Record
from sequencer.state_machine.engine_view import OUTPUT_OVERHEAD_BYTES
from sequencer.state_machine.inputs import CAUSE, EPOCH, KIND, PAYLOAD, SCHEMA_ID, SEQUENCE, Awaited
from sequencer.types import FrameKind, Position

DIFFERENCES_MAX = 10_000
"""Number of differences that are kept; further ones are only counted."""


class Difference(NamedTuple):
    """Difference between an output in the log and the output of the next version."""

    cause: int
    k: int
    """Output sequence in the log; a missing output has the number of its successor."""
    logged: Record | None
    """Output in the log; None if only the next version has one."""
    computed: Record | None
    """Output of the next version; None if it has none."""


class EpochRemainder:
    """Remaining outputs of one epoch. `OutputSender` takes outputs from it as from a kernel.

    Args:
        epoch: Number of the epoch.
        since: Position of the first input for which outputs are computed.
        k: Output sequence of the last output that the log has in front of the first part that `read` gets.

    Attributes:
        differences: First differences, at most `DIFFERENCES_MAX`.
        difference_count: Number of all differences.
        is_open: Whether the log contains the frame that abandons the epoch, so that the next version may send outputs
            in it.
        is_closed: Whether the log contains the end of the epoch.
        is_reported: Whether the differences have been logged for the operator.
        answered: Number of outputs in the log when the epoch was abandoned.
    """

    def __init__(self, epoch: int, *, since: Position, k: int = 0) -> None:
        self.epoch = epoch
        self.since = since
        self.differences: list[Difference] = []
        self.difference_count = 0
        self.is_open = False
        self.is_closed = False
        self.is_reported = False
        self.answered = 0
        self._left: list[Record] = []
        self._sent = 0
        self._k = k
        self._last_cause = -1
        self._end: Position | None = None
        self._is_end_sent = False

    def read(self, computed: list[Record], inputs: Sequence[Input], awaited: Awaited | None) -> None:
        """Process a part of the log.

        Args:
            computed: Outputs that the next version computes for the epoch, from the inputs in this part.
            inputs: Frames of the service in this part.
            awaited: Value of `awaited` in the kernel after this part.
        """
        self._left += computed
        if awaited is not None and awaited.epoch == self.epoch:
            self._end = awaited.end
        # Outputs before `first` need not be sent; they are removed together.
        first = 0
        for item in inputs:
            if item[EPOCH] != self.epoch:
                continue
            if item[KIND] == FrameKind.OUTPUT:
                first = self._read_output(item, first)
            elif item[KIND] == FrameKind.OUTPUT_END:
                self.is_closed = True
            elif item[KIND] == FrameKind.DIVERGENCE_REPORT and is_take_over(item[PAYLOAD]):
                self.is_open, self.answered = True, self._k
        del self._left[:first]
        self._sent = max(self._sent - first, 0)

    def is_whole(self, start: Position) -> bool:
        """Return whether all remaining outputs have been computed, of an epoch that began at `start`.

        If the last output in the log has a cause before `since`, outputs for inputs between the two may be missing.
        """
        return self.since <= start or self._last_cause >= self.since

    def _read_output(self, item: Input, first: int) -> int:
        cause, self._k = item[CAUSE], item[SEQUENCE]
        self._last_cause = cause
        while first < len(self._left) and self._left[first][2] < cause:
            self._note(Difference(self._left[first][2], self._k, None, self._left[first]))
            first += 1
        if cause < self.since:
            return first
        logged: Record = item[SCHEMA_ID:]
        has_own = first < len(self._left) and self._left[first][2] == cause
        computed = self._left[first] if has_own else None
        if computed != logged:
            self._note(Difference(cause, self._k, logged, computed))
        return first + has_own

    def _note(self, difference: Difference) -> None:
        self.difference_count += 1
        if len(self.differences) < DIFFERENCES_MAX:
            self.differences.append(difference)

    # Interface of a kernel.

    @property
    def _may_send(self) -> bool:
        return self.is_open and self._end is not None and not self.is_closed

    @property
    def admitted(self) -> tuple[int, int]:
        """The epoch, and the output sequence of its newest output in the log."""
        return self.epoch, self._k

    @property
    def outbox_len(self) -> int:
        """Number of remaining outputs, including the end."""
        return len(self._left) + 1 if self._may_send else 0

    @property
    def unsent_len(self) -> int:
        """Number of remaining outputs that have not been returned by `outputs`."""
        return len(self._left) - self._sent + (not self._is_end_sent) if self._may_send else 0

    def send_with(self, send: Callable[[object], int]) -> int:
        """Let `send_pending` of a native client take the next outputs, and return their number."""
        return send(self)

    def outputs(self, limit_bytes: int) -> tuple[int, int, int, Position | None, list[Record]] | None:
        """Return the next outputs as an engine does, each only once until `rewind`."""
        if not self._may_send:
            return None
        begin, bytes_ = self._sent, 0
        while self._sent < len(self._left):
            bytes_ += len(self._left[self._sent][3]) + OUTPUT_OVERHEAD_BYTES
            if bytes_ > limit_bytes and self._sent > begin:
                break
            self._sent += 1
        end = None
        if self._sent == len(self._left) and not self._is_end_sent:
            self._is_end_sent, end = True, self._end
        if self._sent == begin and end is None:
            return None
        return self.epoch, self._k + 1 + begin, self._sent - begin, end, self._left[begin : self._sent]

    def rewind(self) -> None:
        """Send again from the first output that has not been read back from the log."""
        self._sent, self._is_end_sent = 0, False

    def rewind_to(self, epoch: int, k: int) -> None:
        """Send again from output `k`."""
        if epoch == self.epoch:
            self._sent = min(max(k - self._k - 1, 0), self._sent)
            self._is_end_sent = False
