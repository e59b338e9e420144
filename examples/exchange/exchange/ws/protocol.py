"""Messages of the protocol as structs. `exchange.ws.document` generates asyncapi.json from them.

Each message is a JSON object in a text frame, and `type` contains its name. Unknown fields are refused, so that
misspelt ones are noticed. `clOrdId` numbers all commands of an account, each higher than the one before. It is the
*key* of the command in the log, so a duplicate has no effect. While a client is disconnected, another one may use the
same numbers. So each decision names the `client` whose command it has decided.
"""

from enum import IntEnum
from typing import Annotated, Literal

import msgspec
from msgspec import Meta

from exchange.messages import DEPTH_MAX, NUMBER_MAX, PRICE_MAX, QUANTITY_MAX

VERSION = 1
CLIENT_MAX = 2**53 - 1

Id = Annotated[
    int,
    Meta(
        ge=1, le=NUMBER_MAX, description="Number of a command; higher than all earlier ones of the account."
    ),
]
Quantity = Annotated[int, Meta(ge=1, le=QUANTITY_MAX, description="Whole lots.")]
Price = Annotated[int, Meta(ge=1, le=PRICE_MAX, description="Whole ticks.")]
Instrument = Annotated[int, Meta(ge=1, le=QUANTITY_MAX)]
Number = Annotated[int, Meta(ge=0, description="Number in a stream, from 1; 0 for none.")]
Others = Annotated[list[str], Meta(description="URLs of the other gateways of the group, active or not.")]
SideWord = Literal["buy", "sell"]
KindWord = Literal["limit", "market", "immediate"]
RequestWord = Literal["new", "cancel", "replace"]


class _Base(msgspec.Struct, frozen=True, tag_field="type", rename="camel", forbid_unknown_fields=True):
    """Common base of all messages."""


# Messages from clients.


class Login(_Base, frozen=True, tag="login", kw_only=True):
    """First message of a client. The answer is `welcome`, or `standby` until this gateway is active."""

    token: Annotated[str, Meta(min_length=1, max_length=256)]
    last_execution: Number | None = None
    """Last execution that the client has seen. The gateway sends all later ones; by default, only new ones."""
    balances: bool = False
    """Send `balance` after each `welcome`, and after deposits and trades."""
    client: Annotated[int, Meta(ge=0, le=CLIENT_MAX)] = 0
    """Random number that the client chooses at its start, and keeps when it reconnects."""


class New(_Base, frozen=True, tag="new", kw_only=True):
    """New order, identified by its `clOrdId`."""

    cl_ord_id: Id
    instrument: Instrument
    side: SideWord
    kind: KindWord = "limit"
    quantity: Quantity
    price: Annotated[int, Meta(ge=0, le=PRICE_MAX, description="Whole ticks; 0 for a market order.")] = 0


class Cancel(_Base, frozen=True, tag="cancel", kw_only=True):
    """Cancel the remaining quantity of an order."""

    cl_ord_id: Id
    orig_cl_ord_id: Id
    """`clOrdId` of the order."""


class Replace(_Base, frozen=True, tag="replace", kw_only=True):
    """Change an order, which keeps its `clOrdId`. `quantity` is that of the whole order, including the traded part."""

    cl_ord_id: Id
    orig_cl_ord_id: Id
    quantity: Quantity
    price: Price


class Subscribe(_Base, frozen=True, tag="subscribe", kw_only=True):
    """Subscribe to the market data of an instrument."""

    instrument: Instrument
    after: Number | None = None
    """Last number that the client has seen. The gateway sends the later increments, or a snapshot if it is too old."""


class Unsubscribe(_Base, frozen=True, tag="unsubscribe", kw_only=True):
    """End the subscription to an instrument."""

    instrument: Instrument


FromClient = Login | New | Cancel | Replace | Subscribe | Unsubscribe

# Messages from the gateway.


class Limits(msgspec.Struct, frozen=True, rename="camel"):
    """Limits for a client."""

    message_bytes: int
    messages_per_s: float
    burst: int
    in_flight: int
    """Maximum number of undecided commands of the account."""
    subscriptions: int


class OpenOrder(msgspec.Struct, frozen=True, rename="camel"):
    """Open order of the account."""

    order: int
    """`clOrdId` of the order."""
    instrument: int
    side: SideWord
    price: int
    quantity: int
    leaves: int


class InstrumentInfo(msgspec.Struct, frozen=True, rename="camel"):
    """Instrument that is open for trading."""

    instrument: int
    symbol: str


class Welcome(_Base, frozen=True, tag="welcome", kw_only=True):
    """The client is logged in at the active gateway. All executions after its `lastExecution` follow.

    After a `standby`, the gateway sends this message again, and then the missed executions. The client must renew its
    subscriptions.
    """

    version: int
    account: int
    role_epoch: int
    """Increases each time another gateway takes over."""
    last_cl_ord_id: int
    """Highest `clOrdId` or order number that the account has used, by any sender. Continue with a higher one."""
    executions_from: int
    """Number of the first execution that follows; higher than requested if the requested one is too old."""
    executions_to: int
    """Number of the newest execution of the account."""
    open_orders: list[OpenOrder]
    """Open orders as of that execution."""
    instruments: list[InstrumentInfo]
    limits: Limits
    others: Others


class Standby(_Base, frozen=True, tag="standby", kw_only=True):
    """This gateway is not active at the moment. Wait for its `welcome`, or connect to the active one."""

    use: str
    """URL of the active gateway; empty if none is known. Each change causes another `standby`."""
    others: Others


class Execution(_Base, frozen=True, tag="execution", kw_only=True, omit_defaults=True):
    """Decision on a command, or change of an order. All gateways number the executions of an account equally."""

    seq: int
    event: Literal[
        "accepted",
        "rejected",
        "entered",
        "traded",
        "replaced",
        "requested",
        "remainder",
        "self_match",
        "reduced",
        "too_late",
    ]
    """`accepted` and `rejected` decide a command; the others report changes of orders, like `exchange.messages.Why`."""
    order: int
    """`clOrdId` of the affected order."""
    position: int
    """Position of the execution in the log."""
    cl_ord_id: int = 0
    """`clOrdId` of the decided command."""
    client: int = 0
    """`client` that has sent that command. Commands of other clients with this `clOrdId` have no effect."""
    request: RequestWord | None = None
    reason: str = ""
    """Reason why a command was rejected; `not_handled` if the exchange has skipped it, or could not read it."""
    state: Literal["open", "filled", "cancelled", ""] = ""
    instrument: int = 0
    side: SideWord | None = None
    quantity: int = 0
    price: int = 0
    leaves: int = 0
    last_quantity: int = 0
    last_price: int = 0
    trade: int = 0


class Repeat(_Base, frozen=True, tag="repeat", kw_only=True):
    """Earlier decision on a command that was sent again. It is not part of the numbered stream."""

    cl_ord_id: int
    execution: Execution


class Snapshot(_Base, frozen=True, tag="snapshot", kw_only=True):
    """Whole book after increment `seq`. The later increments follow."""

    instrument: int
    seq: int
    bids: list[tuple[int, int]]
    """Price and lots of each level, the best first."""
    asks: list[tuple[int, int]]


class Level(_Base, frozen=True, tag="level", kw_only=True):
    """Increment: new quantity at a price, in lots."""

    instrument: int
    seq: int
    side: SideWord
    price: int
    quantity: int
    """0 if the level is now empty."""


class Trade(_Base, frozen=True, tag="trade", kw_only=True):
    """Increment: a trade. The changed levels follow."""

    instrument: int
    seq: int
    price: int
    quantity: int
    trade: int
    aggressor: SideWord


class Balance(_Base, frozen=True, tag="balance", kw_only=True):
    """What the account owns, including what its open orders hold. Each one replaces the one before."""

    cash: int
    positions: list[tuple[int, int]]
    """Instrument and lots, sorted by instrument."""


class Heartbeat(_Base, frozen=True, tag="heartbeat", kw_only=True):
    """The gateway is active, and has read the log up to `position`."""

    position: int


class Problem(_Base, frozen=True, tag="error", kw_only=True):
    """The gateway has refused a message.

    The log will never contain a refused command with a `clOrdId`. The code `forgotten` is an exception: the
    command may have been decided, but too long ago for the gateway to know.
    """

    code: Literal[
        "malformed",
        "not_logged_in",
        "logged_in",
        "rate_limited",
        "in_flight",
        "stale",
        "forgotten",
        "not_taken",
        "unknown_instrument",
        "subscriptions",
    ]
    message: str
    cl_ord_id: int = 0


FromGateway = (
    Welcome | Standby | Execution | Repeat | Snapshot | Level | Trade | Balance | Heartbeat | Problem
)


class CloseCode(IntEnum):
    """Reasons for closing a connection, in addition to the codes of RFC 6455."""

    BAD_MESSAGES = 4000
    """The client sent too many invalid messages."""
    STANDBY = 4001
    """This gateway is no longer active. Log in at another one, with the last execution seen."""
    BAD_TOKEN = 4002
    """The token is unknown, so a retry is useless."""
    FLOOD = 4004
    """The client sent far more messages than the limits allow."""
    REPLACED = 4005
    """The account has logged in on a newer connection."""
    IDLE = 4006
    """The client did not log in in time."""
    FULL = 4007
    """There are too many connections."""


encode = msgspec.json.Encoder().encode
_decode_client = msgspec.json.Decoder(FromClient).decode
_decode_gateway = msgspec.json.Decoder(FromGateway).decode

__all__ = [
    "CLIENT_MAX",
    "DEPTH_MAX",
    "VERSION",
    "Balance",
    "Cancel",
    "CloseCode",
    "Execution",
    "FromClient",
    "FromGateway",
    "Heartbeat",
    "InstrumentInfo",
    "Level",
    "Limits",
    "Login",
    "New",
    "OpenOrder",
    "Problem",
    "Repeat",
    "Replace",
    "Snapshot",
    "Standby",
    "Subscribe",
    "Trade",
    "Unsubscribe",
    "Welcome",
    "decode_from_client",
    "decode_from_gateway",
    "encode",
]


def decode_from_client(text: str) -> FromClient:
    """Decode a message of a client.

    Raises:
        msgspec.MsgspecError: The text is not a valid message of the protocol.
    """
    found: FromClient = _decode_client(text)
    return found


def decode_from_gateway(text: str) -> FromGateway:
    """Decode a message of a gateway.

    Raises:
        msgspec.MsgspecError: The text is not a valid message of the protocol.
    """
    found: FromGateway = _decode_gateway(text)
    return found
