"""A chain of two services: the shop answers an order, and the ledger books the sale."""

import msgspec
from sequencer.state_machine import Context, StateMachine, handles, message


@message(schema=101)
class Order(msgspec.Struct, frozen=True):
    """Message of a client."""

    customer: str
    item: str
    cents: int


@message(schema=102)
class Sold(msgspec.Struct, frozen=True):
    """Answer of the shop."""

    customer: str
    cents: int


@message(schema=103)
class Booked(msgspec.Struct, frozen=True):
    """Answer of the ledger."""

    total_cents: int


class Shop(StateMachine):
    """Has no state."""

    @handles(Order)
    def order(self, order: Order, ctx: Context) -> None:
        """Sell the item."""
        ctx.emit(Sold(order.customer, order.cents))


class Ledger(StateMachine):
    """Adds up the sales."""

    cents: int

    def __init__(self) -> None:
        self.cents = 0

    @handles(Sold)
    def book(self, sold: Sold, ctx: Context) -> None:
        """Book a sale."""
        self.cents += sold.cents
        ctx.emit(Booked(self.cents))
