"""Messages between the FIX gateway and risk.

```text
2031-2034  commands    of the FIX gateway, handled by risk
2035       command     of an administrator, handled by risk
2041-2043  events      of risk
```

The types of the fields admit only values that a FIX message can carry. So the gateway can send every event, regardless
of who has published its command.
"""

from enum import IntEnum
from typing import Annotated, Final, Literal

import msgspec
from sequencer.state_machine import message

TEXT_CHARACTERS_MAX: Final = 64
"""Maximum length of ClOrdIDs and other texts of clients, which risk keeps in its state."""
UNFIT: Final = -1
"""Stands for a price or quantity that is not a whole number of ticks or lots, or out of range."""

Text = Annotated[str, msgspec.Meta(pattern=rf"\A[\x00\x02-\xff]{{1,{TEXT_CHARACTERS_MAX}}}\Z")]
"""Latin-1 without the separator of fields."""
SideCode = Literal["1", "2", "3", "4", "5", "6", "7", "8", "9"]
"""Values of Side that all three versions know. The exchange supports 1 (buy) and 2 (sell)."""


class Event(IntEnum):
    """Cause of a report."""

    ACCEPTED = 0
    TRADED = 1
    REPLACED = 2
    CANCELLED = 3
    """Cancelled at the request of the counterparty."""
    REMAINDER = 4
    """Cancelled: the remaining quantity of an immediate or market order."""
    SELF_MATCH = 5
    """Cancelled: the order would have traded with a new order of the same account."""
    DISCONNECTED = 6
    """Cancelled: the counterparty has lost its connection."""
    REJECTED = 7


class Status(IntEnum):
    """State of an order."""

    NEW = 0
    PARTLY_FILLED = 1
    FILLED = 2
    CANCELLED = 3
    REJECTED = 4
    """The order was refused, or is unknown."""


class Refusal(IntEnum):
    """Reason why a request was refused."""

    BAD_ACCOUNT = 0
    BAD_INSTRUMENT = 1
    BAD_PRICE = 2
    BAD_QUANTITY = 3
    TOO_LITTLE_MONEY = 4
    TOO_SMALL_POSITION = 5
    BAD_SIDE = 6
    BAD_TYPE = 7
    """The exchange does not support this combination of OrdType and TimeInForce."""
    DUPLICATE = 8
    """The counterparty has used this ClOrdID before."""
    MAYBE_DUPLICATE = 9
    """The request has PossResend, and its ClOrdID may be one of those that risk has forgotten."""
    UNKNOWN_ORDER = 10
    TOO_LATE = 11
    PENDING = 12
    """An earlier cancel or replace of the order has no answer yet."""
    OUTDATED = 13
    """The OrigClOrdID of a replace belongs to the order, but is not its current ClOrdID."""
    MISMATCH = 14
    """The request differs from its order in a field that cannot change."""


class Terms(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Content of an order. Side, type and time in force have their values in FIX."""

    symbol: Text
    side: SideCode
    order_type: Text
    time_in_force: Text
    quantity: int
    """Lots, or `UNFIT`."""
    price: int
    """Ticks, or `UNFIT`; 0 if the order has no price."""
    strategy: Text | None = None
    """Label of the client, which its reports repeat."""


# Commands.


@message(schema=2031)
class FixOrder(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Buy or sell."""

    account: int
    counterparty: str
    client_id: Text
    terms: Terms
    is_resent: bool = False
    """Whether the message has PossResend."""


@message(schema=2032)
class FixCancel(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Cancel the remaining quantity of the order with the ClOrdID `original_id`."""

    account: int
    counterparty: str
    client_id: Text
    original_id: Text
    symbol: Text
    side: SideCode
    is_resent: bool = False


@message(schema=2033)
class FixReplace(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Change the order with the ClOrdID `original_id`. The quantity includes the traded part."""

    account: int
    counterparty: str
    client_id: Text
    original_id: Text
    terms: Terms
    is_resent: bool = False


@message(schema=2034)
class FixCancelAll(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Cancel all open orders of a counterparty that has lost its connection."""

    counterparty: str


@message(schema=2035)
class ListSymbol(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Offer an open instrument to FIX clients under a symbol. `Rejected` answers if the symbol is taken."""

    instrument: int
    symbol: Text


# Events of risk.


@message(schema=2041)
class FixReport(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Content of an ExecutionReport."""

    account: int
    counterparty: str
    execution: int
    """ExecID."""
    time_ns: int
    event: Event
    client_id: str
    terms: Terms
    order: int = 0
    """OrderID; 0 if there is no order."""
    status: Status = Status.REJECTED
    leaves: int = 0
    filled: int = 0
    """Lots of all trades of the order."""
    value: int = 0
    """Money of all trades of the order."""
    original_id: str | None = None
    last_quantity: int = 0
    last_price: int = 0
    refusal: Refusal | None = None


@message(schema=2042)
class FixCancelRefused(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Content of an OrderCancelReject: a cancel or replace has changed nothing."""

    account: int
    counterparty: str
    time_ns: int
    is_replace: bool
    refusal: Refusal
    client_id: str
    original_id: str
    """Current ClOrdID of the order, or the OrigClOrdID of the request if the order is unknown."""
    order: int = 0
    status: Status = Status.REJECTED


@message(schema=2043)
class SymbolListed(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """FIX clients can trade an instrument under this symbol."""

    instrument: int
    symbol: str


FixRequest = FixOrder | FixCancel | FixReplace

FIX_COMMANDS: Final[tuple[type[msgspec.Struct], ...]] = (
    FixOrder,
    FixCancel,
    FixReplace,
    FixCancelAll,
    ListSymbol,
)
FIX_EVENTS: Final[tuple[type[msgspec.Struct], ...]] = (FixReport, FixCancelRefused, SymbolListed)
