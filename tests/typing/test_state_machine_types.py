"""Type checks of state machines: handlers with wrong signatures, and the types of `ctx`.

As in test_log_types.py, a misuse that starts to type-check leaves its `type: ignore` unused, which is an error.
"""

from typing import assert_type

import msgspec
import pytest
from sequencer import Position
from sequencer.state_machine import (
    Context,
    Kernel,
    MisuseError,
    Moment,
    Random,
    Source,
    StateMachine,
    answers,
    handles,
    message,
    on_timer,
    upcast,
    validates,
)
from sequencer.testing import MemoryLog


@message(schema=1, version=2)
class Order(msgspec.Struct, frozen=True):
    id: int


@message(schema=2)
class Cancel(msgspec.Struct, frozen=True):
    id: int


class OrderV1(msgspec.Struct, frozen=True):
    id: str


@upcast(Order, from_version=1)
def order_v1(old: OrderV1) -> Order:
    assert_type(old.id, str)
    return Order(int(old.id))


class Book(StateMachine):
    depth: int

    def __init__(self) -> None:
        self.depth = 0

    @validates(Order)
    def check(self, order: Order, moment: Moment) -> None:
        assert_type(moment.time_ns, int)

    @handles(Order)
    def order(self, order: Order, ctx: Context) -> None:
        self.depth += assert_type(order.id, int)
        assert_type(ctx.position, Position)
        assert_type(ctx.random, Random)
        assert_type(ctx.source, Source)
        assert_type(ctx.view(Book), Book)
        assert_type(ctx.new_id(), int)
        ctx.cancel(assert_type(ctx.schedule("expiry", at=ctx.time_ns, payload=order.id), int))

    @on_timer("expiry")
    def expiry(self, order_id: int, ctx: Context) -> None:
        ctx.emit(Cancel(order_id))

    @answers(Cancel)
    def asked(self, query: Cancel, moment: Moment) -> Order:
        return Order(query.id)


def test_a_machine_that_fits_runs() -> None:
    log = MemoryLog()
    service = log.start(Book)
    log.publish(Order(3))
    assert assert_type(service.machine(Book), Book).depth == 3
    assert assert_type(log.ask(service, Cancel(1), Order), Order) == Order(1)


def test_a_handler_takes_the_message_it_is_marked_for() -> None:
    class Wrong(StateMachine):
        @handles(Order)  # type: ignore[arg-type]  # a handler of another message
        def order(self, order: Cancel, ctx: Context) -> None: ...

    with pytest.raises(MisuseError):
        Kernel([Wrong], service=1, version=1)


def test_a_handler_takes_a_context() -> None:
    class Wrong(StateMachine):
        @handles(Order)  # type: ignore[arg-type]  # no `ctx` parameter
        def order(self, order: Order) -> None: ...

    with pytest.raises(MisuseError):
        Kernel([Wrong], service=1, version=1)


def test_a_handler_returns_nothing_and_waits_for_nothing() -> None:
    class Wrong(StateMachine):
        @handles(Order)  # type: ignore[arg-type]  # the return value would be lost
        def order(self, order: Order, ctx: Context) -> int:
            return 1

        @handles(Cancel)  # type: ignore[arg-type]  # the coroutine would never run
        async def cancel(self, order: Cancel, ctx: Context) -> None: ...

    with pytest.raises(MisuseError):
        Kernel([Wrong], service=1, version=1)


def test_a_validator_and_an_answer_cannot_act() -> None:
    class Wrong(StateMachine):
        @validates(Order)  # type: ignore[arg-type]  # a validator cannot emit
        def check(self, order: Order, ctx: Context) -> None: ...

        @answers(Cancel)  # type: ignore[arg-type]  # a query handler cannot change state
        def asked(self, query: Cancel, ctx: Context) -> Order:
            return Order(1)


def test_only_structs_are_messages() -> None:
    with pytest.raises(MisuseError):

        @message(schema=5)  # type: ignore[type-var]  # a plain class
        class Wrong: ...


def test_an_upcaster_makes_the_present_message() -> None:
    @upcast(Cancel2, from_version=1)  # type: ignore[arg-type]  # it returns another message
    def wrong(old: OrderV1) -> Order:
        return Order(1)


def test_time_and_place_are_given_not_set() -> None:
    class Wrong(StateMachine):
        @handles(Order)
        def order(self, order: Order, ctx: Context) -> None:
            ctx.time_ns = 5  # type: ignore[misc]  # time comes from the log


@message(schema=6, version=2)
class Cancel2(msgspec.Struct, frozen=True):
    id: int
