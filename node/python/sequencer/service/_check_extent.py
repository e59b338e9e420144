"""Decides whether the check of changed code has covered enough of the log to prove anything.

A replica may have only one snapshot, fetch the newest one into an empty directory, or lack the log behind its older
ones. The check then begins at the end of the log, where no code can differ.

Invariant: changed code passes only if it has reproduced an output of the log, or has computed as much log as lies
between two snapshots, or all log from the base, the registration, or a snapshot of its own build on.
"""

from sequencer.errors import FailedError
from sequencer.service._native_kernel import NativeKernel
from sequencer.service._settings import ServiceSettings
from sequencer.state_machine import Kernel
from sequencer.types import Position


class CheckExtent:
    """The log that the kernels of one replica have computed.

    Attributes:
        start: Position at which the present kernel has begun.
        cut_at: Position at which the kernel pauses, so that its digest can be compared with the log; 0 for none.
    """

    def __init__(self, settings: ServiceSettings, kernel: Kernel | NativeKernel) -> None:
        self._settings = settings
        self._was_enough = self._goes_stepwise = False
        self._readable_from: Position | None = None
        """Start of the last check that has reached the end of the log, and was too short."""
        self.cut_at = Position(0)
        self._begin(kernel)

    def follow(self, kernel: Kernel | NativeKernel, origin: Position) -> None:
        """Continue with another kernel. `origin` is the position of the base; 0 for none."""
        self._was_enough |= self._kernel.position > self.start and self.is_enough(origin)
        self._begin(kernel)

    def _begin(self, kernel: Kernel | NativeKernel) -> None:
        self._kernel, self._inherited = kernel, (kernel.epoch, kernel.k)
        self.start = kernel.position

    @property
    def is_widened(self) -> bool:
        """Whether the check has begun again at an earlier position, so that no later snapshot may shorten it."""
        return self._readable_from is not None

    def is_enough(self, origin: Position) -> bool:
        """Return whether the check is long enough for code of any build. A service may have halted at its base."""
        computed = self._kernel.position - self.start
        return (
            self._was_enough
            or self._kernel.admitted > self._inherited
            or self.start <= origin
            or computed >= self._settings.snapshot_bytes
        )

    def widen(self, origin: Position) -> Position:
        """Return the newest position from which the check must begin again.

        Raises:
            FailedError: The last attempt has found no earlier state.
        """
        if self._readable_from is not None and self.start >= self._readable_from:
            raise self.error()
        self._readable_from = self.start
        far = self._kernel.position - self._settings.snapshot_bytes
        return Position(max(origin, self.start - 1 if self._goes_stepwise else far))

    def narrow(self, origin: Position) -> Position:
        """As `widen`, when the log does not reach back that far. The check now goes back one snapshot at a time.

        Raises:
            FailedError: It does so already.
        """
        if self._goes_stepwise or self._readable_from is None:
            raise self.error()
        self._goes_stepwise = True
        return Position(max(origin, self._readable_from - 1))

    def error(self) -> FailedError:
        """Return the error for changed code that cannot get an older state, or the log behind it."""
        return FailedError(
            f"The code of this replica ({self._settings.replica}) has changed, and cannot be checked: the log has no "
            "output behind its snapshots, and no older state and log can be found. It has sent nothing. Start it again "
            "once another replica, or the previous code, has answered a message and taken a snapshot; or name a store "
            "with the older log (--store). To trust the code unchecked, start it without --check-code."
        )
