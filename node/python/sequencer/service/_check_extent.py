"""Decides whether the check of changed code has covered enough of the log to prove anything.

A replica may have only one snapshot, fetch the newest one into an empty directory, or lack the log behind its older
ones. The check then begins at the end of the log, where no code can differ.

Invariant: changed code passes only if it has reproduced `OUTPUTS_MIN` outputs of the log, or has computed as much log
as lies between two snapshots, or all log from the base, the registration, the conversion that has begun its epoch, or a
state of its own build on. If the log does not reach back that far, one output is enough.

With `check_code`, a build that finds no output behind its own snapshot goes back once, to the last output, because a
build does not cover what native code reads. In an epoch without outputs, it goes back by one snapshot. Invariant:
a lack of older state or log never keeps that build down, and it reads no log from before its first check.
"""

from typing import Final

from sequencer._problems import Problem
from sequencer.errors import FailedError
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._settings import ServiceSettings
from sequencer.service._starting_point import StartingPoint
from sequencer.state_machine import Kernel
from sequencer.types import Position

OUTPUTS_MIN: Final = 1000
_RESTORE_STEP: Final = 1 << 41
"""The log of a restored cluster begins at a multiple of this, and at least this far behind the log before it."""


class CheckExtent:
    """The log that the kernels of one replica have computed.

    Attributes:
        start: Position at which the present kernel has begun.
        floor: Position in front of which no kernel of the check may begin; 0 for none.
        cut_at: Position at which the kernel pauses, so that its digest can be compared with the log; 0 for none.
        has_skipped: Whether the check has left out log that this code cannot decode.
    """

    def __init__(
        self, settings: ServiceSettings, point: StartingPoint, kernel: Kernel | NativeKernel
    ) -> None:
        self._settings, self._point = settings, point
        self._was_enough = self._goes_stepwise = self._had_outputs = self.has_skipped = False
        self._compared = 0
        self._readable_from: Position | None = None
        """Start of the last check that has reached the end of the log, and was too short."""
        self._is_optional = False
        """Whether the check goes back only as far as it can."""
        self.floor = self.cut_at = Position(0)
        self._begin(kernel)

    def follow(self, kernel: Kernel | NativeKernel) -> None:
        """Continue with another kernel."""
        self._was_enough |= self._kernel.position > self.start and self.is_enough
        self._compared = 0 if self._is_skipping else self.compared
        self._begin(kernel)

    def _begin(self, kernel: Kernel | NativeKernel) -> None:
        self._kernel, self._inherited = kernel, (kernel.epoch, kernel.k)
        self.start, self._is_skipping, self._gaps = kernel.position, False, 0

    def pass_over(self, upto: Position) -> None:
        """Note that the kernel is about to continue at a later position, because a restore has left a gap."""
        self._gaps += max(0, upto - self._kernel.position)

    @property
    def _computed(self) -> int:
        """Bytes of log that the present kernel has computed."""
        return self._kernel.position - self.start - self._gaps

    def skip(self) -> None:
        """Note that the next kernel begins behind log that this code cannot decode, and that none may go back."""
        self._was_enough = self.has_skipped = self._is_skipping = True

    @property
    def compared(self) -> int:
        """Most outputs of the current epoch that one kernel has reproduced."""
        (epoch, k), (first_epoch, first_k) = self._kernel.admitted, self._inherited
        own = 0 if epoch != self._kernel.epoch else k - first_k * (epoch == first_epoch)
        return max(self._compared, own)

    @property
    def left_out(self) -> int:
        """Outputs of the current epoch in front of the start, up to `OUTPUTS_MIN`."""
        epoch, k = self._inherited
        return min(OUTPUTS_MIN, k * (epoch == self._kernel.epoch))

    @property
    def is_widened(self) -> bool:
        """Whether the check has begun again at an earlier position, so that no later snapshot may shorten it."""
        return self._readable_from is not None

    @property
    def is_enough(self) -> bool:
        """Whether the check is long enough for code of any build. A service may have halted at its base."""
        return (
            self._was_enough
            or self.compared >= (1 if self._goes_stepwise else OUTPUTS_MIN)
            or self.start <= self._point.own_from
            or self._computed >= self._settings.snapshot_bytes
        )

    def widen(self) -> Position:
        """Return the newest position from which the check must begin again.

        Raises:
            FailedError: The last attempt has found no earlier state.
        """
        self._had_outputs |= self._kernel.admitted > self._inherited
        if self._readable_from is not None and self.start >= self._readable_from:
            return self._settle()
        self._readable_from = self.start
        far = self.start + self._computed - self._settings.snapshot_bytes
        return Position(max(self._point.own_from, self.start - 1 if self._goes_stepwise else far))

    def widen_own(self, cause: Position, checked_from: Position) -> Position | None:
        """Return the position to which a build must go back that has begun at its own snapshot; None for none.

        Args:
            cause: Cause of the newest output in the log.
            checked_from: Position from which the log says that this build has computed it.
        """
        settings, end, own_from = self._settings, self._kernel.position, self._point.own_from
        cause = cause if self.left_out else Position(self.start - 1)
        # Without a snapshot, the way to that output may be the whole life of the service.
        needs_snapshot = cause - own_from > 2 * max(settings.store_bytes, settings.snapshot_bytes)
        floor = Position(max(checked_from, own_from + needs_snapshot))
        behind = end - cause if end - cause < _RESTORE_STEP else end % _RESTORE_STEP
        is_missed = not self.compared and floor <= cause < self.start
        if self._is_optional or not is_missed or behind >= settings.snapshot_bytes:
            return None
        self._readable_from, self.floor, self._is_optional = self.start, floor, True
        return cause

    def narrow(self) -> Position:
        """Return a later position for the check, because the log does not reach back to the last one.

        The check now goes back one snapshot at a time. After `widen_own`, it returns to its last start instead.

        Raises:
            FailedError: It does so already.
        """
        if self._is_optional and (start := self._readable_from) is not None:
            self._was_enough, self._readable_from = True, None
            return start
        if self._goes_stepwise or self._readable_from is None:
            return self._settle()
        self._goes_stepwise = True
        return Position(max(self._point.own_from, self._readable_from - 1))

    def _settle(self) -> Position:
        """Return to the short check, once, if it has compared anything."""
        if not self._had_outputs or self._readable_from is None:
            raise self.error()
        self._was_enough, self._had_outputs = True, False
        return self._readable_from

    def error(self) -> FailedError:
        """Return the error for changed code that cannot get an older state, or the log behind it."""
        text = (
            f"The code of this replica ({self._settings.replica}) has changed, and cannot be checked: the log has no "
            "output behind its snapshots, and no older state and log can be found. It has sent nothing. Start it again "
            "once another replica, or the previous code, has answered a message and taken a snapshot; or name a store "
            "with the older log (--store). To trust the code unchecked, pass --no-check-code."
        )
        return Problem("code_unchecked", text).error(FailedError)
