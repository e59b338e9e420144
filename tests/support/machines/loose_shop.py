"""Later code of `typed_shop`, with another class for the same message."""

from decimal import Decimal

from msgspec import Struct
from sequencer.state_machine import Context, StateMachine, handles, message
from support.machines.typed_shop import Filled, Held


@message(schema=701)
class LooseOrder(Struct, frozen=True, array_like=True):
    """`Order`, as a client or a later `Cash` has it."""

    price: Decimal
    side: int


class LooseCash(StateMachine, name="Cash"):
    """Later code of `Cash`, which accepts more."""

    @handles(LooseOrder)
    def order(self, order: LooseOrder, ctx: Context) -> None:
        """Hold the price."""
        ctx.emit(Held(order.price))

    @handles(Filled)
    def filled(self, filled: Filled, ctx: Context) -> None:
        """Do nothing, as `Cash` does."""
