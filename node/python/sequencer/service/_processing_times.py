"""Processing times of messages by schema, from samples: the engine measures one message now and then."""

import random
from collections import deque
from collections.abc import Callable

from sequencer.service._native_kernel import NativeKernel
from sequencer.state_machine import Kernel
from sequencer.types import Position

SAMPLE_EVERY_S = 0.02
_RECENT_MAX = 10_000
_RECENT_MIN = 100
BUCKETS_S = (1e-6, 2e-6, 5e-6, 1e-5, 2e-5, 5e-5, 1e-4, 2e-4, 5e-4, 1e-3, 1e-2, 1e-1, 1.0)


class Histogram:
    """Histogram of durations with the bounds `BUCKETS_S` and one bucket above them, and the sum in seconds."""

    __slots__ = ("counts", "sum_s")

    def __init__(self) -> None:
        self.counts = [0] * (len(BUCKETS_S) + 1)
        self.sum_s = 0.0

    def add(self, seconds: float) -> None:
        """Count one duration."""
        place = next((i for i, bound in enumerate(BUCKETS_S) if seconds <= bound), len(BUCKETS_S))
        self.counts[place] += 1
        self.sum_s += seconds


class ProcessingTimes:
    """Applies frames, and has the engine measure one message every `SAMPLE_EVERY_S`.

    Args:
        clock: Monotonic clock, in seconds.

    Attributes:
        by_schema: Measured times.
        recent: Newest measured times, in seconds.
        apply_s: Total time spent in applying frames, in seconds.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        # Samples must not depend on the messages; state machines never see this random number.
        self._random = random.Random(0)  # noqa: S311
        self._next_s = 0.0
        self._has_missed = False
        self._measuring: tuple[Kernel, float] | None = None
        self.by_schema: dict[int, Histogram] = {}
        self.recent: deque[float] = deque(maxlen=_RECENT_MAX)
        self.apply_s = 0.0

    @property
    def p99_s(self) -> float | None:
        """99th percentile of the newest measured times; None if there are too few for it."""
        times = sorted(self.recent)
        return times[len(times) * 99 // 100] if len(times) >= _RECENT_MIN else None

    def apply_frames(self, kernel: Kernel | NativeKernel, frames: bytes, at: Position) -> list[bytes]:
        """Apply frames as `Kernel.apply_frames` does.

        Messages to state machines in Rust are not measured.
        """
        before = self._clock()
        self.begin(kernel, at, len(frames), before)
        try:
            return kernel.apply_frames(frames, at)
        finally:
            self.end(self._clock() - before)

    def begin(self, kernel: Kernel | NativeKernel, at: Position, size: int, now_s: float) -> None:
        """Choose the message to measure in about `size` bytes of log from a position on, if one is due."""
        if now_s >= self._next_s and isinstance(kernel, Kernel):
            self._measuring = kernel, now_s
            # After a random position without a message behind it, the first message of the next frames is measured.
            kernel._native.sample_at(at + (0 if self._has_missed else self._random.randrange(size)))

    def end(self, apply_s: float) -> None:
        """Take the measured time, after the kernel has spent `apply_s` on that log."""
        self.apply_s += apply_s
        if self._measuring is None:
            return
        (kernel, began_s), self._measuring = self._measuring, None
        sample = kernel._native.take_sample()
        self._has_missed = sample is None
        if sample is not None:
            schema_id, took_ns = sample
            self.by_schema.setdefault(schema_id, Histogram()).add(took_ns / 1e9)
            self.recent.append(took_ns / 1e9)
            self._next_s = began_s + SAMPLE_EVERY_S
