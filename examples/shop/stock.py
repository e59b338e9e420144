"""The service that reserves goods."""

from messages import Placed, Reserved, SoldOut
from sequencer.state_machine import Context, StateMachine, Table, handles


class Stock(StateMachine, atomic=True):
    """Knows how much of each item is left."""

    left: Table[str, int]

    def __init__(self) -> None:
        self.left = Table({"tea": 100, "cups": 4})

    @handles(Placed)
    def reserve(self, placed: Placed, ctx: Context) -> None:
        """Take the goods of an order from the stock."""
        if self.left.get(placed.item, 0) < placed.count:
            ctx.emit(SoldOut(placed.number))
            return
        self.left[placed.item] -= placed.count
        ctx.emit(Reserved(placed.number, placed.item, placed.count))
