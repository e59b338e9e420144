"""A projection whose statements are not idempotent, so that its rows show each lost or repeated message."""

from decimal import Decimal

from sequencer.connectors.sql import Projection, Table
from sequencer.reader import handles
from support.readers.messages import Numbered


class Numbers(Projection):
    """A row for each delivery, without a key, and running totals."""

    tables = (
        Table("numbers", {"number": int}, indexes=["number"]),
        Table("totals", {"digit": int, "amount": Decimal}, key="digit"),
    )
    timeout_s = 3.0

    @handles(Numbered)
    def add(self, numbered, delivery):
        """Change both tables."""
        self.execute("INSERT INTO numbers VALUES ($1)", numbered.number)
        self.execute(
            "INSERT INTO totals VALUES ($1, $2) ON CONFLICT (digit) "
            "DO UPDATE SET amount = numeric_add(totals.amount, $2)",
            numbered.number % 10,
            Decimal(numbered.cents).scaleb(-2),
        )
