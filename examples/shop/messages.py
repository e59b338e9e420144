"""The messages of the shop. Each has one sender: the clients, or one service."""

from msgspec import Struct
from sequencer.state_machine import message


@message(schema=301)
class Order(Struct, frozen=True):
    """From a client."""

    item: str
    count: int


@message(schema=302)
class Placed(Struct, frozen=True):
    """From `orders`: the order has got its number."""

    number: int
    item: str
    count: int


@message(schema=303)
class Reserved(Struct, frozen=True):
    """From `stock`."""

    number: int
    item: str
    count: int


@message(schema=304)
class SoldOut(Struct, frozen=True):
    """From `stock`."""

    number: int


@message(schema=305)
class Billed(Struct, frozen=True):
    """From `billing`."""

    number: int
    cents: int


@message(schema=306)
class Confirmed(Struct, frozen=True):
    """From `orders`: the answer to an order that is delivered."""

    number: int
    cents: int


@message(schema=307)
class Refused(Struct, frozen=True):
    """From `orders`: the answer to any other order."""

    reason: str
