"""The next release of `mapping.py`: it has a second version of the mapping, whose reports name the market."""

from sequencer.fix import Counterparty, FixGateway, FixMessage, sends
from support.fix.desk import Report
from support.fix.mapping import Orders, execution_report


class OrdersWithMarket(Orders):
    """Adds LastMkt to each report."""

    version = 2

    @sends(Report, to="account")
    def report(self, report: Report, counterparty: Counterparty) -> FixMessage:
        """Report an acknowledgement or a fill."""
        return execution_report(report, counterparty, LastMkt="XDSK")


class DeskGateway(FixGateway):
    """The gateway. It keeps the first version for the reports that are in the log."""

    mappings = (Orders, OrdersWithMarket)


class HastyGateway(FixGateway):
    """Has dropped the first version."""

    mappings = (OrdersWithMarket,)
