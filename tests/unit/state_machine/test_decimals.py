"""Exact decimals in handlers, timers, queries, invariants, snapshots and migrations, and their limit of 38 digits."""

import decimal
import random
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from decimal import Decimal
from fractions import Fraction
from typing import Generic, TypeVar

import msgspec
import pytest
from sequencer.errors import NotHandledError, SequencerError
from sequencer.state_machine import (
    BadInputPolicy,
    HandoverError,
    PoisonError,
    StateMachine,
    Table,
    answers,
    handles,
    invariant,
    message,
    migrates,
    on_timer,
)
from sequencer.testing import MemoryLog

CAPITAL = Decimal(5 * 10**19)
DUST = Decimal("1e-18")


@message(schema=931)
class Move(msgspec.Struct, frozen=True):
    amount: Decimal
    is_late: bool = False


@message(schema=932)
class Left(msgspec.Struct, frozen=True):
    amounts: tuple[Decimal, ...]


@message(schema=933)
class Share(msgspec.Struct, frozen=True):
    into: str


@message(schema=934)
class Ask(msgspec.Struct, frozen=True):
    divisor: int = 1


class Books(StateMachine):
    balances: Table[str, Decimal]

    def __init__(self):
        self.balances = Table({"ann": CAPITAL, "bob": Decimal(0)})

    @handles(Move)
    def move(self, move, ctx):
        if move.is_late:
            ctx.schedule("late", at=ctx.time, payload=move.amount)
        else:
            self.book(move.amount, ctx)

    @on_timer("late")
    def book(self, amount: Decimal, ctx):
        self.balances["ann"] -= amount
        self.balances["bob"] += amount
        # No later method may depend on this: replicas divide the log into other batches.
        decimal.getcontext().prec = 5

    @handles(Share)
    def share(self, share, ctx):
        third = self.balances["ann"] / 3
        if share.into == "row":
            self.balances["cy"] = third
        ctx.emit(Left((third if share.into == "output" else third.quantize(DUST),)))

    @answers(Ask)
    def ask(self, ask, moment) -> Left:
        return Left(tuple(one / ask.divisor for one in self.balances.values()))

    @invariant
    def adds_up(self):
        return sum(self.balances.values()) == CAPITAL


def test_sums_of_any_amounts_are_exact():
    dice, log, moved = random.Random(15), MemoryLog(), Fraction(0)  # noqa: S311
    service = log.start(Books)
    for _ in range(60):
        amount = Decimal(f"{dice.randrange(10 ** dice.randint(1, 33))}e-18")
        log.publish(Move(amount, is_late=dice.random() < 0.3))
        moved += Fraction(amount)
    log.advance(1)
    for left in (log.query(service, Ask(), Left).value, log.ask(service, Ask(), Left)):
        assert list(map(Fraction, getattr(left, "value", left).amounts)) == [Fraction(CAPITAL) - moved, moved]
    log.check()
    assert decimal.getcontext().prec == 28, "the caller keeps its own precision"


def test_the_rounding_and_the_traps_of_the_code_stay():
    with decimal.localcontext(rounding=decimal.ROUND_DOWN) as context:
        log = MemoryLog()
        service = log.start(Books)
        assert log.call(service, Share(""), Left) == Left((Decimal("16666666666666666666." + "6" * 18),))
        context.traps[decimal.Inexact] = True
        with pytest.raises(PoisonError) as raised:
            log.publish(Share(""))
    assert isinstance(raised.value.__cause__, decimal.Inexact)


@pytest.mark.parametrize("into", ["row", "output"])
def test_a_rounded_result_enters_no_row_and_no_output(into):
    log = MemoryLog()
    log.start(Books)
    with pytest.raises(PoisonError, match="quantize"):
        log.publish(Share(into))


def test_a_rounded_result_enters_no_answer():
    log = MemoryLog()
    service = log.start(Books)
    for ask in (log.query, log.ask):
        with pytest.raises(SequencerError):
            ask(service, Ask(3), Left)
        assert ask(service, Ask(4), Left)


LARGEST = "9" * 15 + "." + "9" * 18
FITTING = ["0", "-1.50", "1e-18", "0.000001", "1e14", LARGEST, "-" + LARGEST]
UNFIT = ["1e-37", "1e-19", "0e-40", "1." + "0" * 19, "1e15", "-1" + "0" * 15, "7" * 39, "NaN", "-Infinity"]
T = TypeVar("T")


class Box(msgspec.Struct, Generic[T], frozen=True):
    content: T


@dataclass
class Leg:
    name: str
    amount: Decimal | None


@message(schema=935)
class Order(msgspec.Struct, frozen=True):
    legs: tuple[Leg, ...] = ()
    fees: dict[str, list[Decimal]] = {}
    steps: dict[Decimal, int] = {}
    box: Box[Decimal] | None = None


class Totals(StateMachine, atomic=True):
    total: Decimal = Decimal("100.00")

    @handles(Move)
    def move(self, move, ctx):
        self.total += move.amount
        ctx.schedule("statement", at=ctx.time)
        ctx.emit(Left((move.amount,)))

    @handles(Order)
    def order(self, order, ctx):
        ctx.emit(Left(()))

    @on_timer("statement")
    def statement(self, ctx):
        ctx.emit(Left((self.total,)))


@pytest.mark.parametrize("text", UNFIT)
def test_an_amount_that_no_sum_could_take_costs_only_its_request(text):
    log = MemoryLog()
    service = log.start(Totals, bad_input=BadInputPolicy.SKIP)
    with pytest.raises(NotHandledError) as raised:
        log.call(service, Move(Decimal(text)), Left)
    assert raised.value.reason == "undecodable"
    for one in map(Decimal, FITTING):
        assert log.call(service, Move(one), Left) == Left((one,))
        log.advance(1)
    assert Fraction(service.machine(Totals).total) == 100 + sum(map(Fraction, FITTING))


@pytest.mark.parametrize(
    "make",
    [
        lambda one: Order(legs=(Leg("a", None), Leg("b", one))),
        lambda one: Order(fees={"a": [one]}),
        lambda one: Order(steps={one: 1}),
        lambda one: Order(box=Box(one)),
    ],
)
def test_the_bounds_hold_at_any_depth(make):
    log = MemoryLog()
    service = log.start(Totals, bad_input=BadInputPolicy.SKIP)
    assert log.call(service, make(DUST), Left) == Left(())
    with pytest.raises(NotHandledError):
        log.call(service, make(DUST / 10), Left)


def converting_rows(convert, back=Decimal):
    class Converted(StateMachine, name="Books"):
        balances: Table[str, tuple[Decimal]]

        @staticmethod
        @migrates(from_version=1, table="balances")
        def up(name: str, amount: Decimal) -> tuple[Decimal]:
            return (convert(amount) if name == "bob" else amount,)

        @staticmethod
        @migrates(to_version=1, table="balances")
        def down(name: str, row: tuple[Decimal]) -> Decimal:
            return back(row[0])

    return Converted


def test_a_migration_is_exact_and_leaves_no_rounded_result_in_a_row():
    log = MemoryLog()
    service = log.start(Books)
    log.publish(Move(DUST))
    with pytest.raises(HandoverError, match="quantize"):
        log.upgrade(service, converting_rows(lambda amount: amount / 3))
    converted = converting_rows(lambda amount: amount + CAPITAL)
    upgraded = log.upgrade(service, converted)
    assert upgraded.machine(converted).balances["bob"] == (
        Decimal("50000000000000000000.000000000000000001"),
    )


def test_rows_that_another_thread_converts_get_the_rounding_of_the_code():
    log = MemoryLog()
    service = log.start(Books)
    log.publish(Move(Decimal("0.9")))
    kernel = log.upgrade(service, converting_rows(Decimal, lambda it: it.quantize(1)))._replicas.kernels[0]
    with decimal.localcontext(rounding=decimal.ROUND_DOWN), ThreadPoolExecutor(1) as thread:
        lowered = thread.submit(kernel._row_lowering(1), {}).result()["Books", "balances"]
    assert lowered.own.make(lowered.rows)["bob"] == 0


def test_the_hooks_of_a_snapshot_are_exact():
    class Total(StateMachine):
        def __init__(self):
            self.total = CAPITAL

        @handles(Move)
        def move(self, move, ctx):
            self.total += move.amount
            ctx.emit(Left((self.total,)))

        def snapshot(self) -> Decimal:
            return self.total * 2

        def restore(self, saved: Decimal) -> None:
            self.total = saved / 2

    log = MemoryLog()
    service = log.start(Total)
    log.publish(Move(DUST))
    copy = service._replicas.kernels[0].copy()
    assert copy.machine(Total).total == service.machine(Total).total != CAPITAL
    assert copy.measure() == service._replicas.kernels[0].measure()
