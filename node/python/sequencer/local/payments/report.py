"""A table of all payments, in SQLite or PostgreSQL."""

from datetime import datetime

from messages import Authorized, Declined, Payment, Settled
from sequencer.connectors.sql import Projection, Table
from sequencer.reader import Delivery, handles


class Report(Projection):
    """Each event changes the table exactly once."""

    tables = (
        Table(
            "payments",
            {
                "id": str,
                "payer": str,
                "payee": str,
                "cents": int,
                "status": str,
                "fee_cents": int | None,
                "time": datetime,
            },
            key="id",
            indexes=["payer"],
        ),
    )

    @handles(Authorized)
    def authorized(self, event: Authorized, delivery: Delivery) -> None:
        """Add the payment."""
        self._add(event.payment, "authorized")

    @handles(Declined)
    def declined(self, event: Declined, delivery: Delivery) -> None:
        """Add the payment."""
        self._add(event.payment, "declined")

    @handles(Settled)
    def settled(self, event: Settled, delivery: Delivery) -> None:
        """Complete its row."""
        self.execute(
            "UPDATE payments SET status = 'settled', fee_cents = $2 WHERE id = $1",
            event.payment.id,
            event.fee_cents,
        )

    def _add(self, payment: Payment, status: str) -> None:
        row = payment.id, payment.payer, payment.payee, payment.cents, status, payment.time
        self.execute("INSERT INTO payments VALUES ($1, $2, $3, $4, $5, NULL, $6)", *row)
