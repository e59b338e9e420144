"""A desk that does not handle every order, and gateways for it. They use the dictionary `tests/data/fix/orders.xml`."""

from pathlib import Path
from typing import Annotated

import msgspec
from sequencer.fix import FixGateway, FixMessage, Mapping, receives, sends
from sequencer.state_machine import Context, StateMachine, handles, message
from support.fix.desk import PLACE, REPORT

DICTIONARY = Path(__file__).parents[2] / "data/fix/orders.xml"
ACME = {"acme": {"comp_id": "ACME", "dictionary": str(DICTIONARY)}}


def place_class(lots_max):
    """Return the class of orders, as one program has it."""

    @message(schema=PLACE)
    class Place(msgspec.Struct, frozen=True):
        account: str
        client_id: str
        lots: Annotated[int, msgspec.Meta(le=lots_max)]

    return Place


def _report_class(length_max):
    @message(schema=REPORT)
    class Report(msgspec.Struct, frozen=True):
        account: str
        client_id: Annotated[str, msgspec.Meta(max_length=length_max)]

    return Report


Place, SmallPlace = place_class(1000), place_class(100)
Report, ShortReport = _report_class(100), _report_class(5)


class Desk(StateMachine):
    """Cannot read an order of more than 100 lots, and halts at one of none."""

    @handles(SmallPlace)
    def place(self, order: SmallPlace, ctx: Context) -> None:
        """Acknowledge the order."""
        assert order.lots
        ctx.emit(Report(order.account, order.client_id))


def _gateway(report_class):
    class Orders(Mapping):
        commands = (Place,)

        @receives("NewOrderSingle")
        def order(self, order, counterparty):
            return Place(counterparty.account, order["ClOrdID"], int(order["OrderQty"]))

        @sends(report_class, to="account")
        def report(self, report, counterparty):
            return FixMessage("ExecutionReport", ClOrdID=report.client_id, OrdStatus="0")

    return (Orders,)


class WideGateway(FixGateway):
    """Reads each report."""

    mappings = _gateway(Report)


class NarrowGateway(FixGateway):
    """Cannot decode a report with a long ClOrdID."""

    mappings = _gateway(ShortReport)


def order(client_id, lots=1):
    """Return the fields of an order."""
    return f"35=D|11={client_id}|54=1|38={lots}"
