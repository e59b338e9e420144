"""State of the gateway, updated with each message of the log and by nothing else."""

from collections.abc import Callable, Sequence
from operator import itemgetter
from typing import Final

import msgspec
from sequencer.gateway import LogMessage, Notice
from sequencer.types import service_id

from exchange.messages import (
    CancelAccepted,
    CancelOrder,
    Deposited,
    ExecutionReport,
    InstrumentOpened,
    NewOrder,
    OrderAccepted,
    Rejected,
    Repeated,
    ReplaceAccepted,
    ReplaceOrder,
    Side,
    TooLate,
    TopOfBook,
)
from exchange.wire import RISK
from exchange.ws.accounts import Accounts
from exchange.ws.books import SIDES, Books
from exchange.ws.protocol import Execution, Level, OpenOrder, Snapshot, Trade

MESSAGES: Final[tuple[type[msgspec.Struct], ...]] = (
    *(NewOrder, CancelOrder, ReplaceOrder),
    *(Deposited, InstrumentOpened, OrderAccepted, CancelAccepted, ReplaceAccepted, Rejected, Repeated),
    *(ExecutionReport, TooLate, TopOfBook),
    Notice,
)
"""Types of messages that the view processes."""
INCREMENTS_MAX: Final = 200
"""Maximum number of missed increments that are sent; a client that lacks more gets a snapshot of the book."""
_RISK: Final = service_id(RISK)
_NUMBER_MASK: Final = 2**32 - 1


class View(msgspec.Struct):
    """See the module's description."""

    accounts: Accounts
    books: Books
    increments: dict[int, list[Level | Trade]] = {}
    """Newest increments of each instrument, without a gap."""

    def apply(
        self,
        message: LogMessage,
        tell_account: Callable[[int, Execution], None],
        tell_market: Callable[[int, Level | Trade], None],
    ) -> None:
        """Apply the next message of the log, and pass on the resulting executions and increments."""
        it, accounts, books = message.value, self.accounts, self.books

        def keep(instrument: int, made: Level | Trade) -> None:
            kept = self.increments.setdefault(instrument, [])
            kept.append(made)
            if len(kept) > 2 * accounts.kept:
                del kept[: -accounts.kept]
            tell_market(instrument, made)

        match it:
            case NewOrder() | CancelOrder() | ReplaceOrder():
                accounts.command(message.position, it)
            case OrderAccepted():
                books.accept(it)
                accounts.decide(message.position, message.cause, it, tell_account)
            case ReplaceAccepted():
                books.accept_replace(it)
                accounts.decide(message.position, message.cause, it, tell_account)
            case CancelAccepted() | Rejected():
                accounts.decide(message.position, message.cause, it, tell_account)
            case Repeated():
                accounts.repeat(message.cause, it)
            case ExecutionReport():
                order = books.report(it, keep)
                if it.last_quantity and order is not None:
                    accounts.trade(it, order)
                # Orders of FIX counterparties have negative ids. They change the books, but have no executions here.
                if it.order > 0:
                    accounts.report(message.position, it, order, tell_account)
            case TooLate():
                books.too_late(it.order)
                if it.order > 0:
                    accounts.too_late(message.position, it, tell_account)
            case Deposited():
                accounts.deposit(it)
            case InstrumentOpened():
                books.open(it.instrument, it.symbol)
            case TopOfBook():
                books.check(it)
            # Only risk decides commands. The notice of another service that reads them does not undo a decision.
            case Notice() if message.source_id == _RISK:
                accounts.decide(message.position, message.cause, it, tell_account)
            case _:
                pass

    def open_orders(self, account: int) -> list[OpenOrder]:
        """Return the open orders of an account, except those of FIX counterparties."""
        books = self.books
        ids = books.orders_of.get(account, ())
        found = [(order & _NUMBER_MASK, books.orders[order]) for order in ids if order > 0]
        return [
            OpenOrder(number, it.instrument, SIDES[it.side], it.price, it.quantity, it.leaves)
            for number, it in sorted(found, key=itemgetter(0))
        ]

    def market(self, instrument: int, after: int | None) -> Sequence[Level | Trade | Snapshot]:
        """Return the increments after `after`, or a snapshot of the book if they are too many or no longer kept."""
        book = self.books.books[instrument]
        kept = self.increments.get(instrument, [])
        if after is not None and 0 <= book.seq - after <= INCREMENTS_MAX:
            first = kept[0].seq if kept else book.seq + 1
            if after + 1 >= first:
                return kept[after + 1 - first :]
        bids, asks = book.depth(Side.BUY), book.depth(Side.SELL)
        return [Snapshot(instrument=instrument, seq=book.seq, bids=bids, asks=asks)]


def new_view(kept: int) -> View:
    """Create an empty view.

    Args:
        kept: Maximum number of executions per account, and of increments per instrument, that are kept.
    """
    return View(Accounts(kept), Books())
