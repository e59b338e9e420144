"""The service that approves payments."""

from datetime import timedelta

from messages import Assessed, Reserved
from sequencer.state_machine import Context, ExpiringTable, StateMachine, handles

DAILY_LIMIT_CENTS = 50_000


class Risk(StateMachine, name="risk", atomic=True):
    """Limits what a payer spends on one day in UTC."""

    spent: ExpiringTable[str, int]

    @handles(Reserved)
    def assess(self, reserved: Reserved, ctx: Context) -> None:
        """Answer each reservation exactly once."""
        payment = reserved.payment
        key = f"{payment.payer} {payment.time.date()}"
        total = (self.spent.get(key, ctx) or 0) + payment.cents
        if total > DAILY_LIMIT_CENTS:
            ctx.emit(Assessed(payment.id, "daily limit"))
        else:
            self.spent.put(key, total, ctx, keep=timedelta(days=1))
            ctx.emit(Assessed(payment.id))
