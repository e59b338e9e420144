"""The in-memory log itself: services that read each other's outputs, its errors, and its pytest fixture.

Input: two services, and a state machine that reads its own outputs. The fixture runs in a separate pytest.
"""

import time
from datetime import datetime
from functools import partial

import msgspec
import pytest
from sequencer.errors import RejectedError
from sequencer.state_machine import BadInputPolicy, Context, MisuseError, StateMachine, handles, message
from sequencer.testing import START_NS, MemoryLog, ReplayMismatchError
from sequencer.types import FrameKind, service_id
from support.expected import expect_error


@message(schema=1)
class Order(msgspec.Struct, frozen=True):
    quantity: int


@message(schema=2)
class Reserved(msgspec.Struct, frozen=True):
    quantity: int


@message(schema=3)
class Filled(msgspec.Struct, frozen=True):
    quantity: int
    source: int


class Risk(StateMachine):
    @handles(Order)
    def order(self, order: Order, ctx: Context) -> None:
        ctx.emit(Reserved(order.quantity))


class Matching(StateMachine):
    @handles(Reserved)
    def reserved(self, reserved: Reserved, ctx: Context) -> None:
        assert ctx.source.kind is FrameKind.OUTPUT
        ctx.emit(Filled(reserved.quantity, ctx.source.id))


class Endless(StateMachine):
    @handles(Order)
    def order(self, order: Order, ctx: Context) -> None:
        ctx.emit(order)


def test_services_read_each_other_through_the_log() -> None:
    log = MemoryLog()
    log.start(Risk, service=5)
    matching = log.start(Matching, service=6)
    at = log.publish(Order(3))
    assert matching.outputs == [Filled(3, 5)]
    fill, reserved = log.frames[-1], log.frames[-2]
    assert (fill.cause, reserved.cause) == (reserved.position, at)
    log.check()


def test_machines_of_one_service_read_what_the_service_emits() -> None:
    log = MemoryLog()
    service = log.start(Risk, Matching, service=5)
    log.publish(Order(3))
    log.publish(Order(4))
    assert service.outputs == [Reserved(3), Filled(3, 5), Reserved(4), Filled(4, 5)]
    log.check()


def test_a_machine_that_answers_itself_for_ever_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sequencer.testing._leader._OUTPUTS_MAX", 50)
    log = MemoryLog()
    log.start(Endless)
    with expect_error(RejectedError):
        log.publish(Order(1))


def test_what_makes_no_sense_is_refused() -> None:
    log = MemoryLog()
    service = log.start(Matching, bad_input=BadInputPolicy.SKIP)
    with expect_error(ValueError):
        log.advance(-1)
    with pytest.raises(RejectedError) as raised:
        log.ask(service, Order(1), Filled)
    assert raised.value.kind == "unknown_query" and "Filled" in str(raised.value)


def test_only_messages_are_published() -> None:
    class Plain(msgspec.Struct):
        number: int

    with expect_error(MisuseError):
        MemoryLog().publish(Plain(1))


def test_time_stands_still_until_it_is_moved() -> None:
    log = MemoryLog()
    log.publish(Order(1))
    log.advance(0.5)
    log.publish(Order(1))
    assert [frame.time_ns - START_NS for frame in log.frames] == [0, 0, 500_000_000, 500_000_000]


def test_what_was_emitted_before_a_restart_is_still_read_after_it() -> None:
    log = MemoryLog()
    risk = log.start(Risk)
    log.publish(Order(3))
    risk.snapshot()
    risk.restart()
    assert risk.outputs == [Reserved(3)]


@message(schema=4)
class Day(msgspec.Struct, frozen=True):
    day: str


class LocalDays(StateMachine):
    """Faulty: emits or stores a value that depends on the local time zone."""

    last: str

    def __init__(self) -> None:
        self.last = ""

    @handles(Order)
    def order(self, order: Order, ctx: Context) -> None:
        at = datetime.fromtimestamp(ctx.time_ns / 1e9)  # noqa: DTZ006  # the error under test
        if order.quantity > 1:
            ctx.emit(Day(at.date().isoformat()))
        else:
            self.last = f"{at:%H}"


@pytest.mark.parametrize("replicas", [1, 2])
@pytest.mark.parametrize("quantity", [1, 2])
def test_the_local_time_zone_is_found_out(replicas: int, quantity: int) -> None:
    log = MemoryLog()
    log.start(LocalDays, replicas=replicas)
    before = time.localtime(0)

    def run() -> None:
        log.publish(Order(quantity))
        log.check()

    with pytest.raises(ReplayMismatchError, match=r"(?i)localdays"):
        run()
    assert time.localtime(0) == before


class Walking(StateMachine):
    """Faulty: iterates over a set of strings, whose order differs between processes."""

    names: set[str]

    def __init__(self) -> None:
        self.names = set()

    @handles(Order)
    def order(self, order: Order, ctx: Context) -> None:
        self.names.add(f"name {order.quantity}")
        ctx.emit(Day(" ".join(self.names)))


def test_the_order_of_a_set_is_found_out_by_a_check() -> None:
    log = MemoryLog()
    log.start(Walking)
    for quantity in range(12):
        log.publish(Order(quantity))
    with pytest.raises(ReplayMismatchError, match=r"(?i)walking"):
        log.check()


def test_services_get_their_ids_from_their_names():
    log = MemoryLog()
    risk, matching = log.start(Risk), log.start(Matching)
    assert (risk.id, matching.id) == (service_id("risk"), service_id("matching"))
    assert log.start(Matching, version=2).id == matching.id
    with pytest.raises(MisuseError, match=r"risk.*matching"):
        log.start(Endless, version=2)
    assert log.start(Endless, version=2, service=risk.id).id == risk.id
    log.check()


@pytest.mark.parametrize(("first", "second"), [({}, {}), ({"service": 1}, {}), ({}, {"service": 1})])
def test_a_later_version_of_the_only_service_may_have_another_name(first, second):
    log = MemoryLog()
    assert log.start(Risk, **first).id == log.start(Matching, version=2, **second).id


@message(schema=4000)
class Typed(msgspec.Struct, frozen=True):
    cents: int


def test_a_field_of_the_wrong_type_is_refused_as_by_a_client():
    log = MemoryLog()
    service, end = log.start(Risk), log.end
    for send in (
        log.publish,
        partial(log.ask, service, reply=Typed),
        partial(log.query, service, reply=Typed),
    ):
        with pytest.raises(RejectedError, match="cents"):
            send(Typed("1"))
    assert log.end == end
