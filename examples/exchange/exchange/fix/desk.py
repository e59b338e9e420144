"""The FIX desk: the part of risk that keeps the orders of FIX counterparties, and writes their reports.

1. Each request uses up its ClOrdID, also if it is refused. A duplicate is refused, and changes nothing.
2. The desk answers a new order in the step in which risk decides it, without waiting for matching. The answers to
   cancels and replaces follow from the reports of matching.
3. Risk and matching know a FIX order by a negative id. So it uses none of the numbers and keys of its account, and
   other clients of the account cannot refer to it.
4. An order has at most one pending replace, and one pending cancel behind it. If the order ends first, they are refused
   as too late. So each request has exactly one answer.
5. OrderIDs and ExecIDs come from `ctx.new_id()`, so they do not repeat after a restore.
"""

from typing import Final, Protocol

import msgspec
from sequencer.state_machine import Context

from exchange.fix.messages import (
    Event,
    FixCancel,
    FixCancelRefused,
    FixOrder,
    FixReplace,
    FixReport,
    FixRequest,
    Refusal,
    Status,
)
from exchange.fix.orders import ClientIds, Order
from exchange.messages import CancelAccepted, ExecutionReport, Kind, NewOrder, Reason, Side, Why

SIDES: Final = {"1": Side.BUY, "2": Side.SELL}
KINDS: Final = {
    **{("1", time_in_force): Kind.MARKET for time_in_force in "013"},
    ("2", "0"): Kind.LIMIT,
    ("2", "1"): Kind.LIMIT,
    ("2", "3"): Kind.IMMEDIATE,
}
"""Kinds by OrdType and TimeInForce. The exchange never closes, so a day order is good till cancel."""


class Checks(Protocol):
    """The rest of risk. Each method passes a request to matching, or returns the reason for its refusal."""

    def try_order(self, order: int, new: NewOrder, ctx: Context) -> Reason | None:
        """Decide a new order with this id."""

    def try_replace(self, order: int, quantity: int, price: int, ctx: Context) -> Reason | None:
        """Decide a replace of an open order."""


class Desk(msgspec.Struct):
    """See the module's description."""

    symbols: dict[str, int] = {}
    """Instruments by symbol."""
    orders: dict[int, Order] = {}
    """Open orders by OrderID."""
    counterparties: dict[str, ClientIds] = {}

    # Requests of counterparties.

    def take_order(self, request: FixOrder, risk: Checks, ctx: Context) -> None:
        """Accept or refuse a new order."""
        ids, terms = self._ids_of(request), request.terms
        if (used := ids.find(request.client_id)) is not None:
            # The report has the state of the first order, so that the client does not book that one as rejected.
            _refuse_order(request, Refusal.DUPLICATE, self._order(ids, used), ctx)
            return
        number, instrument = ctx.new_id(), self.symbols.get(terms.symbol, 0)
        side, kind = SIDES.get(terms.side), KINDS.get((terms.order_type, terms.time_in_force))
        if request.is_resent and ids.has_forgotten:
            refusal: Refusal | None = Refusal.MAYBE_DUPLICATE
        elif side is None:
            refusal = Refusal.BAD_SIDE
        elif kind is None:
            refusal = Refusal.BAD_TYPE
        else:
            new = NewOrder(request.account, 0, instrument, side, kind, terms.quantity, terms.price)
            refusal = _refusal_of(risk.try_order(-number, new, ctx))
        ids.use(request.client_id, number if refusal is None else 0)
        if refusal is not None:
            _refuse_order(request, refusal, None, ctx)
            return
        order = Order(number, request.account, request.counterparty, instrument, request.client_id, terms)
        self.orders[number], ids.open[request.client_id] = order, number
        ctx.emit(_report(order, Event.ACCEPTED, ctx))

    def take_cancel(self, request: FixCancel, ctx: Context) -> None:
        """Pass a cancel to matching, or refuse it. Any ClOrdID of the order identifies it."""
        order = self._changeable(request, ctx)
        if order is None:
            return
        if (request.symbol, request.side) != (order.terms.symbol, order.terms.side):
            _refuse_change(request, Refusal.MISMATCH, order, ctx)
        else:
            self._ids_of(request).open[request.client_id] = order.id
            _cancel(order, request.client_id, ctx)

    def take_replace(self, request: FixReplace, risk: Checks, ctx: Context) -> None:
        """Pass a replace to matching, or refuse it. Only quantity, price and strategy can change."""
        order, terms = self._changeable(request, ctx), request.terms
        if order is None:
            return
        kept = msgspec.structs.replace(
            order.terms, quantity=terms.quantity, price=terms.price, strategy=terms.strategy
        )
        if order.replace is not None:
            refusal: Refusal | None = Refusal.PENDING
        elif request.original_id != order.client_id:
            refusal = Refusal.OUTDATED
        elif terms != kept:
            refusal = Refusal.MISMATCH
        else:
            refusal = _refusal_of(risk.try_replace(-order.id, terms.quantity, terms.price, ctx))
        if refusal is None:
            self._ids_of(request).open[request.client_id] = order.id
            order.replace = request.client_id, terms
        else:
            _refuse_change(request, refusal, order, ctx)

    def cancel_all(self, counterparty: str, ctx: Context) -> None:
        """Pass a cancel to matching for each open order of a counterparty."""
        ids = self.counterparties.get(counterparty)
        for number in () if ids is None else ids.open.values():
            if (order := self.orders[number]).cancel is None:
                _cancel(order, "", ctx)

    # Reports of matching.

    def take_report(self, report: ExecutionReport, ctx: Context) -> None:
        """Apply a report of matching to its order, and report the change to the counterparty."""
        order, original_id = self.orders[-report.order], None
        ids = self.counterparties[order.counterparty]
        match report.why:
            case Why.ENTERED:
                return
            case Why.TRADED:
                event = Event.TRADED
                order.filled += report.last_quantity
                order.value += report.last_quantity * report.last_price
                order.status = Status.PARTLY_FILLED if report.leaves else Status.FILLED
            case Why.REPLACED | Why.REDUCED if order.replace is not None:
                event, (client_id, order.terms), order.replace = Event.REPLACED, order.replace, None
                original_id = _rename(order, client_id, ids)
                if report.why is Why.REDUCED:
                    # In FIX, an order that is reduced to its traded quantity, or below, is filled.
                    order.terms = msgspec.structs.replace(order.terms, quantity=order.filled)
                    order.status = Status.FILLED
            case Why.REQUESTED if order.cancel:
                event, original_id = Event.CANCELLED, _rename(order, order.cancel, ids)
                order.status, order.cancel = Status.CANCELLED, None
            case _:
                event, order.status = _UNSOLICITED[report.why], Status.CANCELLED
        ctx.emit(_report(order, event, ctx, original_id, report.last_quantity, report.last_price))
        if not order.is_open:
            self._end(order, ids, ctx)

    def _end(self, order: Order, ids: ClientIds, ctx: Context) -> None:
        """Move an order to the ended ones, and refuse its pending requests."""
        del self.orders[order.id], ids.open[order.client_id]
        if order.client_id not in ids.newer.ids:
            # The order may be older than both generations, and its last ClOrdID must still find it.
            ids.use(order.client_id, order.id)
        ids.newer.ended[order.id] = order
        if order.replace is not None:
            del ids.open[order.replace[0]]
            ctx.emit(_cancel_refused(order, order.replace[0], Refusal.TOO_LATE, ctx, is_replace=True))
        if order.cancel:
            del ids.open[order.cancel]
            ctx.emit(_cancel_refused(order, order.cancel, Refusal.TOO_LATE, ctx, is_replace=False))
        order.replace = order.cancel = None

    # Lookups.

    def _ids_of(self, request: FixRequest) -> ClientIds:
        found = self.counterparties.get(request.counterparty)
        if found is None:
            found = self.counterparties[request.counterparty] = ClientIds()
        return found

    def _order(self, ids: ClientIds, number: int | None) -> Order | None:
        return (self.orders.get(number) or ids.ended(number)) if number else None

    def _changeable(self, request: FixCancel | FixReplace, ctx: Context) -> Order | None:
        """Use up the ClOrdID of a request, and return its open order. Otherwise refuse it, and return None."""
        ids = self._ids_of(request)
        order = self._order(ids, ids.find(request.original_id))
        if ids.find(request.client_id) is not None:
            _refuse_change(request, Refusal.DUPLICATE, order, ctx)
            return None
        if request.is_resent and ids.has_forgotten:
            refusal = Refusal.MAYBE_DUPLICATE
        elif order is None:
            refusal = Refusal.UNKNOWN_ORDER
        elif not order.is_open:
            refusal = Refusal.TOO_LATE
        elif order.cancel is not None:
            refusal = Refusal.PENDING
        else:
            refusal = None
        ids.use(request.client_id, order.id if order is not None and order.is_open else 0)
        if refusal is None:
            return order
        _refuse_change(request, refusal, order, ctx)
        return None


_UNSOLICITED: Final = {
    Why.REQUESTED: Event.DISCONNECTED,
    Why.REMAINDER: Event.REMAINDER,
    Why.SELF_MATCH: Event.SELF_MATCH,
}


def _refusal_of(reason: Reason | None) -> Refusal | None:
    # The desk has excluded the reasons that have no refusal of the same name.
    return None if reason is None else Refusal[reason.name]


def _cancel(order: Order, client_id: str, ctx: Context) -> None:
    order.cancel = client_id
    ctx.emit(CancelAccepted(-order.id, order.account, order.instrument))


def _rename(order: Order, client_id: str, ids: ClientIds) -> str:
    """Give an order the ClOrdID of an executed request, and return its previous one."""
    previous, order.client_id = order.client_id, client_id
    del ids.open[previous]
    return previous


def _report(
    order: Order,
    event: Event,
    ctx: Context,
    original_id: str | None = None,
    last_quantity: int = 0,
    last_price: int = 0,
) -> FixReport:
    return FixReport(
        order.account,
        order.counterparty,
        ctx.new_id(),
        ctx.time_ns,
        event,
        order.client_id,
        order.terms,
        order.id,
        order.status,
        order.terms.quantity - order.filled if order.is_open else 0,
        order.filled,
        order.value,
        original_id,
        last_quantity,
        last_price,
    )


def _refuse_order(request: FixOrder, refusal: Refusal, first: Order | None, ctx: Context) -> None:
    account, client_id = request.account, request.client_id
    if first is None:
        report = FixReport(
            account, request.counterparty, ctx.new_id(), ctx.time_ns, Event.REJECTED, client_id, request.terms
        )
    else:
        report = _report(first, Event.REJECTED, ctx)
    ctx.emit(msgspec.structs.replace(report, account=account, client_id=client_id, refusal=refusal))


def _refuse_change(
    request: FixCancel | FixReplace, refusal: Refusal, order: Order | None, ctx: Context
) -> None:
    is_replace = isinstance(request, FixReplace)
    if order is not None:
        ctx.emit(_cancel_refused(order, request.client_id, refusal, ctx, is_replace=is_replace))
        return
    ids = request.client_id, request.original_id
    ctx.emit(FixCancelRefused(request.account, request.counterparty, ctx.time_ns, is_replace, refusal, *ids))


def _cancel_refused(
    order: Order, client_id: str, refusal: Refusal, ctx: Context, *, is_replace: bool
) -> FixCancelRefused:
    return FixCancelRefused(
        order.account,
        order.counterparty,
        ctx.time_ns,
        is_replace,
        refusal,
        client_id,
        order.client_id,
        order.id,
        order.status,
    )
