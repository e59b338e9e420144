"""Measurements of a host, and the replicas that stop after a divergence."""

import msgspec
import pytest
from sequencer._native import encode_frame
from sequencer._records._bodies import service_body
from sequencer.service._divergence import halt_error, own_error
from sequencer.service._processing_times import BUCKETS_S, SAMPLE_EVERY_S, Histogram, ProcessingTimes
from sequencer.state_machine import Context, Diverged, Divergence, Kernel, StateMachine, handles, message
from sequencer.types import FrameKind, Position, Term
from support.expected import expect

SERVICE = 9


@message(schema=17)
class Ping(msgspec.Struct, frozen=True):
    number: int


class Counter(StateMachine):
    def __init__(self) -> None:
        self.count = 0

    @handles(Ping)
    def ping(self, _: Ping, ctx: Context) -> None:
        self.count += 1


def make_log(messages: int) -> bytes:
    """Return a log with the registration of the service, and messages with a tick between any two."""
    log = encode_frame(
        FrameKind.SERVICE_REGISTRATION,
        service_body(name="counter", version=1, hold_bytes=0, tick_ns=0, agree=1),
        at=Position(0),
        term=Term(1),
        source_id=SERVICE,
    )
    for number in range(messages):
        for kind, payload in (
            (FrameKind.MESSAGE, msgspec.msgpack.encode(Ping(number))),
            (FrameKind.TICK, b""),
        ):
            log += encode_frame(
                kind,
                payload,
                at=Position(len(log)),
                term=Term(1),
                source_id=1,
                schema_id=17,
                schema_version=1,
            )
    return log


def test_one_message_is_timed_now_and_then_and_each_is_handled_once() -> None:
    now_s = 0.0
    timing = ProcessingTimes(lambda: now_s)
    frames = make_log(50)
    for _ in range(20):
        kernel = Kernel([Counter], service=SERVICE, version=1)
        timing.apply_frames(kernel, frames, Position(0))
        timing.apply_frames(kernel, frames[:0], Position(len(frames)))
        assert kernel.machine(Counter).count == 50
        now_s += SAMPLE_EVERY_S
    # A sample that would begin behind the last message finds none.
    assert 10 <= sum(timing.by_schema[17].counts) <= 20
    before = sum(timing.by_schema[17].counts)
    timing.apply_frames(Kernel([Counter], service=SERVICE, version=1), frames, Position(0))
    now_s += SAMPLE_EVERY_S / 2
    timing.apply_frames(Kernel([Counter], service=SERVICE, version=1), frames, Position(0))
    assert sum(timing.by_schema[17].counts) <= before + 1


def test_a_sample_without_a_message_is_repeated_with_the_next_frames() -> None:
    for _ in range(20):
        timing = ProcessingTimes(lambda: 0.0)
        for _ in range(2):
            timing.apply_frames(Kernel([Counter], service=SERVICE, version=1), make_log(1), Position(0))
        assert sum(timing.by_schema[17].counts) >= 1


def test_durations_are_counted_up_to_the_bound_that_they_do_not_exceed() -> None:
    histogram = Histogram()
    for seconds in (0.0, BUCKETS_S[0], BUCKETS_S[1], 100.0):
        histogram.add(seconds)
    assert (histogram.counts[0], histogram.counts[1], histogram.counts[-1]) == (2, 1, 1)
    assert sum(histogram.counts) == 4
    assert histogram.sum_s == pytest.approx(100.0, rel=1e-3)


def report(replica: int, what: Diverged = Diverged.OUTPUT) -> Divergence:
    return Divergence(2, 10, Position(800), replica, what, 3, 4)


@pytest.mark.parametrize(
    ("reporters", "halts"),
    [
        ([], False),
        ([1], False),
        ([2], True),
        ([1, 2], True),
    ],
)
def test_only_the_reports_of_other_replicas_halt_a_replica(reporters: list[int], halts: bool) -> None:
    error = halt_error({number: report(number) for number in reporters}, replica=1, replicas=2)
    assert (error is not None) == halts
    if error is not None:
        assert (error.position, error.expected, error.actual) == (800, 3, 4)


def test_an_error_says_what_differs() -> None:
    expect(own_error(report(1)), numbers=True)
    expect(own_error(report(1, Diverged.DIGEST)), numbers=True)
