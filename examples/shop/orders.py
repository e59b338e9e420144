"""The service that numbers orders, and answers them."""

from messages import Billed, Confirmed, Order, Placed, Refused, SoldOut
from sequencer.state_machine import Context, StateMachine, handles


class Orders(StateMachine, atomic=True):
    """Knows the number of the last order."""

    last: int = 0

    @handles(Order)
    def place(self, order: Order, ctx: Context) -> None:
        """Pass an order on to `stock`."""
        if order.count < 1:
            ctx.emit(Refused("invalid count"))
            return
        self.last += 1
        ctx.emit(Placed(self.last, order.item, order.count))

    @handles(Billed)
    def confirm(self, billed: Billed, ctx: Context) -> None:
        """Answer an order that has passed all services."""
        ctx.emit(Confirmed(billed.number, billed.cents))

    @handles(SoldOut)
    def refuse(self, sold_out: SoldOut, ctx: Context) -> None:
        """Answer an order that cannot be delivered."""
        ctx.emit(Refused("sold out"))
