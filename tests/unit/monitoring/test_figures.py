"""The figures of `sequencer top`: exact counts even if batches are skipped, round trips, lags and trends.

Input: frames encoded like a leader's, and given times. No cluster is involved.
"""

import random
import struct

import pytest
from sequencer.monitoring.durations import Counts, SlidingDurations
from sequencer.monitoring.frame_times import FrameTimes
from sequencer.monitoring.log_metrics import LogFigures, LogLook
from sequencer.monitoring.service_metrics import ServiceLook
from sequencer.types import FrameKind
from support.logs.builder import LogBuilder

ECHO, RISK = 7, 9


class Watched:
    """A log that is observed while it grows.

    Args:
        spent_s: Time that each call of the clock appears to take, in seconds.
    """

    def __init__(self, *, spent_s: float = 0.001, frames_max: int = 1 << 16) -> None:
        self.log = LogBuilder()
        self._spent_s = spent_s
        self._clock_s = 0.0
        self.figures = LogFigures(frames_max=frames_max, clock=self._clock)

    def _clock(self) -> float:
        self._clock_s += self._spent_s
        return self._clock_s

    def take(self, now_s: float, *, behind: int = 0) -> None:
        """Pass all new frames to the figures."""
        at, data = self.log.take()
        self.figures.take(at, 1 if at else 0, at + len(data) + behind, data, now_s)

    def look(self, now_s: float) -> LogLook:
        """Pass all new frames, and return the current figures."""
        self.take(now_s)
        return self.figures.look(now_s)

    def service(self, now_s: float, number: int = ECHO) -> ServiceLook:
        """Pass all new frames, and return the figures of one service."""
        return next(one for one in self.look(now_s).services if one.id == number)


def test_throughput_is_what_was_read_over_the_interval() -> None:
    watched = Watched()
    before = watched.look(1.0)
    for k in range(1, 11):
        watched.log.output(ECHO, k, watched.log.message())
    watched.log.add(FrameKind.TICK)
    watched.log.add(FrameKind.SEQUENCED_QUERY, struct.pack("<II", ECHO, 0), source=5)
    look = watched.look(3.0)
    assert (look.messages_per_s, look.outputs_per_s, look.frames_per_s) == (5.5, 5.0, 11.0)
    assert look.outputs_per_s_by_service == {ECHO: 5.0}
    assert look.position == watched.log.end and look.bytes - before.bytes == look.position - before.position
    assert look.behind_bytes == 0
    # The throughput is zero if no frame has arrived.
    assert watched.figures.look(5.0).messages_per_s == 0.0


def test_counts_are_exact_also_of_batches_that_are_passed_over() -> None:
    watched = Watched(spent_s=0.2)
    for k in range(1, 301):
        watched.log.output(ECHO, k, watched.log.message())
        watched.log.add(FrameKind.TICK)
        watched.take(float(k), behind=1 << 30)
    assert watched.figures.look(300.0).every > 1
    # The first batch after a look is always analysed, and corrects the counts.
    watched.log.output(ECHO, 301, watched.log.message())
    look = watched.look(301.0)
    assert (look.outputs, look.messages, look.frames) == (301, 301, 2 * 301 + 300 + 1)
    (service,) = look.services
    assert service.k == 301
    assert 0 < service.round_trip.count < 301


def test_whoever_reads_too_slowly_looks_at_less_and_says_so() -> None:
    watched = Watched(spent_s=0.2)
    for second in range(100):
        watched.log.message()
        watched.take(float(second), behind=1 << 30)
    look = watched.figures.look(100.0)
    assert look.every > 1 and look.behind_bytes == 1 << 30


def test_outputs_are_counted_over_the_end_of_an_epoch() -> None:
    watched = Watched()
    watched.log.output(ECHO, 41, watched.log.message())
    watched.log.output(ECHO, 42, watched.log.message())
    switch = watched.log.add(FrameKind.PROMOTE, struct.pack("<QQ", 2, 0), source=ECHO, epoch=2)
    watched.log.add(FrameKind.OUTPUT_END, source=ECHO, epoch=1, sequence=43, cause=switch)
    service = watched.service(1.0)
    assert (service.version, service.epoch, service.k, service.outputs) == (2, 2, 0, 2)
    watched.log.output(ECHO, 1, watched.log.message(), epoch=2)
    service = watched.service(2.0)
    assert (service.epoch, service.k, service.outputs) == (2, 1, 3)


def test_round_trips_are_differences_of_the_log_s_timestamps() -> None:
    watched = Watched()
    for number in range(1, 101):
        cause = watched.log.message()
        watched.log.output(ECHO, number, cause, after_us=100 if number < 100 else 9000)
    trip = watched.service(1.0).round_trip
    assert trip.count == 100
    assert trip.p50_us == pytest.approx(100, rel=0.01)
    assert trip.p99_us == pytest.approx(100, rel=0.01)
    assert (trip.p999_us, trip.max_us) == (9000, 9000)
    # Round trips older than the time window do not count.
    assert watched.figures.look(30.0).services[0].round_trip.count == 0


def test_a_cause_that_is_too_far_back_is_counted_and_not_guessed() -> None:
    watched = Watched(frames_max=100)
    first = watched.log.message()
    for _ in range(10):
        for _ in range(100):
            watched.log.message()
        watched.take(1.0)
    watched.log.output(ECHO, 1, first)
    watched.log.output(ECHO, 2, watched.log.message())
    service = watched.service(2.0)
    assert (service.unmatched, service.round_trip.count) == (1, 1)


def test_a_cause_from_before_the_start_is_no_problem() -> None:
    watched = Watched()
    earlier = watched.log.message()
    watched.log.take()
    watched.log.output(ECHO, 1, earlier)
    watched.log.output(ECHO, 2, watched.log.message())
    service = watched.service(1.0)
    assert (service.outputs, service.unmatched, service.round_trip.count) == (2, 0, 1)


def test_lag_is_what_a_service_has_yet_to_apply() -> None:
    watched = Watched()
    cause = watched.log.message()
    watched.log.output(ECHO, 1, cause)
    watched.log.add(FrameKind.TICK)
    service = watched.service(1.0)
    # The service does not need to apply its own outputs and ticks.
    assert (service.lag_bytes, service.lag_bytes_per_s) == (0, None)
    for _ in range(3):
        watched.log.message(after_us=500_000)
    end = watched.log.end
    service = watched.service(2.0)
    assert service.lag_bytes == end - cause
    assert service.lag_bytes_per_s == end - cause
    watched.log.progress(ECHO, end)
    service = watched.service(3.0)
    assert (service.lag_bytes, service.applied, service.lag_bytes_per_s) == (0, end, 0)


def test_what_another_service_answers_is_something_to_apply() -> None:
    watched = Watched()
    cause = watched.log.message()
    order = watched.log.output(ECHO, 1, cause)
    end = watched.log.end
    watched.log.progress(RISK, order)
    look = watched.look(1.0)
    assert {one.id: one.lag_bytes for one in look.services} == {ECHO: 0, RISK: end - order}


def test_registrations_and_reports_are_remembered() -> None:
    watched = Watched()
    watched.log.registration(ECHO, "echo", version=3)
    body = struct.pack("<IB3xQQ", 2, 1, 10, 11)
    at = watched.log.add(FrameKind.DIVERGENCE_REPORT, body, source=ECHO, epoch=1, sequence=4, cause=72)
    service = watched.service(1.0)
    assert (service.name, service.version) == ("echo", 3)
    (seen,) = service.divergences
    assert (seen.position, seen.replica, seen.what, seen.k, seen.cause) == (at, 2, "digest", 4, 72)


def test_percentiles_are_within_a_percent_of_the_sorted_truth() -> None:
    chance = random.Random(1)  # noqa: S311  # the same values in each run
    values = sorted(int(chance.lognormvariate(11, 2)) for _ in range(20_000))
    counts = Counts()
    for value in values:
        counts.add(value)
    *found, highest = counts.quantiles_ns((0.5, 0.99, 0.999, 1.0))
    for part, value in zip((0.5, 0.99, 0.999), found, strict=True):
        assert value == pytest.approx(values[int(part * len(values)) - 1], rel=0.01)
    assert highest == counts.max_ns == values[-1]
    assert Counts().quantiles_ns((0.5, 1.0)) == [0, 0]


def test_a_window_forgets() -> None:
    durations = SlidingDurations(3.0)
    for second in range(10):
        durations.now(float(second)).add(1000 * (second + 1))
    found = durations.percentiles(9.0)
    assert found.count <= 5 and found.max_us == 10.0
    assert durations.percentiles(20.0).count == 0


def test_times_of_frames_are_found_as_long_as_they_are_kept() -> None:
    times = FrameTimes(10)
    for first in range(0, 400, 40):
        times.add(b"".join(struct.pack("<QQ", 8 * at, at) for at in range(first, first + 40, 2)))
    assert times.of(8 * 398) == 398
    assert times.of(8 * 397) is None
    assert times.of(0) is None
    assert times.last_ns == 398
