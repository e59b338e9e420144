"""The FIX gateway: `sequencer gateway exchange.fix.gateway:ExchangeGateway --config fix.toml`.

The mapping only translates. Requests with values that the exchange does not support become commands too, so that the
desk refuses them with a report and remembers their ClOrdIDs. The dictionary is `orders.xml` beside this file.
"""

from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import Final, cast, get_args

from sequencer.fix import Counterparty, FixGateway, FixMessage, Mapping, Refuse, receives, sends

from exchange.fix.desk import KINDS
from exchange.fix.messages import (
    TEXT_CHARACTERS_MAX,
    Event,
    FixCancel,
    FixCancelAll,
    FixCancelRefused,
    FixOrder,
    FixReplace,
    FixReport,
    Refusal,
    SideCode,
    Status,
    Terms,
)
from exchange.fix.prices import average_price, lots_of, price_of, ticks_of

FIX_42: Final = "FIX.4.2"

_STATUSES: Final = {
    Status.NEW: "0",
    Status.PARTLY_FILLED: "1",
    Status.FILLED: "2",
    Status.CANCELLED: "4",
    Status.REJECTED: "8",
}
"""Values of OrdStatus."""
_EVENTS: Final[dict[Event, tuple[str, str | None]]] = {
    Event.ACCEPTED: ("0", None),
    Event.TRADED: ("F", None),
    Event.REPLACED: ("5", None),
    Event.CANCELLED: ("4", None),
    Event.REMAINDER: ("4", "The remaining quantity could not trade at once."),
    Event.SELF_MATCH: ("4", "The order would have traded with a new order of the same account."),
    Event.DISCONNECTED: ("4", "Cancelled on disconnect."),
    Event.REJECTED: ("8", None),
}
"""ExecType and Text."""
_REFUSALS: Final[dict[Refusal, tuple[int, int, str]]] = {
    Refusal.BAD_ACCOUNT: (15, 99, "The account of this session has no deposits."),
    Refusal.BAD_INSTRUMENT: (1, 99, "This Symbol is not listed."),
    Refusal.BAD_PRICE: (
        99,
        99,
        "A limit order needs a Price from 0.01 to 21474836.47, in steps of 0.01. A market order has none.",
    ),
    Refusal.BAD_QUANTITY: (13, 99, "OrderQty must be a whole number from 1 to 2147483647."),
    Refusal.TOO_LITTLE_MONEY: (3, 99, "The account has too little free money for this order."),
    Refusal.TOO_SMALL_POSITION: (3, 99, "The account has too few free lots for this order."),
    Refusal.BAD_SIDE: (11, 99, "Side must be 1 (buy) or 2 (sell)."),
    Refusal.BAD_TYPE: (11, 99, "OrdType must be 1 (market) or 2 (limit), and TimeInForce 0, 1 or 3."),
    Refusal.DUPLICATE: (6, 6, "This ClOrdID was used before. The first request stands."),
    Refusal.MAYBE_DUPLICATE: (
        6,
        6,
        "This ClOrdID may have been used before. If it has no answer, send the request without PossResend.",
    ),
    Refusal.UNKNOWN_ORDER: (5, 1, "This session has no recent order with this OrigClOrdID."),
    Refusal.TOO_LATE: (4, 0, "The order has already ended."),
    Refusal.PENDING: (99, 3, "A cancel or replace of the order is pending. Wait for its answer."),
    Refusal.OUTDATED: (99, 99, "A replace needs the current ClOrdID of the order as its OrigClOrdID."),
    Refusal.MISMATCH: (99, 99, "Symbol, Side, OrdType and TimeInForce must be those of the order."),
}
"""OrdRejReason, CxlRejReason and Text."""
_EPOCH: Final = datetime.fromtimestamp(0, UTC)
_SIDES: Final = get_args(SideCode)


class Orders(Mapping):
    """Order entry in FIX 4.4, 4.2 and 5.0 SP2."""

    version = 1
    commands = (FixOrder, FixCancel, FixReplace, FixCancelAll)

    @receives("NewOrderSingle")
    def order(self, message: FixMessage, counterparty: Counterparty) -> FixOrder:
        """Translate a new order."""
        return FixOrder(
            _account(message, counterparty),
            counterparty.name,
            _text(message, "ClOrdID"),
            _terms(message),
            message.get("PossResend", False),
        )

    @receives("OrderCancelRequest")
    def cancel(self, message: FixMessage, counterparty: Counterparty) -> FixCancel:
        """Translate a cancel."""
        return FixCancel(
            _account(message, counterparty),
            counterparty.name,
            _text(message, "ClOrdID"),
            _text(message, "OrigClOrdID"),
            _text(message, "Symbol"),
            _side(message),
            message.get("PossResend", False),
        )

    @receives("OrderCancelReplaceRequest")
    def replace(self, message: FixMessage, counterparty: Counterparty) -> FixReplace:
        """Translate a replace."""
        return FixReplace(
            _account(message, counterparty),
            counterparty.name,
            _text(message, "ClOrdID"),
            _text(message, "OrigClOrdID"),
            _terms(message),
            message.get("PossResend", False),
        )

    def on_disconnect(self, counterparty: Counterparty) -> FixCancelAll:
        """Cancel the orders of this counterparty, but not the other orders of its account."""
        return FixCancelAll(counterparty.name)

    @sends(FixReport, to="counterparty", by="name")
    def report(self, report: FixReport, counterparty: Counterparty) -> FixMessage:
        """Translate a report."""
        terms, status, is_42 = report.terms, _STATUSES[report.status], counterparty.version == FIX_42
        (kind, text), reason = _EVENTS[report.event], None
        if report.refusal is not None:
            reason, _, text = _REFUSALS[report.refusal]
            # FIX 4.2 has only the reasons up to 8; 0 stands for all others.
            reason = 0 if is_42 and reason > 8 else reason
        elif is_42 and report.event is Event.TRADED:
            # FIX 4.2 has two values of ExecType for a trade, which equal those of OrdStatus.
            kind = status
        elif is_42 and report.event is Event.REPLACED and not report.filled:
            # In FIX 4.2, the status Replaced takes precedence over New.
            status = kind
        is_supported = (terms.order_type, terms.time_in_force) in KINDS
        return FixMessage(
            "ExecutionReport",
            OrderID=str(report.order or "NONE"),
            ClOrdID=report.client_id,
            OrigClOrdID=report.original_id,
            ExecID=str(report.execution),
            ExecTransType="0" if is_42 else None,
            ExecType=kind,
            OrdStatus=status,
            OrdRejReason=reason,
            Account=str(report.account),
            Symbol=terms.symbol,
            Side=terms.side,
            OrderQty=terms.quantity if terms.quantity >= 0 else None,
            OrdType=terms.order_type if is_supported else None,
            Price=price_of(terms.price) if terms.price > 0 else None,
            TimeInForce=terms.time_in_force if is_supported else None,
            LastQty=report.last_quantity or None,
            LastPx=price_of(report.last_price) if report.last_quantity else None,
            LeavesQty=report.leaves,
            CumQty=report.filled,
            AvgPx=average_price(report.value, report.filled),
            TransactTime=_time_of(report.time_ns),
            Text=text,
            Strategy=terms.strategy,
        )

    @sends(FixCancelRefused, to="counterparty", by="name")
    def cancel_refused(self, refused: FixCancelRefused, counterparty: Counterparty) -> FixMessage:
        """Translate the refusal of a cancel or replace."""
        _, reason, text = _REFUSALS[refused.refusal]
        return FixMessage(
            "OrderCancelReject",
            OrderID=str(refused.order or "NONE"),
            ClOrdID=refused.client_id,
            OrigClOrdID=refused.original_id,
            OrdStatus=_STATUSES[refused.status],
            TransactTime=_time_of(refused.time_ns),
            CxlRejResponseTo="2" if refused.is_replace else "1",
            # FIX 4.2 has only the reasons up to 3; 2 stands for all others.
            CxlRejReason=2 if counterparty.version == FIX_42 and reason > 3 else reason,
            Text=text,
        )


class ExchangeGateway(FixGateway):
    """See the module's description."""

    mappings = (Orders,)


def _account(message: FixMessage, counterparty: Counterparty) -> int:
    account = counterparty.account
    if not (account.isascii() and account.isdigit() and len(account) <= 9):
        raise Refuse("This session has no account number. Ask the exchange to configure one.")
    if message.get("Account", account) != account:
        raise Refuse(f"This session trades for account {account} only.", field="Account")
    return int(account)


def _text(message: FixMessage, name: str) -> str:
    text: str = message[name]
    if len(text) > TEXT_CHARACTERS_MAX:
        raise Refuse(f"The limit is {TEXT_CHARACTERS_MAX} characters.", field=name)
    return text


def _side(message: FixMessage) -> SideCode:
    if message["Side"] not in _SIDES:
        raise Refuse(_REFUSALS[Refusal.BAD_SIDE][2])
    return cast(SideCode, message["Side"])


def _terms(message: FixMessage) -> Terms:
    return Terms(
        _text(message, "Symbol"),
        _side(message),
        message["OrdType"],
        message.get("TimeInForce", "0"),
        lots_of(message["OrderQty"]),
        ticks_of(message.get("Price", Decimal(0))),
        _text(message, "Strategy") if "Strategy" in message else None,
    )


def _time_of(time_ns: int) -> datetime:
    return _EPOCH + timedelta(milliseconds=time_ns // 1_000_000)
