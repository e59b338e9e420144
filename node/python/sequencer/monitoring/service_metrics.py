"""Metrics of one service, computed from the log: outputs, applied position and latency."""

from collections import deque

import msgspec

from sequencer._native import decode_body, decode_version
from sequencer._records._bodies import is_take_over
from sequencer.monitoring.durations import Percentiles, SlidingDurations
from sequencer.monitoring.frame_times import FrameTimes
from sequencer.types import FrameKind

REPORTS_MAX = 16
"""Number of divergence reports to keep. The log accepts one for each replica and epoch."""


class DivergenceSeen(msgspec.Struct, frozen=True, kw_only=True):
    """Report of a replica that its output or digest differs from the log."""

    position: int
    replica: int
    epoch: int
    k: int
    cause: int
    what: str


class ServiceLook(msgspec.Struct, frozen=True, kw_only=True):
    """Metrics of one service.

    Attributes:
        name: Name from the service's registration; None if that was not read. The nodes know it too.
        version: Active version; None if no frame with it was read.
        epoch: Epoch of the newest output or progress frame; 0 without one.
        k: Output sequence of the newest output.
        outputs: Number of outputs since the start of the measurement.
        applied: Position up to which the service has at least applied the log, according to its progress frames and the
            causes of its outputs.
        lag_bytes: Size of the log from there to the end of the newest message or foreign output; None before the first
            frame of the service. It is an upper bound of the lag, because the service may not handle these frames.
        lag_bytes_per_s: Growth of the lag, negative if it shrinks; None in the first report.
        round_trip: Time from the cause's timestamp to the output's.
        unmatched: Number of outputs in the window whose cause was too old for a measurement. Causes in front
            of the first frame that was read do not count, because a busy service always has some.
        divergences: Newest divergence reports.
    """

    id: int
    name: str | None
    version: int | None
    epoch: int
    k: int
    outputs: int
    applied: int
    lag_bytes: int | None
    lag_bytes_per_s: float | None
    round_trip: Percentiles
    unmatched: int
    divergences: tuple[DivergenceSeen, ...]


class ServiceFigures:
    """Computes the metrics of one service from its frames, in order.

    Attributes:
        outputs: Number of outputs so far. It is derived from output sequences, and therefore includes outputs in
            batches that were not sampled.
        output_at: Position of the newest sampled output; -1 for none.
        output_end: End position of that output.
    """

    def __init__(self, service: int, *, window_s: float) -> None:
        self._id = service
        self._window_s = window_s
        self._name: str | None = None
        self._version: int | None = None
        self._epoch = 0
        self._k = 0
        self._is_counted = False
        self._applied = -1
        self._cause = -1
        self._durations = SlidingDurations(window_s)
        self._unmatched: deque[tuple[float, int]] = deque()
        self._lags: deque[tuple[float, int]] = deque()
        self._divergences: deque[DivergenceSeen] = deque(maxlen=REPORTS_MAX)
        self.outputs = 0
        self.output_at = -1
        self.output_end = -1

    # Frames.

    def take_outputs(
        self, outputs: list[tuple[int, int, int, int, int, int]], times: FrameTimes, now_s: float
    ) -> None:
        """Process outputs. Each has position, end, timestamp, epoch, output sequence and cause."""
        counts = self._durations.now(now_s)
        unmatched = 0
        for _, _, time_ns, epoch, k, cause in outputs:
            self._count(epoch, k)
            caused_ns = times.of(cause)
            if caused_ns is not None:
                counts.add(time_ns - caused_ns)
            elif cause >= (times.first or 0):
                unmatched += 1
        self.output_at, self.output_end = outputs[-1][:2]
        self._cause = outputs[-1][5]
        if unmatched:
            self._unmatched.append((now_s, unmatched))
        while self._unmatched and self._unmatched[0][0] < now_s - self._window_s:
            self._unmatched.popleft()

    def take_end(self, epoch: int, k: int) -> None:
        """Process the end of an epoch. It has an output sequence, but is not an output."""
        self._count(epoch, k - 1)
        self._epoch, self._k = epoch + 1, 0

    def take_progress(self, epoch: int, applied: int) -> None:
        """Process a progress frame."""
        self._applied = max(self._applied, applied)
        if not self._is_counted:
            self._epoch = max(self._epoch, epoch)

    def take_registration(self, body: bytes) -> None:
        """Process the service's registration, if this release knows its format."""
        if (found := decode_body(FrameKind.SERVICE_REGISTRATION, body)) is not None:
            self._name, self._version = found["name"], found["version"]

    def take_promotion(self, body: bytes) -> None:
        """Process a promotion: another version answers, from this position or a later one."""
        if (found := decode_body(FrameKind.PROMOTE, body)) is not None:
            self._version, _ = decode_version(found["version"])

    def take_rollback(self) -> None:
        """Process a rollback to the previous version. The frame does not contain its number."""
        self._version = None

    def take_report(self, position: int, epoch: int, k: int, cause: int, body: bytes) -> None:
        """Process a divergence report."""
        found = decode_body(FrameKind.DIVERGENCE_REPORT, body)
        if found is None or is_take_over(body):
            return
        self._divergences.append(
            DivergenceSeen(
                position=position,
                replica=found["replica"],
                epoch=epoch,
                k=k,
                cause=cause,
                what=found["what"],
            )
        )

    # Metrics.

    def look(self, now_s: float, work: tuple[int, int]) -> ServiceLook:
        """Return the current metrics.

        Args:
            now_s: Current time, by the same clock as the arrival times of frames.
            work: Start and end position of the newest frame that this service may have to apply; -1 for none.
        """
        lag_bytes = self._lag(work)
        slope = None
        if lag_bytes is not None:
            slope = self._slope(now_s, lag_bytes)
        return ServiceLook(
            id=self._id,
            name=self._name,
            version=self._version,
            epoch=self._epoch,
            k=self._k,
            outputs=self.outputs,
            applied=max(self._applied, self._cause, 0),
            lag_bytes=lag_bytes,
            lag_bytes_per_s=slope,
            round_trip=self._durations.percentiles(now_s),
            unmatched=sum(count for at_s, count in self._unmatched if at_s >= now_s - self._window_s),
            divergences=tuple(self._divergences),
        )

    def _count(self, epoch: int, k: int) -> None:
        if not self._is_counted:
            self._is_counted = True
            self._epoch, self._k = epoch, k - 1
        elif epoch != self._epoch:
            self._epoch, self._k = epoch, 0
        self.outputs += max(0, k - self._k)
        self._k = max(k, self._k)

    def _lag(self, work: tuple[int, int]) -> int | None:
        if self._applied < 0 and self._cause < 0:
            return None
        at, end = work
        return 0 if self._cause >= at else max(0, end - max(self._applied, self._cause))

    def _slope(self, now_s: float, lag_bytes: int) -> float | None:
        lags = self._lags
        lags.append((now_s, lag_bytes))
        while len(lags) > 2 and lags[1][0] <= now_s - self._window_s:
            lags.popleft()
        since_s, before = lags[0]
        return None if since_s == now_s else (lag_bytes - before) / (now_s - since_s)
