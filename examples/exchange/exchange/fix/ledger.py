"""Books the reports for FIX counterparties like their order management systems, based only on the log.

It shares no code with the desk.

1. Each request has exactly one answer or a notice, and each answer has a request.
2. ExecIDs and OrderIDs increase, so none repeats. No two open orders of a counterparty have the same ClOrdID.
3. A report continues the chain of ClOrdIDs of its order, and its quantities follow from the earlier reports.
4. The fills of an order are exactly its trades in matching, and both agree on whether it is open at the end.
"""

from collections import Counter, deque
from dataclasses import dataclass, field

import msgspec

from exchange.fix.messages import Event, FixCancelRefused, FixReport, FixRequest, Status
from exchange.ledger import Ledger
from exchange.messages import ExecutionReport, State


@dataclass
class Booked:
    """An order, reconstructed from the reports for its counterparty."""

    counterparty: str
    client_id: str
    leaves: int
    status: Status = Status.NEW
    filled: int = 0
    value: int = 0


@dataclass
class FixLedger:
    """See the module's description.

    Attributes:
        ledger: Ledger of the same log, which collects the faults.
        orders: Accepted orders, by OrderID.
    """

    ledger: Ledger
    orders: dict[int, Booked] = field(default_factory=dict)
    requests: int = 0
    refused: int = 0
    _unanswered: "Counter[tuple[str, str]]" = field(default_factory=Counter)
    """Number of requests without an answer, by counterparty and ClOrdID."""
    _undecided: dict[int, tuple[str, str]] = field(default_factory=dict)
    """Counterparty and ClOrdID of the requests that have caused no event yet, by position."""
    _open: set[tuple[str, str]] = field(default_factory=set)
    _trades: deque[tuple[int, int, int]] = field(default_factory=deque)
    """OrderID, quantity and price of the trades of matching that risk has not reported yet."""
    _last_order: int = 0
    _last_execution: int = 0

    def take(self, at: int, event: msgspec.Struct | None, cause: int = 0) -> None:
        """Process a command, or an event of a service."""
        why_not = None
        if event is not None:
            self._undecided.pop(cause, None)
        if isinstance(event, FixRequest):
            self.requests += 1
            self._unanswered[event.counterparty, event.client_id] += 1
            self._undecided[at] = event.counterparty, event.client_id
        elif isinstance(event, ExecutionReport) and event.order < 0 and event.last_quantity:
            self._trades.append((-event.order, event.last_quantity, event.last_price))
        elif isinstance(event, FixCancelRefused):
            self.refused += 1
            why_not = self._answer(event) or self._compare(event)
        elif isinstance(event, FixReport):
            why_not = self._book(event)
        if why_not:
            self.ledger.fault(f"{event} at {at}: {why_not}.")

    def take_notice(self, cause: int) -> bool:
        """Process a notice of risk, and return whether it is that of an undecided request."""
        key = self._undecided.pop(cause, None)
        return key is not None and self._count_answer(key) is None

    def close(self) -> None:
        """Record faults for missing reports at the end of the log."""
        if count := self._unanswered.total():
            self.ledger.fault(
                f"{count:,} FIX requests have no answer and no notice, such as {next(iter(self._unanswered))}."
            )
        if self._trades:
            self.ledger.fault(f"{len(self._trades):,} trades of FIX orders have no report.")
        matched = {
            -order: it.leaves
            for order, it in self.ledger.orders.items()
            if order < 0 and it.state is State.OPEN
        }
        if matched != {order: it.leaves for order, it in self.orders.items() if it.leaves}:
            self.ledger.fault(
                "The open FIX orders differ between matching and the reports for counterparties."
            )

    def _answer(self, answer: FixReport | FixCancelRefused) -> str | None:
        return self._count_answer((answer.counterparty, answer.client_id))

    def _count_answer(self, key: tuple[str, str]) -> str | None:
        if key not in self._unanswered:
            return "no request waits for this answer"
        self._unanswered[key] -= 1
        if not self._unanswered[key]:
            del self._unanswered[key]
        return None

    def _compare(self, refusal: FixReport | FixCancelRefused) -> str | None:
        order = self.orders.get(refusal.order)
        is_right = refusal.status is (Status.REJECTED if order is None else order.status)
        return None if is_right else "it has another status than the last report of the order"

    def _book(self, report: FixReport) -> str | None:
        """Apply a report to its order, and return the fault of the report, if any."""
        last, self._last_execution = self._last_execution, report.execution
        if report.execution <= last:
            return "its ExecID is not new"
        if report.event is Event.REJECTED:
            self.refused += 1
            return self._answer(report) or self._compare(report)
        if report.event is Event.ACCEPTED:
            if report.order <= self._last_order or (report.counterparty, report.client_id) in self._open:
                return "its OrderID or ClOrdID belongs to another order"
            self._last_order = report.order
            self.orders[report.order] = Booked(report.counterparty, report.client_id, report.terms.quantity)
        order = self.orders.get(report.order)
        if order is None or not order.leaves or order.counterparty != report.counterparty:
            return "the counterparty has no such open order"
        is_change = report.event in (Event.REPLACED, Event.CANCELLED)
        if (report.original_id if is_change else report.client_id) != order.client_id:
            return f"the ClOrdID of the order was {order.client_id!r}"
        why_not = self._answer(report) if is_change or report.event is Event.ACCEPTED else None
        return self._follow(order, report) or why_not

    def _follow(self, order: Booked, report: FixReport) -> str | None:
        if report.event is Event.TRADED:
            fill = report.order, report.last_quantity, report.last_price
            if not self._trades or self._trades.popleft() != fill:
                return "matching has reported another trade"
            order.filled += report.last_quantity
            order.value += report.last_quantity * report.last_price
        if report.event in (Event.ACCEPTED, Event.TRADED, Event.REPLACED):
            order.leaves = report.terms.quantity - order.filled
            order.status = (
                Status.NEW if not order.filled else Status.PARTLY_FILLED if order.leaves else Status.FILLED
            )
        else:
            order.leaves, order.status = 0, Status.CANCELLED
        self._open.discard((order.counterparty, order.client_id))
        order.client_id = report.client_id
        if order.leaves:
            self._open.add((order.counterparty, order.client_id))
        booked = order.status, order.leaves, order.filled, order.value
        if booked != (report.status, report.leaves, report.filled, report.value) or order.leaves < 0:
            return "it does not follow from the earlier reports"
        return None
