"""Computes throughput, round-trip times and lags from the log alone.

1. The native decoder returns position and timestamp of each frame in a batch, and an object for each frame that is
   neither a message nor an output. That costs some ten nanoseconds per frame.
2. Outputs are processed one by one, at about a microsecond each. If this takes more than `BUSY_PART_MAX` of the time,
   or the reader falls behind, only a random sample of one in n batches is processed in this way. n is doubled and
   halved as needed.
3. Counts stay exact: output sequences have no gaps, step 1 counts all frames, and each frame that is neither an output
   nor of another kind is a message. Round-trip times come from the sampled batches, and the report says so.
"""

import random
import time
from collections.abc import Callable
from typing import Final

import msgspec

from sequencer._native import decode_inputs
from sequencer._records._bodies import NO_SERVICE
from sequencer.monitoring.frame_times import FRAMES_MAX, FrameTimes
from sequencer.monitoring.service_metrics import ServiceFigures, ServiceLook
from sequencer.types import FrameKind

BUSY_PART_MAX = 0.5
BUSY_PART_LOW = 0.1
BEHIND_BYTES_MAX = 8 << 20
"""Unread part of the committed log, in bytes, above which the sampling rate is reduced."""
EVERY_MAX = 1 << 10
_JUDGE_EVERY_S = 1.0
_ALL_BUT_MESSAGES: Final = sum(1 << kind for kind in FrameKind) & ~(1 << FrameKind.MESSAGE)
_NO_SCHEMA: Final[frozenset[int]] = frozenset()


class LogLook(msgspec.Struct, frozen=True, kw_only=True):
    """Metrics of the log.

    Attributes:
        position: Position up to which the log was read.
        commit: Last known commit position.
        behind_bytes: Unread part of the committed log. If it is large, this reader is slow, not the cluster.
        time_ns: Newest timestamp that was read.
        interval_s: Length of the interval for the rates, in seconds.
        frames: Number of frames since the start of the measurement; the other counts likewise.
        every: Round-trip times come from one in this number of batches.
        services: Metrics of services, by id.
    """

    position: int
    commit: int
    behind_bytes: int
    time_ns: int
    interval_s: float
    frames: int
    messages: int
    outputs: int
    bytes: int
    frames_per_s: float
    messages_per_s: float
    outputs_per_s: float
    bytes_per_s: float
    every: int
    services: tuple[ServiceLook, ...]
    outputs_per_s_by_service: dict[int, float]


class _Settled(msgspec.Struct, frozen=True):
    """Counts at the end of a sampled batch."""

    at_s: float = 0.0
    bytes: int = 0
    frames: int = 0
    others: int = 0
    outputs: int = 0
    by_service: dict[int, int] = {}

    @property
    def messages(self) -> int:
        """Number of frames that are neither outputs nor of another known kind."""
        return self.frames - self.outputs - self.others


class _Rates(msgspec.Struct, frozen=True):
    """Rates between two sampled batches."""

    interval_s: float = 0.0
    frames_per_s: float = 0.0
    messages_per_s: float = 0.0
    outputs_per_s: float = 0.0
    bytes_per_s: float = 0.0
    by_service: dict[int, float] = {}

    @classmethod
    def between(cls, before: _Settled, after: _Settled) -> _Rates:
        interval_s = after.at_s - before.at_s
        return cls(
            interval_s=interval_s,
            frames_per_s=(after.frames - before.frames) / interval_s,
            messages_per_s=(after.messages - before.messages) / interval_s,
            outputs_per_s=(after.outputs - before.outputs) / interval_s,
            bytes_per_s=(after.bytes - before.bytes) / interval_s,
            by_service={
                number: (count - before.by_service.get(number, 0)) / interval_s
                for number, count in after.by_service.items()
            },
        )


class LogFigures:
    """Computes metrics from batches of the committed log, in order. For use by one thread at a time.

    Args:
        window_s: Length of the window for round-trip times and trends, in seconds.
        frames_max: Number of frames whose times are kept. Older causes are not found.
        clock: Returns seconds, to measure the time that the computation takes.
        start_s: Start of the measurement, by the clock of `now_s`.
    """

    def __init__(
        self,
        *,
        window_s: float = 10.0,
        frames_max: int = FRAMES_MAX,
        clock: Callable[[], float] = time.perf_counter,
        start_s: float = 0.0,
    ) -> None:
        self._window_s = window_s
        self._times = FrameTimes(frames_max)
        self._services: dict[int, ServiceFigures] = {}
        self._pace = _Pace(clock)
        self._position = self._commit = 0
        self._bytes = self._frames = self._others = 0
        self._message = (-1, -1)
        self._settled = _Settled(start_s)
        self._before = self._settled
        self._rates = _Rates()

    def take(self, position: int, previous_term: int, commit: int, data: bytes, now_s: float) -> None:
        """Process a batch of a subscription.

        Args:
            position: Position of the first frame.
            previous_term: Term of the frame before it.
            commit: Commit position.
            data: Complete, verified frames.
            now_s: Arrival time in seconds, by any monotonic clock.
        """
        self._position, self._commit = position + len(data), max(commit, position + len(data))
        with self._pace:
            is_whole = self._pace.is_chosen()
            inputs, times = decode_inputs(
                data,
                at=position,
                previous_term=previous_term,
                kinds=_ALL_BUT_MESSAGES,
                schemas=_NO_SCHEMA,
                service=0 if is_whole else NO_SERVICE,
            )
            positions = self._times.add(times)
            self._bytes += len(data)
            self._frames += len(positions)
            outputs: dict[int, list[tuple[int, int, int, int, int, int]]] = {}
            # Positions of frames that need no work, at least not from the service that sent them.
            no_work: set[int] = set()
            for at, end, time_ns, kind, source, epoch, sequence, _, _, cause, body in inputs:
                if kind == FrameKind.OUTPUT:
                    outputs.setdefault(source, []).append((at, end, time_ns, epoch, sequence, cause))
                    no_work.add(at)
                elif kind != FrameKind.SEQUENCED_QUERY:
                    no_work.add(at)
                    self._others += 1
                    if before := outputs.pop(source, None):
                        # Keep the order of the log: the outputs of an epoch come before its end.
                        self._service(source).take_outputs(before, self._times, now_s)
                    self._take_other(at, kind, source, epoch, sequence, cause, body)
            for service, found in outputs.items():
                self._service(service).take_outputs(found, self._times, now_s)
            for place in range(len(positions) - 1, -1, -1):
                if positions[place] not in no_work:
                    end = positions[place + 1] if place + 1 < len(positions) else self._position
                    self._message = (positions[place], end)
                    break
            if is_whole:
                self._settled = _Settled(
                    now_s,
                    self._bytes,
                    self._frames,
                    self._others,
                    sum(service.outputs for service in self._services.values()),
                    {number: service.outputs for number, service in self._services.items()},
                )
        self._pace.judge(behind_bytes=self._commit - self._position)

    def look(self, now_s: float) -> LogLook:
        """Return the current metrics, and start the next interval."""
        settled = self._settled
        if self._pace.every == 1:
            # All batches are sampled, so there are no uncounted frames, and the interval extends to the present.
            settled = msgspec.structs.replace(settled, at_s=now_s)
        if settled.at_s > self._before.at_s:
            self._rates = _Rates.between(self._before, settled)
            self._before = settled
        # Sample the next batch, so that the next interval has data even at a low sampling rate.
        self._pace.is_due = True
        ranked = sorted(
            ((one.output_at, one.output_end, number) for number, one in self._services.items()), reverse=True
        )[:2]
        services = []
        for number, one in sorted(self._services.items()):
            # Outputs of other services may be inputs of this one.
            newest = next(((at, end) for at, end, whose in ranked if whose != number), (-1, -1))
            services.append(one.look(now_s, max(self._message, newest)))
        return LogLook(
            position=self._position,
            commit=self._commit,
            behind_bytes=self._commit - self._position,
            time_ns=self._times.last_ns,
            interval_s=self._rates.interval_s,
            frames=settled.frames,
            messages=settled.messages,
            outputs=settled.outputs,
            bytes=settled.bytes,
            frames_per_s=self._rates.frames_per_s,
            messages_per_s=self._rates.messages_per_s,
            outputs_per_s=self._rates.outputs_per_s,
            bytes_per_s=self._rates.bytes_per_s,
            every=self._pace.every,
            services=tuple(services),
            outputs_per_s_by_service=self._rates.by_service,
        )

    def _service(self, number: int) -> ServiceFigures:
        found = self._services.get(number)
        if found is None:
            # The cluster limits the number of services.
            found = self._services[number] = ServiceFigures(number, window_s=self._window_s)
        return found

    def _take_other(
        self, at: int, kind: int, source: int, epoch: int, sequence: int, cause: int, body: bytes
    ) -> None:
        match kind:
            case FrameKind.PROGRESS:
                self._service(source).take_progress(epoch, cause)
            case FrameKind.OUTPUT_END:
                self._service(source).take_end(epoch, sequence)
            case FrameKind.DIVERGENCE_REPORT:
                self._service(source).take_report(at, epoch, sequence, cause, body)
            case FrameKind.SERVICE_REGISTRATION:
                self._service(source).take_registration(body)
            case FrameKind.PROMOTE:
                self._service(source).take_promotion(body)
            case FrameKind.ROLLBACK:
                self._service(source).take_rollback()
            case _:
                pass


class _Pace:
    """Sampling rate, which depends on the time that the computation takes.

    Attributes:
        every: One in this number of batches is sampled.
        is_due: Whether to sample the next batch in any case.
    """

    def __init__(self, clock: Callable[[], float]) -> None:
        self._clock = clock
        # The choice must not depend on the content of batches. Nothing else depends on these random numbers.
        self._random = random.Random()  # noqa: S311
        self._entered_s = 0.0
        self._busy_s = 0.0
        self._since_s = clock()
        self.every = 1
        self.is_due = False

    def __enter__(self) -> None:
        self._entered_s = self._clock()

    def __exit__(self, *_: object) -> None:
        self._busy_s += self._clock() - self._entered_s

    def is_chosen(self) -> bool:
        """Return whether to sample this batch."""
        if self.is_due or self.every == 1 or self._random.random() * self.every < 1.0:
            self.is_due = False
            return True
        return False

    def judge(self, *, behind_bytes: int) -> None:
        """Adjust the sampling rate."""
        now_s = self._clock()
        passed_s = now_s - self._since_s
        if passed_s < _JUDGE_EVERY_S:
            return
        part = self._busy_s / passed_s
        if part > BUSY_PART_MAX or behind_bytes > BEHIND_BYTES_MAX:
            self.every = min(2 * self.every, EVERY_MAX)
        elif part < BUSY_PART_LOW and self.every > 1:
            self.every //= 2
        self._busy_s, self._since_s = 0.0, now_s
