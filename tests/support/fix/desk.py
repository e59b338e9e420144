"""The service behind the FIX gateways of tests. It does not notice repeated orders, so that an audit can."""

from decimal import Decimal

import msgspec
from sequencer.state_machine import Context, StateMachine, handles, message

PLACE = 3701
REPORT = 3702
TRADED_SYMBOL = "TRADED"
"""Orders for this symbol trade with the oldest order of the other side. All others are only acknowledged."""


@message(schema=PLACE)
class Place(msgspec.Struct, frozen=True, array_like=True):
    """An order. Its acknowledgement repeats `text` and `data`."""

    account: str
    client_id: str
    symbol: str
    side: str
    quantity: Decimal
    price: Decimal
    text: str = ""
    data: bytes = b""


@message(schema=REPORT)
class Report(msgspec.Struct, frozen=True, array_like=True):
    """The acknowledgement or the fill of an order."""

    account: str
    exec_id: int
    order_id: int
    order: Place
    is_fill: bool


class Desk(StateMachine):
    """Acknowledges each order, and fills pairs of orders."""

    resting: list[tuple[int, Place]]

    def __init__(self) -> None:
        self.resting = []

    @handles(Place)
    def place(self, order: Place, ctx: Context) -> None:
        """Acknowledge the order. A trade also sends a report to the other side, which may be absent."""
        order_id = ctx.new_id()
        ctx.emit(Report(order.account, order_id, order_id, order, is_fill=False))
        if order.symbol != TRADED_SYMBOL:
            return
        if not self.resting or self.resting[0][1].side == order.side:
            self.resting.append((order_id, order))
            return
        for filled_id, filled in (self.resting.pop(0), (order_id, order)):
            ctx.emit(Report(filled.account, ctx.new_id(), filled_id, filled, is_fill=True))
