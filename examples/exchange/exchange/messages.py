"""Messages of the exchange: commands of clients, events of services, and queries.

```text
2001-2005  commands    of clients, handled by risk
2006-2007  queries     of clients, answered by market data and by risk
2011-2019  events      of risk
2021-2024  events      of matching and market data
2031-2043  for FIX     see `exchange.fix.messages`
```

Prices are whole ticks, quantities are whole lots, and money is ticks times lots, so all numbers are integers. An
account numbers its orders itself, each with a higher number than the one before, so that duplicate commands are
detected. `order_id` combines account and number into the id of the order, which all other messages use.
Orders of FIX counterparties have no number, and a negative id.

A command may have a *key*: a number that increases with each command of its account. Of all commands of an account with
the same key, exactly one is decided, regardless of the sender, the gateway and the number of copies. `Repeated` answers
the others. Two clients of an account may choose the same key, so a command also names its client: a decision is a
client's own only if both match.
"""

from enum import IntEnum
from typing import Final

import msgspec
from sequencer.state_machine import message

CASH: Final = 0
"""Instrument number that stands for money."""
PRICE_MAX: Final = 2**31 - 1
QUANTITY_MAX: Final = 2**31 - 1
AMOUNT_MAX: Final = 2**53
"""Maximum amount of one deposit."""
ACCOUNT_MAX: Final = 2**24 - 1
NUMBER_MAX: Final = 2**32 - 1
DEPTH_MAX: Final = 100
_NUMBER_BITS: Final = 32


class Side(IntEnum):
    """Side of an order."""

    BUY = 0
    SELL = 1


class Kind(IntEnum):
    """Kind of an order, which determines what happens to the quantity that does not trade at once."""

    LIMIT = 0
    """The remaining quantity rests in the book."""
    MARKET = 1
    """The remaining quantity is cancelled. The order has no price; risk sets a limit a tenth beyond the last trade."""
    IMMEDIATE = 2
    """The remaining quantity is cancelled: immediate or cancel, with a price in the order."""


class State(IntEnum):
    """State of an order after a report. A rejected order has no reports, only a `Rejected`."""

    OPEN = 0
    """The order rests in the book, or is still being matched."""
    FILLED = 1
    """The whole order has traded."""
    CANCELLED = 2
    """The remaining quantity was cancelled."""


class Why(IntEnum):
    """Cause of a report."""

    ENTERED = 0
    """The order rests in the book, and no part of it has traded."""
    TRADED = 1
    REPLACED = 2
    REQUESTED = 3
    """Cancelled at the request of its owner."""
    REMAINDER = 4
    """Cancelled: the remaining quantity of an immediate or market order."""
    SELF_MATCH = 5
    """Cancelled: the resting order would have traded with a new order of the same account."""
    REDUCED = 6
    """Cancelled: the new quantity of a replace was not above the quantity already traded."""


class Request(IntEnum):
    """Kind of the command to which an answer refers."""

    DEPOSIT = 0
    OPEN_INSTRUMENT = 1
    NEW_ORDER = 2
    CANCEL = 3
    REPLACE = 4


class Reason(IntEnum):
    """Reason why a command was refused."""

    BAD_ACCOUNT = 0
    """No account has this number, or the number is invalid."""
    BAD_INSTRUMENT = 1
    """No instrument has this number, or it exists already."""
    BAD_PRICE = 2
    BAD_QUANTITY = 3
    NUMBER_NOT_HIGHER = 4
    """The account has already used this order number, or a higher one."""
    TOO_LITTLE_MONEY = 5
    TOO_SMALL_POSITION = 6
    """The account owns too few lots; short selling is not supported."""
    UNKNOWN_ORDER = 7
    """The account has no open order with this number."""
    REPLACE_UNDER_WAY = 8
    """Another replace of this order is pending. Retry after its answer."""


def order_id(account: int, number: int) -> int:
    """Return the id of an order, from its account and its number within the account.

    If one of them is out of range, return 0, which no order has. Otherwise a client could name any order.
    """
    return (
        account << _NUMBER_BITS | number if 0 <= number <= NUMBER_MAX and 0 <= account <= ACCOUNT_MAX else 0
    )


# Commands.


@message(schema=2001)
class Deposit(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Add money (instrument `CASH`) or lots to an account. The first deposit opens the account."""

    account: int
    instrument: int
    amount: int


@message(schema=2002)
class OpenInstrument(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Open an instrument for trading."""

    instrument: int
    symbol: str
    reference: int
    """Price from which the limits of market orders are computed until the first trade."""


@message(schema=2003)
class NewOrder(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Buy or sell."""

    account: int
    number: int
    instrument: int
    side: Side
    kind: Kind
    quantity: int
    price: int
    """Worst price at which the order may trade; 0 for a market order."""
    key: int = 0
    """Key of the command; 0 for none. Keys increase with each command of the account, and each is decided once."""
    client: int = 0
    """Tells apart two clients that have used the same key; 0 for none."""


@message(schema=2004)
class CancelOrder(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Cancel the remaining quantity of an order."""

    account: int
    number: int
    key: int = 0
    """Key of the command; 0 for none. Keys increase with each command of the account, and each is decided once."""
    client: int = 0
    """Tells apart two clients that have used the same key; 0 for none."""


@message(schema=2005)
class ReplaceOrder(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Change an open order, which keeps its number.

    The order keeps its place in the book if only the quantity changes and does not increase. The quantity is that of
    the whole order, including the traded part. So a trade before the arrival of the command cannot make the order too
    large.
    """

    account: int
    number: int
    quantity: int
    price: int
    key: int = 0
    """Key of the command; 0 for none. Keys increase with each command of the account, and each is decided once."""
    client: int = 0
    """Tells apart two clients that have used the same key; 0 for none."""


# Queries, and the answers to them.


@message(schema=2006)
class BookDepth(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Query market data for the best price levels of a book, at most `DEPTH_MAX`."""

    instrument: int
    levels: int


@message(schema=2007)
class AccountStatus(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Query risk for the state of an account."""

    account: int


@message(schema=2018)
class Statement(msgspec.Struct, frozen=True, array_like=True):
    """State of an account; zeros if it does not exist."""

    account: int
    cash: int
    held: int
    """Part of `cash` that open buy orders may cost."""
    open_orders: int
    last_number: int
    """Highest number of an accepted order. The next order needs a higher number."""
    positions: list[tuple[int, int, int]]
    """Instrument, lots, and lots that open orders may sell; sorted by instrument."""


@message(schema=2024)
class Depth(msgspec.Struct, frozen=True, array_like=True):
    """Price levels of a book, the best first: price and lots."""

    instrument: int
    bids: list[tuple[int, int]]
    asks: list[tuple[int, int]]


# Events of risk.


@message(schema=2011)
class Deposited(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A deposit was added to an account."""

    account: int
    instrument: int
    amount: int


@message(schema=2012)
class InstrumentOpened(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """An instrument can be traded from this position on."""

    instrument: int
    symbol: str
    reference: int


@message(schema=2013)
class OrderAccepted(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Risk has accepted an order and holds its maximum cost. Matching processes the order next."""

    order: int
    account: int
    instrument: int
    side: Side
    kind: Kind
    quantity: int
    price: int


@message(schema=2014)
class Rejected(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Risk has refused a command, which changed nothing."""

    account: int
    order: int
    """Id of the order; 0 if the command refers to none."""
    request: Request
    reason: Reason


@message(schema=2015)
class CancelAccepted(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Risk has accepted a cancel. Matching cancels the order if it is still open."""

    order: int
    account: int
    instrument: int


@message(schema=2016)
class ReplaceAccepted(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Risk has accepted a replace and holds the cost of both versions. Matching replaces the order if still open."""

    order: int
    account: int
    instrument: int
    quantity: int
    price: int


@message(schema=2019)
class Repeated(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Risk has ignored a command, since its key or a higher one was decided before. This is not a decision."""

    account: int
    key: int
    request: Request


# Events of matching and market data.


@message(schema=2021)
class ExecutionReport(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Change of an order. A trade causes two reports: first for the new order, then for the resting one."""

    order: int
    account: int
    state: State
    why: Why
    leaves: int
    """Lots that may still trade; 0 unless the order is open."""
    last_quantity: int
    """Lots of this trade; 0 if there is none."""
    last_price: int
    trade: int
    """Number of the trade, starting with 1 for the exchange; 0 if there is none."""


@message(schema=2022)
class TooLate(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A cancel or replace arrived after the end of its order. The last report of the order contains the cause."""

    order: int
    account: int
    request: Request


@message(schema=2023)
class TopOfBook(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Best prices of a book, and their quantities in lots; zeros for an empty side."""

    instrument: int
    bid: int
    bid_quantity: int
    ask: int
    ask_quantity: int


Command = Deposit | OpenInstrument | NewOrder | CancelOrder | ReplaceOrder
RiskEvent = (
    Deposited
    | InstrumentOpened
    | OrderAccepted
    | Rejected
    | CancelAccepted
    | ReplaceAccepted
    | Repeated
    | Statement
)
MatchingEvent = ExecutionReport | TooLate | TopOfBook | Depth

COMMANDS: Final[tuple[type[Command], ...]] = (Deposit, OpenInstrument, NewOrder, CancelOrder, ReplaceOrder)
QUERIES: Final[tuple[type[BookDepth] | type[AccountStatus], ...]] = (BookDepth, AccountStatus)
