"""Gateways for the tests of operation: two versions of a mapping, with a cancel on disconnect and with faults."""

from decimal import Decimal

from sequencer.fix import FixGateway, Refuse
from support.fix.desk import Place
from support.fix.mapping import Orders, execution_report

CANCEL = "cancel-all"
"""ClOrdID of the command that stands for a cancel on disconnect."""


class Corrected(Orders):
    """Version 1. It refuses the symbol REFUSED, and fails on an order for BAD-ORDER."""

    def order(self, message, counterparty):
        """Place the order."""
        if message["Symbol"] == "REFUSED":
            raise Refuse("Not traded here.", field="Symbol")
        assert message["Symbol"] != "BAD-ORDER"
        return super().order(message, counterparty)

    def on_disconnect(self, counterparty):
        """Place an order that a test can find."""
        return Place(counterparty.account, CANCEL, "ABC", "1", Decimal(1), Decimal(1))


class Faulty(Corrected):
    """The same version, which also fails on a report for BAD-REPORT."""

    def report(self, report, counterparty):
        """Report an acknowledgement."""
        assert report.order.symbol != "BAD-REPORT"
        return super().report(report, counterparty)


class WithAccount(Corrected):
    """Version 2, whose reports have an Account."""

    version = 2

    def report(self, report, counterparty):
        """Report an acknowledgement."""
        return execution_report(report, counterparty, Account=counterparty.account)


class First(FixGateway):
    """The gateway as it was deployed first."""

    mappings = (Faulty,)


class Second(FixGateway):
    """Its successor."""

    mappings = (Corrected, WithAccount)
