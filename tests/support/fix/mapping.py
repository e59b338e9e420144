"""The FIX gateway of tests. It answers an order as `java/Acceptor.java` does."""

from decimal import Decimal

from sequencer.fix import Counterparty, FixGateway, FixMessage, Mapping, receives, sends
from support.fix.desk import Place, Report


class Orders(Mapping):
    """New orders and execution reports, in FIX 4.2, 4.4 and 5.0."""

    version = 1
    commands = (Place,)

    @receives("NewOrderSingle")
    def order(self, message: FixMessage, counterparty: Counterparty) -> Place:
        """Place the order. Its text lists the entries of its groups, so that the report shows how they were read."""
        words = [allocation["AllocAccount"] for allocation in message.get("NoAllocs", ())]
        for party in message.get("NoPartyIDs", ()):
            words.append(
                "/".join([party["PartyID"], *(it["PartySubID"] for it in party.get("NoPartySubIDs", ()))])
            )
        return Place(
            counterparty.account,
            message["ClOrdID"],
            message["Symbol"],
            message["Side"],
            message["OrderQty"],
            message["Price"],
            ",".join(words),
            message.get("EncodedText", b""),
        )

    @sends(Report, to="account")
    def report(self, report: Report, counterparty: Counterparty) -> FixMessage:
        """Report an acknowledgement or a fill."""
        return execution_report(report, counterparty)


def execution_report(report: Report, counterparty: Counterparty, **more: object) -> FixMessage:
    """Return the message for a report, with further fields."""
    order, is_old = report.order, counterparty.version == "FIX.4.2"
    filled = order.quantity if report.is_fill else Decimal(0)
    return FixMessage(
        "ExecutionReport",
        OrderID=str(report.order_id),
        ClOrdID=order.client_id,
        ExecID=str(report.exec_id),
        ExecTransType="0" if is_old else None,
        ExecType=("2" if is_old else "F") if report.is_fill else "0",
        OrdStatus="2" if report.is_fill else "0",
        Symbol=order.symbol,
        Side=order.side,
        Price=order.price,
        LeavesQty=order.quantity - filled,
        CumQty=filled,
        AvgPx=order.price if report.is_fill else Decimal(0),
        Text=order.text,
        EncodedTextLen=len(order.data) or None,
        EncodedText=order.data or None,
        **more,
    )


class DeskGateway(FixGateway):
    """The gateway."""

    mappings = (Orders,)
