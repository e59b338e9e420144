"""A shop, versions of it that answer differently, and its recorded log."""

from pathlib import Path

import msgspec
from sequencer.state_machine import (
    Context,
    StateMachine,
    handles,
    message,
    on_timer,
)
from sequencer.testing import MemoryLog
from sequencer.testing._frames import LoggedFrame
from sequencer.types import service_id
from support.logs.files import LogWriter

SERVICE = service_id("shop")
COUNT = 200


@message(schema=180)
class Order(msgspec.Struct, frozen=True):
    item: str
    count: int


@message(schema=181)
class Total(msgspec.Struct, frozen=True):
    item: str
    count: int
    chance: int


class Shop(StateMachine):
    totals: dict[str, int]

    def __init__(self) -> None:
        self.totals = {}

    @handles(Order)
    def order(self, order: Order, ctx: Context) -> None:
        if order.count == 0:
            raise RuntimeError("nothing was ordered")
        self.totals[order.item] = self.totals.get(order.item, 0) + order.count
        self.answer(order, ctx)
        if order.count % 10 == 0:
            ctx.schedule("late", at=ctx.time_ns + 1_000_000_000, payload=order.item)

    @on_timer("late")
    def late(self, item: str, ctx: Context) -> None:
        ctx.emit(Total(item, -1, 0))

    def answer(self, order: Order, ctx: Context) -> None:
        ctx.emit(Total(order.item, self.totals[order.item], ctx.random.below(1000)))


class Wrong(Shop, name="Shop"):
    """Faulty version: one count is too high."""

    def answer(self, order: Order, ctx: Context) -> None:
        count = self.totals[order.item] + (order.count == 77)
        ctx.emit(Total(order.item, count, ctx.random.below(1000)))


class Silent(Shop, name="Shop"):
    """Faulty version: one reply is missing."""

    def answer(self, order: Order, ctx: Context) -> None:
        chance = ctx.random.below(1000)
        if order.count != 77:
            ctx.emit(Total(order.item, self.totals[order.item], chance))


class Chatty(Shop, name="Shop"):
    """Faulty version: emits one additional reply."""

    def answer(self, order: Order, ctx: Context) -> None:
        super().answer(order, ctx)
        if order.count == 77:
            ctx.emit(Total("more", 0, 0))


class Touchy(Shop, name="Shop"):
    """Faulty version: fails at one message."""

    def answer(self, order: Order, ctx: Context) -> None:
        if order.count == 77:
            raise ValueError("77 is too much")
        super().answer(order, ctx)


def fill(log: MemoryLog, first: int = 1, count: int = COUNT) -> None:
    for number in range(first, first + count):
        log.publish(Order(f"item {number % 7}", number))
        if number % 20 == 0:
            log.advance(0.3)


def record(frames: list[LoggedFrame], directory: Path) -> LogWriter:
    """Write a log to disk."""
    writer = LogWriter(directory / "log")
    for frame in frames:
        writer.frame(frame)
    writer.write()
    return writer


class Other(Shop):
    """The same code as another service."""


class Third(Shop):
    """A service that no log contains."""


class Auditor(StateMachine):
    """Reads only the outputs of the shop."""

    @handles(Total)
    def total(self, total: Total, ctx: Context) -> None:
        pass
