"""A gateway that is one release ahead of the desk in `fussy.py`: its orders have a side."""

import msgspec
from sequencer.fix import FixGateway, FixMessage, Mapping, receives, sends
from sequencer.state_machine import message
from support.fix.desk import PLACE
from support.fix.fussy import Report


@message(schema=PLACE)
class Place(msgspec.Struct, frozen=True):
    """An order."""

    account: str
    client_id: str
    lots: int
    sells: bool = False


class Orders(Mapping):
    """Sells if the id of an order says so."""

    commands = (Place,)

    @receives("NewOrderSingle")
    def order(self, order, counterparty):
        """Return the command."""
        return Place(counterparty.account, order["ClOrdID"], 1, sells=order["ClOrdID"] == "sell")

    @sends(Report, to="account")
    def report(self, report, counterparty):
        """Acknowledge an order."""
        return FixMessage("ExecutionReport", ClOrdID=report.client_id, OrdStatus="0")


class AheadGateway(FixGateway):
    """The gateway."""

    mappings = (Orders,)
