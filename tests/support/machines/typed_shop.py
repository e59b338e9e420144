"""A shop whose messages cannot be read without their classes, and programs that read them."""

import enum
from decimal import Decimal

from msgspec import Struct
from sequencer.gateway import Gateway
from sequencer.reader import Delivery, Reader
from sequencer.state_machine import Context, StateMachine, handles, message


class Side(enum.Enum):
    """Side of an order."""

    BUY = 1
    SELL = 2


@message(schema=701)
class Order(Struct, frozen=True, array_like=True):
    """Message of clients."""

    price: Decimal
    side: Side


@message(schema=702)
class Held(Struct, frozen=True, array_like=True):
    """Output of `Cash`."""

    price: Decimal


@message(schema=703)
class Filled(Struct, frozen=True, array_like=True):
    """Output of `Book`."""

    price: Decimal


class Cash(StateMachine):
    """Answers orders, and handles an output of `Book`."""

    @handles(Order)
    def order(self, order: Order, ctx: Context) -> None:
        """Hold the price."""
        ctx.emit(Held(order.price))

    @handles(Filled)
    def filled(self, filled: Filled, ctx: Context) -> None:
        """Do nothing."""


class Book(StateMachine):
    """Continues the chain."""

    @handles(Held)
    def held(self, held: Held, ctx: Context) -> None:
        """Fill the order."""
        ctx.emit(Filled(held.price))


class Desk(Gateway):
    """Reads an output."""

    messages = (Held,)


class Mail(Reader):
    """Reads the same output."""

    @handles(Held)
    async def send(self, held: Held, delivery: Delivery) -> None:
        """Do nothing."""
