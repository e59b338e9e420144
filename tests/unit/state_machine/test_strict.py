"""In a strict epoch, nothing is dropped without a halt or a notice, and each firing of a timer stands alone.

Input: services that read each other, with invalid outputs, changed classes and many timers, on a log in memory.
Checked: where a service halts, the notices in the log, and that a replay with restarts agrees.
"""

import asyncio
import signal
import sys
from datetime import UTC, datetime, timedelta
from typing import Annotated

import msgspec
import pytest
from sequencer.client.messages import encode_message
from sequencer.errors import NotHandledError, RejectedError
from sequencer.state_machine import (
    BadInputPolicy,
    MisuseError,
    PoisonError,
    StateMachine,
    answers,
    handles,
    message,
    on_timer,
)
from sequencer.state_machine.notices import Notice, TimerNotice, read_notice
from sequencer.state_machine.query_failures import read_failure
from sequencer.testing import MemoryLog
from sequencer.types import FrameKind
from support.expected import expect_error


@message(schema=701)
class Buy(msgspec.Struct, frozen=True):
    show: str
    cents: int


@message(schema=702)
class Paid(msgspec.Struct, frozen=True):
    memo: Annotated[str, msgspec.Meta(max_length=8)]
    cents: int


# The class of the same message in another program.
SmallPaid = message(schema=702)(
    msgspec.defstruct(
        "Paid", [("cents", Annotated[int, msgspec.Meta(le=10)])], frozen=True, module="builtins"
    )
)


class Wallets(StateMachine):
    @handles(Buy)
    def buy(self, buy, ctx):
        ctx.emit(Paid(buy.show, buy.cents))


class Shop(StateMachine):
    cents: int = 0

    @handles(SmallPaid)
    def paid(self, paid, ctx):
        self.cents += paid.cents


class WideShop(StateMachine, name="Shop"):
    cents: int = 0

    @handles(Paid)
    def paid(self, paid, ctx):
        self.cents += paid.cents


class Statistics(StateMachine):
    cents: int = 0

    @handles(SmallPaid, bad_input="notice")
    def paid(self, paid, ctx):
        self.cents += paid.cents


def notices(log):
    outputs = [one for one in log.frames if one.kind is FrameKind.OUTPUT]
    found = [(one.cause, read_notice(one.schema_id, one.schema_version, one.payload)) for one in outputs]
    return [one for one in found if one[1] is not None]


def test_a_sender_halts_at_an_output_that_its_own_class_refuses():
    log = MemoryLog()
    wallets = log.start(Wallets, bad_input=BadInputPolicy.SKIP)
    at = log.end
    with expect_error(PoisonError) as halt:
        log.publish(Buy("the long summer concert", 30))
    assert (halt.value.position, wallets.outputs) == (at, [])


def test_a_consumer_halts_at_an_output_that_it_cannot_read_until_other_code_books_it():
    log = MemoryLog()
    log.start(Wallets)
    shop = log.start(Shop, bad_input=BadInputPolicy.SKIP)
    log.publish(Buy("opera", 1))
    with pytest.raises(PoisonError, match="undecodable"):
        log.publish(Buy("opera", 30))
    assert log.upgrade(shop, WideShop).machine(WideShop).cents == 31
    assert notices(log) == []


def test_a_service_goes_on_with_a_notice_only_if_all_its_handlers_of_the_output_want_one():
    log = MemoryLog()
    log.start(Wallets)
    statistics = log.start(Statistics)
    log.publish(Buy("opera", 30))
    log.publish(Buy("opera", 1))
    paid = next(one.position for one in log.frames if one.schema_id == 702)
    assert notices(log) == [(paid, Notice("undecodable", 702, 1))]
    assert statistics.machine(Statistics).cents == 1
    both = log.start(Statistics, Shop, name="both")
    with pytest.raises(PoisonError) as raised:
        log.publish(Buy("opera", 30))
    assert raised.value.service == both.id


def test_a_call_in_a_test_raises_the_notice_of_its_chain():
    log = MemoryLog()
    wallets, statistics = log.start(Wallets), log.start(Statistics)
    with pytest.raises(NotHandledError) as raised:
        log.call(wallets, Buy("opera", 30), Buy, through=[statistics])
    assert (raised.value.service, raised.value.reason) == (statistics.name, "undecodable")
    assert raised.value.facts["input"] > raised.value.position


def test_an_unknown_wish_of_a_handler_is_refused():
    with pytest.raises(MisuseError, match="bad_input"):
        handles(Buy, bad_input="skip")


@pytest.mark.parametrize(("payload", "version", "reason"), [(b"\xc1", 1, "undecodable"), (b"", 2, "too_new")])
def test_a_bad_message_of_a_client_gets_a_notice_that_released_callers_raise(payload, version, reason):
    log = MemoryLog()
    wallets = log.start(Wallets, bad_input=BadInputPolicy.SKIP)
    at = log.publish_raw(payload, schema=(701, version))
    log.publish(Buy("opera", 1))
    assert notices(log) == [(at, Notice(reason, 701, version))]
    assert wallets.outputs == [Paid("opera", 1)]
    notice = next(one for one in log.frames if one.cause == at)
    assert read_failure(0, 0, notice.payload).error == reason
    log.check()


@pytest.mark.parametrize(("depth", "is_handled"), [(499, True), (500, False), (100_000, False)])
def test_a_deeply_nested_message_halts_nobody(depth, is_handled):
    log = MemoryLog()
    wallets = log.start(Wallets, bad_input=BadInputPolicy.SKIP)
    flat = [
        1.5,
        2**40,
        -300,
        b"\x91" * 600,
        "x" * 70_000,
        [[]] * 600,
        dict.fromkeys(range(20)),
        datetime.now(UTC),
    ]
    fields = {"show": "opera", "cents": 1, "flat": flat, "deep": msgspec.Raw(b"\x91" * depth + b"\x00")}
    log.publish_raw(msgspec.msgpack.encode(fields), schema=(701, 1))
    assert (len(wallets.outputs), len(notices(log))) == ((1, 0) if is_handled else (0, 1))


def test_the_bytes_of_a_notice_never_change():
    log = MemoryLog()
    log.start(Wallets, bad_input=BadInputPolicy.SKIP)
    log.publish_raw(b"", schema=(701, 2))
    assert log.frames[-1].payload == (
        b"\x86\xa4type\xacquery_failed\xa6method\xabthe service\xa5error\xa7too_new\xa6reason\xa7too_new"
        b"\xa9schema_id\xcd\x02\xbd\xaeschema_version\x02"
    )


def test_a_skipped_message_never_runs_whatever_the_code():
    log = MemoryLog()
    log.start(Wallets)
    shop = log.start(Shop)
    with pytest.raises(PoisonError) as halt:
        log.publish(Buy("opera", 30))
    log.skip(shop, halt.value.position)
    log.publish(Buy("opera", 1))
    assert notices(log) == [(halt.value.position, Notice("skipped", 702, 1))]
    shop._replicas.machines = (WideShop,)
    shop.restart()
    assert shop.machine(WideShop).cents == 1


@message(schema=703)
class Hold(msgspec.Struct, frozen=True):
    seats: int
    ids: int = 1
    bad: tuple[int, ...] = ()
    year: int = 0


@message(schema=704)
class Released(msgspec.Struct, frozen=True):
    seat: int
    receipt: int


class Seats(StateMachine):
    hold: Hold | None = None

    @handles(Hold)
    def take(self, hold, ctx):
        self.hold = self.hold or hold
        at = datetime(hold.year, 12, 31, tzinfo=UTC) if hold.year else ctx.time + timedelta(seconds=1)
        for seat in range(hold.seats):
            ctx.schedule("expire", at=at, payload=seat)
        ctx.emit(Released(-1, ctx.new_id()))

    @on_timer("expire")
    def expire(self, seat: int, ctx):
        assert seat not in self.hold.bad
        ctx.emit(Released(seat, max(ctx.new_id() for _ in range(self.hold.ids))))


def test_timers_that_fall_due_together_all_run():
    log = MemoryLog()
    seats = log.start(Seats, replicas=1)
    log.publish(Hold(1500))
    log.advance(60, jump=True)
    assert [one.seat for one in seats.outputs] == list(range(-1, 1500))
    assert len({one.receipt for one in seats.outputs}) == 1501


class SilentSeats(Seats, name="Seats"):
    last: int = 0

    @on_timer("expire")
    def expire(self, seat: int, ctx):
        for _ in range(self.hold.ids):
            self.last = ctx.new_id()


@pytest.mark.parametrize("step", ["none", "restart", "upgrade"])
def test_ids_increase_after_timers_have_taken_those_of_later_frames(step):
    log = MemoryLog()
    seats = log.start(SilentSeats, replicas=1)
    log.publish(Hold(200, ids=1024))
    log.advance(60, jump=True)
    last = seats.machine(SilentSeats).last
    assert last > log.end << 10
    if step == "restart":
        seats.snapshot()
        seats.restart()
    elif step == "upgrade":
        seats = log.upgrade(seats, SilentSeats)
    log.publish(Hold(0))
    assert seats.outputs[-1] == Released(-1, last + 1)


def test_one_firing_still_takes_at_most_1024_ids():
    log = MemoryLog()
    log.start(Seats)
    log.publish(Hold(1, ids=1025))
    with expect_error(PoisonError, numbers=True):
        log.advance(2)


def test_each_firing_is_skipped_alone_and_the_message_at_its_frame_runs():
    log = MemoryLog()
    seats = log.start(Seats)
    log.publish(Hold(4, bad=(1, 2)))
    log.time_ns += 2 * 10**9
    at = log.end
    with pytest.raises(PoisonError) as raised:
        log.publish(Hold(0))
    assert raised.value.handler == "Seats.expire"
    with pytest.raises(PoisonError) as raised:
        log.skip(seats, at)
    assert raised.value.handler == "Seats.expire"
    log.skip(seats, at)
    assert [one.seat for one in seats.outputs] == [-1, 0, 3, -1]
    assert notices(log) == [(at, TimerNotice(2)), (at, TimerNotice(3))]
    assert not any(read_failure(0, 0, one.payload) for one in log.frames), "released callers must ignore them"
    log.check()


def test_a_timer_for_the_year_9999_waits():
    log = MemoryLog()
    seats = log.start(Seats)
    log.publish(Hold(1, year=9999))
    log.advance(timedelta(days=365 * 200))
    assert [one.seat for one in seats.outputs] == [-1]
    log.check()


@pytest.mark.parametrize(("cents", "expected"), [(1, PoisonError), (2, SystemExit)])
def test_an_exit_in_a_handler_halts_the_service_unless_a_signal_has_caused_it(cents, expected):
    class Quitter(StateMachine):
        @handles(Buy)
        def buy(self, buy, ctx):
            sys.exit(0) if buy.cents == 1 else signal.raise_signal(signal.SIGUSR2)

    log = MemoryLog()
    log.start(Quitter)
    before = signal.signal(signal.SIGUSR2, lambda *_: sys.exit(0))
    try:
        with pytest.raises(expected):
            log.publish(Buy("opera", cents))
    finally:
        signal.signal(signal.SIGUSR2, before)


@pytest.mark.parametrize("error", [SystemExit, KeyboardInterrupt, asyncio.CancelledError, GeneratorExit])
def test_any_exception_of_the_code_fails_only_its_query_or_halts_the_service(error):
    class Quitter(StateMachine):
        @answers(Paid)
        def ask(self, _, moment) -> Paid:
            raise error

        @handles(Buy)
        def buy(self, buy, ctx):
            raise error

    log = MemoryLog()
    service = log.start(Quitter)
    kernel = service._replicas.kernels[0]
    # As in a replica, Ctrl-C raises nothing.
    before = signal.signal(signal.SIGINT, lambda *_: None)
    try:
        with pytest.raises(RejectedError, match=error.__name__):
            kernel.answer(*encode_message(Paid("", 1)))
        with pytest.raises(RejectedError, match=error.__name__):
            log.ask(service, Paid("", 1), Paid)
        with pytest.raises(PoisonError, match=error.__name__):
            log.publish(Buy("opera", 1))
    finally:
        signal.signal(signal.SIGINT, before)
