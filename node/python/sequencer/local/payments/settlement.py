"""The service that decides when a payment is due, and what it costs."""

from datetime import timedelta

from messages import Authorized, Cleared, Payment
from sequencer.state_machine import Context, StateMachine, handles, on_timer

DELAY = timedelta(seconds=2)
FEE_PERCENT = 1


class Settlement(StateMachine, name="settlement", atomic=True):
    """Its timers are its whole state. They survive restarts, and each fires once, unless a restore loses that."""

    @handles(Authorized)
    def authorized(self, authorized: Authorized, ctx: Context) -> None:
        """Set the payment's timer."""
        ctx.schedule("due", at=ctx.time + DELAY, payload=authorized.payment)

    @on_timer("due")
    def due(self, payment: Payment, ctx: Context) -> None:
        """Round the fee down to whole cents."""
        ctx.emit(Cleared(payment.id, payment.cents * FEE_PERCENT // 100))
