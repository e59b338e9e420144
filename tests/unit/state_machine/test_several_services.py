"""Chains of services and of timers on a log in memory."""

from datetime import timedelta

import pytest
from sequencer.errors import NoAnswerError, RejectedError
from sequencer.state_machine import Context, StateMachine, handles, on_start, on_timer
from sequencer.testing import START_NS, MemoryLog, _leader
from sequencer.types import FrameKind
from support.expected import expect_error
from support.machines.chain import IGNORED, LOW, Accepted, Accounts, Auctions, Bid, Placed, Reserved, TooLow

S = 1_000_000_000


def test_a_call_follows_only_the_named_services():
    log = MemoryLog()
    accounts, auctions = log.start(Accounts), log.start(Auctions)
    assert log.call(accounts, Bid(1, 5), Accepted | TooLow, through=[auctions]) == Accepted(1)
    assert log.call(accounts, Bid(2, LOW), Accepted | TooLow, through=[auctions]) == TooLow(2)
    with expect_error(NoAnswerError, numbers=True):
        log.call(accounts, Bid(3, 5), Accepted)
    with expect_error(NoAnswerError):
        log.call(auctions, Bid(4, 5), Placed)
    with expect_error(NoAnswerError, numbers=True):
        log.call(accounts, Bid(5, IGNORED), Accepted, through=[auctions])


class Closing(StateMachine):
    @handles(Bid)
    def open(self, bid: Bid, ctx: Context) -> None:
        ctx.schedule("close", at=ctx.time_ns + bid.cents * S, payload=bid.key)

    @on_timer("close")
    def close(self, key: int, ctx: Context) -> None:
        ctx.emit(Reserved(key, 0))


class Settling(StateMachine):
    @handles(Reserved)
    def wait(self, reserved: Reserved, ctx: Context) -> None:
        ctx.schedule("remind", at=ctx.time_ns + 30 * S, payload=reserved.key)

    @on_timer("remind")
    def remind(self, key: int, ctx: Context) -> None:
        ctx.emit(Placed(key, 0))
        ctx.schedule("settle", at=ctx.time_ns, payload=key)

    @on_timer("settle")
    def settle(self, key: int, ctx: Context) -> None:
        ctx.emit(Accepted(key))


def timeline(*steps, **options):
    log = MemoryLog()
    log.start(Closing)
    log.start(Settling)
    log.publish(Bid(1, 60))
    log.publish(Bid(2, 90))
    for seconds in steps:
        assert (
            log.advance(seconds, **options)
            == [it.position for it in log.frames if it.kind is FrameKind.TICK][-1]
        )
    assert log.time_ns == START_NS + sum(steps) * S
    log.check()
    outputs = (it for it in log.frames if it.kind is FrameKind.OUTPUT)
    return sorted(((it.time_ns - START_NS) // S, type(it.message).__name__, it.message.key) for it in outputs)


@pytest.mark.parametrize("steps", [(120,), (60, 60), (7, 83, 29, 1)])
def test_each_timer_of_each_service_fires_at_its_time(steps):
    assert timeline(*steps) == [
        (60, "Reserved", 1),
        (90, "Accepted", 1),
        (90, "Placed", 1),
        (90, "Reserved", 2),
        (120, "Accepted", 2),
        (120, "Placed", 2),
    ]


def test_a_step_may_be_a_timedelta():
    log = MemoryLog()
    log.advance(timedelta(days=400, microseconds=1))
    assert log.time_ns == START_NS + 400 * 86_400 * S + 1000


def test_a_jump_fires_the_due_timers_late():
    assert timeline(120, jump=True) == [(120, "Reserved", 1), (120, "Reserved", 2)]


def repeating(period_ns):
    class Repeating(StateMachine):
        runs: int = 0

        @on_start
        @on_timer("again")
        def run(self, ctx: Context) -> None:
            self.runs += 1
            ctx.schedule("again", at=ctx.time_ns + period_ns)

    return Repeating


def test_a_timer_that_is_always_due_does_not_stop_the_clock():
    log, machine = MemoryLog(), repeating(0)
    service, closing = log.start(machine), log.start(Closing)
    runs = service.machine(machine).runs
    log.advance()
    assert service.machine(machine).runs == runs + 1
    log.publish(Bid(1, 60))
    log.advance(120)
    assert [it.time_ns for it in log.frames if it.message in closing.outputs] == [START_NS + 60 * S]


def test_too_many_timers_in_one_step_name_the_remedy(monkeypatch):
    monkeypatch.setattr(_leader, "_TICKS_MAX", 50)
    log = MemoryLog()
    log.start(repeating(1000))
    with pytest.raises(RejectedError, match="`jump=True`"):
        log.advance(1)
    log.advance(1, jump=True)
