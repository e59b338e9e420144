"""Tells the nodes what a steady replica waits for, so that it costs little while it has no work.

The leader learns the time of its first timer, and leaves out ticks until then. While the log is busy with other
services, the replica **rests**: its node collects their frames, and wakes it only for its own.

Invariant: a replica rests only while its timers and schemas are those that the node knows, and it waits for no frame.
"""

import math
from collections.abc import Callable, Collection
from typing import Final

from sequencer import _native
from sequencer.service._native_kernel import NativeKernel
from sequencer.state_machine import Kernel

_PARTS_MIN: Final = 8
"""Number of parts without an input after which a rest saves more than it costs."""
_RUN_S_MAX: Final = 0.5
_NOTICE_EVERY_S: Final = 0.25


class Rest:
    """See the module's description. Times are in seconds of a monotonic clock.

    Attributes:
        until_ns: Log time of the first timer; None unless the replica rests.
    """

    def __init__(
        self, native: _native.Client, service: int, schemas: Collection[int], clock: Callable[[], float]
    ) -> None:
        self._native = native
        self._service = service
        self._schemas = list(schemas)
        self._work: object = None
        self._parts = 0
        self._reported = 0
        """Applied position in the last notice."""
        self._notice_due_s = -math.inf
        self._clock = clock
        self._began_s = 0.0
        self.until_ns: int | None = None

    @property
    def is_resting(self) -> bool:
        """Whether frames of other services wait at the node."""
        return self.until_ns is not None

    @property
    def run_s(self) -> float:
        """Time for which the duties may wait. It grows slowly, because the last work may have left some."""
        return min(_RUN_S_MAX, (self._clock() - self._began_s) / 4) if self.is_resting else 0.0

    def turn(self, kernel: Kernel | NativeKernel, parts: int, *, is_idle: bool) -> None:
        """Begin or end a rest, before the replica waits.

        Args:
            parts: Number of parts that native runs have applied so far.
            is_idle: Whether the replica is steady, and has no query.
        """
        timer_ns = _first_timer_ns(kernel) if is_idle and not kernel.outbox_len else None
        work = kernel.active, timer_ns
        if timer_ns is None or work != self._work:
            self.end()
            self._work, self._parts = work, parts
        elif not self.is_resting and parts - self._parts >= _PARTS_MIN:
            self.until_ns, self._began_s = timer_ns, self._clock()
            # fault: rest-misses-its-schemas, rest-misses-its-timer
            self._native.rest((self._service, timer_ns, self._schemas))

    def end(self) -> None:
        """Get each frame at once again."""
        self._work = None
        if self.is_resting:
            self.until_ns = None
            # fault: rest-never-ends
            self._native.rest(None)

    def report_timer(self, kernel: Kernel | NativeKernel, now_s: float) -> None:
        """Tell the leader of the first timer when that is due. The state must be committed."""
        position = kernel.position
        is_news = position != self._reported and now_s >= self._notice_due_s
        # The leader assumes that a message without a schema sets no timer, but a state machine in Rust may handle it.
        if is_news and 0 not in self._schemas and (timer_ns := _first_timer_ns(kernel)) is not None:
            self._reported, self._notice_due_s = position, now_s + _NOTICE_EVERY_S
            # fault: leader-learns-of-no-timer
            self._native.report_timer(position, timer_ns)


def _first_timer_ns(kernel: Kernel | NativeKernel) -> int | None:
    """Return the log time of the first timer; None for a state machine in Rust that was built before 0.4.0."""
    return kernel.first_timer_ns
