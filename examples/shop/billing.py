"""The service that knows the prices."""

from messages import Billed, Reserved
from sequencer.state_machine import Context, StateMachine, handles

CENTS = {"tea": 350, "cups": 900}


class Billing(StateMachine, atomic=True):
    """Has no state."""

    @handles(Reserved)
    def bill(self, reserved: Reserved, ctx: Context) -> None:
        """Compute the price of an order."""
        ctx.emit(Billed(reserved.number, reserved.count * CENTS[reserved.item]))
